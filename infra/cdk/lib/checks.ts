// Checks that run during the synthesis, because indexes and environment variables can be added after a construct was created.
// infra/check/mistakes.json lists what they find.

import { Annotations, Stack, Token } from 'aws-cdk-lib';
import * as dynamodb from 'aws-cdk-lib/aws-dynamodb';
import type { Construct } from 'constructs';

/** With an error, the system does not work, or loses events. A warning has an id, by which an app can acknowledge it, and can be about another construct. */
export type Problem = { error: string } | { warning: string; id: string; about?: Construct };
type Settings = Record<string, string>;

/** Refuses props that lack a setting without a safe default. An app in JavaScript has no compiler that would. */
export function requireProps<Props>(scope: Construct, props: Props, ...names: (keyof Props & keyof typeof REQUIRED)[]): void {
  const missing = names.filter((name) => props[name] === undefined).map((name) => `set ${name} to ${REQUIRED[name]}`);
  if (missing.length) throw new Error(`${scope.node.path}: ${missing.join('; ')}`);
}

const REQUIRED = {
  keepDays: 'the days for which published events are kept for replays, or to 0',
  senders: "the ARNs of the roles that can send events besides outboxes and operators, or to 'anyone'",
  alarmTopic: "the topic that alarms notify, or to 'none'",
};

/** Reports the problems when the app is synthesized. */
export function checkLater(scope: Construct, problems: () => Iterable<Problem>): void {
  const validate = () => {
    const errors = [];
    for (const problem of problems()) {
      if ('error' in problem) errors.push(problem.error);
      else Annotations.of(problem.about ?? scope).addWarningV2(`oncebox:${problem.id}`, problem.warning);
    }
    return errors;
  };
  scope.node.addValidation({ validate });
}

/** The resource of a `Table` or `TableV2`. An imported table has none, so it cannot be checked. */
export function resourceOf(table: dynamodb.ITable): dynamodb.CfnTable | dynamodb.CfnGlobalTable | undefined {
  const resource = table.node.defaultChild;
  return resource instanceof dynamodb.CfnTable || resource instanceof dynamodb.CfnGlobalTable ? resource : undefined;
}

/** What a table needs besides the names of its keys. `ttl` is the attribute, or `false` if rows must stay. */
interface TableNeeds {
  readonly index?: keyof typeof INDEX_KEYS;
  readonly ttl?: string | false;
  /** The setting that chooses the TTL attribute. */
  readonly ttlSetting?: string;
  readonly stream?: boolean;
}

/** The partition key and the sort key of each index, with their types. */
const INDEX_KEYS = {
  by_owner: 'the partition key owner (type S) and the sort key last_failed_at (type N)',
  pending: 'the partition key pending (type S) and the sort key sk (type S)',
};

export const QUARANTINE: TableNeeds = { index: 'by_owner', ttl: false };

