import { deepEqual, throws } from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';

import { App, CfnParameter, Duration, Fn, Stack } from 'aws-cdk-lib';
import { Annotations, Match, Template } from 'aws-cdk-lib/assertions';
import * as dynamodb from 'aws-cdk-lib/aws-dynamodb';
import * as events from 'aws-cdk-lib/aws-events';
import * as lambda from 'aws-cdk-lib/aws-lambda';
import * as sns from 'aws-cdk-lib/aws-sns';
import * as sqs from 'aws-cdk-lib/aws-sqs';

import { Consumer, Outbox, type OutboxProps } from '../lib';
import { OPEN, OPEN_OUTBOX } from './choices';

const code = () => lambda.Code.fromCfnParameters();

function outbox(stack: Stack, props: Partial<OutboxProps> = {}): Outbox {
  const topic = sns.Topic.fromTopicArn(stack, 'Orders', 'arn:aws:sns:eu-central-1:123456789012:orders');
  return new Outbox(stack, 'Outbox', { ...OPEN_OUTBOX, relay: code(), sweeper: code(), routes: { Order: [topic] }, ...props });
}

function table(stack: Stack, stream?: dynamodb.StreamViewType): dynamodb.Table {
  const [partitionKey, sortKey] = ['pk', 'sk'].map((name) => ({ name, type: dynamodb.AttributeType.STRING }));
  return new dynamodb.Table(stack, 'Table', { partitionKey: partitionKey!, sortKey: sortKey!, ...(stream && { stream }) });
}

test('events go to topics, queues and event buses, and relay and sweeper can use these only', () => {
  const stack = new Stack(new App(), 'Shop');
  const arn = (service: string, name: string) => `arn:aws:${service}:eu-central-1:123456789012:${name}`;
  const topic = sns.Topic.fromTopicArn(stack, 'T', arn('sns', 'orders'));
  const queue = sqs.Queue.fromQueueArn(stack, 'Q', arn('sqs', 'audit'));
  const bus = events.EventBus.fromEventBusArn(stack, 'B', arn('events', 'event-bus/shop'));
  outbox(stack, { routes: { Order: [{ to: topic, maxBytes: 1_048_576 }, bus], '*': [{ to: queue, fair: true }] } });
  const template = Template.fromStack(stack);

  const functions = Object.values(template.findResources('AWS::Lambda::Function'));
  const routes = functions.map(({ Properties }) => Properties.Environment.Variables.ROUTES);
  const text = routes.map((json) => (typeof json === 'string' ? json : json['Fn::Join'][1].map(String).join('')));
  const expected = {
    Order: [{ to: arn('sns', 'orders'), max_bytes: 1_048_576 }, arn('events', 'event-bus/shop')],
    '*': [{ to: 'https://sqs.eu-central-1.[object Object]/123456789012/audit', fair: true }],
  };
  deepEqual(text.map((json) => JSON.parse(json)), [expected, expected]);

  const policies = Object.values(template.findResources('AWS::IAM::Policy'));
  const publishing = policies.map(({ Properties }) =>
    Properties.PolicyDocument.Statement.filter(({ Resource }: { Resource: unknown }) => typeof Resource === 'string').map(
      ({ Action, Resource }: { Action: string; Resource: string }) => [Action, Resource],
    ),
  );
  const rights = [
    ['sns:Publish', arn('sns', 'orders')],
    [['events:PutEvents', 'events:DescribeEventBus'], arn('events', 'event-bus/shop')],
    ['sqs:SendMessage', arn('sqs', 'audit')],
  ];
  deepEqual(publishing, [rights, rights]);
});

