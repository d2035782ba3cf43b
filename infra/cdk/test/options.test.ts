import { deepEqual, throws } from 'node:assert/strict';
import { test } from 'node:test';

import { App, Duration, Stack } from 'aws-cdk-lib';
import { Match, Template } from 'aws-cdk-lib/assertions';
import { EventBus } from 'aws-cdk-lib/aws-events';
import { Key } from 'aws-cdk-lib/aws-kms';
import * as lambda from 'aws-cdk-lib/aws-lambda';
import { Bucket } from 'aws-cdk-lib/aws-s3';
import * as sns from 'aws-cdk-lib/aws-sns';
import * as sqs from 'aws-cdk-lib/aws-sqs';

import { Consumer, type ConsumerProps, createFunction, createInboxTable, Outbox } from '../lib';
import { OPEN, OPEN_OUTBOX } from './choices';

function shop() {
  const stack = new Stack(new App(), 'Shop');
  const bucket = Bucket.fromBucketName(stack, 'Code', 'code');
  const code = () => lambda.Code.fromBucket(bucket, 'code.zip');
  const outbox = new Outbox(stack, 'Outbox', { ...OPEN_OUTBOX, relay: code(), sweeper: code(), routes: { Order: [new sns.Topic(stack, 'Orders')] } });
  const consumer = (props: Partial<ConsumerProps> = {}) => new Consumer(stack, 'Stock', { ...OPEN, name: 'stock', code: code(), ...props });
  return { stack, outbox, consumer, api: () => createFunction(stack, 'Api', code(), {}) };
}

test('the property outbox does what grantWrite does', () => {
  const [short, long] = [shop(), shop()];
  short.consumer({ outbox: short.outbox });
  long.outbox.grantWrite(long.consumer());
  const policies = (stack: Stack) => JSON.stringify(Template.fromStack(stack).findResources('AWS::IAM::Policy'));
  deepEqual(policies(short.stack), policies(long.stack));
  const Variables = Match.objectLike({ CONSUMER_NAME: 'stock', EVENT_SOURCE: 'stock', OUTBOX_TABLE: Match.anyValue() });
  Template.fromStack(short.stack).hasResourceProperties('AWS::Lambda::Function', { Environment: { Variables } });
});

test('an idempotent API gets the inbox, and can write only its own rows', () => {
  const { stack, outbox, api } = shop();
  const inboxTable = createInboxTable(stack, 'Inbox');
  outbox.grantWrite(api(), { idempotentApi: { name: 'reserve', inboxTable } });
  const template = Template.fromStack(stack);
  const Variables = Match.objectLike({ EVENT_SOURCE: 'reserve', INBOX_TABLE: stack.resolve(inboxTable.tableName) });
  template.hasResourceProperties('AWS::Lambda::Function', { Environment: { Variables } });
  const own = {
    Action: 'dynamodb:PutItem',
    Resource: stack.resolve(inboxTable.tableArn),
    Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': ['reserve#*'] } },
  };
  template.hasResourceProperties('AWS::IAM::Policy', { PolicyDocument: { Statement: Match.arrayWith([Match.objectLike(own)]) } });
});

test('the alarm allows for a delay, and the visibility timeout for a batching window', () => {
  const { stack, consumer } = shop();
  consumer({ deliveryDelay: Duration.minutes(15), batchSize: 50, batchingWindow: Duration.seconds(2) });
  const template = Template.fromStack(stack);
  template.resourceCountIs('AWS::SNS::Subscription', 0);
  template.hasResourceProperties('AWS::SQS::Queue', { DelaySeconds: 900, VisibilityTimeout: 32 });
  template.hasResourceProperties('AWS::Lambda::EventSourceMapping', { BatchSize: 50, MaximumBatchingWindowInSeconds: 2 });
  template.hasResourceProperties('AWS::CloudWatch::Alarm', { MetricName: 'ApproximateAgeOfOldestMessage', Threshold: 1800 });
});

