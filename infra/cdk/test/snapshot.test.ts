import { deepEqual } from 'node:assert/strict';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';

import { App, Stack } from 'aws-cdk-lib';
import { Template } from 'aws-cdk-lib/assertions';
import { AttributeType, Table } from 'aws-cdk-lib/aws-dynamodb';
import * as lambda from 'aws-cdk-lib/aws-lambda';
import { Topic } from 'aws-cdk-lib/aws-sns';
import type { Construct } from 'constructs';

import { Consumer, Outbox } from '../lib';

const SOURCES = join(__dirname, '../../test');

/** A small system, whose logical ids tests/compat/test_stacks.py compares with those of earlier releases. */
class Shop extends Stack {
  constructor(scope: Construct, id: string) {
    super(scope, id);
    const code = (_: string) => lambda.Code.fromCfnParameters();
    const shop = new lambda.Function(this, 'Shop', {
      runtime: lambda.Runtime.PROVIDED_AL2023,
      handler: 'bootstrap',
      code: code('shop'),
    });
    const accounts = new Table(this, 'Accounts', { partitionKey: { name: 'account_id', type: AttributeType.STRING } });

    const orders = new Topic(this, 'Orders');
    const alarmTopic = new Topic(this, 'Alarms');
    const outbox = new Outbox(this, 'Outbox', {
      relay: code('target/lambda/outbox-relay'),
      sweeper: code('target/lambda/outbox-sweeper'),
      routes: { Order: [orders] },
      keepDays: 0,
      senders: 'anyone',
      alarmTopic,
    });
    outbox.grantWrite(shop);

    const billing = new Consumer(this, 'Billing', {
      name: 'billing',
      code: code('target/lambda/billing'),
      topic: orders,
      senders: 'anyone',
      alarmTopic,
    });
    billing.grantEffects(accounts);
  }
}

test('the template is the one in snapshot.json', () => {
  const file = join(SOURCES, 'snapshot.json');
  const template = Template.fromStack(new Shop(new App(), 'Shop')).toJSON();
  if (process.env.UPDATE_SNAPSHOT || !existsSync(file)) writeFileSync(file, `${JSON.stringify(template, undefined, 1)}\n`);
  deepEqual(template, JSON.parse(readFileSync(file, 'utf8')), 'if this is intended, run UPDATE_SNAPSHOT=1 npm test');
});