test('functions have unique names, with which their permissions begin', () => {
  const stack = new Stack(new App(), 'Shop');
  outbox(stack);
  const template = Template.fromStack(stack);
  const names = Object.values(template.findResources('AWS::Lambda::Function')).map((each) => each.Properties.FunctionName);
  const [prefix] = names[0].split('-relay');
  deepEqual(names, [`${prefix}-relay`, `${prefix}-sweeper`]);
  for (const name of names) {
    const Condition = { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': [`${name}#*`] } };
    const Statement = Match.arrayWith([Match.objectLike({ Condition })]);
    template.hasResourceProperties('AWS::IAM::Policy', { PolicyDocument: { Statement } });
  }
});

test('kept rows expire, and an index has the others', () => {
  const stack = new Stack(new App(), 'Shop');
  outbox(stack, { keepDays: 7 });
  const template = Template.fromStack(stack);
  template.hasResourceProperties('AWS::DynamoDB::Table', {
    TimeToLiveSpecification: { AttributeName: 'expires_at', Enabled: true },
    GlobalSecondaryIndexes: [Match.objectLike({ IndexName: 'pending' })],
  });
  const Variables = Match.objectLike({ OUTBOX_KEEP_DAYS: '7' });
  template.allResourcesProperties('AWS::Lambda::Function', { Environment: { Variables } });
});

test('the days of kept rows can be a parameter, but not a fraction', () => {
  const stack = new Stack(new App(), 'Shop');
  outbox(stack, { keepDays: new CfnParameter(stack, 'Days', { type: 'Number' }).valueAsNumber });
  const template = Template.fromStack(stack);
  template.hasResourceProperties('AWS::DynamoDB::Table', { GlobalSecondaryIndexes: [Match.objectLike({ IndexName: 'pending' })] });
  const Variables = Match.objectLike({ OUTBOX_KEEP_DAYS: { Ref: 'Days' } });
  template.allResourcesProperties('AWS::Lambda::Function', { Environment: { Variables } });
  for (const keepDays of [0.5, -1]) throws(() => outbox(new Stack(), { keepDays }), /must be a whole number of days/);
});

test('kept rows are a warning at each consumer that gets them and would forget them, also through an imported topic', () => {
  const stack = new Stack(new App(), 'Shop');
  outbox(stack, { keepDays: 30 });
  for (const name of ['orders', 'payments']) {
    const topic = sns.Topic.fromTopicArn(stack, `${name}Again`, `arn:aws:sns:eu-central-1:123456789012:${name}`);
    new Consumer(stack, name, { ...OPEN, name, code: code(), topic });
  }
  const found = Annotations.fromStack(stack).findWarning('*', Match.stringLikeRegexp('INBOX_WINDOW_DAYS to at least 111'));
  deepEqual(found.map(({ id }) => id), ['/Shop/orders']);
});

test('a producer gets its settings, and the right to write events in transactions', () => {
  const stack = new Stack(new App(), 'Shop');
  const created = outbox(stack, { table: table(stack, dynamodb.StreamViewType.NEW_AND_OLD_IMAGES) });
  const api = new lambda.Function(stack, 'Api', { runtime: lambda.Runtime.PROVIDED_AL2023, handler: 'bootstrap', code: code() });
  created.grantWrite(api, { source: '/shop/api' });
  created.grantWrite(new Consumer(stack, 'Stock', { ...OPEN, name: 'inventory', code: code() }));
  const template = Template.fromStack(stack);
  for (const EVENT_SOURCE of ['/shop/api', 'inventory']) {
    const Variables = Match.objectLike({ EVENT_SOURCE, OUTBOX_TABLE: Match.anyValue(), ROUTES: Match.anyValue() });
    template.hasResourceProperties('AWS::Lambda::Function', { Environment: { Variables } });
  }
  const Condition = {
    'ForAnyValue:StringEquals': { 'dynamodb:EnclosingOperation': ['TransactWriteItems'] },
    'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': ['Order#*'] },
  };
  template.hasResourceProperties('AWS::IAM::Policy', {
    PolicyDocument: { Statement: [Match.objectLike({ Action: 'dynamodb:PutItem', Condition })] },
  });
});