const second = Duration.seconds(1);
const ownQueue = (stack: Stack) => {
  const retentionPeriod = Duration.days(14);
  const deadLetterQueue = { queue: new sqs.Queue(stack, 'Dead', { retentionPeriod }), maxReceiveCount: 1000 };
  return new sqs.Queue(stack, 'Queue', { retentionPeriod, deadLetterQueue });
};
const mistakes: [string, (stack: Stack) => Partial<ConsumerProps>, RegExp][] = [
  ['a large batch without a window', () => ({ batchSize: 11 }), /needs a batchingWindow/],
  ['a batch of 101', () => ({ batchSize: 101, batchingWindow: second }), /from 1 to 100/],
  ['a small FIFO batch', (stack) => ({ topic: new sns.Topic(stack, 'Fifo', { fifo: true }), batchSize: 5 }), /batches of 10/],
  ['a window that the queue does not allow for', (stack) => ({ queue: ownQueue(stack), batchingWindow: second }), /needs at least 31/],
  ['a delay for a queue that exists', (stack) => ({ queue: ownQueue(stack), deliveryDelay: second }), /only for a new queue/],
];

for (const [mistake, props, message] of mistakes) {
  test(`${mistake} fails`, () => {
    const { stack, consumer } = shop();
    throws(() => consumer(props(stack)), message);
  });
}

test('scheduled runs do not pile up, unless the app has its own limits', () => {
  const { stack } = shop();
  Template.fromStack(stack).hasResourceProperties('AWS::Lambda::EventInvokeConfig', { MaximumEventAgeInSeconds: 60, MaximumRetryAttempts: 0 });
  const own = shop();
  own.outbox.sweeper.configureAsyncInvoke({ retryAttempts: 1 });
  Template.fromStack(own.stack).allResourcesProperties('AWS::Lambda::EventInvokeConfig', { MaximumRetryAttempts: 1 });
});

test('a switch to or from FIFO keeps the alarms that report the messages in both old queues', () => {
  const templates = [false, true].map((fifo) => {
    const { stack, consumer } = shop();
    consumer({ topic: new sns.Topic(stack, 'Topic', { fifo }) });
    return Template.fromStack(stack);
  });
  for (const start of ['StockDelayAlarm', 'StockDeadLetterAlarm']) {
    const alarms = templates.map((each) => Object.entries(each.findResources('AWS::CloudWatch::Alarm')).find(([id]) => id.startsWith(start)));
    deepEqual(alarms.map((each) => [!!each?.[1].Properties.AlarmName, each?.[1].UpdateReplacePolicy]), [[false, 'Retain'], [true, 'Retain']]);
  }
});

test('a switch to FIFO keeps the alarm on what the old topic cannot deliver', () => {
  const stack = new Stack(new App(), 'Shop');
  const code = lambda.Code.fromCfnParameters();
  new Outbox(stack, 'Outbox', { ...OPEN_OUTBOX, relay: code, sweeper: code, routes: { Order: [new sns.Topic(stack, 'Orders', { fifo: true })] } });
  const Properties = { MetricName: 'NumberOfNotificationsFailed', AlarmName: Match.anyValue() };
  Template.fromStack(stack).hasResource('AWS::CloudWatch::Alarm', { Properties, UpdateReplacePolicy: 'Retain' });
});

test('each other rule and topic has an alarm on what it cannot deliver', () => {
  const { stack, consumer } = shop();
  const own = new sns.Topic(stack, 'Own');
  const senderRules = ['plain', 'aws.partner/shop/1/paid'].map((resourceName) => stack.formatArn({ service: 'events', resource: 'rule', resourceName }));
  consumer({ senderRules, senderTopics: ['arn:aws:sns:us-east-1:123456789012:other', own.topicArn] });
  for (const Dimensions of [
    [{ Name: 'RuleName', Value: 'plain' }],
    [{ Name: 'EventBusName', Value: 'aws.partner/shop/1' }, { Name: 'RuleName', Value: 'paid' }],
    [{ Name: 'TopicName', Value: 'other' }],
    [{ Name: 'TopicName', Value: { 'Fn::Select': [5, { 'Fn::Split': [':', stack.resolve(own.topicArn)] }] } }],
  ]) {
    Template.fromStack(stack).hasResourceProperties('AWS::CloudWatch::Alarm', { Dimensions });
  }
});

