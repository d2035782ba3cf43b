// A consumer around a function that the app has defined.

import { deepEqual, match, ok, throws } from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';

import { App, Duration, Stack } from 'aws-cdk-lib';
import { Annotations, Match, Template } from 'aws-cdk-lib/assertions';
import { AttributeType, Table } from 'aws-cdk-lib/aws-dynamodb';
import * as iam from 'aws-cdk-lib/aws-iam';
import * as lambda from 'aws-cdk-lib/aws-lambda';
import { Topic } from 'aws-cdk-lib/aws-sns';
import { SqsSubscription } from 'aws-cdk-lib/aws-sns-subscriptions';
import { Queue } from 'aws-cdk-lib/aws-sqs';

import { Consumer, type ConsumerProps, createInboxTable, createQuarantineTable, Outbox } from '../lib';
import { OPEN, OPEN_OUTBOX } from './choices';

const code = () => lambda.Code.fromCfnParameters();

function own(stack: Stack, props: Partial<lambda.FunctionProps> = {}): lambda.Function {
  return new lambda.Function(stack, 'Own', { code: code(), runtime: lambda.Runtime.PROVIDED_AL2023, handler: 'bootstrap', ...props });
}

function billing(stack: Stack, props: Partial<ConsumerProps>): Consumer {
  return new Consumer(stack, 'Billing', { ...OPEN, name: 'billing', ...props });
}

/** What docs/how-to/existing-stack.md shows. */
class Shop extends Stack {
  constructor() {
    super(new App(), 'Shop');
    const [topic, alarmTopic] = [new Topic(this, 'Events'), new Topic(this, 'Alarms')];
    const [inboxTable, quarantineTable] = [createInboxTable(this, 'Inbox'), createQuarantineTable(this, 'Quarantine')];
    const orders = new Table(this, 'Orders', { partitionKey: { name: 'order_id', type: AttributeType.STRING } });
    const shipOrder = own(this, { timeout: Duration.seconds(7), environment: { ORDERS_TABLE: orders.tableName } });

    const shipping = new Consumer(this, 'Shipping', {
      name: 'ship-order',
      function: shipOrder,
      topic,
      eventTypes: ['OrderPlaced'],
      inboxTable,
      quarantineTable,
      alarmTopic,
      senders: [],
    });
    shipping.grantEffects(orders);
  }
}

