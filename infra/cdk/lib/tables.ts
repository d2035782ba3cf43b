import { RemovalPolicy, Token } from 'aws-cdk-lib';
import * as dynamodb from 'aws-cdk-lib/aws-dynamodb';
import type { Construct } from 'constructs';

import { resourceOf } from './checks';

const text = (name: string): dynamodb.Attribute => ({ name, type: dynamodb.AttributeType.STRING });

/** What all tables have in common. They outlive even a failed creation of the stack, whose rollback cannot delete a protected table. */
const PROTECTED = {
  billingMode: dynamodb.BillingMode.PAY_PER_REQUEST,
  encryption: dynamodb.TableEncryption.AWS_MANAGED,
  pointInTimeRecoverySpecification: { pointInTimeRecoveryEnabled: true },
  deletionProtection: true,
  removalPolicy: RemovalPolicy.RETAIN,
};

/** Creates a table that remembers which events were applied. Consumers can share it. */
export function createInboxTable(scope: Construct, id: string): dynamodb.Table {
  return new dynamodb.Table(scope, id, { ...PROTECTED, partitionKey: text('pk'), timeToLiveAttribute: 'expires_at' });
}

/** Creates a table of HTTP calls that may have been made but whose effect is not committed, so they never expire. */
export function createPendingCallsTable(scope: Construct, id: string): dynamodb.Table {
  return new dynamodb.Table(scope, id, { ...PROTECTED, partitionKey: text('pk') });
}

/** Creates a table of messages that wait for a person. Consumers and outboxes can share it. */
export function createQuarantineTable(scope: Construct, id: string): dynamodb.Table {
  const table = new dynamodb.Table(scope, id, { ...PROTECTED, partitionKey: text('pk'), sortKey: text('sk') });
  table.addGlobalSecondaryIndex({
    indexName: 'by_owner',
    partitionKey: text('owner'),
    sortKey: { name: 'last_failed_at', type: dynamodb.AttributeType.NUMBER },
    // What a list needs, without bodies.
    projectionType: dynamodb.ProjectionType.INCLUDE,
    nonKeyAttributes: [
      'reason', 'detail', 'event_type', 'event_key', 'aggregate_id', 'received_from', 'message_id', 'receive_count',
      'first_failed_at',
    ],
  });
  return table;
}

/** Creates the table of events to publish. If published rows are kept, an index has the unpublished ones. */
export function createOutboxTable(scope: Construct, id: string, keepsRows: boolean): dynamodb.Table {
  const table = new dynamodb.Table(scope, id, {
    ...PROTECTED,
    partitionKey: text('pk'),
    sortKey: text('sk'),
    stream: dynamodb.StreamViewType.NEW_IMAGE,
    ...(keepsRows && { timeToLiveAttribute: 'expires_at' }),
  });
  if (keepsRows) {
    table.addGlobalSecondaryIndex({ indexName: 'pending', partitionKey: text('pending'), sortKey: text('sk') });
  }
  return table;
}

/** Creates the table of events that wait for their time, with the index that finds those that are due. */
export function createTimersTable(scope: Construct, id: string): dynamodb.Table {
  // Only fired timers and the marks of their claims expire.
  const table = new dynamodb.Table(scope, id, { ...PROTECTED, partitionKey: text('pk'), sortKey: text('sk'), timeToLiveAttribute: 'expires_at' });
  table.addGlobalSecondaryIndex({
    indexName: 'due',
    partitionKey: { name: 'due_shard', type: dynamodb.AttributeType.NUMBER },
    sortKey: { name: 'due_at', type: dynamodb.AttributeType.NUMBER },
    projectionType: dynamodb.ProjectionType.KEYS_ONLY,
  });
  return table;
}

/** Fails if a table of this app has other keys. Those of an imported table are unknown. */
export function requireKeys(scope: Construct, property: string, table: dynamodb.ITable, ...keys: string[]): void {
  const resource = resourceOf(table);
  if (!Array.isArray(resource?.keySchema)) return;
  const found = resource.keySchema.map((key) => ('attributeName' in key ? key.attributeName : '?'));
  if (found.join() !== keys.join() && ![...found, ...keys].some((key) => Token.isUnresolved(key))) {
    const remedy =
      property === 'inboxTable'
        ? '; name other keys in INBOX_PARTITION_KEY and INBOX_SORT_KEY of functionOptions.environment. If it has inbox rows of stored ' +
          'format 1, also set FORMAT_1_INBOX_TABLE to its name, or their events can be applied again'
        : '';
    throw new Error(
      `${scope.node.path}: ${property} is ${table.node.path}, which has the keys ${found.join(' and ')}, but needs ` +
        `${keys.join(' and ')}${remedy}`,
    );
  }
}
