import { Duration, Fn, RemovalPolicy, Token, Tokenization } from 'aws-cdk-lib';
import type * as dynamodb from 'aws-cdk-lib/aws-dynamodb';
import * as events from 'aws-cdk-lib/aws-events';
import { SqsQueue } from 'aws-cdk-lib/aws-events-targets';
import * as iam from 'aws-cdk-lib/aws-iam';
import * as lambda from 'aws-cdk-lib/aws-lambda';
import * as sns from 'aws-cdk-lib/aws-sns';
import { SqsSubscription } from 'aws-cdk-lib/aws-sns-subscriptions';
import * as sqs from 'aws-cdk-lib/aws-sqs';
import { Construct, type IConstruct } from 'constructs';

import { blindAlarmProblems } from './blind';
import { checkLater, inboxWindowProblems, type Problem, QUARANTINE, queueSettingProblems, requireProps, tableProblems } from './checks';
import { planFunction } from './consumer-function';
import {
  allow,
  allowTable,
  createAlarm,
  createDeadLetterAlarm,
  createDeliveryAlarm,
  createRuleAlarm,
  type FunctionSettings,
  IN_TRANSACTION,
  keepAfterSwitch,
  MOVE_MESSAGES,
  ownMetric,
  REPAIR,
  rowsOf,
  settingsOf,
} from './function';
import { watchMistakes } from './mistakes';
import { admit, admitQueues, Senders } from './senders';
import { createInboxTable, createPendingCallsTable, createQuarantineTable, requireKeys } from './tables';

/** The same as `oncebox::operations::DEFAULT_RETRY_HOURS`. */
const DEFAULT_RETRY_HOURS = 48;

const HOUR = 3600;
const DAY = 24 * HOUR;
/** The highest limits of SQS, so that the consumer decides how long a message is retried. They are also the library's defaults. */
const MAX_RECEIVE_COUNT = 1000;
const MAX_RETENTION = 14 * DAY;
/** How long SQS keeps messages, and hides a received one, if the queue does not say. */
const DEFAULT_RETENTION = 4 * DAY;
const DEFAULT_VISIBILITY_TIMEOUT = 30;
/** SQS delivers nothing from a queue with this many messages in flight, which include those that wait for a retry. */
const MAX_IN_FLIGHT = 120_000;
/** No call starts in the last 4 seconds of an invocation, and one that starts shortly before has little time. */
const LEAST_CALL_TIMEOUT = 10;
/** Lambda fills a larger batch only with a batching window. */
const DEFAULT_BATCH_SIZE = 10;
/** The whole batch shares one timeout, and each message that does not fit uses up a delivery. */
const MAX_BATCH_SIZE = 100;

/** Settings of a {@link Consumer}. */
export interface ConsumerProps {
  /**
   * The name in `Consumer::new(name, …)`. The keys of the consumer's rows begin with it, and its permissions are limited to
   * these rows. It is permanent, because a new name applies redelivered and replayed events again.
   */
  readonly name: string;

  /**
   * The package that `cargo lambda build --release --arm64 --output-format zip` creates: `Code.fromAsset('….zip')`.
   * @default - the consumer has a `function` of your own
   */
  readonly code?: lambda.Code;

  /**
   * A function of this stack that you have defined, instead of `code` and `functionOptions`. It gets the consumer's settings,
   * permissions and queue, whose visibility timeout follows from the function's timeout. Its role must be able to write its log.
   * The queue always invokes `$LATEST`, whatever aliases the function has.
   * @default - a new function with `code`
   */
  readonly function?: lambda.Function;

  /**
   * The topic to subscribe to. CDK cannot see that a topic is FIFO if it is imported by a token, such as `Fn.importValue`. Pass your
   * own FIFO `queue` for such a topic.
   * @default - the queue gets its messages from `eventBus`, or from elsewhere, such as a webhook or a route of the outbox
   */
  readonly topic?: sns.ITopic;

  /**
   * The event bus that sends events to the queue. It keeps no order, so the queue cannot be FIFO.
   * @default - none
   */
  readonly eventBus?: events.IEventBus;

  /**
   * The event types to receive from the topic or event bus. An alarm reports an event of these types that has no handler.
   * Add a type 15 minutes before its first event, because SNS drops the events that the old filter refuses.
   * @default - all
   */
  readonly eventTypes?: string[];

  /**
   * The whole filter policy of the subscription to `topic`, as SNS defines it, instead of `eventTypes`.
   * @default - none
   */
  readonly filterPolicy?: Record<string, unknown>;

  /**
   * What `filterPolicy` tests.
   * @default 'MessageAttributes'
   */
  readonly filterPolicyScope?: 'MessageAttributes' | 'MessageBody';

