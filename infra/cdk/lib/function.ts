import { CfnDeletionPolicy, Duration, Lazy, RemovalPolicy, Stack, Token } from 'aws-cdk-lib';
import * as cloudwatch from 'aws-cdk-lib/aws-cloudwatch';
import { SnsAction } from 'aws-cdk-lib/aws-cloudwatch-actions';
import type * as dynamodb from 'aws-cdk-lib/aws-dynamodb';
import * as iam from 'aws-cdk-lib/aws-iam';
import * as lambda from 'aws-cdk-lib/aws-lambda';
import * as logs from 'aws-cdk-lib/aws-logs';
import type * as sns from 'aws-cdk-lib/aws-sns';
import type * as sqs from 'aws-cdk-lib/aws-sqs';
import { Construct } from 'constructs';

/** Allows a write only as part of a transaction. */
export const IN_TRANSACTION = { 'ForAnyValue:StringEquals': { 'dynamodb:EnclosingOperation': ['TransactWriteItems'] } };

const NOT_DELIVERED = 'could not deliver an event, which is lost unless a dead-letter queue has it. Run: oncebox doctor';

/** Settings of a function. The default runtime is that of Rust. */
export interface FunctionSettings extends lambda.FunctionOptions {
  /**
   * The runtime of code in another language.
   * @default Runtime.PROVIDED_AL2023
   */
  readonly runtime?: lambda.Runtime;
  /**
   * The handler of code in another language.
   * @default 'bootstrap'
   */
  readonly handler?: string;
}

/** Creates a function that can write to its own logs and join its VPC, and nothing else. `options` override the defaults. */
export function createFunction(
  scope: Construct,
  id: string,
  code: lambda.Code,
  options: FunctionSettings,
): lambda.Function {
  const logGroup =
    options.logGroup ??
    new logs.LogGroup(scope, `${id}Logs`, {
      // Where everybody looks for the logs of a function.
      ...(options.functionName && { logGroupName: `/aws/lambda/${options.functionName}` }),
      retention: logs.RetentionDays.ONE_MONTH,
      removalPolicy: RemovalPolicy.DESTROY,
    });
  const role =
    options.role ?? new iam.Role(scope, `${id}Role`, { assumedBy: new iam.ServicePrincipal('lambda.amazonaws.com') });
  if (options.vpc && !options.role) {
    // CDK adds this only to a role that it creates itself.
    role.addManagedPolicy(iam.ManagedPolicy.fromAwsManagedPolicyName('service-role/AWSLambdaVPCAccessExecutionRole'));
  }
  const created = new lambda.Function(scope, id, {
    runtime: lambda.Runtime.PROVIDED_AL2023,
    handler: 'bootstrap',
    architecture: lambda.Architecture.ARM_64,
    memorySize: 256,
    timeout: Duration.seconds(30),
    loggingFormat: lambda.LoggingFormat.JSON,
    ...options,
    code,
    logGroup,
    role,
    environment: {
      RUST_LOG: 'info',
      METRICS_NAMESPACE: Stack.of(scope).stackName,
      ...options.environment,
    },
  });
  allow(created, ['logs:CreateLogStream', 'logs:PutLogEvents'], [logGroup.logGroupRef.logGroupArn]);
  return created;
}

/** What an operator does with quarantined messages and pending calls. */
export const REPAIR = ['PutItem', 'UpdateItem', 'DeleteItem'];
/** What an operator needs at a dead-letter queue to send its messages back. */
export const MOVE_MESSAGES = ['StartMessageMoveTask', 'ReceiveMessage', 'DeleteMessage', 'GetQueueAttributes'].map(
  (action) => `sqs:${action}`,
);

/** Allows a function or a role to carry out `actions` on `resources`. */
export function allow(to: iam.IGrantable, actions: string[], resources: string[], conditions?: iam.Conditions): void {
  const statement = new iam.PolicyStatement({ actions, resources, ...(conditions && { conditions }) });
  to.grantPrincipal.addToPrincipalPolicy(statement);
}

/** Allows `actions` on the items of a table, and the use of the table's key. */
export function allowTable(
  to: iam.IGrantable,
  actions: string[],
  table: dynamodb.ITable,
  conditions?: iam.Conditions,
): void {
  allow(to, actions.map((action) => `dynamodb:${action}`), [table.tableArn], conditions);
  table.encryptionKey?.grantEncryptDecrypt(to);
}

