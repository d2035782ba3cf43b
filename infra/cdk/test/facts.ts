// eslint-disable-next-line @typescript-eslint/no-explicit-any -- templates are untyped JSON
type Json = any;

/** What a template deploys. A key is a kind and a name, such as `queue billingqueue` or `rights of billing`. */
export type Facts = Record<string, Json>;

/** The settings that functions have if a variable is missing. */
const LIBRARY_DEFAULTS: Record<string, string> = {
  INBOX_WINDOW_DAYS: '90',
  OUTBOX_KEEP_DAYS: '0',
  REPLAY_WINDOW_DAYS: '0',
  SWEEP_AFTER_SECONDS: '300',
};

/** Reads a SAM or CDK template. Other parameters than `values` have their defaults. The same system has the same facts in both. */
export function facts(template: Json, values: Record<string, string> = {}): Facts {
  const { Resources, Globals } = resolve(template, { ...template, values });
  const resources: [string, Json][] = Object.entries<Json>(Resources).map(([id, each]) => [name(id), each]);
  const of = (type: string) =>
    resources.filter(([, each]) => each.Type === type).map(([id, each]): [string, Json] => [id, each.Properties]);
  const found: Facts = {};
  const table = (id: string, properties: Json) => {
    const { DeletionPolicy } = Object.fromEntries(resources)[id];
    found[`table ${id}`] = { ...properties, DeletionPolicy };
  };

  for (const [id, { AttributeDefinitions, ...each }] of of('AWS::DynamoDB::Table')) {
    const attributes = AttributeDefinitions.map((each: Json) => `${each.AttributeName} ${each.AttributeType}`).sort();
    table(id, { ...each, attributes });
  }
  for (const [id, { PrimaryKey, ...each }] of of('AWS::Serverless::SimpleTable')) {
    const KeySchema = [{ AttributeName: PrimaryKey.Name, KeyType: 'HASH' }];
    const attributes = [`${PrimaryKey.Name} S`];
    table(id, { BillingMode: 'PAY_PER_REQUEST', ...Globals.SimpleTable, ...each, KeySchema, attributes });
  }
  for (const [id, queue] of of('AWS::SQS::Queue')) {
    found[`queue ${id}`] = { ...queue, DeletionPolicy: Object.fromEntries(resources)[id].DeletionPolicy ?? 'Delete' };
  }
  // CDK writes the ARN of the key's alias.
  for (const [id, { KmsMasterKeyId, ...topic }] of of('AWS::SNS::Topic')) {
    found[`topic ${id}`] = { ...topic, key: KmsMasterKeyId?.split(':').pop() };
  }
  for (const [, { Topics, Queues, PolicyDocument }] of [...of('AWS::SNS::TopicPolicy'), ...of('AWS::SQS::QueuePolicy')]) {
    const statements = PolicyDocument.Statement.map(senders).filter(Boolean).sort();
    for (const id of Topics ?? Queues) if (statements.length) found[`senders to ${id}`] = statements;
  }
  for (const [id, { GenerateSecretString }] of of('AWS::SecretsManager::Secret')) {
    found[`secret ${id}`] = GenerateSecretString;
  }
  for (const [, { MetricName, Dimensions, ...each }] of of('AWS::CloudWatch::Alarm')) {
    found[`alarm on ${MetricName} of ${Dimensions?.[0].Value}`] = { ...each, dimension: Dimensions?.[0].Name };
  }
  for (const [id, { LogGroupName, RetentionInDays }] of of('AWS::Logs::LogGroup')) {
    found[`days of logs in ${LogGroupName ?? id}`] = RetentionInDays;
  }
  for (const [, { RouteKey, AuthorizationType }] of of('AWS::ApiGatewayV2::Route')) {
    found[`authorization of ${RouteKey}`] = AuthorizationType;
  }
  for (const [, { DefaultRouteSettings, AccessLogSettings }] of of('AWS::ApiGatewayV2::Stage')) {
    found.api = { ...DefaultRouteSettings, logs: AccessLogSettings.Format };
  }
  for (const [, { DashboardName, DashboardBody }] of of('AWS::CloudWatch::Dashboard')) {
    found[`dashboard ${DashboardName}`] = JSON.parse(DashboardBody);
  }
  for (const [, each] of of('AWS::SNS::Subscription')) found[`subscription of ${each.Endpoint}`] = each;
  for (const [, { FunctionName, ...each }] of of('AWS::Lambda::EventSourceMapping')) {
    found[`events of ${FunctionName}`] = each;
  }
  for (const [, { ScheduleExpression, Targets }] of of('AWS::Events::Rule')) {
    found[`events of ${Targets[0].Arn}`] = { ScheduleExpression };
  }

  for (const [, { FunctionName, Qualifier, ...each }] of of('AWS::Lambda::EventInvokeConfig')) {
    found[`runs of ${FunctionName} ${Qualifier}`] = each;
  }

  const rightsOfOperator = of('AWS::IAM::ManagedPolicy').find(([id]) => id === 'operatorpolicy')?.[1];
  // SAM cannot name the event source mappings that it creates.
  found['rights of the operator'] = lines([rightsOfOperator]).filter((line) => !line.startsWith('lambda:'));

  const functions = of('AWS::Lambda::Function');
  for (const [id, { Events = {}, Environment = {}, ...each }] of of('AWS::Serverless::Function')) {
    if (each.EventInvokeConfig) found[`runs of ${id} $LATEST`] = each.EventInvokeConfig;
    const Variables = { ...Globals.Function.Environment.Variables, ...Environment.Variables };
    functions.push([id, { ...Globals.Function, ...each, Environment: { Variables } }]);
    for (const { Properties } of Object.values<Json>(Events)) {
      const { Queue, Stream, Schedule, ...rest } = Properties;
      delete rest.DestinationConfig?.OnFailure.Type; // which only SAM has
      found[`events of ${id}`] = Schedule
        ? { ScheduleExpression: Schedule }
        : { ...rest, EventSourceArn: Queue ?? Stream };
    }
  }
  for (const [id, { Role, Environment, ...each }] of functions) {
    const { FunctionName, Runtime, Handler, Architectures, MemorySize, Timeout, LoggingConfig } = each;
    const { LogFormat } = LoggingConfig;
    const rights = rightsOf(resources, Role);
    found[`rights of ${id}`] = rights;
    found[`function ${id}`] = { FunctionName, Runtime, Handler, Architectures, MemorySize, Timeout, LogFormat };
    found[`variables of ${id}`] = used(Environment.Variables, rights);
  }
  return found;
}