export function* tableProblems(table: dynamodb.ITable | undefined, needs: TableNeeds): Iterable<Problem> {
  const resource = table && resourceOf(table);
  if (!resource) return;
  const name = `table ${table.node.path}`;
  const stack = Stack.of(table);
  const list = (value: unknown): Record<string, string>[] => [stack.resolve(value) ?? []].flat();

  const keys = list(resource.keySchema).map((key) => key.attributeName);
  if (list(resource.attributeDefinitions).some((each) => keys.includes(each.attributeName) && each.attributeType !== 'S')) {
    yield { error: `the keys of ${name} must be strings` };
  }
  if (needs.stream && !list(resource.streamSpecification).some((each) => `${each.streamViewType}`.startsWith('NEW_'))) {
    yield { error: `${name} has no stream with new images, which the relay reads; use StreamViewType.NEW_IMAGE` };
  }
  const index = list(resource.globalSecondaryIndexes).find((each) => each.indexName === needs.index);
  if (needs.index && index) {
    const found = describeKeys(list(index.keySchema), list(resource.attributeDefinitions));
    if (found && found !== INDEX_KEYS[needs.index]) {
      const warning =
        `the index ${needs.index} of ${name} has ${found}, so rows can be refused, missed or read out of order; create it with ` +
        INDEX_KEYS[needs.index];
      yield { id: 'indexKeys', warning };
    }
  } else if (needs.index) {
    const missing = `${name} has no index ${needs.index}, which docs/reference.md describes`;
    yield needs.index === 'pending'
      ? { error: `${missing}, so the sweeper fails` }
      : { id: 'quarantineIndex', warning: `${missing}, so nobody can list its messages` };
  }
  const ttl = list(resource.timeToLiveSpecification).find((each) => each.enabled)?.attributeName;
  if (needs.ttl === false && ttl) {
    yield { error: `${name} has a TTL, so rows that need a person can disappear; remove it` };
  } else if (needs.ttl && needs.ttl !== ttl && !Token.isUnresolved(needs.ttl)) {
    // A table has one TTL attribute, so another one would end the expiry of the user's own items.
    const warning =
      needs.ttlSetting && typeof ttl === 'string'
        ? `the rows of oncebox in ${name} do not expire; set ${needs.ttlSetting} to ${ttl}, which is the table's TTL attribute`
        : `${name} needs the TTL attribute ${needs.ttl}, or its rows are kept and paid for without end`;
    yield { id: 'missingTtl', warning };
  }
}

/** Returns `undefined` if only the deployment knows one of the keys. */
function describeKeys(schema: Record<string, unknown>[], attributes: Record<string, unknown>[]): string | undefined {
  const keys = schema.map(({ attributeName: name, keyType }) => {
    const type = attributes.find((each) => each.attributeName === name)?.attributeType;
    const isKnown = typeof name === 'string' && typeof type === 'string';
    return isKnown && `the ${keyType === 'HASH' ? 'partition' : 'sort'} key ${name} (type ${type})`;
  });
  return keys.every(Boolean) ? keys.join(' and ') : undefined;
}

/** Finds settings that replace what the construct knows about the queue. */
export function* queueSettingProblems(settings: Settings, actual: Record<string, number>): Iterable<Problem> {
  for (const [name, value] of Object.entries(actual)) {
    const stated = Number(settings[name]);
    if (!Number.isNaN(stated) && !Token.isUnresolved(value) && stated !== value) {
      yield { id: name, warning: `${name} is ${stated}, but the queue has ${value}; remove it from the environment of the function` };
    }
  }
}

export function* inboxWindowProblems(settings: Settings): Iterable<Problem> {
  const [window, needed] = inboxDays(settings);
  if (window < needed) {
    yield { error: `the inbox would forget events that can still be delivered; set INBOX_WINDOW_DAYS to at least ${needed}` };
  }
}

/** With `REPLAY_WINDOW_DAYS`, a consumer says which events it expects, and `inboxWindowProblems` checks that. */
export function* replayWindowProblems(about: Construct, settings: Settings, keepDays: number): Iterable<Problem> {
  const [window, needed] = inboxDays(settings);
  if (!settings.REPLAY_WINDOW_DAYS && needed <= window && window < needed + keepDays) {
    const warning =
      `a replay can send events that are too old for this consumer's inbox, and they are quarantined; in its environment, set ` +
      `REPLAY_WINDOW_DAYS to ${keepDays} and INBOX_WINDOW_DAYS to at least ${needed + keepDays}. Events older than 90 days ` +
      'also need INBOX_WINDOW_RAISED; see docs/cli.md#keep-events';
    yield { id: 'replayWindow', warning, about };
  }
}

/** The inbox window, and the same sum as `oncebox::inbox::Retention`. A value that only the deployment knows is `NaN`, and passes. */
function inboxDays(settings: Settings): [number, number] {
  const days = (name: string, usual: number) => Number(settings[`${name}_DAYS`] || usual);
  const parked = Math.max(days('DLQ_RETENTION', 14), days('QUARANTINE_WINDOW', 30));
  return [days('INBOX_WINDOW', 90), days('REPLAY_WINDOW', 0) + days('SNS_RETRY', 23) + 2 * days('QUEUE_RETENTION', 14) + parked];
}