test('a function of your own gets the settings, the queue and the permissions, and keeps its own settings', () => {
  const stack = new Shop();
  const template = Template.fromStack(stack);
  const [[id, { Properties }] = ['', { Properties: {} }], ...others] = Object.entries(template.findResources('AWS::Lambda::Function'));
  deepEqual(others, []);
  const { CONSUMER_NAME, METRICS_NAMESPACE, MAX_RECEIVE_COUNT, ...tables } = Properties.Environment.Variables;
  deepEqual([CONSUMER_NAME, METRICS_NAMESPACE, MAX_RECEIVE_COUNT], ['ship-order', 'Shop', '1000']);
  deepEqual(Object.keys(tables).sort(), ['INBOX_TABLE', 'ORDERS_TABLE', 'QUARANTINE_TABLE']);
  template.hasResourceProperties('AWS::Lambda::EventSourceMapping', { FunctionName: { Ref: id } });
  template.hasResourceProperties('AWS::SQS::Queue', { VisibilityTimeout: 42 });
  template.hasResourceProperties('AWS::CloudWatch::Alarm', { MetricName: 'Quarantined', Namespace: 'Shop' });
  match(JSON.stringify(template.findResources('AWS::IAM::Policy')), /sqs:ReceiveMessage.*ship-order#\*/);
  Annotations.fromStack(stack).hasNoWarning('*', Match.stringLikeRegexp('oncebox:'));
});

test('the documentation shows this code', () => {
  const page = readFileSync(join(__dirname, '../../../../docs/how-to/existing-stack.md'), 'utf8');
  const shown = /```ts\n(.*?)```/s.exec(page)?.[1]?.split('\n').filter(Boolean) ?? [];
  const source = readFileSync(join(__dirname, '../../test/own-function.test.ts'), 'utf8');
  ok(shown.length > 5);
  for (const line of shown) ok(source.includes(line), `existing-stack.md has another line: ${line}`);
});

test('a function of your own can emit events, and has the default timeout of Lambda', () => {
  const stack = new Stack(new App(), 'Shop');
  const topic = new Topic(stack, 'Events');
  const outbox = new Outbox(stack, 'Outbox', { ...OPEN_OUTBOX, relay: code(), sweeper: code(), routes: { Order: [topic] } });
  billing(stack, { function: own(stack, { environment: { EVENT_SOURCE: '/billing' } }), topic, outbox });
  const Variables = Match.objectLike({ CONSUMER_NAME: 'billing', EVENT_SOURCE: '/billing', OUTBOX_TABLE: Match.anyValue() });
  const template = Template.fromStack(stack);
  template.hasResourceProperties('AWS::Lambda::Function', { Environment: { Variables } });
  template.hasResourceProperties('AWS::SQS::Queue', { VisibilityTimeout: 18 });
});

test('a consumer takes over the subscription of your queue without replacing it', () => {
  const subscriptions = (subscribe: (stack: Stack, topic: Topic, queue: Queue) => unknown) => {
    const stack = new Stack(new App(), 'Shop');
    const retentionPeriod = Duration.days(14);
    const deadLetterQueue = { queue: new Queue(stack, 'Dead', { retentionPeriod }), maxReceiveCount: 1000 };
    subscribe(stack, new Topic(stack, 'Events'), new Queue(stack, 'Queue', { retentionPeriod, deadLetterQueue }));
    const found = Object.entries(Template.fromStack(stack).findResources('AWS::SNS::Subscription'));
    return found.map(([id, { Properties }]) => [id, Properties.TopicArn, Properties.Protocol, Properties.Endpoint]);
  };
  deepEqual(
    subscriptions((stack, topic, queue) => billing(stack, { function: own(stack), topic, queue })),
    subscriptions((_, topic, queue) => topic.addSubscription(new SqsSubscription(queue))),
  );
});

const REFUSED: Record<string, [(stack: Stack) => Partial<ConsumerProps>, RegExp]> = {
  'neither code nor a function': [() => ({}), /either code, or a function/],
  'both code and a function': [(stack) => ({ function: own(stack), code: code() }), /replaces code and functionOptions/],
  'options for a function of your own': [(stack) => ({ function: own(stack), functionOptions: { memorySize: 512 } }), /replaces code/],
  'a function of another stack': [(stack) => ({ function: own(new Stack(stack.node.root, 'Other')) }), /of the same stack/],
  'an imported function': [(stack) => ({ function: lambda.Function.fromFunctionName(stack, 'Old', 'old') as lambda.Function }), /not an import/],
  'a function with another name': [(stack) => ({ function: own(stack, { environment: { CONSUMER_NAME: 'mail' } }) }), /another CONSUMER_NAME/],
  'a function with another inbox': [(stack) => ({ function: own(stack, { environment: { INBOX_TABLE: 'old' } }) }), /another INBOX_TABLE/],
};
for (const [name, [props, error]] of Object.entries(REFUSED)) {
  test(`a consumer refuses ${name}`, () => {
    const stack = new Stack(new App(), 'Shop');
    throws(() => billing(stack, props(stack)), error);
  });
}

test('a role of your own is a warning only if nothing lets it write logs', () => {
  const statement = (action: string) => new iam.PolicyStatement({ actions: [action], resources: ['*'] });
  const cases: [(role: iam.Role) => unknown, number][] = [
    [(role) => role.addToPolicy(statement('logs:CreateLogGroup')), 1],
    [(role) => role.addToPolicy(statement('logs:Put*')), 0],
    [(role) => role.attachInlinePolicy(new iam.Policy(role.stack, 'Logs', { statements: [statement('logs:PutLogEvents')] })), 0],
    [(role) => role.addManagedPolicy(iam.ManagedPolicy.fromManagedPolicyName(role, 'Team', 'team')), 0],
  ];
  for (const [change, warnings] of cases) {
    const stack = new Stack(new App(), 'Shop');
    const role = new iam.Role(stack, 'Role', { assumedBy: new iam.ServicePrincipal('lambda.amazonaws.com') });
    billing(stack, { function: own(stack, { role }) });
    change(role);
    deepEqual(Annotations.fromStack(stack).findWarning('*', Match.stringLikeRegexp('cannot write logs')).length, warnings, `${change}`);
  }
});

test('a subscription has a scope with every kind of filter, and with none', () => {
  const filters: [Partial<ConsumerProps>, string][] = [
    [{}, 'MessageAttributes'],
    [{ eventTypes: ['OrderPlaced'], filterPolicyScope: 'MessageBody' }, 'MessageAttributes'],
    [{ filterPolicy: { tenant: ['acme'] }, filterPolicyScope: 'MessageBody' }, 'MessageBody'],
  ];
  for (const [filter, FilterPolicyScope] of filters) {
    const stack = new Stack(new App(), 'Shop');
    billing(stack, { code: code(), topic: new Topic(stack, 'Events'), ...filter });
    Template.fromStack(stack).hasResourceProperties('AWS::SNS::Subscription', { FilterPolicyScope });
  }
});
