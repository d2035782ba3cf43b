import { Aspects, Lazy, Names, Resource, Stack, Token } from 'aws-cdk-lib';
import * as iam from 'aws-cdk-lib/aws-iam';
import type * as sns from 'aws-cdk-lib/aws-sns';
import * as sqs from 'aws-cdk-lib/aws-sqs';
import type { IConstruct } from 'constructs';

/** IAM allows 64 characters, of which the Region needs the rest. */
const NAME_LENGTH = 44;
/** The limit of SQS for a `RedriveAllowPolicy`. */
const MAX_SOURCE_QUEUES = 10;

type Target = sns.ITopic | sqs.IQueue;

/** A consumer and several outboxes can have one queue. They share one denial, because each would deny the senders of the others. */
const sendersOf = new WeakMap<Target, Senders[]>();

/** The roles that a consumer or an outbox admits to its topics and queues. */
export class Senders {
  private readonly arns: string[];
  private readonly deniesOthers: boolean;

  /** `publishers` returns the construct's own roles that send, which can be added later. */
  constructor(
    private readonly scope: IConstruct,
    targets: Target[],
    arns: string[] | 'anyone',
    private readonly publishers: () => iam.IRole[] = () => [],
  ) {
    this.deniesOthers = arns !== 'anyone';
    this.arns = arns === 'anyone' ? [] : [...arns];
    for (const to of targets) {
      const earlier = sendersOf.get(to) ?? [];
      sendersOf.set(to, [...earlier, this]);
      if (this.deniesOthers && !earlier.some((each) => each.deniesOthers)) this.protect(to);
    }
  }

  /** The roles that this construct admits so far. */
  roles(): (iam.IRole | string)[] {
    return [...this.publishers(), ...withOwnRoles(this.scope, this.arns)];
  }

  /**
   * Admits an operator, and returns what gets its permissions. This stack depends on the stacks of its senders, so the permissions of
   * such a role must be in a policy of this stack.
   */
  addOperator(operator: iam.IGrantable): iam.IGrantable {
    const [stack, role] = [Stack.of(this.scope), operator.grantPrincipal];
    if (!this.deniesOthers) return operator;
    if ('roleArn' in role) this.arns.push((role as iam.IRole).roleArn);
    if (!(role instanceof iam.Role) || stack.node.scopes.includes(role.stack)) return operator;
    const id = `OperatorPolicy${role.node.addr}`;
    // Several stacks can have one operator, whose policies must differ in their names.
    const policyName = `oncebox-${stack.node.addr}`;
    return (stack.node.tryFindChild(id) as iam.Policy | undefined) ?? new iam.Policy(stack, id, { policyName, roles: [role] });
  }

  private protect(to: Target): void {
    let admitted: string[] = [];
    // IAM refuses an empty list.
    denyOthers(to, Lazy.uncachedList({ produce: () => (admitted.length ? admitted : ['none']) }));
    // An aspect runs after all producers and operators have been added, and while it can still name their roles.
    const visit = (node: IConstruct) => {
      if (node !== this.scope) return;
      const roles = (sendersOf.get(to) ?? []).flatMap((each) => each.roles());
      admitted = [...new Set(roles.map((role) => senderArn(role, to)))];
    };
    Aspects.of(this.scope).add({ visit });
  }
}

/**
 * Denies sending to everybody but the roles in `senders`, even if their own policies allow it. A forged event would be applied like any
 * other. A queue also admits AWS services, but a topic does not. The policy of a topic or queue of another app stays as it is.
 */
function denyOthers(to: Target, senders: string[]): void {
  const [action, resource] = 'topicArn' in to ? ['sns:Publish', to.topicArn] : ['sqs:SendMessage', to.queueArn];
  to.addToResourcePolicy(
    new iam.PolicyStatement({
      effect: iam.Effect.DENY,
      principals: [new iam.StarPrincipal()],
      actions: [action],
      resources: [resource],
      conditions: {
        StringNotEquals: { 'aws:PrincipalArn': senders },
        // A topic sends as an AWS service, which has no principal ARN.
        ...('queueArn' in to && { BoolIfExists: { 'aws:PrincipalIsAWSService': 'false' } }),
      },
    }),
  );
}

/**
 * Returns how the policy of a topic or queue names a role. The stack of a sender depends on that of its destination, so a reference
 * back would be a cycle. A role of another stack therefore gets a name that is known before the deployment.
 */
function senderArn(role: iam.IRole | string, destination: IConstruct): string {
  if (typeof role === 'string') return role;
  const [from, to] = [Stack.of(role), Stack.of(destination)];
  const resource = role.node.defaultChild;
  const isOneDeployment = from === to || from.nestedStackParent === to || to.nestedStackParent === from;
  if (isOneDeployment || !(resource instanceof iam.CfnRole) || !Resource.isOwnedResource(destination)) return role.roleArn;
  if (!from.resolve(resource.roleName)) {
    // The Regions of an account share their roles.
    resource.roleName = `${Names.uniqueResourceName(role, { maxLength: NAME_LENGTH })}-${from.region}`;
  }
  return from.formatArn({ service: 'iam', region: '', resource: `role${resource.path ?? '/'}${resource.roleName}` });
}

/** Allows the rules, buckets or topics with these ARNs to send to a queue, and to use its key. */
export function admit(queue: sqs.IQueue, service: 'events' | 's3' | 'sns', arns: string[]): void {
  const conditions = {
    ArnEquals: { 'aws:SourceArn': arns },
    // The ARN of a bucket has no account, and anybody can take the name of a deleted one.
    ...(service === 's3' && { StringEquals: { 'aws:SourceAccount': Stack.of(queue).account } }),
  };
  const principal = new iam.ServicePrincipal(`${service}.amazonaws.com`);
  const statement = { principals: [principal], actions: ['sqs:SendMessage'], resources: [queue.queueArn], conditions };
  queue.addToResourcePolicy(new iam.PolicyStatement(statement));
  queue.encryptionMasterKey?.grant(principal, 'kms:Decrypt', 'kms:GenerateDataKey*');
}

/**
 * Allows only the queues with these ARNs to have `queue` as their dead-letter queue. SQS itself moves their messages, so the denial in
 * the queue's policy does not stop them. A queue of another app, and one that has such a setting, stay as they are.
 */
export function admitQueues(queue: sqs.IQueue, arns: string[], fail: (problem: string) => never): void {
  const resource = queue.node.defaultChild;
  if (!(resource instanceof sqs.CfnQueue) || resource.redriveAllowPolicy) {
    if (arns.length) fail("senderQueues cannot change another app's queue, or one that has a redriveAllowPolicy; allow them there");
    return;
  }
  if (arns.length > MAX_SOURCE_QUEUES || arns.some((arn) => !Token.isUnresolved(arn) && arn.split(':')[2] !== 'sqs')) {
    fail(`senderQueues must be the ARNs of at most ${MAX_SOURCE_QUEUES} queues, not their names or URLs`);
  }
  resource.redriveAllowPolicy = arns.length ? { redrivePermission: 'byQueue', sourceQueueArns: arns } : { redrivePermission: 'denyAll' };
}

/** Replaces the ARN of each role of this stack with the role. */
function withOwnRoles(scope: IConstruct, senders: string[]): (iam.IRole | string)[] {
  const roles = Stack.of(scope).node.findAll().filter((each) => each instanceof iam.Role);
  return senders.map((arn) => roles.find((role) => role.roleArn === arn) ?? arn);
}