/** Leaves out defaults, and what the function cannot use: in SAM, all functions have the same variables. */
function used(variables: Record<string, Json>, rights: string[]): Record<string, string> {
  const writes = rights.some((right) => right.includes(' outboxtable'));
  const publishes = rights.some((right) => right.startsWith('sns:Publish'));
  const consumes = rights.some((right) => right.startsWith('sqs:ReceiveMessage'));
  const unused = [
    ...(variables.SWEEP ? ['QUARANTINE_TABLE'] : []),
    ...(writes ? [] : ['OUTBOX_TABLE', 'ROUTES']),
    ...(writes && !publishes ? [] : ['OUTBOX_FORMAT']),
    ...(publishes ? [] : ['OUTBOX_KEEP_DAYS']),
    ...(consumes ? [] : ['MAX_RECEIVE_COUNT', 'REPLAY_WINDOW_DAYS']),
  ];
  return Object.fromEntries(
    Object.entries(variables).filter(([variable, value]) => !unused.includes(variable) && LIBRARY_DEFAULTS[variable] !== value),
  );
}

/** Who can or cannot send to a topic or queue. Only CDK also refuses requests without TLS, which cdk-nag demands. */
function senders({ Effect, Principal, Action, Condition }: Json): string | undefined {
  if (Condition.Bool?.['aws:SecureTransport']) return undefined;
  // One value in a list means the same as without the list.
  const conditions = JSON.stringify(Condition, (_, value) => (Array.isArray(value) && value.length === 1 ? value[0] : value));
  return `${Effect} ${Action} ${JSON.stringify(Principal)} ${conditions}`;
}

