import { deepEqual } from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';

import { App, Stack, Validations } from 'aws-cdk-lib';
import { Template } from 'aws-cdk-lib/assertions';
import { CfnInclude } from 'aws-cdk-lib/cloudformation-include';
import * as lambda from 'aws-cdk-lib/aws-lambda';
import { Topic } from 'aws-cdk-lib/aws-sns';

import { OrderSystem, type OrderSystemProps } from '../example/order-system';
import { facts } from './facts';

test('the example deploys the same as infra/template.yaml', () => {
  const stack = new Stack(new App(), 'Sam');
  // Without an alarm topic, a condition leaves the alarms' actions out.
  Validations.of(stack).acknowledge({ id: 'CloudFormation-Validate::W1030', reason: 'The condition is not evaluated.' });
  new CfnInclude(stack, 'Template', { templateFile: join(__dirname, '../../../template.yaml') });
  const sam = Template.fromStack(stack).toJSON();
  const cdk = (options: (app: App) => OrderSystemProps) => {
    const app = new App();
    return facts(Template.fromStack(new OrderSystem(app, 'oncebox', () => lambda.Code.fromCfnParameters(), options(app))).toJSON());
  };
  deepEqual(cdk(() => ({ alarmTopic: 'none', keepDays: 0 })), facts(sam));

  const arn = 'arn:aws:sns:eu-central-1:123456789012:alarms';
  const options = (app: App) => ({ keepDays: 7, alarmTopic: Topic.fromTopicArn(new Stack(app, 'Other'), 'Alarms', arn) });
  deepEqual(cdk(options), facts(sam, { OutboxKeepDays: '7', AlarmTopicArn: arn }));
});
