import { Annotations, AspectPriority, Aspects, Duration, Names, Stack, Token, Tokenization, Validations } from 'aws-cdk-lib';
import { TreatMissingData } from 'aws-cdk-lib/aws-cloudwatch';
import * as dynamodb from 'aws-cdk-lib/aws-dynamodb';
import * as events from 'aws-cdk-lib/aws-events';
import { LambdaFunction } from 'aws-cdk-lib/aws-events-targets';
import * as iam from 'aws-cdk-lib/aws-iam';
import * as lambda from 'aws-cdk-lib/aws-lambda';
import * as sns from 'aws-cdk-lib/aws-sns';
import * as sqs from 'aws-cdk-lib/aws-sqs';
import { Construct, type IConstruct } from 'constructs';

import { blindAlarmProblems } from './blind';
import { checkLater, type Problem, QUARANTINE, replayWindowProblems, requireProps, tableProblems } from './checks';
import { Consumer } from './consumer';
import { Dependencies } from './dependencies';
import {
  allow,
  allowTable,
  createAlarm,
  createDeadLetterAlarm,
  createDeliveryAlarm,
  createFunction,
  createInvalidAttributesAlarm,
  IN_TRANSACTION,
  keepAfterSwitch,
  ownMetric,
  REPAIR,
  rowsOf,
  settingsOf,
} from './function';
import { watchMistakes } from './mistakes';
import { Senders } from './senders';
import { consumersOf, subscriptionsOf } from './subscriptions';
import { createOutboxTable, createQuarantineTable, createTimersTable, requireKeys } from './tables';

/** A topic, queue or event bus. */
export type Destination = sns.ITopic | sqs.IQueue | events.IEventBus;

/** A destination with settings of its own. */
export interface RouteSettings {
  /** The topic, queue or event bus. */
  readonly to: Destination;
  /**
   * The largest message that the destination accepts.
   * @default - 256 KiB for topics, otherwise 1 MiB
   */
  readonly maxBytes?: number;
  /**
   * Whether a standard queue or topic gets a message group, which makes the queue a fair queue. The group is the event's
   * extension `fairgroup`, or else its aggregate.
   * @default false
   */
  readonly fair?: boolean;
  /**
   * Whether the topic or queue is FIFO, which decides how long Lambda retries a record of the outbox's stream. It is required if only
   * the deployment knows the name, as with `Fn.importValue`.
   * @default - what the construct or its name says
   */
  readonly fifo?: boolean;
}

/** Settings of an {@link Outbox}. */
export interface OutboxProps {
  /** The package of the function `outbox-relay`: `Code.fromAsset('….zip')`. */
  readonly relay: lambda.Code;

  /** The package of the function `outbox-sweeper`. */
  readonly sweeper: lambda.Code;

  /**
   * The destinations of events. A key is an aggregate type (`Order`), an aggregate type with an event type
   * (`Order/OrderShipped`), or `*` for all others.
   */
  readonly routes: Record<string, (Destination | RouteSettings)[]>;

  /**
   * The functions are called `{name}-relay` and `{name}-sweeper`, also in metrics and in quarantine.
   * @default - a unique name
   */
  readonly name?: string;

  /**
   * The outbox table. It needs a stream with new images.
   * @default - a new table
   */
  readonly table?: dynamodb.ITable;

  /**
   * The table of events that a destination rejected.
   * @default - a new table
   */
  readonly quarantineTable?: dynamodb.ITable;

  /**
   * How many days published events are kept for replays. Above 9 days, consumers need `REPLAY_WINDOW_DAYS` and a larger
   * `INBOX_WINDOW_DAYS`. With 0, a lost event can be neither found nor sent again.
   */
  readonly keepDays: number;

  /**
   * Whether every function that can write events can also schedule them. This adds a table, and the function `{name}-timers`, which
   * runs the code of `sweeper`. Once it is true, keep it, or the waiting timers never fire. The consumers of this stack drop the
   * events of cancelled timers. For those of another stack, call `grantCheckTimers`.
   * @default false
   */
  readonly timers?: boolean;

  /**
   * The ARNs of the roles that can send to the topics and queues of the routes, besides the outboxes of this app and the roles of
   * `grantOperate`. The policies of these topics and queues deny sending to all other roles and users. AWS services such as SNS can
   * still send to the queues. If a destination is in another stack, the sending roles of this stack get fixed names. An imported topic or
   * queue keeps its policy, so this restricts nothing there.
   *
   * With `'anyone'`, the outbox denies nobody, so every role whose own policies allow sending can forge an event.
   */
  readonly senders: string[] | 'anyone';