/** What a role allows. */
function rightsOf(resources: [string, Json][], role: string): string[] {
  const { Policies = [], ManagedPolicyArns = [] } = Object.fromEntries(resources)[role].Properties;
  const attached = resources
    .filter(([id, { Type, Properties }]) =>
      Type === 'AWS::IAM::Policy' ? Properties.Roles.includes(role) : ManagedPolicyArns.includes(id),
    )
    .map(([, { Properties }]) => Properties);
  return lines([...Policies, ...attached]);
}

/** What policies allow besides writing logs: one line for each action, resource and condition. */
function lines(policies: Json[]): string[] {
  const statements = policies.flatMap(({ PolicyDocument }) => PolicyDocument.Statement);
  const allowed = statements.flatMap(({ Action, Resource, Condition }) => {
    const condition = Condition ? ` ${JSON.stringify(Condition)}` : '';
    return [Action].flat().flatMap((action) => [Resource].flat().map((resource) => `${action} ${resource}${condition}`));
  });
  return [...new Set(allowed)].filter((line) => !line.startsWith('logs:')).sort();
}

/** Replaces references by names, parameters by their values, and conditions by what they choose. */
function resolve(value: Json, template: Json): Json {
  const { Parameters: parameters = {}, Conditions: conditions = {}, values } = template;
  const inner = (each: Json) => resolve(each, template);
  const reference = (id: string, attribute = 'Arn') => {
    if (id === 'AWS::NoValue') return undefined;
    if (id === 'AWS::StackName') return 'oncebox';
    if (id in parameters) return inner(values[id] ?? parameters[id].Default);
    return attribute === 'Arn' ? name(id) : `${name(id)}.${attribute}`;
  };
  if (Array.isArray(value)) return value.map(inner).filter((each) => each !== undefined);
  // A parameter can be text where CDK has a number.
  if (typeof value !== 'object') return value === undefined ? value : String(value);
  if ('Ref' in value) return reference(value.Ref);
  if ('Fn::GetAtt' in value) {
    const [id = '', attribute] = [value['Fn::GetAtt']].flat().join('.').split('.');
    return reference(id, attribute);
  }
  if ('Fn::Sub' in value) {
    const variable = /\$\{([\w:]+)\.?(\w+)?\}/g;
    return value['Fn::Sub'].replace(variable, (_: string, id: string, attribute?: string) => reference(id, attribute));
  }
  if ('Fn::Join' in value) return inner(value['Fn::Join'][1]).join(value['Fn::Join'][0]);
  if ('Fn::If' in value) {
    const [condition, yes, no] = value['Fn::If'];
    return inner(inner(conditions[condition]) ? yes : no);
  }
  if ('Fn::Not' in value) return !inner(value['Fn::Not'][0]);
  if ('Fn::Or' in value) return inner(value['Fn::Or']).some(Boolean);
  if ('Fn::Equals' in value) return inner(value['Fn::Equals'][0]) === inner(value['Fn::Equals'][1]);
  const entries = Object.entries(value).map(([key, each]) => [key, inner(each)]);
  return Object.fromEntries(entries.filter(([, each]) => each !== undefined));
}

/** `BillingDlq` in SAM is `billingDeadLetterQueue373F1377` in CDK. */
function name(id: string): string {
  return id
    .replace(/[0-9A-F]{8}$/, '')
    .toLowerCase()
    .replace(/(deadletterqueue|failures)$/, 'dlq')
    .replace(/function$/, '')
    .replace(/^outbox(quarantine|timerstable)/, '$1');
}