test('a queue with a key has alarms on what its topic and its rule cannot deliver', () => {
  const { stack, consumer } = shop();
  const encryptionMasterKey = Key.fromKeyArn(stack, 'Key', 'arn:aws:kms:us-east-1:123456789012:key/own');
  const kept = { encryptionMasterKey, retentionPeriod: Duration.days(14) };
  const queue = new sqs.Queue(stack, 'Queue', { ...kept, deadLetterQueue: { queue: new sqs.Queue(stack, 'Dead', kept), maxReceiveCount: 1000 } });
  consumer({ queue, topic: sns.Topic.fromTopicArn(stack, 'Topic', 'arn:aws:sns:us-east-1:123456789012:other'), eventBus: new EventBus(stack, 'Bus') });
  const template = Template.fromStack(stack);
  const Dimensions = [{ Name: 'TopicName', Value: 'other' }];
  template.hasResourceProperties('AWS::CloudWatch::Alarm', { MetricName: 'NumberOfNotificationsFailed', Dimensions });
  template.hasResourceProperties('AWS::CloudWatch::Alarm', { MetricName: 'FailedInvocations' });
});

test('a queue is the dead-letter queue only of senderQueues', () => {
  const returns = 'arn:aws:sqs:us-east-1:123456789012:returns';
  const own = (stack: Stack, props: sqs.QueueProps = {}) => {
    const retentionPeriod = Duration.days(14);
    const deadLetterQueue = { queue: new sqs.Queue(stack, 'Dead', { retentionPeriod }), maxReceiveCount: 1000 };
    return new sqs.Queue(stack, 'Queue', { retentionPeriod, deadLetterQueue, ...props });
  };
  const policy = (props: (stack: Stack) => Partial<ConsumerProps>) => {
    const { stack, consumer } = shop();
    return stack.resolve((consumer(props(stack)).queue.node.defaultChild as sqs.CfnQueue).redriveAllowPolicy);
  };
  const redriveAllowPolicy = { redrivePermission: sqs.RedrivePermission.ALLOW_ALL };

  deepEqual(policy(() => ({})), { redrivePermission: 'denyAll' });
  deepEqual(policy((stack) => ({ queue: own(stack), senders: [] })), { redrivePermission: 'denyAll' });
  deepEqual(policy(() => ({ senderQueues: [returns] })), { redrivePermission: 'byQueue', sourceQueueArns: [returns] });
  deepEqual(policy((stack) => ({ queue: own(stack, { redriveAllowPolicy }), senders: [] })), redriveAllowPolicy);
  throws(() => policy((stack) => ({ queue: own(stack, { redriveAllowPolicy }), senderQueues: [returns] })), /allow them there/);
  throws(() => policy(() => ({ senderQueues: ['returns'] })), /ARNs of at most 10 queues/);
});

test('senders and filters that cannot work are refused', () => {
  const refuses = (props: (stack: Stack) => Partial<ConsumerProps>, message: RegExp) => {
    const { stack, consumer } = shop();
    throws(() => consumer(props(stack)), message);
  };
  refuses(() => ({ senderRules: ['deliveries'] }), /not the ARN of such a sender/);
  refuses(() => ({ filterPolicy: { tenant: ['acme'] } }), /needs a topic/);
  refuses((stack) => ({ topic: new sns.Topic(stack, 'Topic'), eventTypes: ['A'], filterPolicy: {} }), /replaces eventTypes/);
  for (const senders of [{ senderBuckets: ['arn:aws:s3:::a'] }, { senderRules: ['arn:aws:events:r:1:rule/a'] }, { senderTopics: ['arn:aws:sns:r:1:a'] }]) {
    refuses((stack) => ({ topic: new sns.Topic(stack, 'Topic', { fifo: true }), ...senders }), /cannot send to a FIFO/);
  }
});