  /**
   * The topic that alarms notify. If it is encrypted, it needs a key of your own, because CloudWatch cannot use `alias/aws/sns`.
   * With `'none'`, alarms notify nobody, which is a warning.
   */
  readonly alarmTopic: sns.ITopic | 'none';

  /**
   * Further settings of its functions, such as their architecture or VPC.
   * @default - arm64, 256 MB, a timeout of 30 seconds, logs are kept for 30 days. For timers, 512 MB and always 120 seconds.
   */
  readonly functionOptions?: Omit<lambda.FunctionOptions, 'functionName'>;
}

const KIB = 1024;
/** The value of `OUTBOX_FORMAT`, which says that the stack has the filter for heads and the permissions for timers. */
const FORMAT = '10';

/** Deletes published rows, or marks them where rows are kept, and stores which destinations have accepted a row. */
const CHANGE_PUBLISHED = ['BatchWriteItem', 'UpdateItem'];

/** Settings of {@link Outbox.grantWrite}. */
export interface WriteOptions {
  /**
   * The CloudEvents `source` of the events (`EVENT_SOURCE`).
   * @default - the name of the consumer or the idempotent API, or else the construct id of the function
   */
  readonly source?: string;

  /**
   * The aggregate types of which the function can write events.
   * @default - those that have a route
   */
  readonly aggregateTypes?: string[];

  /**
   * Whether the function publishes its events itself, right after the commit (`PUBLISH_DIRECTLY`). See
   * docs/how-to/options.md#publish-directly.
   * @default false
   */
  readonly publishDirectly?: boolean;

  /**
   * Allows an API to store idempotency keys in an inbox table, and sets `INBOX_TABLE`. `name` is the API's name in the code, and the
   * function can write only rows with this name. It is permanent, because a new name commits repeated requests again.
   * @default - the function stores no idempotency keys
   */
  readonly idempotentApi?: { readonly name: string; readonly inboxTable: dynamodb.ITable };
}

/** A table of events to publish, with the relay that publishes them and the sweeper that publishes what the relay missed. */
export class Outbox extends Construct {
  /** The table of events to publish. */
  readonly table: dynamodb.ITable;
  /** The table of events that a destination rejected. */
  readonly quarantineTable: dynamodb.ITable;
  /** The function that publishes new rows. */
  readonly relay: lambda.Function;
  /** The function that publishes, every minute, the rows that the relay did not. */
  readonly sweeper: lambda.Function;
  /** The table of scheduled events, with `timers`. */
  readonly timersTable: dynamodb.ITable | undefined;
  /** The function that moves scheduled events to the outbox when they are due, with `timers`. */
  readonly timers: lambda.Function | undefined;
  private readonly routes: Record<string, (Destination | RouteSettings)[]>;
  /** The setting of every function that publishes, if published rows are kept. */
  private readonly keepDays: string | undefined;
  /** The setting of every function that writes events. */
  /** Positions of stream records that were given up, whose rows are still in the outbox until the sweeper publishes them. */
  private readonly failures: sqs.Queue;
  /** The functions that send to the destinations: relay, sweeper, and producers that publish directly. */
  private readonly publishers: lambda.Function[] = [];
  /** The functions that write events. */
  private readonly producers: lambda.Function[] = [];
  private readonly senders: Senders;
  private readonly alarmTopic: sns.ITopic | undefined;