/** The condition that confines a function to the rows of shared tables whose partition key begins with `prefix#`. */
export function rowsOf(prefix: string): iam.Conditions {
  return { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': [`${prefix}#*`] } };
}

/** Creates an alarm for a value above `threshold`, which notifies `topic`. */
export function createAlarm(
  scope: Construct,
  id: string,
  topic: sns.ITopic | undefined,
  metric: cloudwatch.Metric,
  threshold: number,
  alarmDescription: string,
  options: Partial<cloudwatch.AlarmProps> = {},
): cloudwatch.Alarm {
  const alarm = new cloudwatch.Alarm(scope, id, {
    metric: metric.with({ period: Duration.minutes(5) }),
    threshold,
    alarmDescription,
    evaluationPeriods: 1,
    comparisonOperator: cloudwatch.ComparisonOperator.GREATER_THAN_THRESHOLD,
    treatMissingData: cloudwatch.TreatMissingData.NOT_BREACHING,
    ...options,
  });
  if (topic) notify(alarm, topic);
  return alarm;
}

/** Lets an alarm notify a topic. */
export function notify(alarm: cloudwatch.Alarm, topic: sns.ITopic): void {
  const stack = Stack.of(alarm);
  alarm.addAlarmAction(new SnsAction(topic));
  // Each grant adds a statement, and a topic's policy has room for 100.
  const granted = `AlarmsMayNotify${topic.node.addr}`;
  if (stack.node.tryFindChild(granted)) return;
  new Construct(stack, granted);
  // A topic with a policy of its own, such as that of `enforceSSL`, lacks the default one, which allows this.
  const conditions = { StringEquals: { 'aws:SourceAccount': stack.account } };
  topic.grantPublish(new iam.ServicePrincipal('cloudwatch.amazonaws.com', { conditions }));
}

/** Creates an alarm for messages in a dead-letter queue. */
export function createDeadLetterAlarm(scope: Construct, topic: sns.ITopic | undefined, queue: sqs.IQueue, why: string): cloudwatch.Alarm {
  const messages = queue.metricApproximateNumberOfMessagesVisible({ statistic: 'Maximum' });
  return createAlarm(scope, 'DeadLetterAlarm', topic, messages, 0, why);
}

/** Creates an alarm for events that a topic cannot deliver. A key that SNS cannot use blocks a queue and its dead-letter queue. */
export function createDeliveryAlarm(scope: Construct, id: string, topic: sns.ITopic | undefined, TopicName: string): cloudwatch.Alarm {
  const dimensionsMap = { TopicName };
  const failed = new cloudwatch.Metric({ namespace: 'AWS/SNS', metricName: 'NumberOfNotificationsFailed', dimensionsMap, statistic: 'Sum' });
  return createAlarm(scope, id, topic, failed, 0, `SNS ${NOT_DELIVERED}`);
}

/** Creates an alarm for events with an attribute that filters cannot read. SNS does not count them as failed. */
export function createInvalidAttributesAlarm(scope: Construct, id: string, topic: sns.ITopic | undefined, TopicName: string): void {
  const metricName = 'NumberOfNotificationsFilteredOut-InvalidAttributes';
  const dropped = new cloudwatch.Metric({ namespace: 'AWS/SNS', metricName, dimensionsMap: { TopicName }, statistic: 'Sum' });
  const why = 'SNS dropped an event because of an invalid message attribute. Update its publisher. Run: oncebox reconcile';
  createAlarm(scope, id, topic, dropped, 0, why);
}

/** Creates an alarm for events that a rule cannot deliver. Its metrics name the bus, unless that is the default one. */
export function createRuleAlarm(scope: Construct, id: string, topic: sns.ITopic | undefined, RuleName: string, EventBusName?: string): void {
  const dimensionsMap = { ...(EventBusName && { EventBusName }), RuleName };
  const failed = new cloudwatch.Metric({ namespace: 'AWS/Events', metricName: 'FailedInvocations', dimensionsMap, statistic: 'Sum' });
  createAlarm(scope, id, topic, failed, 0, `EventBridge ${NOT_DELIVERED}`);
}

/**
 * A switch to or from FIFO replaces topics and queues. An alarm that has a name only with FIFO is replaced too, and the old one stays,
 * so that it reports the messages that were left behind.
 */
export function keepAfterSwitch(alarm: cloudwatch.Alarm, fifoName: string | false): void {
  const resource = alarm.node.defaultChild as cloudwatch.CfnAlarm;
  if (fifoName) resource.alarmName = fifoName;
  resource.cfnOptions.deletionPolicy = CfnDeletionPolicy.DELETE;
  resource.cfnOptions.updateReplacePolicy = CfnDeletionPolicy.RETAIN;
}

/** The environment variables of a function. They are complete only during the synthesis, because of `addEnvironment`. */
export function settingsOf(of: lambda.Function): Record<string, string> {
  const { environment } = of.node.defaultChild as lambda.CfnFunction;
  const variables = Object.entries(Stack.of(of).resolve(environment)?.variables ?? {});
  return Object.fromEntries(variables.map(([name, value]) => [name, Token.asString(value)]));
}

/** A metric that a function writes itself. `dimension` is `consumer` or `relay`. */
export function ownMetric(
  of: lambda.Function,
  dimension: string,
  name: string,
  metricName: string,
  statistic: string,
): cloudwatch.Metric {
  const namespace = Lazy.uncachedString({ produce: () => settingsOf(of).METRICS_NAMESPACE });
  return new cloudwatch.Metric({ namespace, metricName, dimensionsMap: { [dimension]: name }, statistic });
}