test('only relay, sweeper and the named roles can send to topics and queues', () => {
  const stack = new Stack(new App(), 'Shop');
  const [topic, queue, bus] = [new sns.Topic(stack, 'T'), new sqs.Queue(stack, 'Q'), new events.EventBus(stack, 'B')];
  const { relay, sweeper } = outbox(stack, { routes: { '*': [topic, queue, bus] }, senders: ['operator'] });
  const roles = [relay, sweeper].map(({ role }) => stack.resolve(role?.roleArn));
  const template = Template.fromStack(stack);
  for (const [type, Action] of [['AWS::SNS::TopicPolicy', 'sns:Publish'], ['AWS::SQS::QueuePolicy', 'sqs:SendMessage']]) {
    const Condition = Match.objectLike({ StringNotEquals: { 'aws:PrincipalArn': [...roles, 'operator'] } });
    const Statement = Match.arrayWith([Match.objectLike({ Effect: 'Deny', Principal: '*', Action, Condition })]);
    template.hasResourceProperties(type!, { PolicyDocument: { Statement } });
  }
});

test('a producer that publishes directly has the rights of the relay for its own events', () => {
  const stack = new Stack(new App(), 'Shop');
  const topic = new sns.Topic(stack, 'T');
  const created = outbox(stack, { routes: { Order: [topic] }, senders: ['operator'], keepDays: 7 });
  const stock = new Consumer(stack, 'Stock', { ...OPEN, name: 'inventory', code: code() });
  created.grantWrite(stock, { aggregateTypes: ['Order'], publishDirectly: true });
  const template = Template.fromStack(stack);
  const Variables = Match.objectLike({ EVENT_SOURCE: 'inventory', PUBLISH_DIRECTLY: 'on', OUTBOX_KEEP_DAYS: '7' });
  template.hasResourceProperties('AWS::Lambda::Function', { Environment: { Variables } });
  const Condition = { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': ['Order#*'] } };
  const rights = [
    { Action: 'sns:Publish', Resource: stack.resolve(topic.topicArn) },
    { Action: ['dynamodb:BatchWriteItem', 'dynamodb:UpdateItem'], Condition },
  ];
  template.hasResourceProperties('AWS::IAM::Policy', {
    PolicyDocument: { Statement: Match.arrayWith(rights.map((right) => Match.objectLike(right))) },
  });
  const roles = [created.relay, created.sweeper, stock.function].map(({ role }) => stack.resolve(role?.roleArn));
  template.hasResourceProperties('AWS::SNS::TopicPolicy', {
    PolicyDocument: {
      Statement: [
        Match.objectLike({
          Effect: 'Deny',
          Condition: { StringNotEquals: { 'aws:PrincipalArn': [...roles, 'operator'] } },
        }),
      ],
    },
  });
});

test('a record for a FIFO destination is retried until the stream forgets it', () => {
  for (const [fifo, MaximumRetryAttempts, MaximumRecordAgeInSeconds] of [[true, -1, -1], [false, 50, 21_600]]) {
    const stack = new Stack(new App(), 'Shop');
    outbox(stack, { routes: { Order: [new sns.Topic(stack, 'Topic', { fifo: fifo === true })] } });
    const limits = { MaximumRetryAttempts, MaximumRecordAgeInSeconds };
    Template.fromStack(stack).hasResourceProperties('AWS::Lambda::EventSourceMapping', limits);
  }
});

test('a route says whether a destination is FIFO if only the deployment knows its name', () => {
  const imports = [
    (stack: Stack) => sns.Topic.fromTopicArn(stack, 'Imported', Fn.importValue('topic')),
    (stack: Stack) => sqs.Queue.fromQueueArn(stack, 'Imported', Fn.importValue('queue')),
  ];
  for (const imported of imports) {
    const unsaid = new Stack(new App(), 'Shop');
    throws(() => outbox(unsaid, { routes: { Order: [imported(unsaid)] } }), /must say whether Imported is FIFO/);
    for (const [fifo, MaximumRetryAttempts] of [[true, -1], [false, 50]] as const) {
      const stack = new Stack(new App(), 'Shop');
      outbox(stack, { routes: { Order: [{ to: imported(stack), fifo }] } });
      Template.fromStack(stack).hasResourceProperties('AWS::Lambda::EventSourceMapping', { MaximumRetryAttempts });
    }
  }
});

test('a route need not say what the end of a name shows, and cannot contradict it', () => {
  const create = (name: string, fifo?: boolean) => {
    const stack = new Stack(new App(), 'Shop');
    const to = sns.Topic.fromTopicArn(stack, 'Imported', `arn:aws:sns:${stack.region}:${stack.account}:${stack.region}-${name}`);
    outbox(stack, { routes: { Order: [{ to, fifo }] } });
    return Template.fromStack(stack);
  };
  create('orders').hasResourceProperties('AWS::Lambda::EventSourceMapping', { MaximumRetryAttempts: 50 });
  create('orders.fifo').hasResourceProperties('AWS::Lambda::EventSourceMapping', { MaximumRetryAttempts: -1 });
  throws(() => create('orders.fifo', false), /has fifo: false, but Imported is FIFO/);
  throws(() => create('orders', true), /has fifo: true, but Imported is not FIFO/);
});

test('FIFO and standard destinations in one relay are a warning', () => {
  const stack = new Stack(new App(), 'Shop');
  const [standard, fifo] = [new sns.Topic(stack, 'T'), new sns.Topic(stack, 'F', { fifo: true })];
  outbox(stack, { routes: { Order: [standard, fifo] } });
  Annotations.fromStack(stack).hasWarning('/Shop/Outbox', Match.stringLikeRegexp('While a FIFO destination is down'));
});

const mistakes: [string, (stack: Stack) => unknown, RegExp][] = [
  ['no route', (stack) => outbox(stack, { routes: {} }), /^Error: Shop\/Outbox: routes is empty/],
  ['a route without destination', (stack) => outbox(stack, { routes: { Order: [] } }), /route "Order" has no destination/],
  [
    'a destination that is named twice',
    (stack) => {
      const topic = new sns.Topic(stack, 'Topic');
      outbox(stack, { routes: { Order: [topic, { to: topic, maxBytes: 1000 }] } });
    },
    /route "Order" has a destination twice/,
  ],
  [
    'a fair event bus',
    (stack) => outbox(stack, { routes: { '*': [{ to: new events.EventBus(stack, 'Bus'), fair: true }] } }),
    /route "\*" has a fair event bus/,
  ],
  ['a table without stream', (stack) => outbox(stack, { table: table(stack) }), /table Shop\/Table has no stream/],
  [
    'a stream without images',
    (stack) => outbox(stack, { table: table(stack, dynamodb.StreamViewType.KEYS_ONLY) }),
    /view type KEYS_ONLY/,
  ],
  [
    'an event without route',
    (stack) => {
      const consumer = new Consumer(stack, 'Stock', { ...OPEN, name: 'inventory', code: code() });
      outbox(stack).grantWrite(consumer, { aggregateTypes: ['Order', 'Invoice'] });
    },
    /there is no route for Invoice/,
  ],
];

for (const [mistake, build, message] of mistakes) {
  test(`${mistake} fails`, () => {
    throws(() => build(new Stack(new App(), 'Shop')), message);
  });
}

const routeCases = readFileSync(join(__dirname, '../../../check/route_cases.txt'), 'utf8');
type Written = string | { to: string; max_bytes?: number; fair?: boolean };

for (const [, verdict, json = ''] of routeCases.matchAll(/^(\w+) +(?:name|settings) +(.*)/gm)) {
  test(`the routes ${json} are ${verdict}, as in the library`, () => {
    const stack = new Stack(new App(), 'Shop');
    const imported = (arn: string, id = `To${stack.node.children.length}`) =>
      arn.includes(':sns:') ? sns.Topic.fromTopicArn(stack, id, arn) : events.EventBus.fromEventBusArn(stack, id, arn);
    const destination = (each: Written) =>
      typeof each === 'string' ? imported(each) : { to: imported(each.to), maxBytes: each.max_bytes, fair: each.fair };
    const routes = Object.fromEntries(Object.entries<Written[]>(JSON.parse(json)).map(([name, list]) => [name, list.map(destination)]));
    if (verdict === 'accepted') outbox(stack, { routes });
    else throws(() => outbox(stack, { routes }), /Shop\/Outbox: .*route/);
  });
}

test('timers add a table and a function that fires them, and a producer can schedule only its own events', () => {
  const stack = new Stack(new App(), 'Shop');
  const created = outbox(stack, { timers: true, functionOptions: { timeout: Duration.seconds(10) } });
  new Consumer(stack, 'Inventory', { ...OPEN, name: 'inventory', code: code(), outbox: created });
  const template = Template.fromStack(stack);
  const TIMERS_TABLE = stack.resolve(created.timersTable?.tableName);
  template.hasResourceProperties('AWS::Lambda::Function', { Timeout: 120, Environment: { Variables: { SWEEP: 'timers', TIMERS_TABLE } } });
  template.hasResourceProperties('AWS::Lambda::Function', { Environment: { Variables: { CONSUMER_NAME: 'inventory', TIMERS_TABLE } } });
  template.hasResourceProperties('AWS::Events::Rule', { Targets: [{ Arn: stack.resolve(created.timers?.functionArn) }] });
  template.hasResourceProperties('AWS::CloudWatch::Alarm', { MetricName: 'TimerLateSeconds', TreatMissingData: 'breaching' });
  const schedules = Match.objectLike({
    Action: ['dynamodb:PutItem', 'dynamodb:DeleteItem'],
    Resource: stack.resolve(created.timersTable?.tableArn),
    Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': ['Order#*'] } },
  });
  template.hasResourceProperties('AWS::IAM::Policy', { PolicyDocument: { Statement: Match.arrayWith([schedules]) } });
});

test('a consumer that emits nothing can check timers and put marks, and nothing more', () => {
  const stack = new Stack();
  const topic = new sns.Topic(stack, 'Events');
  const created = outbox(stack, { timers: true, routes: { Order: [topic] } });
  new Consumer(stack, 'Mail', { ...OPEN, name: 'mail', code: code(), topic });
  new Consumer(stack, 'Other', { ...OPEN, name: 'other', code: code(), topic: new sns.Topic(stack, 'Foreign') });
  const template = Template.fromStack(stack);
  for (const [CONSUMER_NAME, TIMERS_TABLE] of [['mail', stack.resolve(created.timersTable?.tableName)], ['other', Match.absent()]]) {
    template.hasResourceProperties('AWS::Lambda::Function', { Environment: { Variables: { CONSUMER_NAME, TIMERS_TABLE } } });
  }
  const [, policy] = Object.entries(template.findResources('AWS::IAM::Policy')).find(([id]) => id.startsWith('Mail')) ?? [];
  const statements: { Action: unknown; Resource: unknown; Condition?: Record<string, unknown> }[] = policy?.Properties.PolicyDocument.Statement;
  const onTimers = statements.filter(({ Resource }) => JSON.stringify(Resource).includes('TimersTable'));
  deepEqual(onTimers.map(({ Action, Condition }) => [Action, Condition?.['ForAllValues:StringLike']]), [
    [['dynamodb:GetItem', 'dynamodb:ConditionCheckItem'], undefined],
    ['dynamodb:PutItem', { 'dynamodb:LeadingKeys': ['#claim#*'] }],
  ]);
  template.hasResourceProperties('AWS::DynamoDB::Table', {
    GlobalSecondaryIndexes: [Match.objectLike({ IndexName: 'due' })],
    TimeToLiveSpecification: { AttributeName: 'expires_at', Enabled: true },
  });
});

test('switching timers on changes no table and no queue', () => {
  const [without, withTimers] = [false, true].map((timers) => {
    const stack = new Stack(new App(), 'Shop');
    new Consumer(stack, 'Inventory', { ...OPEN, name: 'inventory', code: code(), outbox: outbox(stack, { timers }) });
    const resources = Object.entries<{ Type: string }>(Template.fromStack(stack).toJSON().Resources);
    return resources.filter(([id, { Type }]) => /::(Table|Queue)$/.test(Type) && !id.startsWith('OutboxTimersTable'));
  });
  deepEqual(withTimers, without);
});