  constructor(scope: Construct, id: string, props: OutboxProps) {
    super(scope, id);
    requireProps(this, props, 'keepDays', 'senders', 'alarmTopic');
    this.alarmTopic = props.alarmTopic === 'none' ? undefined : props.alarmTopic;
    this.routes = props.routes;
    this.checkRoutes();
    this.checkRouteSettings();
    const keepDays = (this.keepDays = this.checkKeepDays(props.keepDays));
    this.table = props.table ?? createOutboxTable(this, 'Table', !!keepDays);
    const stream = this.checkStream();
    this.quarantineTable = props.quarantineTable ?? createQuarantineTable(this, 'QuarantineTable');
    requireKeys(this, 'table', this.table, 'pk', 'sk');
    requireKeys(this, 'quarantineTable', this.quarantineTable, 'pk', 'sk');

    // The permissions contain the names, so CloudFormation cannot choose them.
    const name = props.name ?? Names.uniqueResourceName(this, { maxLength: 56, separator: '-' });
    const publisher = (id: string, code: lambda.Code, functionName: string) => {
      const { table, quarantineTable } = this;
      const created = createFunction(this, id, code, {
        ...props.functionOptions,
        functionName,
        environment: {
          OUTBOX_TABLE: table.tableName,
          QUARANTINE_TABLE: quarantineTable.tableName,
          ROUTES: this.routesJson(),
          ...(keepDays && { OUTBOX_KEEP_DAYS: keepDays }),
          ...props.functionOptions?.environment,
        },
      });
      this.allowPublishing(created);
      allowTable(created, CHANGE_PUBLISHED, table);
      // Moves a row to quarantine.
      allowTable(created, ['DeleteItem'], table, IN_TRANSACTION);
      allowTable(created, ['PutItem', 'UpdateItem'], quarantineTable, rowsOf(functionName));
      const quarantined = ownMetric(created, 'relay', created.functionName, 'Quarantined', 'Sum');
      const rejected = 'A destination rejected an event, which needs a person. Run: oncebox quarantine list';
      createAlarm(this, `${id}QuarantineAlarm`, this.alarmTopic, quarantined, 0, rejected);
      return created;
    };
    this.relay = publisher('Relay', props.relay, `${name}-relay`);
    this.sweeper = publisher('Sweeper', props.sweeper, `${name}-sweeper`);
    this.failures = this.readStream(stream, this.alarmTopic);
    this.sweepEveryMinute(!!keepDays);
    this.createAlarms(this.alarmTopic);
    if (props.timers) {
      this.timersTable = createTimersTable(this, 'TimersTable');
      this.timers = this.fireTimers(this.timersTable, `${name}-timers`, props);
      this.letConsumersCheckTimers();
    }
    const withPolicies = this.destinations().filter((each) => !('eventBusArn' in each)) as (sns.ITopic | sqs.IQueue)[];
    this.senders = new Senders(this, withPolicies, props.senders, () => this.publishers.flatMap(({ role }) => role ?? []));
    this.waitForSubscriptions();
    checkLater(this, () => this.problems());
  }