  /**
   * The queue to read. It needs a dead-letter queue, a visibility timeout of 6 function timeouts, and a `maxReceiveCount` that
   * allows retries for 48 hours. CDK cannot check the queue of another app. Such a queue needs 14 days of retention, a
   * `maxReceiveCount` of 1000, and a policy that allows the topic to send. Do not encrypt the queue with the key of its topic: the
   * key's policy then names the topic, which is a circular dependency.
   * @default - a new queue with a dead-letter queue, which is FIFO if the topic is. Both outlive the stack, because they hold the only
   * copy of their events.
   */
  readonly queue?: sqs.IQueue;

  /**
   * The dead-letter queue of a `queue` of another app, which CDK does not know. It also gets what the topic or event bus cannot
   * deliver, so its policy must allow them to send.
   * @default - for such a `queue`, a new one that has only what the topic or event bus cannot deliver
   */
  readonly deadLetterQueue?: sqs.IQueue;

  /**
   * The ARNs of the roles that can send to the queue and its dead-letter queue, such as that of a webhook. AWS services such as SNS, the
   * outboxes of this app that have a route to the queue, and the roles of `grantOperate` can send too. Everybody else is denied. If the
   * queue is in another stack than a sending role, that role gets a fixed name.
   *
   * With `'anyone'`, the consumer denies nobody, so every role whose own policies allow sending can forge an event.
   */
  readonly senders: string[] | 'anyone';

  /**
   * The ARNs of the EventBridge rules that can send to the queue and its dead-letter queue, which cannot be FIFO. An alarm watches each
   * rule whose ARN is written out. A rule of this app needs no entry, because its target `SqsQueue` allows it.
   * @default - none
   */
  readonly senderRules?: string[];

  /**
   * The ARNs of this account's buckets that can send notifications to the queue, which cannot be FIFO.
   * @default - none
   */
  readonly senderBuckets?: string[];

  /**
   * The ARNs of other topics that can send to the queue and its dead-letter queue. You write their subscriptions. An alarm watches
   * each topic.
   * @default - none
   */
  readonly senderTopics?: string[];

  /**
   * The ARNs of up to 10 queues that can have the consumer's queue as their dead-letter queue. A `queue` of your own can have its own
   * `redriveAllowPolicy` instead.
   * @default - none. A `queue` of your own stays as it is if `senders` is `'anyone'`.
   */
  readonly senderQueues?: string[];

  /**
   * The table that remembers applied events, or `false` if all handlers return single writes (`Upsert`, `Insert`, `Change`).
   * It can be a table with your own items. Name its attributes in the function's environment: `INBOX_PARTITION_KEY`,
   * `INBOX_SORT_KEY` and `INBOX_TTL_ATTRIBUTE`.
   * @default - a new table
   */
  readonly inboxTable?: dynamodb.ITable | false;

  /**
   * The table of messages that need a person.
   * @default - a new table
   */
  readonly quarantineTable?: dynamodb.ITable;

  /**
   * Whether handlers return an `HttpCall`, or the table of pending calls to use. The function's timeout is then 30 seconds instead
   * of 5.
   * @default false
   */
  readonly httpCalls?: boolean | dynamodb.ITable;

  /**
   * The `Outbox` to which handlers emit events. For other options than the defaults, call its `grantWrite` instead.
   * @default - handlers emit no events
   */
  readonly outbox?: { grantWrite(consumer: Consumer, options: { source?: string }): void };

  /**
   * How long every message waits in the queue before its first delivery, up to 15 minutes. A `queue` of your own has this property too.
   * @default - no delay
   */
  readonly deliveryDelay?: Duration;

  /**
   * The most messages in one invocation, up to 100. More than 10 need a `batchingWindow`, and a standard queue.
   * @default 10
   */
  readonly batchSize?: number;

  /**
   * How long Lambda waits to fill a batch from a standard queue, up to 5 minutes. It adds to the queue's visibility timeout.
   * @default - Lambda does not wait
   */
  readonly batchingWindow?: Duration;

  /**
   * How many invocations run at the same time, from 2 to 1000. Further messages wait in the queue.
   * @default 20
   */
  readonly maxConcurrency?: number;

  /**
   * The topic that alarms notify. If it is encrypted, it needs a key of your own, because CloudWatch cannot use `alias/aws/sns`.
   * With `'none'`, alarms notify nobody, which is a warning.
   */
  readonly alarmTopic: sns.ITopic | 'none';

  /**
   * Further settings of the function, such as its environment variables, architecture or VPC. Code in another language than Rust needs
   * its `runtime` and `handler`.
   * @default - Rust on arm64, 256 MB, logs are kept for 30 days
   */
  readonly functionOptions?: FunctionSettings;
}

