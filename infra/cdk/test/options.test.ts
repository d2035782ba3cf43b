import { deepEqual, throws } from 'node:assert/strict';
import { test } from 'node:test';

import { App, Duration, Stack } from 'aws-cdk-lib';
import { Match, Template } from 'aws-cdk-lib/assertions';
import * as lambda from 'aws-cdk-lib/aws-lambda';
import { Bucket } from 'aws-cdk-lib/aws-s3';
import * as sns from 'aws-cdk-lib/aws-sns';
import * as sqs from 'aws-cdk-lib/aws-sqs';

import { Consumer, type ConsumerProps, createFunction, createInboxTable, Outbox } from '../lib';

function shop() {
  const stack = new Stack(new App(), 'Shop');
  const bucket = Bucket.fromBucketName(stack, 'Code', 'code');
  const code = () => lambda.Code.fromBucket(bucket, 'code.zip');
  const outbox = new Outbox(stack, 'Outbox', { relay: code(), sweeper: code(), routes: { Order: [new sns.Topic(stack, 'Orders')] } });
  const consumer = (props: Partial<ConsumerProps> = {}) => new Consumer(stack, 'Stock', { name: 'stock', code: code(), ...props });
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
