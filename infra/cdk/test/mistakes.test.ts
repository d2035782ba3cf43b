// The constructs find what infra/check/mistakes.json says.

import { equal, match, ok } from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';

import { App, Duration, Stack } from 'aws-cdk-lib';
import * as dynamodb from 'aws-cdk-lib/aws-dynamodb';
import * as iam from 'aws-cdk-lib/aws-iam';
import * as lambda from 'aws-cdk-lib/aws-lambda';
import * as sns from 'aws-cdk-lib/aws-sns';
import * as sqs from 'aws-cdk-lib/aws-sqs';

import { Consumer, Outbox } from '../lib';
import { OPEN, OPEN_OUTBOX } from './choices';

const cases = JSON.parse(readFileSync(join(__dirname, '../../../check/mistakes.json'), 'utf8'));
type System = typeof cases.system;
type Mistake = { change: object; cdk: string | { prevents: string } | { cannot_see: string } };
type TableKind = typeof dynamodb.Table | typeof dynamodb.TableV2;

function createTable(stack: Stack, system: System, Kind: TableKind, id: string): dynamodb.ITable {
  const [partitionKey, sortKey] = system[`${id}.keys`].map((name: string) => ({ name, type: system[`${id}.key_type`] }));
  const stream = system[`${id}.stream`] ?? undefined;
  const table = new Kind(stack, id, { partitionKey, sortKey, stream, dynamoStream: stream, timeToLiveAttribute: system[`${id}.ttl`] });
  for (const indexName of system[`${id}.indexes`]) {
    const [hash, range] = system[`${id}.index_keys`].map(([name, type]: string[]) => ({ name, type }));
    table.addGlobalSecondaryIndex({ indexName, partitionKey: hash, sortKey: range });
  }
  return table;
}

function build(stack: Stack, system: System, kind: TableKind): void {
  const code = lambda.Code.fromCfnParameters();
  const ids = ['inbox', 'quarantine', 'pending_calls', 'outbox'];
  const [inboxTable, quarantineTable, httpCalls, table] = ids.map((id) => createTable(stack, system, kind, id));
  const topic = new sns.Topic(stack, 'Topic', { fifo: system['topic.fifo'] });
  const [fifo, maxReceiveCount] = [system['queue.fifo'], system['queue.max_receive_count']];
  const dead = new sqs.Queue(stack, 'Dead', { fifo, retentionPeriod: Duration.days(system['dead_letters.days']) });
  const alarms = system['alarms.notify'] && { alarmTopic: new sns.Topic(stack, 'Alarms') };
  const functionOptions = { timeout: Duration.seconds(system['consumer.timeout']), environment: system['consumer.settings'] };
  const withoutLogs = (id: string) => {
    const role = new iam.Role(stack, `${id}Role`, { assumedBy: new iam.ServicePrincipal('lambda.amazonaws.com') });
    return new lambda.Function(stack, `${id}Function`, { ...functionOptions, code, role, runtime: lambda.Runtime.PROVIDED_AL2023, handler: 'h' });
  };
  const consumer = (id: string, name: string) =>
    new Consumer(stack, id, {
      ...OPEN,
      name,
      ...alarms,
      ...(system['consumer.writes_logs'] ? { code, functionOptions } : { function: withoutLogs(id) }),
      inboxTable,
      quarantineTable,
      httpCalls,
      topic: system['subscription.exists'] ? topic : undefined,
      queue: new sqs.Queue(stack, `${id}Queue`, {
        fifo,
        visibilityTimeout: Duration.seconds(system['queue.visibility_timeout']),
        retentionPeriod: Duration.days(system['queue.days']),
        maxMessageSizeBytes: system['queue.max_bytes'] ?? undefined,
        encryption: system['queue.key'] ? sqs.QueueEncryption.KMS_MANAGED : undefined,
        deadLetterQueue: maxReceiveCount ? { queue: dead, maxReceiveCount } : undefined,
      }),
    });
  consumer('Billing', 'billing');
  if (system['consumer.twin']) consumer('Twin', 'billing');
  if (system['dead_letters.shared']) consumer('Other', 'other');
  for (const id of ['Events', 'MoreEvents'].slice(0, system['relay.count'])) {
    const [routes, keepDays] = [{ Order: [topic] }, system['outbox.keep_days']];
    const timers = system['timers.exists'];
    const { sweeper } = new Outbox(stack, id, { ...OPEN_OUTBOX, ...alarms, relay: code, sweeper: code, routes, keepDays, timers, table, quarantineTable });
    for (const [name, value] of Object.entries<string>(system['sweeper.settings'])) sweeper.addEnvironment(name, value);
  }
}

/** The errors and warnings of a synthesis, without the time that writing the template takes. */
function problems(change: object, kind: TableKind): string {
  const stack = new Stack(new App(), 'Shop');
  try {
    build(stack, { ...cases.system, ...change }, kind);
  } catch (error) {
    return `${error}`;
  }
  const errors = stack.node.findAll().flatMap(({ node }) => node.validate());
  const warnings = stack.node.findAll().flatMap(({ node }) => node.metadata.filter(({ type }) => type === 'aws:cdk:warning'));
  return [...errors.map((each) => `Error: ${each}`), ...warnings.map(({ data }) => data)].join('\n');
}

test('what loses events fails the synthesis', () => {
  for (const change of [{ 'quarantine.ttl': 'ttl' }, { 'relay.count': 2 }, { 'sweeper.settings': { OUTBOX_KEEP_DAYS: '0' } }]) {
    match(problems(change, dynamodb.Table), /^Error: /);
  }
});

test('a FIFO default route beside the FIFO route of another relay fails the synthesis', () => {
  const errors = (isDefaultFifo: boolean, isOtherFifo: boolean): string => {
    const stack = new Stack(new App(), 'Shop');
    const [table, code] = [createTable(stack, cases.system, dynamodb.Table, 'outbox'), lambda.Code.fromCfnParameters()];
    const outbox = (id: string, route: string, fifo: boolean) => {
      const routes = { [route]: [new sns.Topic(stack, `${id}Topic`, { fifo })] };
      return new Outbox(stack, id, { ...OPEN_OUTBOX, relay: code, sweeper: code, routes, table });
    };
    return [outbox('Rest', '*', isDefaultFifo), outbox('Payments', 'Payment', isOtherFifo)].flatMap(({ node }) => node.validate()).join();
  };
  match(errors(true, true), /FIFO events of Shop\/Payments.*name the routes/);
  equal(errors(true, false) + errors(false, true), '');
});

for (const kind of [dynamodb.Table, dynamodb.TableV2]) {
  for (const [name, change] of Object.entries<object>(cases.correct)) {
    test(`${name} passes with ${kind.name}`, () => equal(problems(change, kind), ''));
  }
  for (const [name, { change, cdk }] of Object.entries<Mistake>(cases.mistakes)) {
    if (typeof cdk === 'string') {
      test(`${name} is found with ${kind.name}`, () => {
        const found = problems(change, kind);
        ok(found.includes(cdk), `expected "${cdk}" in "${found}"`);
      });
    } else if ('cannot_see' in cdk) {
      test(`${name} is invisible with ${kind.name}`, () => equal(problems(change, kind), ''));
    }
  }
}