/**
 * What a handler does with a table. `put`, `update`, `delete` and `check` are parts of `Effects`, which is one transaction.
 * `upsert`, `insert` and `change` are single writes, which are allowed alone and in a transaction with their inbox row.
 */
export type Operation = 'get' | 'put' | 'update' | 'delete' | 'check' | 'upsert' | 'insert' | 'change';

/** For a dry run, the function reads the items of single writes, which know their events. */
const OUTSIDE_TRANSACTION = {
  // A commit checks the items that its handler has read. That action exists only in transactions, and AWS does not list
  // `dynamodb:EnclosingOperation` among its condition keys.
  get: ['GetItem', 'ConditionCheckItem'],
  check: ['ConditionCheckItem'],
  upsert: ['GetItem', 'UpdateItem', 'ConditionCheckItem'],
  insert: ['GetItem', 'PutItem', 'ConditionCheckItem'],
  change: ['GetItem', 'UpdateItem', 'ConditionCheckItem'],
};
/** A commit sends a put of an item that its handler has read as an update. */
const INSIDE_TRANSACTION = {
  put: ['PutItem', 'UpdateItem'],
  update: ['UpdateItem'],
  delete: ['DeleteItem'],
  insert: ['UpdateItem'],
};

/** A function that applies every event exactly once, with its queue and its tables. */
export class Consumer extends Construct {
  /** The Lambda function. */
  readonly function: lambda.Function;
  /** The name that was given in {@link ConsumerProps.name}. */
  readonly name: string;
  /** The queue that the function reads. */
  readonly queue: sqs.IQueue;
  /** The queue of messages that SQS could not deliver. Unknown if the queue belongs to another app and nothing names its own. */
  readonly deadLetterQueue: sqs.IQueue | undefined;
  /** The table that remembers applied events. */
  readonly inboxTable: dynamodb.ITable | undefined;
  /** The table of messages that need a person. */
  readonly quarantineTable: dynamodb.ITable;
  /** @internal The ARNs of the queue, and of the topic or event bus that feeds it. */
  readonly _sources: (string | undefined)[];
  private readonly pendingCalls: dynamodb.ITable | undefined;
  private readonly messages: lambda.EventSourceMapping;
  private readonly senders: Senders;
  private readonly alarmTopic: sns.ITopic | undefined;

