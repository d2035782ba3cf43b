// The starter's functions, deployed with the installed CDK constructs.
const { App, Duration, Stack } = require('aws-cdk-lib');
const { AttributeType, Table } = require('aws-cdk-lib/aws-dynamodb');
const lambda = require('aws-cdk-lib/aws-lambda');
const { Topic } = require('aws-cdk-lib/aws-sns');
const { Consumer, createAlarmTopic, Outbox } = require('oncebox-cdk');

const stack = new Stack(new App(), 'shop');
const architecture = process.arch === 'arm64' ? lambda.Architecture.ARM_64 : lambda.Architecture.X86_64;
const code = (name) => lambda.Code.fromAsset(`${process.env.CARGO_TARGET_DIR}/lambda/${name}/bootstrap.zip`);
const table = (id, name) => new Table(stack, id, { partitionKey: { name, type: AttributeType.STRING } });

const orders = table('Orders', 'order_id');
const accounts = table('Accounts', 'account_id');
const topic = new Topic(stack, 'Events');
const alarmTopic = createAlarmTopic(stack, 'Alarms');
const outbox = new Outbox(stack, 'Outbox', {
  relay: code('outbox-relay'),
  sweeper: code('outbox-sweeper'),
  routes: { Order: [topic] },
  keepDays: 7,
  senders: [],
  alarmTopic,
  functionOptions: { architecture },
});

const producer = new lambda.Function(stack, 'PlaceOrder', {
  runtime: lambda.Runtime.PROVIDED_AL2023,
  handler: 'bootstrap',
  architecture,
  timeout: Duration.seconds(30),
  code: code('place-order'),
  environment: { ORDERS_TABLE: orders.tableName },
});
orders.grantReadWriteData(producer);

const consumer = new Consumer(stack, 'ChargeOrder', {
  name: 'charge-order',
  code: code('charge-order'),
  topic,
  senders: [],
  alarmTopic,
  functionOptions: { architecture, environment: { ACCOUNTS_TABLE: accounts.tableName } },
});
consumer.grantEffects(accounts);
outbox.grantWrite(producer, { idempotentApi: { name: 'place-order', inboxTable: consumer.inboxTable } });

// The check finds these by the ids that they have in the starter's template.
accounts.node.defaultChild.overrideLogicalId('AccountsTable');
producer.node.defaultChild.overrideLogicalId('PlaceOrderFunction');
