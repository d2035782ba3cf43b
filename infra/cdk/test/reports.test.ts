// The alarm on reported mistakes covers every function of a stack.

import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';

import { App, NestedStack, Stack } from 'aws-cdk-lib';
import { Template } from 'aws-cdk-lib/assertions';
import * as lambda from 'aws-cdk-lib/aws-lambda';
import { Topic } from 'aws-cdk-lib/aws-sns';

import { Consumer, Outbox, type OutboxProps } from '../lib';
import { OPEN, OPEN_OUTBOX } from './choices';

const code = () => lambda.Code.fromCfnParameters();

function outbox(stack: Stack, props: Partial<OutboxProps> = {}): Outbox {
  return new Outbox(stack, 'Outbox', { ...OPEN_OUTBOX, relay: code(), sweeper: code(), routes: { Order: [new Topic(stack, 'Orders')] }, ...props });
}

function producer(stack: Stack, environment: Record<string, string> = {}): lambda.Function {
  return new lambda.Function(stack, 'Api', { code: code(), runtime: lambda.Runtime.PROVIDED_AL2023, handler: 'bootstrap', environment });
}

function propertiesOf(stack: Stack, type: string) {
  return Object.values(Template.fromStack(stack).findResources(type)).map(({ Properties }) => Properties);
}

function alarms(stack: Stack) {
  return propertiesOf(stack, 'AWS::CloudWatch::Alarm').filter(({ MetricName }) => MetricName === 'Mistakes');
}

/** Checks that the alarms watch exactly the namespaces of the functions, each once. */
function assertWatched(stack: Stack, namespaces: unknown[]): void {
  deepEqual(alarms(stack).map(({ Namespace, Dimensions }) => [Namespace, Dimensions]), namespaces.map((each) => [each, undefined]));
  const written = propertiesOf(stack, 'AWS::Lambda::Function').map(({ Environment }) => Environment.Variables.METRICS_NAMESPACE);
  deepEqual(new Set(written.map((each) => JSON.stringify(each))), new Set(namespaces.map((each) => JSON.stringify(each))));
}

test('a stack with only consumers has one alarm, which notifies the topic of each', () => {
  const stack = new Stack(new App(), 'Shop');
  const [money, goods] = [new Topic(stack, 'Money'), new Topic(stack, 'Goods')];
  new Consumer(stack, 'Audit', { ...OPEN, name: 'audit', code: code() });
  for (const [name, alarmTopic] of Object.entries({ billing: money, refunds: money, stock: goods })) {
    new Consumer(stack, name, { ...OPEN, name, code: code(), alarmTopic });
  }
  assertWatched(stack, ['Shop']);
  deepEqual(alarms(stack)[0].AlarmActions, stack.resolve([money.topicArn, goods.topicArn]));
});

test('a producer of your own writes to the namespace of its outbox', () => {
  for (const namespace of [undefined, 'Team']) {
    const stack = new Stack(new App(), 'Shop');
    outbox(stack, namespace ? { functionOptions: { environment: { METRICS_NAMESPACE: namespace } } } : {}).grantWrite(producer(stack));
    assertWatched(stack, [namespace ?? 'Shop']);
  }
});

test('a function keeps a namespace of its own, which gets its own alarm', () => {
  const stack = new Stack(new App(), 'Shop');
  outbox(stack).grantWrite(producer(stack, { METRICS_NAMESPACE: 'Api' }));
  new Consumer(stack, 'Billing', { ...OPEN, name: 'billing', code: code() }).function.addEnvironment('METRICS_NAMESPACE', 'Money');
  assertWatched(stack, ['Shop', 'Api', 'Money']);
});

test('a stack with only a producer has the alarm, and notifies the topic of its outbox', () => {
  const app = new App();
  const [shared, stack] = [new Stack(app, 'Shared'), new Stack(app, 'Shop')];
  outbox(shared, { alarmTopic: new Topic(shared, 'Alarms') }).grantWrite(producer(stack));
  assertWatched(shared, ['Shared']);
  assertWatched(stack, ['Shop']);
  deepEqual(alarms(stack)[0].AlarmActions.length, 1);
});

test('the functions of a nested stack share one alarm', () => {
  const stack = new NestedStack(new Stack(new App(), 'Shop'), 'Nested');
  outbox(stack).grantWrite(producer(stack));
  new Consumer(stack, 'Billing', { ...OPEN, name: 'billing', code: code() });
  assertWatched(stack, [{ Ref: 'AWS::StackName' }]);
});
