// The function of a consumer: one that the construct creates, or one that the app has defined.

import { Duration, Stack } from 'aws-cdk-lib';
import type { ITable } from 'aws-cdk-lib/aws-dynamodb';
import * as lambda from 'aws-cdk-lib/aws-lambda';
import type { Construct } from 'constructs';

import { createFunction, type FunctionSettings, settingsOf } from './function';

/** Lambda's timeout for a function that states none. */
const DEFAULT_TIMEOUT = 3;
/** The consumer's permissions are limited to the values of these settings. */
const GRANTED = ['CONSUMER_NAME', 'INBOX_TABLE', 'QUARANTINE_TABLE', 'PENDING_CALLS_TABLE'];

/** The properties of a consumer that decide its function. */
interface FunctionProps {
  readonly code?: lambda.Code;
  readonly function?: lambda.Function;
  readonly functionOptions?: FunctionSettings;
  readonly httpCalls?: boolean | ITable;
}

/** What a consumer knows about its function before it creates its queue and its tables. */
export interface FunctionPlan {
  readonly timeout: Duration;
  /** The app's own settings. */
  readonly environment: Record<string, string>;
  /** Returns the function, which also has those of `settings` that the app has not set. */
  complete(settings: Record<string, string>): lambda.Function;
}

export function planFunction(consumer: Construct, props: FunctionProps): FunctionPlan {
  const fail = (problem: string): never => {
    throw new Error(`${consumer.node.path}: ${problem}`);
  };
  if (props.function) {
    if (props.code || props.functionOptions) fail('function replaces code and functionOptions; set them on your function');
    return planOwn(consumer, props.function, fail);
  }
  const code = props.code ?? fail('it needs either code, or a function of your own');
  const timeout = props.functionOptions?.timeout ?? Duration.seconds(props.httpCalls ? 30 : 5);
  const environment = props.functionOptions?.environment ?? {};
  const complete = (settings: Record<string, string>) =>
    createFunction(consumer, 'Function', code, { ...props.functionOptions, timeout, environment: { ...settings, ...environment } });
  return { timeout, environment, complete };
}

function planOwn(consumer: Construct, own: lambda.Function, fail: (problem: string) => never): FunctionPlan {
  const stack = Stack.of(consumer);
  // In another stack, the function's policy and the queue's mapping would form a cycle.
  if (!(own.node.defaultChild instanceof lambda.CfnFunction) || Stack.of(own) !== stack) {
    fail(`function is ${own.node.path}, but must be a lambda.Function of the same stack, not an import or an alias`);
  }
  const environment = settingsOf(own);
  const resolved = (value?: string) => JSON.stringify(stack.resolve(value));
  const complete = (settings: Record<string, string>) => {
    for (const [name, value] of Object.entries(settings)) {
      if (environment[name] === undefined) {
        own.addEnvironment(name, value);
      } else if (GRANTED.includes(name) && resolved(environment[name]) !== resolved(value)) {
        fail(
          `${own.node.path} has another ${name} than this consumer, which would not get the permissions for it; remove the variable, ` +
            'and use the properties name, inboxTable, quarantineTable and httpCalls',
        );
      }
    }
    return own;
  };
  return { timeout: own.timeout ?? Duration.seconds(DEFAULT_TIMEOUT), environment, complete };
}
