// The steps of docs/how-to/existing-system.md, for a stack whose queue is in use.

import { deepEqual, ok } from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';

import { App, Duration, Stack } from 'aws-cdk-lib';
import { Annotations, Match, Template } from 'aws-cdk-lib/assertions';
import { AttributeType, Table } from 'aws-cdk-lib/aws-dynamodb';
import * as lambda from 'aws-cdk-lib/aws-lambda';
import { SqsEventSource } from 'aws-cdk-lib/aws-lambda-event-sources';
import { Topic } from 'aws-cdk-lib/aws-sns';
import { SqsSubscription } from 'aws-cdk-lib/aws-sns-subscriptions';
import { Queue } from 'aws-cdk-lib/aws-sqs';

import { Consumer, createQuarantineTable } from '../lib';

type Reader = 'event source' | 'nothing' | 'Consumer';

/** A stack after step 3, and what reads its queue in step 4. */
class Payments extends Stack {
  constructor(reader: Reader) {
    super(new App(), 'Payments');
    const [topic, alarmTopic] = [new Topic(this, 'Payments'), new Topic(this, 'Alarms')];
    const retentionPeriod = Duration.days(14);
    const failed = new Queue(this, 'Failed', { retentionPeriod });
    const deadLetterQueue = { queue: failed, maxReceiveCount: 1000 };
    const queue = new Queue(this, 'Queue', { retentionPeriod, visibilityTimeout: Duration.seconds(60), deadLetterQueue });
    topic.addSubscription(new SqsSubscription(queue, { deadLetterQueue: failed }));

    const key = (name: string) => ({ name, type: AttributeType.STRING });
    const app = new Table(this, 'App', { partitionKey: key('PK'), sortKey: key('SK'), timeToLiveAttribute: 'ttl' });
    const quarantineTable = createQuarantineTable(this, 'Quarantine');
    const credits = new lambda.Function(this, 'Worker', {
      code: lambda.Code.fromCfnParameters(),
      runtime: lambda.Runtime.PROVIDED_AL2023,
      handler: 'bootstrap',
      timeout: Duration.seconds(10),
      environment: {
        CONSUMER_NAME: 'credits',
        CONSUMED_SOURCES: '/payments',
        METRICS_NAMESPACE: 'shop-prod',
        QUARANTINE_TABLE: quarantineTable.tableName,
        APP_TABLE: app.tableName,
        INBOX_TABLE: app.tableName,
        INBOX_PARTITION_KEY: 'PK',
        INBOX_SORT_KEY: 'SK',
        INBOX_TTL_ATTRIBUTE: 'ttl',
      },
    });
    app.grant(credits, 'dynamodb:GetItem', 'dynamodb:PutItem', 'dynamodb:UpdateItem');

    if (reader === 'event source') credits.addEventSource(new SqsEventSource(queue, { reportBatchItemFailures: true }));
    if (reader === 'Consumer') {
      new Consumer(this, 'Credits', { name: 'credits', function: credits, queue, inboxTable: app, quarantineTable, alarmTopic, senders: 'anyone' });
    }
  }
}

const adopted = new Payments('Consumer');
const before = Template.fromStack(new Payments('event source'));
const between = Template.fromStack(new Payments('nothing'));
const after = Template.fromStack(adopted);

test('adopting a queue changes no queue, queue policy, subscription or table', () => {
  for (const type of ['AWS::SQS::Queue', 'AWS::SQS::QueuePolicy', 'AWS::SNS::Subscription', 'AWS::DynamoDB::Table']) {
    ok(Object.keys(before.findResources(type)).length > 0, type);
    for (const later of [between, after]) deepEqual(later.findResources(type), before.findResources(type));
  }
  Annotations.fromStack(adopted).hasNoWarning('*', Match.stringLikeRegexp('oncebox:'));
});

test('an adopted function keeps its inbox and its namespace', () => {
  const settings = (template: Template) =>
    Object.entries(template.findResources('AWS::Lambda::Function')).map(([id, { Properties }]) => ({ id, ...Properties.Environment.Variables }));
  deepEqual(settings(after), [{ ...settings(before)[0], MAX_RECEIVE_COUNT: '1000' }]);
  after.hasResourceProperties('AWS::CloudWatch::Alarm', { MetricName: 'Quarantined', Namespace: 'shop-prod' });
  after.resourceCountIs('AWS::Lambda::EventSourceMapping', 1);
});

test('the page on existing systems shows this code', () => {
  const page = readFileSync(join(__dirname, '../../../../docs/how-to/existing-system.md'), 'utf8');
  const shown = /```ts\n(.+?)```/s.exec(page)?.[1];
  ok(shown && readFileSync(join(__dirname, '../../test/adoption.test.ts'), 'utf8').includes(shown), shown);
});
