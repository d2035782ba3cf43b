// The constructs in a VPC, with settings of the user's own, and across stacks.

import { deepEqual, match } from 'node:assert/strict';
import { test } from 'node:test';

import { App, CfnParameter, Duration, NestedStack, Stack } from 'aws-cdk-lib';
import { Template } from 'aws-cdk-lib/assertions';
import * as ec2 from 'aws-cdk-lib/aws-ec2';
import * as iam from 'aws-cdk-lib/aws-iam';
import * as kms from 'aws-cdk-lib/aws-kms';
import * as lambda from 'aws-cdk-lib/aws-lambda';
import * as sns from 'aws-cdk-lib/aws-sns';
import * as sqs from 'aws-cdk-lib/aws-sqs';

import { Consumer, type ConsumerProps, createDashboard, Outbox } from '../lib';
import { OPEN, OPEN_OUTBOX } from './choices';

type Shared = Partial<Pick<ConsumerProps, 'topic' | 'senders' | 'alarmTopic' | 'functionOptions'>>;

function shop(stack: Stack, { topic = new sns.Topic(stack, 'Topic'), ...shared }: Shared = {}) {
  const code = lambda.Code.fromCfnParameters();
  return {
    outbox: new Outbox(stack, 'Outbox', { ...OPEN_OUTBOX, relay: code, sweeper: code, routes: { Order: [topic] }, ...shared }),
    billing: new Consumer(stack, 'Billing', { ...OPEN, name: 'billing', code, topic, ...shared }),
  };
}

function propertiesOf(stack: Stack, type: string) {
  return Object.values(Template.fromStack(stack).findResources(type)).map(({ Properties }) => Properties);
}

test('functions in a VPC can create their network interfaces', () => {
  const stack = new Stack(new App(), 'Shop');
  shop(stack, { functionOptions: { vpc: new ec2.Vpc(stack, 'Vpc') } });
  const roles = propertiesOf(stack, 'AWS::IAM::Role');
  deepEqual(roles.map((role) => JSON.stringify(role).includes('AWSLambdaVPCAccessExecutionRole')), [true, true, true]);
});

test('only alarms of the same account can notify the alarm topic', () => {
  const stack = new Stack(new App(), 'Shop', { env: { account: '123456789012' } });
  shop(stack, { alarmTopic: new sns.Topic(stack, 'Alarms') });
  const statements = propertiesOf(stack, 'AWS::SNS::TopicPolicy').flatMap((policy) => policy.PolicyDocument.Statement);
  deepEqual(statements.map(({ Condition }) => Condition), [{ StringEquals: { 'aws:SourceAccount': '123456789012' } }]);
});

test('alarms and dashboard use the namespace of each function', () => {
  const stack = new Stack(new App(), 'Shop');
  createDashboard(stack, 'Dashboard');
  const environment = { METRICS_NAMESPACE: new CfnParameter(stack, 'Team').valueAsString };
  shop(stack, { functionOptions: { environment } }).billing.function.addEnvironment('METRICS_NAMESPACE', 'Money');
  const alarms = propertiesOf(stack, 'AWS::CloudWatch::Alarm').filter(({ MetricName }) => MetricName === 'Quarantined');
  deepEqual(alarms.map(({ Namespace }) => Namespace), [{ Ref: 'Team' }, { Ref: 'Team' }, 'Money']);
  const [{ DashboardBody }] = propertiesOf(stack, 'AWS::CloudWatch::Dashboard');
  deepEqual(JSON.stringify(DashboardBody).match(/Team|Money|Shop/g)?.join(''), 'TeamMoney'.repeat(6));
});