  constructor(scope: Construct, id: string, props: ConsumerProps) {
    super(scope, id);
    requireProps(this, props, 'senders', 'alarmTopic');
    this.alarmTopic = props.alarmTopic === 'none' ? undefined : props.alarmTopic;
    this.name = props.name;
    if (!/^[^#*?$]{1,255}$/.test(this.name)) {
      this.fail(`the name ${JSON.stringify(this.name)} must have 1 to 255 characters other than # * ? $`);
    }
    const plan = planFunction(this, props);
    const { timeout, environment } = plan;

    // A slow batch is otherwise delivered again while it still runs.
    const visibility = 6 * timeout.toSeconds() + (props.batchingWindow?.toSeconds() ?? 0);
    if (props.queue && props.deliveryDelay) this.fail('deliveryDelay is only for a new queue; set the deliveryDelay of your queue');
    this.queue = props.queue ?? this.createQueue(visibility, props.topic?.fifo ?? false, props.deliveryDelay);
    this.checkBatches(props);
    this._sources = [this.queue.queueArn, props.topic?.topicArn, props.eventBus?.eventBusArn];
    if (props.deadLetterQueue && this.queue instanceof sqs.Queue) {
      this.fail('deadLetterQueue is only for a queue of another app; name it in the deadLetterQueue of the queue');
    }
    this.deadLetterQueue = this.queue instanceof sqs.Queue ? this.queue.deadLetterQueue?.queue : props.deadLetterQueue;
    const queue = this.checkQueue(visibility, Number(environment.RETRY_HOURS ?? DEFAULT_RETRY_HOURS));
    if (props.filterPolicy && (props.eventTypes || !props.topic)) {
      this.fail('filterPolicy replaces eventTypes, and needs a topic; list the types in it as event_type');
    }
    if (props.topic || props.eventBus) {
      this.deadLetterQueue ??= this.createDeadLetterQueue(this.queue.fifo);
      if (props.topic) this.subscribe(props.topic, this.deadLetterQueue, props);
      if (props.eventBus) this.receiveFrom(props.eventBus, this.deadLetterQueue, props.eventTypes);
    } else if (props.eventTypes) {
      this.fail('eventTypes filter the messages of a topic or event bus, so topic or eventBus is needed too');
    }

    this.admitServices(props);
    const staysOpen = props.queue && props.senders === 'anyone' && !props.senderQueues;
    if (!staysOpen) admitQueues(this.queue, props.senderQueues ?? [], (problem) => this.fail(problem));
    this.senders = new Senders(this, [this.queue, ...(this.deadLetterQueue ? [this.deadLetterQueue] : [])], props.senders);

    this.inboxTable = props.inboxTable === false ? undefined : (props.inboxTable ?? createInboxTable(this, 'InboxTable'));
    this.quarantineTable = props.quarantineTable ?? createQuarantineTable(this, 'QuarantineTable');
    const calls = props.httpCalls === true ? createPendingCallsTable(this, 'PendingCallsTable') : props.httpCalls || undefined;
    this.pendingCalls = calls;
    if (calls && !this.inboxTable) this.fail('HTTP calls need an inbox table');
    if (this.inboxTable) {
      const { INBOX_PARTITION_KEY, INBOX_SORT_KEY } = environment;
      requireKeys(this, 'inboxTable', this.inboxTable, INBOX_PARTITION_KEY || 'pk', ...(INBOX_SORT_KEY ? [INBOX_SORT_KEY] : []));
      this.checkName(this.inboxTable);
    }
    requireKeys(this, 'quarantineTable', this.quarantineTable, 'pk', 'sk');
    if (calls) requireKeys(this, 'httpCalls', calls, 'pk');

    this.function = plan.complete({
      CONSUMER_NAME: this.name,
      QUARANTINE_TABLE: this.quarantineTable.tableName,
      MAX_RECEIVE_COUNT: Tokenization.stringifyNumber(queue.maxReceiveCount),
      ...(queue.retention !== MAX_RETENTION && { QUEUE_RETENTION_DAYS: `${Math.ceil(queue.retention / DAY)}` }),
      ...(this.inboxTable && { INBOX_TABLE: this.inboxTable.tableName }),
      ...(calls && { PENDING_CALLS_TABLE: calls.tableName }),
    });
    this.messages = new lambda.EventSourceMapping(this, 'Messages', {
      target: this.function,
      eventSourceArn: this.queue.queueArn,
      reportBatchItemFailures: true,
      maxConcurrency: props.maxConcurrency ?? 20,
      ...(props.batchSize !== undefined && { batchSize: props.batchSize }),
      ...(props.batchingWindow && { maxBatchingWindow: props.batchingWindow }),
    });
    this.allowOwnRows(calls);
    props.outbox?.grantWrite(this, environment.EVENT_SOURCE ? { source: environment.EVENT_SOURCE } : {});
    this.createAlarms(props);
    checkLater(this, () => this.problems(queue.maxReceiveCount, queue.retention, timeout.toSeconds()));
  }

  /**
   * Allows the handlers to get the items of a business table, and to write to it in transactions. `operations` limit this. Single writes must
   * be named: `upsert`, `insert` or `change`. For Query and Scan, also call `table.grantReadData(consumer.function)`.
   * @example billing.grantEffects(accounts, 'update')
   */
  grantEffects(table: dynamodb.ITable, ...operations: Operation[]): void {
    const wanted = operations.length ? operations : (['put', 'update', 'delete', 'get'] as const);
    const actions = (of: Record<string, string[]>) => [...new Set(wanted.flatMap((operation) => of[operation] ?? []))];
    const [outside, inside] = [actions(OUTSIDE_TRANSACTION), actions(INSIDE_TRANSACTION)];
    if (outside.length) allowTable(this.function, outside, table);
    if (inside.length) allowTable(this.function, inside, table, IN_TRANSACTION);
  }

  /**
   * Allows a role to pause and invoke the consumer, and to redrive, discard and resolve its messages. It also needs the read policy of
   * docs/cli.md#credentials-and-permissions. A role joins a list of `senders`. If you pass a policy, list its role there yourself.
   * With a list, this stack refers to the role's stack and keeps the permissions. With `'anyone'`, the role's stack refers to this one.
   * If that is a circular dependency, pass a policy.
   */
  grantOperate(operator: iam.IGrantable): void {
    const to = this.senders.addOperator(operator);
    allow(to, ['lambda:UpdateEventSourceMapping'], [this.messages.eventSourceMappingArn]);
    // For dry runs.
    allow(to, ['lambda:InvokeFunction'], [this.function.functionArn]);
    allow(to, ['sqs:SendMessage'], [this.queue.queueArn]);
    this.queue.encryptionMasterKey?.grantEncryptDecrypt(to);
    if (this.deadLetterQueue) allow(to, MOVE_MESSAGES, [this.deadLetterQueue.queueArn]);
    // To read, for which no policy of AWS allows the use of your own key.
    this.deadLetterQueue?.encryptionMasterKey?.grantDecrypt(to);
    this.inboxTable?.encryptionKey?.grantDecrypt(to);
    for (const table of [this.quarantineTable, ...(this.pendingCalls ? [this.pendingCalls] : [])]) {
      allowTable(to, REPAIR, table);
    }
  }

  private *problems(maxReceiveCount: number, retention: number, timeout: number): Iterable<Problem> {
    const settings = settingsOf(this.function);
    yield* blindAlarmProblems(this, [this.function]);
    yield* tableProblems(this.inboxTable, { ttl: settings.INBOX_TTL_ATTRIBUTE || 'expires_at', ttlSetting: 'INBOX_TTL_ATTRIBUTE' });
    yield* tableProblems(this.quarantineTable, QUARANTINE);
    yield* tableProblems(this.pendingCalls, { ttl: false });
    if (this.pendingCalls && timeout < LEAST_CALL_TIMEOUT && !Token.isUnresolved(timeout)) {
      const short = `a timeout of ${timeout} seconds is too short for calls, which time out early or never start`;
      yield { id: 'callTimeout', warning: `${short}; set the function's timeout to at least ${LEAST_CALL_TIMEOUT} seconds` };
    }
    if (this.inboxTable) yield* inboxWindowProblems(settings);
    if (this.queue instanceof sqs.Queue) {
      yield* queueSettingProblems(settings, { MAX_RECEIVE_COUNT: maxReceiveCount, QUEUE_RETENTION_DAYS: Math.ceil(retention / DAY) });
    }
    const shares = (each: IConstruct) =>
      each instanceof Consumer && each.queue !== this.queue && each.deadLetterQueue === this.deadLetterQueue;
    const other = this.deadLetterQueue && this.node.root.node.findAll().find(shares);
    if (other) {
      const warning = `${other.node.path} has the same dead-letter queue, so nobody knows where an undelivered event belongs; use two`;
      yield { id: 'sharedDeadLetters', warning };
    }
  }

  private checkName(inboxTable: dynamodb.ITable): void {
    const isTwin = (each: IConstruct) =>
      each instanceof Consumer && each !== this && each.name === this.name && each.inboxTable === inboxTable;
    const twin = this.node.root.node.findAll().find(isTwin);
    if (twin) {
      this.fail(`${twin.node.path} has the same name and inbox table, so each would skip the events that the other applied`);
    }
  }

  private checkBatches({ batchSize = DEFAULT_BATCH_SIZE, batchingWindow }: ConsumerProps): void {
    if (batchingWindow?.isUnresolved()) this.fail('batchingWindow cannot be a parameter, because the visibility timeout depends on it');
    const waits = !!batchingWindow?.toSeconds();
    if (this.queue.fifo && (waits || batchSize !== DEFAULT_BATCH_SIZE)) {
      this.fail('a FIFO queue needs batches of 10, in which swapped events are sorted, and no batchingWindow; remove both properties');
    }
    if (Token.isUnresolved(batchSize)) return;
    if (!Number.isInteger(batchSize) || batchSize < 1 || batchSize > MAX_BATCH_SIZE) {
      this.fail(`batchSize is ${batchSize}, but must be a whole number from 1 to ${MAX_BATCH_SIZE}`);
    }
    if (batchSize > DEFAULT_BATCH_SIZE && !waits) this.fail('a batchSize above 10 needs a batchingWindow of at least 1 second');
  }

  private createQueue(visibility: number, fifo: boolean, deliveryDelay?: Duration): sqs.Queue {
    return new sqs.Queue(this, 'Queue', {
      ...kind(fifo),
      ...(deliveryDelay && { deliveryDelay }),
      visibilityTimeout: Duration.seconds(visibility),
      retentionPeriod: Duration.seconds(MAX_RETENTION),
      deadLetterQueue: { queue: this.createDeadLetterQueue(fifo), maxReceiveCount: MAX_RECEIVE_COUNT },
      encryption: sqs.QueueEncryption.SQS_MANAGED,
      enforceSSL: true,
      removalPolicy: RemovalPolicy.RETAIN_ON_UPDATE_OR_DELETE,
    });
  }

  private createDeadLetterQueue(fifo: boolean): sqs.Queue {
    return new sqs.Queue(this, 'DeadLetterQueue', {
      ...kind(fifo),
      retentionPeriod: Duration.seconds(MAX_RETENTION),
      encryption: sqs.QueueEncryption.SQS_MANAGED,
      enforceSSL: true,
      removalPolicy: RemovalPolicy.RETAIN_ON_UPDATE_OR_DELETE,
    });
  }

  /** Checks the queue, as far as CDK knows it, and returns what the function has to know. */
  private checkQueue(needed: number, retryHours: number): { maxReceiveCount: number; retention: number } {
    const resource = this.queue.node.defaultChild;
    if (!(resource instanceof sqs.CfnQueue)) return { maxReceiveCount: MAX_RECEIVE_COUNT, retention: MAX_RETENTION };
    const path = this.queue.node.path;
    const redrive = resource.redrivePolicy as { maxReceiveCount: number } | undefined;
    if (!redrive) {
      return this.fail(`queue ${path} has no dead-letter queue, so SQS deletes a message that always stops the function`);
    }
    const visibility = resource.visibilityTimeout ?? DEFAULT_VISIBILITY_TIMEOUT;
    if (visibility < needed && !Token.isUnresolved(visibility)) {
      this.fail(
        `queue ${path} has a visibility timeout of ${visibility} seconds, but needs at least ${needed}, which is 6 timeouts of ` +
          'the function and the batching window: messages are otherwise delivered again while they are processed',
      );
    }
    const stated = resource.messageRetentionPeriod;
    const retention = stated === undefined || Token.isUnresolved(stated) ? DEFAULT_RETENTION : stated;
    const { maxReceiveCount } = redrive;
    const [least, most] = receiveCounts(retryHours, retention);
    if (most < least) {
      this.fail(
        `queue ${path} keeps messages for ${retention / HOUR} hours, which is too short to retry them for ${retryHours} hours; ` +
          'increase its retention period, or decrease RETRY_HOURS in the environment of the function',
      );
    }
    if ((maxReceiveCount < least || maxReceiveCount > most) && !Token.isUnresolved(maxReceiveCount)) {
      this.fail(
        `queue ${path} has a maxReceiveCount of ${maxReceiveCount}, but needs ${least} to ${most}, so that a message is retried ` +
          `for ${retryHours} hours before it moves to the dead-letter queue`,
      );
    }
    if (maxReceiveCount * visibility > retention && !Token.isUnresolved(visibility)) {
      this.fail(
        `queue ${path} deletes messages after ${retention / DAY} days, but if the function cannot start, they move to the dead-letter ` +
          `queue after ${Math.ceil((maxReceiveCount * visibility) / DAY)} days, which is maxReceiveCount visibility timeouts; ` +
          'decrease the timeout of the function and with it that of the queue, or decrease maxReceiveCount',
      );
    }
    const dead = this.deadLetterQueue?.node.defaultChild;
    const kept = dead instanceof sqs.CfnQueue ? (dead.messageRetentionPeriod ?? DEFAULT_RETENTION) : MAX_RETENTION;
    if (kept <= retention && kept < MAX_RETENTION && !Token.isUnresolved(kept)) {
      this.fail(
        `the dead-letter queue of ${path} deletes messages soon after they arrive, because their age counts from the first queue; ` +
          'set its retentionPeriod to 14 days',
      );
    }
    return { maxReceiveCount, retention };
  }

  private subscribe(topic: sns.ITopic, deadLetterQueue: sqs.IQueue, props: ConsumerProps): void {
    const { eventTypes } = props;
    if (topic.fifo && !this.queue.fifo) {
      this.fail('a FIFO topic with a standard queue loses the order of events; use a FIFO queue, or a standard topic');
    }
    // CDK takes an imported topic for a standard one if only the deployment knows its name.
    const isKindKnown = topic instanceof sns.Topic || !Token.isUnresolved(topic.topicName);
    if (isKindKnown && !topic.fifo && this.queue.fifo) {
      this.fail('a standard topic cannot send to a FIFO queue; use a FIFO topic, or a standard queue');
    }
    const filterPolicy = eventTypes && {
      event_type: sns.SubscriptionFilter.stringFilter({ allowlist: eventTypes }),
    };
    // CDK makes the queue's stack depend on that of a topic, which fails for the parent of a nested stack.
    const [from, to] = [topic.stack, this.queue.stack];
    const isInParent = topic instanceof sns.Topic && from !== to && to.nested && to.node.scopes.includes(from);
    const source = isInParent ? sns.Topic.fromTopicArn(this, 'Topic', topic.topicArn) : topic;
    const subscription = source.addSubscription(
      new SqsSubscription(this.queue, {
        rawMessageDelivery: true,
        // Without it, SNS drops messages that it cannot deliver.
        deadLetterQueue,
        ...(filterPolicy && { filterPolicy }),
      }),
    );
    const resource = subscription.node.defaultChild as sns.CfnSubscription;
    // The filters of CDK cannot express every policy, such as one with $or.
    if (props.filterPolicy) resource.filterPolicy = props.filterPolicy;
    // CloudFormation fails an update that removes this property.
    resource.filterPolicyScope = (props.filterPolicy && props.filterPolicyScope) ?? 'MessageAttributes';
    allowEncryption(deadLetterQueue, 'sns.amazonaws.com');
  }

  private admitServices({ senderRules, senderBuckets, senderTopics }: ConsumerProps): void {
    const kinds = [['senderRules', 'events', senderRules], ['senderBuckets', 's3', senderBuckets], ['senderTopics', 'sns', senderTopics]] as const;
    for (const [name, service, arns] of kinds) {
      if (!arns?.length) continue;
      const wrong = arns.find((arn) => !Token.isUnresolved(arn) && arn.split(':')[2] !== service);
      if (wrong !== undefined) this.fail(`${name} has ${JSON.stringify(wrong)}, which is not the ARN of such a sender`);
      if (!(this.queue instanceof sqs.Queue)) this.fail(`${name} cannot change the policy of another app's queue; allow them there`);
      // A rule could, but not to the FIFO dead-letter queue, so it would drop what it cannot deliver.
      const isUnordered = (arn: string) => service !== 'sns' || !(Token.isUnresolved(arn) || arn.endsWith('.fifo'));
      if (this.queue.fifo && arns.some(isUnordered)) {
        this.fail(`${name} keep no order, and cannot send to a FIFO queue; give their messages a consumer of their own`);
      }
      admit(this.queue, service, arns);
      if (service !== 's3' && this.deadLetterQueue) admit(this.deadLetterQueue, service, arns);
    }
  }

  private receiveFrom(eventBus: events.IEventBus, deadLetterQueue: sqs.IQueue, eventTypes?: string[]): void {
    if (this.queue.fifo) this.fail('an event bus keeps no order, so it cannot send to a FIFO queue; use a FIFO topic');
    if ([this.queue, deadLetterQueue].some((each) => each.encryptionType === sqs.QueueEncryption.KMS_MANAGED)) {
      this.fail('an event bus cannot use the key alias/aws/sqs of a queue; use SQS_MANAGED encryption, or a key of your own');
    }
    new events.Rule(this, 'Rule', {
      eventBus,
      eventPattern: { detailType: eventTypes ?? events.Match.prefix('') },
      // Without a dead-letter queue, EventBridge drops messages that it cannot deliver.
      targets: [new SqsQueue(this.queue, { deadLetterQueue })],
    });
    allowEncryption(deadLetterQueue, 'events.amazonaws.com');
  }

  private allowOwnRows(calls?: dynamodb.ITable): void {
    const receive = ['ReceiveMessage', 'DeleteMessage', 'GetQueueAttributes', 'ChangeMessageVisibility'];
    allow(this.function, receive.map((action) => `sqs:${action}`), [this.queue.queueArn]);
    this.queue.encryptionMasterKey?.grantDecrypt(this.function);
    const own = rowsOf(this.name);
    const write = ['PutItem', 'UpdateItem'];
    const read = this.inboxTable ? ['GetItem', 'BatchGetItem'] : [];
    const check = calls ? ['ConditionCheckItem'] : [];
    allowTable(this.function, [...read, ...write, ...check], this.quarantineTable, own);
    if (this.inboxTable) allowTable(this.function, [...read, ...write, ...check], this.inboxTable, own);
    if (calls) allowTable(this.function, [...read, ...write, ...check, 'DeleteItem'], calls, own);
  }

  private createAlarms(props: ConsumerProps): void {
    const { eventTypes, filterPolicy } = props;
    const { queue, deadLetterQueue, name, alarmTopic: topic } = this;
    watchMistakes(this.function, topic);
    const delay = queue.metricApproximateAgeOfOldestMessage();
    // The age of a message can include the queue's delay, which is at most 15 minutes.
    const resource = queue.node.defaultChild;
    const oldest = resource instanceof sqs.CfnQueue && resource.delaySeconds ? 1800 : 900;
    const slow = `${name} is too slow, or does not read its queue. Run: oncebox status`;
    const delayAlarm = createAlarm(this, 'DelayAlarm', topic, delay, oldest, slow);
    if (!props.queue) keepAfterSwitch(delayAlarm, queue.fifo && `${queue.queueName}-delay`);
    if (queue.encryptionMasterKey) this.watchDeliveries(props);
    this.watchSenders(props);
    // SQS leaves messages that were received three times out of the queue's age. The tenth delivery is about 15 minutes after the
    // first, and the later ones are at most 15 minutes apart.
    const receives = ownMetric(this.function, 'consumer', name, 'Receives', 'Maximum');
    const halfAnHour = { evaluationPeriods: 6 };
    const failing = `${name} keeps failing. Run: oncebox status`;
    createAlarm(this, 'RetryAlarm', topic, receives, 9, failing, { ...halfAnHour, datapointsToAlarm: 1 });
    const crashes = `${name} cannot start, or crashes. Its log has the reason.`;
    createAlarm(this, 'CrashAlarm', topic, this.function.metricErrors(), 0, crashes, { ...halfAnHour, datapointsToAlarm: 2 });
    const quarantined = ownMetric(this.function, 'consumer', name, 'Quarantined', 'Sum');
    createAlarm(this, 'QuarantineAlarm', topic, quarantined, 0, `A message of ${name} needs a person. Run: oncebox quarantine list`);
    const why = `${name} crashes, or cannot write to its quarantine table. Run: oncebox status`;
    const deadLetterAlarm = deadLetterQueue && createDeadLetterAlarm(this, topic, deadLetterQueue, why);
    if (deadLetterAlarm && !props.queue) keepAfterSwitch(deadLetterAlarm, queue.fifo && `${queue.queueName}-dead-letters`);
    const inFlight = queue.metricApproximateNumberOfMessagesNotVisible();
    const stops = `${name} retries so many messages that its queue will stop. Run: oncebox status`;
    createAlarm(this, 'InFlightAlarm', topic, inFlight, MAX_IN_FLIGHT / 2, stops);
    // Without a list of types, events of other types are expected.
    if (eventTypes || typeof [filterPolicy?.event_type].flat()[0] === 'string') {
      const unhandled = ownMetric(this.function, 'consumer', name, 'Unhandled', 'Sum');
      const missing = `${name} acknowledges events without a handler. Add one, or remove the type from its filter.`;
      createAlarm(this, 'UnhandledAlarm', topic, unhandled, 0, missing);
    }
  }

  /** A key that the sender cannot use blocks the queue and its dead-letter queue, so no other alarm notices it. */
  private watchDeliveries({ topic, eventBus }: ConsumerProps): void {
    const { alarmTopic } = this;
    if (topic) createDeliveryAlarm(this, 'DeliveryAlarm', alarmTopic, topic.topicName);
    const rule = this.node.tryFindChild('Rule');
    if (!eventBus || !(rule instanceof events.Rule)) return;
    // The ARN of a rule and its metrics name the bus, unless that is the default one.
    const isDefault = eventBus.eventBusName === 'default';
    const RuleName = Fn.select(isDefault ? 1 : 2, Fn.split('/', rule.ruleArn));
    createRuleAlarm(this, 'RuleAlarm', alarmTopic, RuleName, isDefault ? undefined : eventBus.eventBusName);
  }

  private watchSenders({ senderRules = [], senderTopics = [] }: ConsumerProps): void {
    const { alarmTopic } = this;
    for (const [index, arn] of senderRules.entries()) {
      // An ARN that only the deployment knows does not tell whether it names a bus.
      const [, bus, rule] = /:rule\/(?:(.+)\/)?([^/]+)$/.exec(arn) ?? [];
      if (rule) createRuleAlarm(this, `SenderRuleAlarm${index || ''}`, alarmTopic, rule, bus);
    }
    for (const [index, arn] of senderTopics.entries()) {
      createDeliveryAlarm(this, `SenderTopicAlarm${index || ''}`, alarmTopic, Fn.select(5, Fn.split(':', arn)));
    }
  }

  private fail(problem: string): never {
    throw new Error(`${this.node.path}: ${problem}`);
  }
}

/** Allows an AWS service to use the key of a dead-letter queue. CDK itself does this for the queue, but not for this one. */
function allowEncryption(deadLetterQueue: sqs.IQueue, service: string): void {
  const principal = new iam.ServicePrincipal(service);
  deadLetterQueue.encryptionMasterKey?.grant(principal, 'kms:Decrypt', 'kms:GenerateDataKey*');
}

/** A FIFO queue with the throughput of each aggregate, or a standard queue. */
function kind(fifo: boolean): sqs.QueueProps {
  if (!fifo) return {};
  return {
    fifo,
    deduplicationScope: sqs.DeduplicationScope.MESSAGE_GROUP,
    fifoThroughputLimit: sqs.FifoThroughputLimit.PER_MESSAGE_GROUP_ID,
  };
}

/**
 * Returns the least and the greatest `maxReceiveCount` with which a message is retried for `retryHours`, and not deleted by the queue
 * before. The delays are those of `consumer/schedule/retry_delay.rs`.
 */
function receiveCounts(retryHours: number, retention: number): [number, number] {
  const deliveries = (seconds: number, jitter: number): number => {
    let count = 1;
    for (let elapsed = 0; elapsed < seconds; count += 1) elapsed += Math.min(2 ** count, 900) * (1 - jitter);
    return count;
  };
  return [deliveries(retryHours * HOUR, 0.25), Math.min(deliveries(retention - 12 * HOUR, 0) - 1, MAX_RECEIVE_COUNT)];
}
