// No function writes or publishes an event before its consumers have subscribed. `Template` refuses a cycle.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';

import { App, type CfnResource, Stack } from 'aws-cdk-lib';
import { Annotations, Match, Template } from 'aws-cdk-lib/assertions';
import * as events from 'aws-cdk-lib/aws-events';
import * as iam from 'aws-cdk-lib/aws-iam';
import * as lambda from 'aws-cdk-lib/aws-lambda';
import * as sns from 'aws-cdk-lib/aws-sns';
import { LambdaSubscription } from 'aws-cdk-lib/aws-sns-subscriptions';

import { Consumer, createFunction, type Destination, Outbox } from '../lib';
import { OPEN, OPEN_OUTBOX } from './choices';

const code = () => lambda.Code.fromCfnParameters();

function createOutbox(stack: Stack, to: Destination): Outbox {
  return new Outbox(stack, 'Outbox', { ...OPEN_OUTBOX, relay: code(), sweeper: code(), routes: { Order: [to] }, senders: [] });
}

/** For each function, the number of resources of a type that it waits for. */
function awaited(stack: Stack, type: string): number[] {
  const template = Template.fromStack(stack);
  const ids = Object.keys(template.findResources(type));
  return Object.values(template.findResources('AWS::Lambda::Function')).map(
    ({ DependsOn = [] }) => ids.filter((id) => DependsOn.includes(id)).length,
  );
}

test('a producer with a URL, and consumers that emit to each other, wait for every subscription', () => {
  const stack = new Stack(new App(), 'Shop');
  const topic = new sns.Topic(stack, 'Topic');
  const outbox = createOutbox(stack, topic);
  const api = createFunction(stack, 'Api', code(), {});
  api.addFunctionUrl();
  outbox.grantWrite(api, { publishDirectly: true });
  for (const name of ['ping', 'pong']) new Consumer(stack, name, { ...OPEN, name, code: code(), topic, outbox, senders: [] });
  deepEqual(awaited(stack, 'AWS::SNS::Subscription'), [2, 2, 2, 2, 2]);
  for (const { DependsOn } of Object.values(Template.fromStack(stack).findResources('AWS::SNS::Subscription'))) {
    ok(`${DependsOn}`.includes('QueuePolicy'));
  }
});

test('with an event bus, they wait for each rule and the policy of its queue', () => {
  const stack = new Stack(new App(), 'Shop');
  const eventBus = new events.EventBus(stack, 'Bus');
  const outbox = createOutbox(stack, eventBus);
  for (const name of ['ping', 'pong']) new Consumer(stack, name, { ...OPEN, name, code: code(), eventBus, outbox });
  deepEqual(awaited(stack, 'AWS::Events::Rule'), [2, 2, 2, 2]);
  deepEqual(awaited(stack, 'AWS::SQS::QueuePolicy'), [2, 2, 2, 2]);
});

test('nothing waits for another topic, for a subscribed function, or for a stack that depends on this one', () => {
  const app = new App();
  const [stack, other] = [new Stack(app, 'Shop'), new Stack(app, 'Billing')];
  const topic = new sns.Topic(stack, 'Topic');
  const producer = createFunction(stack, 'Producer', code(), {});
  createOutbox(stack, topic).grantWrite(producer);
  topic.addSubscription(new LambdaSubscription(producer));
  new Consumer(stack, 'Mail', { ...OPEN, name: 'mail', code: code(), topic: new sns.Topic(stack, 'Mails') });
  new Consumer(other, 'Billing', { ...OPEN, name: 'billing', code: code(), topic });
  equal(Math.max(...awaited(stack, 'AWS::SNS::Subscription')), 0);
});

/** Ways in which an app lets the subscription of `billing` come after a function that writes or publishes events. */
const REVERSED: Record<string, (billing: Consumer, outbox: Outbox, api: lambda.Function) => void> = {
  'a consumer depends on the outbox': (billing, outbox) => billing.node.addDependency(outbox),
  'a queue depends on a producer': (billing, _, api) => billing.queue.node.addDependency(api),
  'the resource of a queue depends on that of a producer': (billing, _, api) =>
    (billing.queue.node.defaultChild as CfnResource).addDependency(api.node.defaultChild as CfnResource),
  'the policy of a queue names a producer': (billing, _, api) => {
    const conditions = { ArnEquals: { 'aws:SourceArn': api.functionArn } };
    const principals = [new iam.ServicePrincipal('lambda.amazonaws.com')];
    billing.queue.addToResourcePolicy(new iam.PolicyStatement({ actions: ['sqs:SendMessage'], resources: ['*'], principals, conditions }));
  },
};

for (const [name, reverse] of Object.entries(REVERSED)) {
  test(`if ${name}, there is a warning instead of a cycle`, () => {
    const stack = new Stack(new App(), 'Shop');
    const topic = new sns.Topic(stack, 'Topic');
    const [outbox, api] = [createOutbox(stack, topic), createFunction(stack, 'Api', code(), {})];
    outbox.grantWrite(api);
    new Consumer(stack, 'Mail', { ...OPEN, name: 'mail', code: code(), topic });
    reverse(new Consumer(stack, 'Billing', { ...OPEN, name: 'billing', code: code(), topic }), outbox, api);
    // Relay, sweeper and producer still wait for the other subscription.
    deepEqual([...new Set(awaited(stack, 'AWS::SNS::Subscription').slice(0, 3))].sort(), [1, 2]);
    Annotations.fromStack(stack).hasWarning('*', Match.stringLikeRegexp('cannot wait for Shop/Billing/'));
  });
}
