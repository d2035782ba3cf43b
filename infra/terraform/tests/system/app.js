// Prints the template of the system of main.tf, built with the CDK constructs. With the argument `fifo`, it keeps events in order.

const { createRequire } = require('node:module');
const { join } = require('node:path');

const fromCdk = createRequire(join(__dirname, '../../../cdk/package.json'));
const { App, Duration, Stack } = fromCdk('aws-cdk-lib');
const { aws_events: events, aws_iam: iam, aws_kms: kms, aws_lambda: lambda, aws_sns: sns, aws_sqs: sqs } = fromCdk('aws-cdk-lib');
const { Consumer, Outbox, createInboxTable, createQuarantineTable } = fromCdk('./dist/lib');

const app = new App();
const stack = new Stack(app, 'shop');
const code = lambda.Code.fromCfnParameters();
const inboxTable = createInboxTable(stack, 'InboxTable');
const quarantineTable = createQuarantineTable(stack, 'QuarantineTable');
const alarmTopic = new sns.Topic(stack, 'AlarmTopic');
const fifo = process.argv[2] === 'fifo';
const topic = new sns.Topic(stack, 'EventsTopic', {
  masterKey: kms.Alias.fromAliasName(stack, 'Key', 'alias/aws/sns'),
  ...(fifo && { fifo, fifoThroughputScope: sns.FifoThroughputScope.MESSAGE_GROUP }),
});
topic.addToResourcePolicy(new iam.PolicyStatement({
  principals: [new iam.AccountPrincipal('111122223333')],
  actions: ['sns:Subscribe', 'sns:GetTopicAttributes', 'sns:ListSubscriptionsByTopic'],
  resources: [topic.topicArn],
}));
const common = { quarantineTable, alarmTopic, senders: ['arn:aws:iam::000000000000:role/operator'] };

const archive = sqs.Queue.fromQueueAttributes(stack, 'Archive', {
  queueArn: 'arn:aws:sqs:us-east-1:000000000000:archive',
  queueUrl: 'https://sqs.us-east-1.amazonaws.com/000000000000/archive',
});
const routes = {
  '*': [topic],
  Invoice: [topic, { to: archive, fair: true }],
  Parcel: [events.EventBus.fromEventBusArn(stack, 'Partners', 'arn:aws:events:us-east-1:000000000000:event-bus/partners')],
  'Parcel/ParcelLost': [topic, { to: sns.Topic.fromTopicArn(stack, 'Claims', 'arn:aws:sns:us-east-1:000000000000:claims'), maxBytes: 65536 }],
};
const outbox = new Outbox(stack, 'Outbox', { ...common, name: 'shop-outbox', relay: code, sweeper: code, routes, keepDays: 7, timers: true });

/** A function that the team has defined, as in the other two ways. */
function ownFunction(id) {
  const role = new iam.Role(stack, `${id}Role`, { assumedBy: new iam.ServicePrincipal('lambda.amazonaws.com') });
  const runtime = lambda.Runtime.PROVIDED_AL2023;
  return new lambda.Function(stack, `${id}Function`, { code, role, runtime, handler: 'bootstrap', timeout: Duration.seconds(30) });
}

const checkout = ownFunction('Checkout');
outbox.grantWrite(checkout, { aggregateTypes: ['Order'], idempotentApi: { name: 'checkout', inboxTable } });

const consumer = { ...common, topic, inboxTable };
const billing = new Consumer(stack, 'Billing', {
  ...consumer,
  name: 'billing',
  function: ownFunction('Billing'),
  eventTypes: ['OrderPlaced', 'ParcelLost'],
  httpCalls: true,
});
outbox.grantWrite(billing, { aggregateTypes: ['Invoice'] });

const shipping = new Consumer(stack, 'Shipping', {
  ...consumer,
  name: 'shipping',
  code,
  deliveryDelay: Duration.seconds(60),
  maxConcurrency: 5,
  filterPolicy: { event_type: ['OrderPaid'], tenant: [{ prefix: 'eu-' }] },
  senderQueues: ['arn:aws:sqs:us-east-1:000000000000:returns'],
  ...(!fifo && {
    batchSize: 50,
    batchingWindow: Duration.seconds(2),
    senderRules: ['arn:aws:events:us-east-1:000000000000:rule/carriers/scans'],
    senderBuckets: ['arn:aws:s3:::labels'],
    senderTopics: ['arn:aws:sns:us-east-1:000000000000:customs'],
  }),
});
outbox.grantWrite(shipping, { aggregateTypes: ['Parcel'] });

const operator = new iam.ManagedPolicy(stack, 'OperatorPolicy');
for (const each of [outbox, billing, shipping]) each.grantOperate(operator);

console.log(JSON.stringify(app.synth().getStackByName('shop').template));