test('a topic of another stack can be limited to its senders', () => {
  const app = new App({ context: { '@aws-cdk/core:enablePartitionLiterals': true } });
  const env = { account: '123456789012', region: 'eu-central-1' };
  const [shared, stack] = [new Stack(app, 'Shared', { env }), new Stack(app, 'Shop', { env })];
  const operator = new iam.Role(stack, 'Operator', { assumedBy: new iam.AccountRootPrincipal(), roleName: 'operator', path: '/people/' });
  const { outbox, billing } = shop(stack, { topic: new sns.Topic(shared, 'Topic'), senders: [operator.roleArn] });
  outbox.grantWrite(billing, { publishDirectly: true });
  const roles = propertiesOf(stack, 'AWS::IAM::Role').map(({ Path = '/', RoleName }) => `arn:aws:iam::123456789012:role${Path}${RoleName}`);
  const [{ PolicyDocument }] = propertiesOf(shared, 'AWS::SNS::TopicPolicy');
  deepEqual(new Set(PolicyDocument.Statement[0].Condition.StringNotEquals['aws:PrincipalArn']), new Set(roles));
  deepEqual(new Set(roles).size, 4);
});

test('a queue of another stack can be limited to its senders', () => {
  const app = new App();
  const [shared, stack] = [new Stack(app, 'Shared'), new Stack(app, 'Shop')];
  const dead = new sqs.Queue(shared, 'Dead', { retentionPeriod: Duration.days(14) });
  const queue = new sqs.Queue(shared, 'Queue', { deadLetterQueue: { queue: dead, maxReceiveCount: 300 } });
  const { roleArn } = new iam.Role(stack, 'Operator', { assumedBy: new iam.AccountRootPrincipal(), roleName: 'operator' });
  new Consumer(stack, 'Billing', { ...OPEN, name: 'billing', code: lambda.Code.fromCfnParameters(), queue, senders: [roleArn] });
  deepEqual(propertiesOf(shared, 'AWS::SQS::QueuePolicy').map((each) => JSON.stringify(each).includes('role/operator')), [true, true]);
});

test('a role of another stack can operate two stages', () => {
  const app = new App();
  const operator = new iam.Role(new Stack(app, 'People'), 'Operator', { assumedBy: new iam.AccountRootPrincipal() });
  const stages = [new Stack(app, 'Dev'), new Stack(app, 'Prod')];
  for (const stage of stages) {
    const topic = new sns.Topic(stage, 'Topic', { masterKey: new kms.Key(stage, 'Key') });
    for (const part of Object.values(shop(stage, { topic, senders: [operator.roleArn] }))) part.grantOperate(operator);
  }
  const policies = stages.flatMap((stage) => propertiesOf(stage, 'AWS::IAM::Policy')).filter(({ Roles }) => !Roles[0].Ref);
  deepEqual(new Set(policies.map(({ PolicyName }) => PolicyName)).size, 2);
  for (const policy of policies) match(JSON.stringify(policy), /sns:Publish.*kms:Decrypt.*sqs:StartMessageMoveTask/);
});

test('two outboxes with one topic do not deny each other', () => {
  const stack = new Stack(new App(), 'Shop');
  const [topic, code] = [new sns.Topic(stack, 'Topic'), lambda.Code.fromCfnParameters()];
  const { outbox } = shop(stack, { topic, senders: [] });
  const second = new Outbox(stack, 'Second', { ...OPEN_OUTBOX, relay: code, sweeper: code, routes: { Stock: [topic] } });
  new Outbox(stack, 'Unrelated', { ...OPEN_OUTBOX, relay: code, sweeper: code, routes: { Mail: [new sns.Topic(stack, 'Mail')] } });
  const roles = [outbox.relay, outbox.sweeper, second.relay, second.sweeper].map(({ role }) => stack.resolve(role?.roleArn));
  const [{ PolicyDocument }] = propertiesOf(stack, 'AWS::SNS::TopicPolicy');
  deepEqual(PolicyDocument.Statement[0].Condition.StringNotEquals['aws:PrincipalArn'], roles);
});

test('a consumer in a nested stack subscribes to a topic of the parent', () => {
  const parent = new Stack(new App(), 'Shop');
  const nested = new NestedStack(parent, 'Nested');
  shop(nested, { topic: new sns.Topic(parent, 'Topic') });
  match(propertiesOf(nested, 'AWS::SNS::Subscription')[0].TopicArn.Ref, /ShopTopic/);
});

test('a stack has a dashboard of its own in each Region', () => {
  const stack = new Stack(new App(), 'Shop', { env: { region: 'eu-west-1' } });
  deepEqual(createDashboard(stack, 'Dashboard').dashboardName, 'Shop-eu-west-1');
});