  /**
   * Allows a function to write and schedule events in transactions, and sets the environment variables that `outbox::Config` reads. A
   * function without a `METRICS_NAMESPACE` gets that of its stack's other functions, so that the alarm on reported mistakes covers it.
   */
  grantWrite(producer: lambda.Function | Consumer, options: WriteOptions = {}): void {
    const [to, name] =
      producer instanceof Consumer ? [producer.function, producer.name] : [producer, options.idempotentApi?.name ?? producer.node.id];
    const routed = [...new Set(Object.keys(this.routes).map((key) => key.split('/')[0] ?? key))];
    const isEverythingRouted = routed.includes('*');
    const aggregateTypes = options.aggregateTypes ?? (isEverythingRouted ? undefined : routed);
    const unrouted = isEverythingRouted ? undefined : aggregateTypes?.find((type) => !routed.includes(type));
    if (unrouted) this.fail(`there is no route for ${unrouted}; add one, or the default route "*"`);
    this.producers.push(to);
    if (!(producer instanceof Consumer)) watchMistakes(to, this.alarmTopic);
    to.addEnvironment('OUTBOX_TABLE', this.table.tableName);
    to.addEnvironment('OUTBOX_FORMAT', FORMAT);
    to.addEnvironment('EVENT_SOURCE', options.source ?? name);
    // With the routes, the producer refuses an event that a destination would refuse later.
    to.addEnvironment('ROUTES', this.routesJson());
    const keys = aggregateTypes?.map((type) => `${type}#*`);
    const own = keys && { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': keys } };
    allowTable(to, ['PutItem'], this.table, { ...IN_TRANSACTION, ...own });
    if (this.timersTable) {
      to.addEnvironment('TIMERS_TABLE', this.timersTable.tableName);
      allowTable(to, ['PutItem', 'DeleteItem'], this.timersTable, { ...IN_TRANSACTION, ...own });
      if (producer instanceof Consumer) this.allowClaims(producer, this.timersTable, keys);
    }
    if (options.idempotentApi) {
      const { name: api, inboxTable } = options.idempotentApi;
      if (producer instanceof Consumer) this.fail('idempotentApi is for the function of an API, and a consumer has its own inboxTable');
      if (!/^[^#*?$]{1,255}$/.test(api)) this.fail(`the name ${JSON.stringify(api)} must have 1 to 255 characters other than # * ? $`);
      to.addEnvironment('INBOX_TABLE', inboxTable.tableName);
      allowTable(to, ['PutItem'], inboxTable, rowsOf(api));
    }
    if (options.publishDirectly) {
      to.addEnvironment('PUBLISH_DIRECTLY', 'on');
      if (this.keepDays) to.addEnvironment('OUTBOX_KEEP_DAYS', this.keepDays);
      this.allowPublishing(to);
      allowTable(to, CHANGE_PUBLISHED, this.table, own);
    }
  }

  /**
   * Lets a consumer drop the event of a timer that was cancelled or moved after it had fired. Only a consumer of this service in another
   * stack needs this call, and only if it does not have this outbox.
   */
  grantCheckTimers(consumer: Consumer): void {
    if (!this.timersTable) this.fail('grantCheckTimers needs timers: true');
    consumer.function.addEnvironment('TIMERS_TABLE', this.timersTable.tableName);
    this.allowClaims(consumer, this.timersTable);
  }

  /**
   * Allows a role to replay and erase events, to fire and cancel timers, and to publish or discard events in quarantine. It also needs
   * the read policy of docs/cli.md#credentials-and-permissions. A role joins a list of `senders`. If you pass a policy, list its role there yourself.
   * With a list, this stack refers to the role's stack and keeps the permissions. With `'anyone'`, the role's stack refers to this one.
   * If that is a circular dependency, pass a policy.
   */
  grantOperate(operator: iam.IGrantable): void {
    const to = this.senders.addOperator(operator);
    this.allowSending(to);
    allowTable(to, REPAIR, this.quarantineTable);
    allow(to, ['dynamodb:DeleteItem'], [this.table.tableArn]);
    // To read events, for which no policy of AWS allows the use of your own key.
    this.table.encryptionKey?.grantDecrypt(to);
    if (this.timersTable) allowTable(to, ['UpdateItem', 'DeleteItem'], this.timersTable);
    // Ends the alarm on stream records that the relay gave up.
    allow(to, ['sqs:PurgeQueue'], [this.failures.queueArn]);
  }

  private destinations(): Destination[] {
    return [...new Set(Object.values(this.routes).flat().map(destination))];
  }

  private *problems(): Iterable<Problem> {
    const [relay, sweeper] = [settingsOf(this.relay), settingsOf(this.sweeper)];
    yield* blindAlarmProblems(this, [...new Set([...this.publishers, ...this.producers])]);
    const keepsRows = Number(relay.OUTBOX_KEEP_DAYS ?? 0) !== 0;
    yield* tableProblems(this.table, { stream: true, ...(keepsRows && { index: 'pending', ttl: 'expires_at' }) });
    yield* tableProblems(this.quarantineTable, QUARANTINE);
    const resolved = (value?: string) => JSON.stringify(Stack.of(this).resolve(value));
    for (const name of ['OUTBOX_KEEP_DAYS', 'ROUTES'].filter((each) => resolved(relay[each]) !== resolved(sweeper[each]))) {
      yield { error: `relay and sweeper have different ${name}, so they treat an event differently; use keepDays and routes` };
    }
    const all = this.node.root.node.findAll();
    for (const each of all.filter((one) => one instanceof Consumer)) {
      if (each.inboxTable && this.destinations().some((to) => each._sources.includes(describe(to).arn))) {
        yield* replayWindowProblems(each, settingsOf(each.function), Number(relay.OUTBOX_KEEP_DAYS));
      }
    }
    yield* this.sizeProblems(all.filter((one) => one instanceof Consumer));
    const other = all.find((each) => each instanceof Outbox && each !== this && this.sharesEventsWith(each));
    if (other) {
      const loss = 'and the first relay that publishes an event deletes its row; give each event one relay';
      yield { error: `${other.node.path} has the same table and routes for the same events, ${loss}` };
    }
    const robbed = all.find((each) => each instanceof Outbox && each !== this && this.takesFifoEventsOf(each));
    if (robbed) {
      const loss = "and their own destinations never get them; name the routes instead of '*'";
      yield { error: `the FIFO route '*' also takes the FIFO events of ${robbed.node.path}, which has the same table, ${loss}` };
    }
  }

  private *sizeProblems(consumers: Consumer[]): Iterable<Problem> {
    for (const route of Object.values(this.routes).flat()) {
      const to = destination(route);
      const allowed = maxBytesOf(route);
      const fed = consumers.filter((each) => each._sources.includes(describe(to).arn)).map(({ queue }) => queue);
      for (const { node } of new Set([to, ...fed])) {
        const accepted = node.defaultChild instanceof sqs.CfnQueue ? node.defaultChild.maximumMessageSize : undefined;
        if (accepted && accepted < allowed && !Token.isUnresolved(accepted)) {
          const warning =
            `${node.path} accepts messages of ${accepted} bytes, but producers can commit ${allowed}, so a larger event does not reach ` +
            `its consumer; remove its maxMessageSizeBytes, or set maxBytes of the route to ${accepted}`;
          yield { id: 'messageSize', warning };
        }
      }
    }
  }

  /** The route `Order` has the events of `Order/OrderShipped` too. */
  private sharesEventsWith(other: Outbox): boolean {
    const includes = (general: string) => Object.keys(other.routes).some((name) => `${name}/`.startsWith(`${general}/`));
    return other.table === this.table && Object.keys(this.routes).some(includes);
  }

  /** Every relay gets every head, and takes the rows from it for which it has a FIFO route. */
  private takesFifoEventsOf(other: Outbox): boolean {
    const defaults = Object.entries(this.routes).flatMap(([name, list]) => (name.trim().startsWith('*') ? list : []));
    return other.table === this.table && defaults.some(isFifo) && other.hasFifoRoute();
  }

  private hasFifoRoute(): boolean {
    return Object.values(this.routes).flat().some(isFifo);
  }

  /** A number that only the deployment knows looks negative, and counts as one that keeps rows. */
  private checkKeepDays(days: number): string | undefined {
    if (!Token.isUnresolved(days) && !(Number.isInteger(days) && days >= 0)) {
      this.fail(`keepDays is ${days}, but must be a whole number of days, or 0 to delete published rows`);
    }
    return days === 0 ? undefined : Tokenization.stringifyNumber(days);
  }

  private checkRoutes(): void {
    const routes = Object.entries(this.routes);
    if (!routes.length) this.fail('routes is empty, so no event would be published');
    const byName = new Map<string, string>();
    for (const [key, destinations] of routes) {
      const route = `route ${JSON.stringify(key)}`;
      if (!destinations.length) this.fail(`${route} has no destination`);
      const name = key.trim().replace(/\s*\/\s*/g, '/').replace(/\/\*$/, '');
      if (!Token.isUnresolved(key) && !isRouteName(name)) {
        this.fail(`${route} is empty, a placeholder or a pattern; use a name such as "Order" or "Order/OrderPlaced", or "*"`);
      }
      const addresses = destinations.map((each) => describe(destination(each)).address);
      if (new Set(addresses).size < addresses.length) this.fail(`${route} has a destination twice`);
      if (byName.has(name) && byName.get(name) !== addresses.join()) this.fail(`${route} repeats the route "${name}"; merge their lists`);
      byName.set(name, addresses.join());
      if (destinations.some((each) => 'to' in each && each.fair && !describe(each.to).hasGroups)) {
        this.fail(`${route} has a fair event bus, but only queues and topics have message groups`);
      }
      for (const each of destinations) {
        const [known, stated] = [knownAsFifo(destination(each)), 'to' in each ? each.fifo : undefined];
        const id = destination(each).node.id;
        if (known === undefined && stated === undefined) {
          this.fail(`${route} must say whether ${id} is FIFO, because only the deployment knows its name; write { to, fifo: true } or false`);
        }
        if (known !== undefined && stated === !known) this.fail(`${route} has fifo: ${stated}, but ${id} is ${known ? '' : 'not '}FIFO`);
      }
    }
    if (this.hasFifoRoute() && !Object.values(this.routes).flat().every(isFifo)) {
      Annotations.of(this).addWarningV2(
        'oncebox:fifoRoutes',
        'While a FIFO destination is down, its relay publishes nothing to the standard destinations either; see ' +
          'docs/how-to/ordered-events.md',
      );
    }
  }

  /** Refuses the settings with which no function would start. */
  private checkRouteSettings(): void {
    const byAddress = new Map<string, string>();
    for (const each of Object.values(this.routes).flat()) {
      const [to, bytes, fair] = [destination(each), maxBytesOf(each), ('to' in each && each.fair) || false];
      if (Token.isUnresolved(bytes)) continue;
      if (!Number.isInteger(bytes) || bytes < 1 || bytes > 1024 * KIB) {
        this.fail(`maxBytes of the route to ${to.node.path} is ${bytes}, but must be a whole number from 1 to ${1024 * KIB}`);
      }
      const [address, settings] = [describe(to).address, `${bytes} ${fair}`];
      if (byAddress.has(address) && byAddress.get(address) !== settings) {
        this.fail(`${to.node.path} has different settings in two routes; give it the same maxBytes and fair in both`);
      }
      byAddress.set(address, settings);
    }
  }

  private checkStream(): string {
    const path = this.table.node.path;
    const resource = this.table.node.defaultChild;
    const stream = resource instanceof dynamodb.CfnTable ? resource.streamSpecification : undefined;
    const view = stream && 'streamViewType' in stream ? stream.streamViewType : 'NEW_IMAGE';
    if (!['NEW_IMAGE', 'NEW_AND_OLD_IMAGES'].includes(view)) {
      this.fail(`the stream of table ${path} has the view type ${view}, but the relay needs NEW_IMAGE`);
    }
    return (
      this.table.tableStreamArn ??
      this.fail(
        `table ${path} has no stream, which the relay reads; create it with StreamViewType.NEW_IMAGE, or import it with ` +
          'Table.fromTableAttributes and its tableStreamArn',
      )
    );
  }

  /** The JSON of `ROUTES`, with topics and event buses as ARN, and queues as URL. */
  private routesJson(): string {
    const json = (each: Destination | RouteSettings) =>
      'to' in each ? { to: describe(each.to).address, max_bytes: each.maxBytes, fair: each.fair } : describe(each).address;
    const routes = Object.entries(this.routes).map(([key, destinations]) => [key, destinations.map(json)]);
    return Stack.of(this).toJsonString(Object.fromEntries(routes));
  }

  private allowPublishing(to: lambda.Function): void {
    this.publishers.push(to);
    this.allowSending(to);
  }

  private allowSending(to: iam.IGrantable): void {
    for (const { arn, actions, key } of this.destinations().map(describe)) {
      allow(to, actions, [arn]);
      key?.grant(to, 'kms:Decrypt', 'kms:GenerateDataKey*');
    }
  }

  /**
   * A topic or event bus drops an event that it has no subscription for. So a function that writes or publishes events is created and
   * updated after the subscriptions of its stack, and deleted before them.
   */
  private waitForSubscriptions(): void {
    const visit = (node: IConstruct) => {
      if (node !== this) return;
      for (const each of new Set([...this.publishers, ...this.producers])) {
        // Only the function itself, because the policy of a queue can name its role.
        const [resource, dependencies] = [each.node.defaultChild ?? each, new Dependencies(each.stack)];
        for (const subscription of new Set(this.destinations().flatMap((to) => subscriptionsOf(describe(to).arn, each.stack)))) {
          if (dependencies.waitsFor(subscription, resource)) {
            const warning =
              `this function cannot wait for ${subscription.node.path}, which depends on it, so that consumer can miss events during ` +
              'a deployment; remove the dependency, or deploy the consumer before the first event';
            Annotations.of(each).addWarningV2('oncebox:deploymentOrder', warning);
          } else {
            resource.node.addDependency(subscription);
          }
        }
      }
      this.waitForFilter();
    };
    // It runs after all producers and consumers have been added, and after the aspects that change them.
    Aspects.of(this).add({ visit }, { priority: AspectPriority.READONLY });
  }

  /** A function may put heads only after the relay's filter passes them. One in another stack waits for this stack, which has its table. */
  private waitForFilter(): void {
    const [mapping, stack] = [this.node.findChild('Rows'), Stack.of(this)];
    const dependencies = new Dependencies(stack);
    for (const each of [...this.producers, ...(this.timers ? [this.timers] : [])].filter((one) => one.stack === stack)) {
      const resource = each.node.defaultChild ?? each;
      // The relay can wait for a subscription that depends on this function, which is a warning already.
      if (!dependencies.waitsFor(mapping, resource)) resource.node.addDependency(mapping);
    }
  }

  private readStream(stream: string, alarmTopic?: sns.ITopic): sqs.Queue {
    const failures = new sqs.Queue(this, 'RelayFailures', {
      retentionPeriod: Duration.days(14),
      encryption: sqs.QueueEncryption.SQS_MANAGED,
      enforceSSL: true,
    });
    const rows = new lambda.EventSourceMapping(this, 'Rows', {
      target: this.relay,
      eventSourceArn: stream,
      // LATEST would skip rows that are written before the first poll.
      startingPosition: lambda.StartingPosition.TRIM_HORIZON,
      batchSize: 100,
      reportBatchItemFailures: true,
      // New rows, and the heads that have their order for FIFO destinations. Other changes need no invocation.
      filters: [
        lambda.FilterCriteria.filter({ eventName: ['INSERT'] }),
        lambda.FilterCriteria.filter({ eventName: ['INSERT', 'MODIFY'], dynamodb: { Keys: { sk: { S: ['#head'] } } } }),
      ],
      bisectBatchOnError: true,
      // Both limits end before the stream's 24 hours, so that a failing record cannot block its shard.
      retryAttempts: 50,
      maxRecordAge: Duration.hours(6),
      onFailure: { bind: () => ({ destination: failures.queueArn }) },
    });
    if (this.hasFifoRoute()) {
      // Here a failing record has to block its shard, because later events would overtake it. An update can keep a limit that the
      // template omits, and `Duration` refuses -1.
      const resource = rows.node.defaultChild as lambda.CfnEventSourceMapping;
      for (const limit of ['MaximumRetryAttempts', 'MaximumRecordAgeInSeconds']) resource.addPropertyOverride(limit, -1);
    }
    allow(this.relay, ['sqs:SendMessage'], [failures.queueArn]);
    const gaveUp = 'The relay gave up records of the stream, and the sweeper publishes their events. Run: oncebox status';
    createDeadLetterAlarm(this, alarmTopic, failures, gaveUp);
    const read = ['DescribeStream', 'GetRecords', 'GetShardIterator'].map((action) => `dynamodb:${action}`);
    allow(this.relay, read, [stream]);
    allow(this.relay, ['dynamodb:ListStreams'], [`${this.table.tableArn}/stream/*`]);
    const role = this.node.tryFindChild('RelayRole');
    if (role) acknowledge(role, 'IAM5', 'The relay lists the streams of the outbox table, whose names are dates.');
    acknowledge(failures, 'SQS3', 'This queue has what failed for good.');
    // For the rows that a head lists, and for records that arrive late: the row may be gone.
    allowTable(this.relay, ['GetItem'], this.table);
    return failures;
  }

  private startEveryMinute(id: string, target: lambda.Function): void {
    new events.Rule(this, id, { schedule: events.Schedule.rate(Duration.minutes(1)), targets: [new LambdaFunction(target)] });
    // The next run does the same work. Lambda would otherwise keep throttled runs for 6 hours, and then start them all. An app can
    // configure this itself, also after this construct was created, and a function has only one such configuration.
    const visit = (node: IConstruct) => {
      if (node !== target || target.node.tryFindChild('EventInvokeConfig')) return;
      target.configureAsyncInvoke({ maxEventAge: Duration.minutes(1), retryAttempts: 0 });
    };
    Aspects.of(target).add({ visit }, { priority: AspectPriority.MUTATING });
  }

  private sweepEveryMinute(keepsRows: boolean): void {
    this.startEveryMinute('EveryMinute', this.sweeper);
    allowTable(this.sweeper, ['Scan'], this.table);
    if (keepsRows) allow(this.sweeper, ['dynamodb:Scan'], [`${this.table.tableArn}/index/pending`]);
  }

  /** A consumer without an inbox applies every event, and one that has a timers table keeps it. */
  private letConsumersCheckTimers(): void {
    const visit = (node: IConstruct) => {
      if (node !== this) return;
      for (const consumer of new Set(this.destinations().flatMap((to) => consumersOf(describe(to).arn, Stack.of(this))))) {
        if (consumer.inboxTable && !settingsOf(consumer.function).TIMERS_TABLE) this.grantCheckTimers(consumer);
      }
    };
    // It runs after all consumers have been added.
    Aspects.of(this).add({ visit }, { priority: AspectPriority.MUTATING });
  }

  /** One transaction can put the mark of a claim and a timer with one of `keys`, so one statement allows both. */
  private allowClaims(consumer: Consumer, timers: dynamodb.ITable, keys: string[] = []): void {
    allowTable(consumer.function, ['GetItem', 'ConditionCheckItem'], timers);
    const rows = { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': ['#claim#*', ...keys] } };
    allowTable(consumer.function, ['PutItem'], timers, { ...IN_TRANSACTION, ...rows });
  }

  private fireTimers(timers: dynamodb.ITable, functionName: string, props: OutboxProps): lambda.Function {
    const created = createFunction(this, 'Timers', props.sweeper, {
      memorySize: 512,
      ...props.functionOptions,
      functionName,
      // A run also waits for the timers of the next minute.
      timeout: Duration.seconds(120),
      environment: {
        ...props.functionOptions?.environment,
        SWEEP: 'timers',
        OUTBOX_TABLE: this.table.tableName,
        OUTBOX_FORMAT: FORMAT,
        TIMERS_TABLE: timers.tableName,
        // An event with a FIFO destination needs a head.
        ROUTES: this.routesJson(),
      },
    });
    allow(created, ['dynamodb:Query'], [`${timers.tableArn}/index/due`]);
    allowTable(created, ['GetItem', 'UpdateItem', 'DeleteItem'], timers);
    allowTable(created, ['PutItem'], this.table, IN_TRANSACTION);
    this.startEveryMinute('TimersEveryMinute', created);
    const lateness = ownMetric(created, 'relay', created.functionName, 'TimerLateSeconds', 'Maximum');
    const late = 'A timer is more than 5 minutes late, or the function that fires timers does not run. Run: oncebox timers list';
    // Every run states the lateness, so a missing one means that there was no run.
    createAlarm(this, 'TimersAlarm', this.alarmTopic, lateness, 300, late, { treatMissingData: TreatMissingData.BREACHING });
    return created;
  }

  private createAlarms(topic?: sns.ITopic): void {
    watchMistakes(this.relay, topic);
    const late = this.relay.metric('IteratorAge', { statistic: 'Maximum' });
    const behind = 'The relay is more than a minute behind the stream. Run: oncebox status';
    createAlarm(this, 'DelayAlarm', topic, late, 60_000, behind);
    const backlog = ownMetric(this.sweeper, 'relay', this.sweeper.functionName, 'BacklogAge', 'Maximum');
    const waiting = 'Events have not been published for 10 minutes, or the sweeper does not run. Run: oncebox status';
    // Every sweep states an age, so a missing one means that there was no sweep.
    createAlarm(this, 'BacklogAlarm', topic, backlog, 600_000, waiting, { treatMissingData: TreatMissingData.BREACHING });
    const swept = ownMetric(this.sweeper, 'relay', this.sweeper.functionName, 'Published', 'Sum');
    const why = 'For 15 minutes, the sweeper has published events that the relay should publish. Run: oncebox doctor';
    createAlarm(this, 'SweeperWorksForRelayAlarm', topic, swept, 0, why, { evaluationPeriods: 3 });
    const topics = this.destinations().filter((each) => 'topicArn' in each);
    for (const [index, each] of topics.entries()) {
      const alarm = createDeliveryAlarm(this, `DeliveryAlarm${index || ''}`, topic, each.topicName);
      // During a switch, the old queues can lose their policy before the relay has the new topic.
      if (each.fifo) keepAfterSwitch(alarm, `${Names.uniqueResourceName(alarm, { maxLength: 250 })}-fifo`);
      createInvalidAttributesAlarm(this, `InvalidAttributesAlarm${index || ''}`, topic, each.topicName);
    }
  }

  private fail(problem: string): never {
    throw new Error(`${this.node.path}: ${problem}`);
  }
}

/** Explains a setting to cdk-nag. */
function acknowledge(scope: Construct, rule: string, reason: string): void {
  Validations.of(scope).acknowledge({ id: `AwsSolutions-${rule}`, reason });
}

/** How functions send to a destination. */
function describe(each: Destination) {
  if ('topicArn' in each) {
    const { topicArn, masterKey } = each;
    return { address: topicArn, arn: topicArn, actions: ['sns:Publish'], key: masterKey, hasGroups: true };
  }
  if ('queueUrl' in each) {
    const { queueUrl, queueArn, encryptionMasterKey } = each;
    return { address: queueUrl, arn: queueArn, actions: ['sqs:SendMessage'], key: encryptionMasterKey, hasGroups: true };
  }
  // EventBridge accepts events for a missing bus, so the functions check that it exists.
  const actions = ['events:PutEvents', 'events:DescribeEventBus'];
  return { address: each.eventBusArn, arn: each.eventBusArn, actions, key: undefined, hasGroups: false };
}

function isFifo(each: Destination | RouteSettings): boolean {
  return knownAsFifo(destination(each)) ?? ('to' in each && each.fifo === true);
}

/** Returns `undefined` for an import whose name ends with a token, which CDK takes for a standard destination. */
function knownAsFifo(each: Destination): boolean | undefined {
  if ('eventBusArn' in each) return false;
  if (each.fifo || each instanceof sns.Topic || each instanceof sqs.Queue) return each.fifo;
  const name = 'topicArn' in each ? each.topicName : each.queueName;
  return Token.isUnresolved(name) && name.endsWith('}') ? undefined : false;
}

function destination(each: Destination | RouteSettings): Destination {
  return 'to' in each ? each.to : each;
}

function maxBytesOf(each: Destination | RouteSettings): number {
  return ('to' in each ? each.maxBytes : undefined) ?? ('topicArn' in destination(each) ? 256 * KIB : 1024 * KIB);
}

function isRouteName(name: string): boolean {
  const isIncomplete = /^([^/]*\/)?$/.test(name);
  const isPlaceholder = /^[$<]|[${]\{/.test(name);
  const isPattern = /^[^/]*,/.test(name) || (name !== '*' && name.includes('*'));
  return !isIncomplete && !isPlaceholder && !isPattern;
}
