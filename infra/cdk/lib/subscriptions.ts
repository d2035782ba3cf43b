import { Stack } from 'aws-cdk-lib';
import * as sns from 'aws-cdk-lib/aws-sns';
import type { IConstruct } from 'constructs';

import { Consumer } from './consumer';

const isSame = (stack: Stack, one: unknown, other: unknown) => JSON.stringify(stack.resolve(one)) === JSON.stringify(stack.resolve(other));

/** Returns the consumers of a stack that get the events of a topic, queue or event bus. */
export function consumersOf(arn: string, stack: Stack): Consumer[] {
  const consumers = stack.node.findAll().filter((each): each is Consumer => each instanceof Consumer && Stack.of(each) === stack);
  return consumers.filter((each) => each._sources.some((source) => isSame(stack, source, arn)));
}

/**
 * Returns the resources of a stack through which the events of a topic or event bus reach queues. Other stacks are left out,
 * because they usually depend on this one.
 */
export function subscriptionsOf(arn: string, stack: Stack): IConstruct[] {
  const isSource = (other: unknown) => isSame(stack, other, arn);
  const resources = stack.node.findAll().flatMap((each) => {
    if (each instanceof sns.CfnSubscription) return each.protocol === 'sqs' && isSource(each.topicArn) ? [each] : [];
    const rule = each instanceof Consumer && each._sources.some(isSource) && each.node.tryFindChild('Rule');
    // A subscription waits for the policy of its queue, but that of a rule's queue names the rule.
    return rule ? [rule, each.queue.node.tryFindChild('Policy') ?? rule] : [];
  });
  return resources.filter((each) => Stack.of(each) === stack);
}
