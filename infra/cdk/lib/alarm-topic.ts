import { Aws, CfnCondition, CfnParameter, CfnRule, Fn, type Stack } from 'aws-cdk-lib';
import * as sns from 'aws-cdk-lib/aws-sns';

const EMULATOR_ACCOUNT = '000000000000';
/** With this display name, `oncebox doctor` only warns if a topic has no subscription. */
const NO_SUBSCRIBER_NEEDED = 'no-subscriber-needed';

/**
 * Creates the one topic for a stack's alarms, and subscribes the mail address in the stack's parameter `AlarmEmail` to it. A deployment to
 * AWS must set that parameter, which can be `none`.
 */
export function createAlarmTopic(stack: Stack, id: string): sns.Topic {
  const email = new CfnParameter(stack, 'AlarmEmail', {
    default: '',
    description: 'The mail address that gets the alarms, or none. Only an emulator needs no value.',
    allowedPattern: '|none|.+@.+',
    constraintDescription: 'must be a mail address, or none',
  }).valueAsString;
  const [isMissing, isNone] = [Fn.conditionEquals(email, ''), Fn.conditionEquals(email, 'none')];
  const assertDescription = 'Set AlarmEmail to the mail address that gets the alarms, or to none.';
  new CfnRule(stack, 'AlarmsReachSomebody', {
    ruleCondition: Fn.conditionNot(Fn.conditionEquals(Aws.ACCOUNT_ID, EMULATOR_ACCOUNT)),
    assertions: [{ assert: Fn.conditionNot(isMissing), assertDescription }],
  });

  const hasEmail = new CfnCondition(stack, 'HasAlarmEmail', { expression: Fn.conditionNot(Fn.conditionOr(isMissing, isNone)) });
  const displayName = Fn.conditionIf(hasEmail.logicalId, 'alarms', NO_SUBSCRIBER_NEEDED).toString();
  const topic = new sns.Topic(stack, id, { enforceSSL: true, displayName });
  const subscription = new sns.CfnSubscription(topic, 'Email', { topicArn: topic.topicArn, protocol: 'email', endpoint: email });
  subscription.cfnOptions.condition = hasEmail;
  return topic;
}
