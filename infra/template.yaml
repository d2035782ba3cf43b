# The example system: order-api, the relay and the sweeper, and five consumers. `make demo` deploys this file to an
# emulator, `sam deploy` to an account. Every name begins with that of the stack, so an account can have several.
#
# The role of each function names its resources. In tables that functions share, `dynamodb:LeadingKeys` limits each function to
# its own rows, whose keys begin with its name, and each producer to the aggregate types that it may announce.
# `dynamodb:EnclosingOperation` refuses a write outside of a transaction, which is usually a mistake in the code. It does not
# stop an attacker who controls a function, because a transaction can consist of any single write. SECURITY.md has the threats.
AWSTemplateFormatVersion: '2010-09-09'
Transform: AWS::Serverless-2016-10-31
Description: oncebox - an outbox relay and inbox consumers, so that every event's effect happens exactly once.

Parameters:
  Architecture: { Type: String, Default: arm64, AllowedValues: [arm64, x86_64] }
  FunctionTimeoutSeconds:
    { Type: Number, Default: 5, MinValue: 1, MaxValue: 900, Description: Of consumers without HTTP calls. }
  VisibilityTimeoutSeconds:
    { Type: Number, Default: 30, MinValue: 1, MaxValue: 43200,
      Description: At least 6 x FunctionTimeoutSeconds. A slow batch is otherwise delivered again while it still runs. }
  HttpFunctionTimeoutSeconds:
    { Type: Number, Default: 30, MinValue: 1, MaxValue: 900, Description: Of consumers that call a provider over HTTP. }
  HttpVisibilityTimeoutSeconds:
    { Type: Number, Default: 180, MinValue: 1, MaxValue: 43200, Description: At least 6 x HttpFunctionTimeoutSeconds. }
  ApiRequestsPerSecond:
    { Type: Number, Default: 100, MinValue: 1, Description: All clients together. Further requests get status 429. }
  # 23 days of SNS retries + 14 on the queue + 30 in quarantine + 14 on the queue again. With a shorter window, an event
  # could be delivered after its key has expired, so the functions refuse to start.
  InboxWindowDays:
    { Type: Number, Default: 90, MinValue: 81, MaxValue: 3650, Description: How long the inbox remembers an event. }
  SweepAfterSeconds:
    { Type: Number, Default: 300, MinValue: 0, MaxValue: 86400,
      Description: Age from which the sweeper publishes an outbox row. The stream needs less. }
  OutboxKeepDays:
    { Type: Number, Default: 7, MinValue: 0, MaxValue: 3650,
      Description: Days to keep published outbox rows for replay; 0 deletes them. InboxWindowDays must be 81 more. }
  PaymentUrl:
    { Type: String, Default: 'https://payment.invalid', Description: Base URL of the payment provider. }
  MailUrl: { Type: String, Default: 'https://mail.invalid', Description: Base URL of the mail provider. }
  MailOnUnknown:
    { Type: String, Default: quarantine, AllowedValues: [quarantine, send-again],
      Description: What to do with a mail that may or may not have been sent. }
  OperatorRoleArn:
    { Type: String, Default: none,
      Description: The role that redrives and replays messages. Only it can send to topic and queues besides the system. }
  OperatorRoleName: { Type: String, Default: '', Description: The name of the same role. The stack then gives it the permissions. }
  AlarmTopicArn:
    { Type: String, Default: '',
      Description: 'The SNS topic that alarms notify, or none. Only an emulator needs no value. CloudWatch cannot use the key alias/aws/sns.' }
  DeletionProtection:
    { Type: String, Default: 'true', AllowedValues: ['true', 'false'], Description: Whether tables refuse to be deleted. }
  LogRetentionDays: { Type: Number, Default: 30, AllowedValues: [1, 3, 5, 7, 14, 30, 60, 90, 180, 365] }

Rules:
  AlarmsReachSomebody:
    Assertions:
      - Assert: !Or [!Equals [!Ref AWS::AccountId, '000000000000'], !Not [!Equals [!Ref AlarmTopicArn, '']]]
        AssertDescription: Set AlarmTopicArn to the topic that gets the alarms, or to none.

Conditions:
  KeepsRows: !Not [!Equals [!Ref OutboxKeepDays, 0]]
  HasOperator: !Not [!Equals [!Ref OperatorRoleName, '']]
  HasAlarmTopic: !Not [!Or [!Equals [!Ref AlarmTopicArn, ''], !Equals [!Ref AlarmTopicArn, none]]]

Globals:
  Function:
    Runtime: provided.al2023
    Handler: bootstrap
    Architectures: [!Ref Architecture]
    MemorySize: 256
    Timeout: 30
    LoggingConfig: { LogFormat: JSON }
    Environment:
      Variables:
        RUST_LOG: info
        METRICS_NAMESPACE: !Ref AWS::StackName
        OUTBOX_TABLE: !Ref OutboxTable
        # With a FIFO destination in ROUTES, deploy the relay's filter before this variable.
        OUTBOX_FORMAT: '10'
        QUARANTINE_TABLE: !Ref QuarantineTable
        # Producers read the routes too, and refuse an event that the topic would refuse later.
        ROUTES: !Sub '{"Order":["${OrdersTopic}"]}'
        INBOX_WINDOW_DAYS: !Ref InboxWindowDays
        OUTBOX_KEEP_DAYS: !Ref OutboxKeepDays
        REPLAY_WINDOW_DAYS: !Ref OutboxKeepDays
        MAX_RECEIVE_COUNT: '1000'

Resources:
  # ================================================================
  # Outbox, relay and sweeper. To use this part in another system, set its topics in ROUTES and PublisherPolicy.
  # ================================================================

  # ---------------------------------------------------------------- tables of oncebox
  # Tables outlive the stack, even if its creation fails, because a rollback cannot delete a protected table.
  OutboxTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      BillingMode: PAY_PER_REQUEST
      DeletionProtectionEnabled: !Ref DeletionProtection
      AttributeDefinitions:
        - { AttributeName: pk, AttributeType: S }
        - { AttributeName: sk, AttributeType: S }
        - !If [KeepsRows, { AttributeName: pending, AttributeType: S }, !Ref AWS::NoValue]
      KeySchema: [{ AttributeName: pk, KeyType: HASH }, { AttributeName: sk, KeyType: RANGE }]
      # Where published rows are kept, this index has the unpublished ones. Only published rows expire.
      GlobalSecondaryIndexes: !If
        - KeepsRows
        - - IndexName: pending
            KeySchema: [{ AttributeName: pending, KeyType: HASH }, { AttributeName: sk, KeyType: RANGE }]
            Projection: { ProjectionType: ALL }
        - !Ref AWS::NoValue
      TimeToLiveSpecification: !If [KeepsRows, { AttributeName: expires_at, Enabled: true }, !Ref AWS::NoValue]
      StreamSpecification: { StreamViewType: NEW_IMAGE }
      PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true }
      SSESpecification: { SSEEnabled: true }
  InboxTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      BillingMode: PAY_PER_REQUEST
      DeletionProtectionEnabled: !Ref DeletionProtection
      AttributeDefinitions: [{ AttributeName: pk, AttributeType: S }]
      KeySchema: [{ AttributeName: pk, KeyType: HASH }]
      TimeToLiveSpecification: { AttributeName: expires_at, Enabled: true }
      PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true }
      SSESpecification: { SSEEnabled: true }
  # HTTP calls that may have been made but whose effect is not committed, so they never expire.
  PendingCallsTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      BillingMode: PAY_PER_REQUEST
      DeletionProtectionEnabled: !Ref DeletionProtection
      AttributeDefinitions: [{ AttributeName: pk, AttributeType: S }]
      KeySchema: [{ AttributeName: pk, KeyType: HASH }]
      PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true }
      SSESpecification: { SSEEnabled: true }
  # Quarantined messages stay until a person resolves them. The index has what a list needs, without bodies.
  QuarantineTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      BillingMode: PAY_PER_REQUEST
      DeletionProtectionEnabled: !Ref DeletionProtection
      AttributeDefinitions:
        - { AttributeName: pk, AttributeType: S }
        - { AttributeName: sk, AttributeType: S }
        - { AttributeName: owner, AttributeType: S }
        - { AttributeName: last_failed_at, AttributeType: N }
      KeySchema: [{ AttributeName: pk, KeyType: HASH }, { AttributeName: sk, KeyType: RANGE }]
      GlobalSecondaryIndexes:
        - IndexName: by_owner
          KeySchema: [{ AttributeName: owner, KeyType: HASH }, { AttributeName: last_failed_at, KeyType: RANGE }]
          Projection:
            ProjectionType: INCLUDE
            NonKeyAttributes:
              [reason, detail, event_type, event_key, aggregate_id, received_from, message_id, receive_count, first_failed_at]
      PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true }
      SSESpecification: { SSEEnabled: true }

  # ---------------------------------------------------------------- outbox-relay
  OutboxRelayFunction:
    Type: AWS::Serverless::Function
    # A topic drops an event that it has no subscription for. Every function that writes or publishes events waits for this one.
    DependsOn: [BillingSubscription, InventorySubscription, PaymentSubscription, NotificationSubscription, OrderProjectionSubscription]
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: outbox-relay } }
    Properties:
      FunctionName: !Sub '${AWS::StackName}-outbox-relay'
      CodeUri: ../functions/outbox-relay
      Role: !GetAtt OutboxRelayRole.Arn
      Events:
        Rows:
          Type: DynamoDB
          Properties:
            Stream: !GetAtt OutboxTable.StreamArn
            # LATEST would skip rows that are written before the first poll.
            StartingPosition: TRIM_HORIZON
            BatchSize: 100
            FunctionResponseTypes: [ReportBatchItemFailures]
            # New rows, and the heads that have their order for FIFO destinations. Other changes need no invocation.
            FilterCriteria:
              Filters:
                - Pattern: '{"eventName":["INSERT"]}'
                - Pattern: '{"eventName":["INSERT","MODIFY"],"dynamodb":{"Keys":{"sk":{"S":["#head"]}}}}'
            BisectBatchOnFunctionError: true
            # Both limits end before the stream's 24 hours, so that a failing record cannot block its shard.
            MaximumRetryAttempts: 50
            MaximumRecordAgeInSeconds: 21600
            DestinationConfig: { OnFailure: { Type: SQS, Destination: !GetAtt OutboxRelayDlq.Arn } }
  # Positions of stream records that were given up, whose rows are still in the outbox until the sweeper publishes them.
  OutboxRelayDlq: { Type: AWS::SQS::Queue, Properties: { MessageRetentionPeriod: 1209600, SqsManagedSseEnabled: true } }
  OutboxRelayDelayAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'The relay is more than a minute behind the stream. Run: oncebox status',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: AWS/Lambda, MetricName: IteratorAge, Dimensions: [{ Name: FunctionName, Value: !Ref OutboxRelayFunction }],
    Statistic: Maximum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 60000, TreatMissingData: notBreaching } }
  OutboxRelayDlqAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'The relay gave up records of the stream, and the sweeper publishes their events. Run: oncebox status',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: AWS/SQS, MetricName: ApproximateNumberOfMessagesVisible,
    Dimensions: [{ Name: QueueName, Value: !GetAtt OutboxRelayDlq.QueueName }], Statistic: Maximum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  OutboxRelayQuarantineAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'A destination rejected an event, which needs a person. Run: oncebox quarantine list',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: !Ref AWS::StackName, MetricName: Quarantined, Dimensions: [{ Name: relay, Value: !Ref OutboxRelayFunction }],
    Statistic: Sum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  OutboxRelayLogs: { Type: AWS::Logs::LogGroup, Properties: {
    LogGroupName: !Sub '/aws/lambda/${AWS::StackName}-outbox-relay', RetentionInDays: !Ref LogRetentionDays } }
  OutboxRelayRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument: { Version: '2012-10-17', Statement: [
        { Effect: Allow, Principal: { Service: lambda.amazonaws.com }, Action: 'sts:AssumeRole' }] }
      ManagedPolicyArns: [!Ref PublisherPolicy]
      Policies: [{ PolicyName: outbox-relay, PolicyDocument: { Version: '2012-10-17', Statement: [
        { Effect: Allow, Action: [logs:CreateLogStream, logs:PutLogEvents], Resource: !GetAtt OutboxRelayLogs.Arn },
        { Effect: Allow, Action: [dynamodb:PutItem, dynamodb:UpdateItem], Resource: !GetAtt QuarantineTable.Arn,
          Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': [!Sub '${AWS::StackName}-outbox-relay#*'] } } },
        { Effect: Allow, Action: [dynamodb:DescribeStream, dynamodb:GetRecords, dynamodb:GetShardIterator],
          Resource: !GetAtt OutboxTable.StreamArn },
        { Effect: Allow, Action: dynamodb:ListStreams, Resource: !Sub '${OutboxTable.Arn}/stream/*' },
        { Effect: Allow, Action: sqs:SendMessage, Resource: !GetAtt OutboxRelayDlq.Arn },
        # For records that arrive late: the row may be gone.
        { Effect: Allow, Action: dynamodb:GetItem, Resource: !GetAtt OutboxTable.Arn }] } }]
  # What the relay and the sweeper share.
  PublisherPolicy:
    Type: AWS::IAM::ManagedPolicy
    Properties:
      PolicyDocument: { Version: '2012-10-17', Statement: [
        { Effect: Allow, Action: sns:Publish, Resource: !Ref OrdersTopic },
        # Deletes published rows, or marks them where rows are kept, and stores which destinations have accepted a row.
        { Effect: Allow, Action: [dynamodb:BatchWriteItem, dynamodb:UpdateItem], Resource: !GetAtt OutboxTable.Arn },
        # Moves a row to quarantine.
        { Effect: Allow, Action: dynamodb:DeleteItem, Resource: !GetAtt OutboxTable.Arn,
          Condition: { 'ForAnyValue:StringEquals': { 'dynamodb:EnclosingOperation': [TransactWriteItems] } } }] }

  # ---------------------------------------------------------------- outbox-sweeper
  # Publishes the rows that the relay did not.
  OutboxSweeperFunction:
    Type: AWS::Serverless::Function
    DependsOn: OutboxRelayFunction
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: outbox-sweeper } }
    Properties:
      FunctionName: !Sub '${AWS::StackName}-outbox-sweeper'
      CodeUri: ../functions/outbox-sweeper
      Role: !GetAtt OutboxSweeperRole.Arn
      Environment: { Variables: { SWEEP_AFTER_SECONDS: !Ref SweepAfterSeconds } }
      # The next run does the same work. Lambda would otherwise keep throttled runs for 6 hours, and then start them all.
      EventInvokeConfig: { MaximumEventAgeInSeconds: 60, MaximumRetryAttempts: 0 }
      Events:
        EveryMinute: { Type: Schedule, Properties: { Schedule: rate(1 minute) } }
  # The age is in milliseconds. Every sweep states one, so a missing one means that there was no sweep.
  BacklogAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'Events have not been published for 10 minutes, or the sweeper does not run. Run: oncebox status',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: !Ref AWS::StackName, MetricName: BacklogAge, Dimensions: [{ Name: relay, Value: !Ref OutboxSweeperFunction }],
    Statistic: Maximum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 600000, TreatMissingData: breaching } }
  # The relay does not get them from the stream, or fails.
  SweeperWorksForRelayAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'For 15 minutes, the sweeper has published events that the relay should publish. Run: oncebox doctor',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: !Ref AWS::StackName, MetricName: Published, Dimensions: [{ Name: relay, Value: !Ref OutboxSweeperFunction }],
    Statistic: Sum, Period: 300,
    EvaluationPeriods: 3, ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  OutboxSweeperQuarantineAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'A destination rejected an event, which needs a person. Run: oncebox quarantine list',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: !Ref AWS::StackName, MetricName: Quarantined, Dimensions: [{ Name: relay, Value: !Ref OutboxSweeperFunction }],
    Statistic: Sum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  OutboxSweeperLogs: { Type: AWS::Logs::LogGroup, Properties: {
    LogGroupName: !Sub '/aws/lambda/${AWS::StackName}-outbox-sweeper', RetentionInDays: !Ref LogRetentionDays } }
  OutboxSweeperRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument: { Version: '2012-10-17', Statement: [
        { Effect: Allow, Principal: { Service: lambda.amazonaws.com }, Action: 'sts:AssumeRole' }] }
      ManagedPolicyArns: [!Ref PublisherPolicy]
      Policies: [{ PolicyName: outbox-sweeper, PolicyDocument: { Version: '2012-10-17', Statement: [
        { Effect: Allow, Action: [logs:CreateLogStream, logs:PutLogEvents], Resource: !GetAtt OutboxSweeperLogs.Arn },
        { Effect: Allow, Action: [dynamodb:PutItem, dynamodb:UpdateItem], Resource: !GetAtt QuarantineTable.Arn,
          Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': [!Sub '${AWS::StackName}-outbox-sweeper#*'] } } },
        { Effect: Allow, Action: dynamodb:Scan, Resource: !GetAtt OutboxTable.Arn },
        !If [KeepsRows, { Effect: Allow, Action: dynamodb:Scan, Resource: !Sub '${OutboxTable.Arn}/index/pending' },
             !Ref AWS::NoValue]] } }]

  # ---------------------------------------------------------------- outbox-timers
  # Scheduled events wait in this table. The function runs the sweeper's code, and moves them to the outbox when they are due.
  TimersTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      BillingMode: PAY_PER_REQUEST
      DeletionProtectionEnabled: !Ref DeletionProtection
      AttributeDefinitions:
        - { AttributeName: pk, AttributeType: S }
        - { AttributeName: sk, AttributeType: S }
        - { AttributeName: due_shard, AttributeType: N }
        - { AttributeName: due_at, AttributeType: N }
      KeySchema: [{ AttributeName: pk, KeyType: HASH }, { AttributeName: sk, KeyType: RANGE }]
      GlobalSecondaryIndexes:
        - IndexName: due
          KeySchema: [{ AttributeName: due_shard, KeyType: HASH }, { AttributeName: due_at, KeyType: RANGE }]
          Projection: { ProjectionType: KEYS_ONLY }
      # Only fired timers and the marks of their claims have this attribute.
      TimeToLiveSpecification: { AttributeName: expires_at, Enabled: true }
      PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true }
      SSESpecification: { SSEEnabled: true }
  OutboxTimersFunction:
    Type: AWS::Serverless::Function
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: outbox-sweeper } }
    Properties:
      FunctionName: !Sub '${AWS::StackName}-outbox-timers'
      CodeUri: ../functions/outbox-sweeper
      MemorySize: 512
      # A run also waits for the timers of the next minute.
      Timeout: 120
      Role: !GetAtt OutboxTimersRole.Arn
      Environment: { Variables: { SWEEP: timers, TIMERS_TABLE: !Ref TimersTable } }
      EventInvokeConfig: { MaximumEventAgeInSeconds: 60, MaximumRetryAttempts: 0 }
      Events:
        EveryMinute: { Type: Schedule, Properties: { Schedule: rate(1 minute) } }
  # Every run states the lateness, so a missing one means that there was no run.
  TimersAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'A timer is more than 5 minutes late, or the function that fires timers does not run. Run: oncebox timers list',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: !Ref AWS::StackName, MetricName: TimerLateSeconds, Dimensions: [{ Name: relay, Value: !Ref OutboxTimersFunction }],
    Statistic: Maximum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 300, TreatMissingData: breaching } }
  OutboxTimersLogs: { Type: AWS::Logs::LogGroup, Properties: {
    LogGroupName: !Sub '/aws/lambda/${AWS::StackName}-outbox-timers', RetentionInDays: !Ref LogRetentionDays } }
  OutboxTimersRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument: { Version: '2012-10-17', Statement: [
        { Effect: Allow, Principal: { Service: lambda.amazonaws.com }, Action: 'sts:AssumeRole' }] }
      Policies: [{ PolicyName: outbox-timers, PolicyDocument: { Version: '2012-10-17', Statement: [
        { Effect: Allow, Action: [logs:CreateLogStream, logs:PutLogEvents], Resource: !GetAtt OutboxTimersLogs.Arn },
        { Effect: Allow, Action: dynamodb:Query, Resource: !Sub '${TimersTable.Arn}/index/due' },
        { Effect: Allow, Action: [dynamodb:GetItem, dynamodb:UpdateItem, dynamodb:DeleteItem], Resource: !GetAtt TimersTable.Arn },
        { Effect: Allow, Action: dynamodb:PutItem, Resource: !GetAtt OutboxTable.Arn,
          Condition: { 'ForAnyValue:StringEquals': { 'dynamodb:EnclosingOperation': [TransactWriteItems] } } }] } }]

  # ---------------------------------------------------------------- all functions
  # The metric has no dimension, so this covers every function of the stack.
  MistakesAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'A function reports a mistake in its code. Run: oncebox status',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: !Ref AWS::StackName, MetricName: Mistakes, Statistic: Sum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  # A search finds the metrics of every consumer and relay of the stack.
  Dashboard:
    Type: AWS::CloudWatch::Dashboard
    Properties:
      # The Regions of an account share their dashboards.
      DashboardName: !Sub '${AWS::StackName}-${AWS::Region}'
      DashboardBody: !Sub |
        {"widgets": [
          {"type": "metric", "width": 12, "properties": {"region": "${AWS::Region}", "title": "Oldest unpublished event, in ms", "metrics":
            [[{"expression": "SEARCH('{\"${AWS::StackName}\",relay} MetricName=\"BacklogAge\"', 'Maximum', 60)"}]]}},
          {"type": "metric", "width": 12, "properties": {"region": "${AWS::Region}", "title": "Events published", "metrics":
            [[{"expression": "SEARCH('{\"${AWS::StackName}\",relay} MetricName=\"Published\"', 'Sum', 60)"}]]}},
          {"type": "metric", "width": 12, "properties": {"region": "${AWS::Region}", "title": "Messages to be retried", "metrics":
            [[{"expression": "SEARCH('{\"${AWS::StackName}\",consumer} MetricName=\"Transient\"', 'Sum', 60)"}]]}},
          {"type": "metric", "width": 12, "properties": {"region": "${AWS::Region}", "title": "Messages applied", "metrics":
            [[{"expression": "SEARCH('{\"${AWS::StackName}\",consumer} MetricName=\"Applied\"', 'Sum', 60)"}]]}},
          {"type": "metric", "width": 12, "properties": {"region": "${AWS::Region}", "title": "From event to effect, in ms (p99)", "metrics":
            [[{"expression": "SEARCH('{\"${AWS::StackName}\",consumer} MetricName=\"EventToCommitTime\"', 'p99', 60)"}]]}},
          {"type": "metric", "width": 12, "properties": {"region": "${AWS::Region}", "title": "Messages moved to quarantine", "metrics":
            [[{"expression": "SEARCH('{\"${AWS::StackName}\",consumer} MetricName=\"Quarantined\"', 'Sum', 60)"}]]}}]}

  # ================================================================
  # The example system.
  # ================================================================

  # ---------------------------------------------------------------- tables
  OrdersTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      BillingMode: PAY_PER_REQUEST
      DeletionProtectionEnabled: !Ref DeletionProtection
      AttributeDefinitions: [{ AttributeName: order_id, AttributeType: S }]
      KeySchema: [{ AttributeName: order_id, KeyType: HASH }]
      PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true }
      SSESpecification: { SSEEnabled: true }
  OrderStatusTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      BillingMode: PAY_PER_REQUEST
      DeletionProtectionEnabled: !Ref DeletionProtection
      AttributeDefinitions: [{ AttributeName: order_id, AttributeType: S }]
      KeySchema: [{ AttributeName: order_id, KeyType: HASH }]
      PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true }
      SSESpecification: { SSEEnabled: true }
  # `owned_by` is the client that can order for the account, as order-api identifies it: `iam:ARN` or `jwt:ISSUER#SUBJECT`.
  AccountsTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      BillingMode: PAY_PER_REQUEST
      DeletionProtectionEnabled: !Ref DeletionProtection
      AttributeDefinitions: [{ AttributeName: account_id, AttributeType: S }]
      KeySchema: [{ AttributeName: account_id, KeyType: HASH }]
      PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true }
      SSESpecification: { SSEEnabled: true }
  # What billing has charged for each order, which is all that it refunds.
  ChargesTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      BillingMode: PAY_PER_REQUEST
      DeletionProtectionEnabled: !Ref DeletionProtection
      AttributeDefinitions: [{ AttributeName: order_id, AttributeType: S }]
      KeySchema: [{ AttributeName: order_id, KeyType: HASH }]
      PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true }
      SSESpecification: { SSEEnabled: true }
  # Articles with their stock and their `price_cents`.
  StockTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      BillingMode: PAY_PER_REQUEST
      DeletionProtectionEnabled: !Ref DeletionProtection
      AttributeDefinitions: [{ AttributeName: sku, AttributeType: S }]
      KeySchema: [{ AttributeName: sku, KeyType: HASH }]
      PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true }
      SSESpecification: { SSEEnabled: true }

  # ---------------------------------------------------------------- topic
  # A standard topic keeps no order; infra/fifo.yaml has one that does.
  OrdersTopic: { Type: AWS::SNS::Topic, Properties: { KmsMasterKeyId: alias/aws/sns } }
  # A key that SNS cannot use blocks a queue and its dead-letter queue, so no other alarm notices it.
  DeliveryAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'SNS could not deliver an event, which is lost unless a dead-letter queue has it. Run: oncebox doctor',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: AWS/SNS, MetricName: NumberOfNotificationsFailed, Dimensions: [{ Name: TopicName, Value: !GetAtt OrdersTopic.TopicName }],
    Statistic: Sum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  # SNS does not count these events as failed, and sends them to no dead-letter queue.
  InvalidAttributesAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'SNS dropped an event because of an invalid message attribute. Update its publisher. Run: oncebox reconcile',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: AWS/SNS, MetricName: NumberOfNotificationsFilteredOut-InvalidAttributes,
    Dimensions: [{ Name: TopicName, Value: !GetAtt OrdersTopic.TopicName }], Statistic: Sum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  # A forged event would be applied like any other. These policies therefore deny sending to everybody else in the account, even
  # to roles whose own policies allow it.
  OnlyPublishersMayPublish:
    Type: AWS::SNS::TopicPolicy
    Properties:
      Topics: [!Ref OrdersTopic]
      PolicyDocument: { Version: '2012-10-17', Statement: [
        { Effect: Deny, Principal: '*', Action: sns:Publish, Resource: !Ref OrdersTopic,
          Condition: { StringNotEquals: { 'aws:PrincipalArn': [
            !GetAtt OutboxRelayRole.Arn, !GetAtt OutboxSweeperRole.Arn, !Ref OperatorRoleArn] } } }] }
  OnlyTheTopicMayWriteToQueues:
    Type: AWS::SQS::QueuePolicy
    Properties:
      Queues: [!Ref BillingQueue, !Ref BillingDlq, !Ref InventoryQueue, !Ref InventoryDlq, !Ref PaymentQueue,
               !Ref PaymentDlq, !Ref NotificationQueue, !Ref NotificationDlq,
               !Ref OrderProjectionQueue, !Ref OrderProjectionDlq]
      PolicyDocument: { Version: '2012-10-17', Statement: [
        { Effect: Allow, Principal: { Service: sns.amazonaws.com }, Action: sqs:SendMessage, Resource: '*',
          Condition: { ArnEquals: { 'aws:SourceArn': !Ref OrdersTopic } } },
        # The topic sends as an AWS service, which has no principal ARN.
        { Effect: Deny, Principal: '*', Action: sqs:SendMessage, Resource: '*',
          Condition: { StringNotEquals: { 'aws:PrincipalArn': !Ref OperatorRoleArn },
                       BoolIfExists: { 'aws:PrincipalIsAWSService': 'false' } } }] }

  # ---------------------------------------------------------------- operator
  # What `oncebox` needs to repair messages, besides reading. CloudFormation cannot delete a policy that you attach yourself.
  OperatorPolicy:
    Type: AWS::IAM::ManagedPolicy
    Properties:
      Roles: !If [HasOperator, [!Ref OperatorRoleName], !Ref AWS::NoValue]
      PolicyDocument: { Version: '2012-10-17', Statement: [
        { Effect: Allow, Action: sns:Publish, Resource: !Ref OrdersTopic },
        { Effect: Allow, Action: sqs:SendMessage,
          Resource: [!GetAtt BillingQueue.Arn, !GetAtt InventoryQueue.Arn, !GetAtt PaymentQueue.Arn,
                     !GetAtt NotificationQueue.Arn, !GetAtt OrderProjectionQueue.Arn] },
        { Effect: Allow,
          Action: [sqs:StartMessageMoveTask, sqs:ReceiveMessage, sqs:DeleteMessage, sqs:GetQueueAttributes],
          Resource: [!GetAtt BillingDlq.Arn, !GetAtt InventoryDlq.Arn, !GetAtt PaymentDlq.Arn,
                     !GetAtt NotificationDlq.Arn, !GetAtt OrderProjectionDlq.Arn] },
        # Erases the kept events of an entity.
        { Effect: Allow, Action: dynamodb:DeleteItem, Resource: !GetAtt OutboxTable.Arn },
        { Effect: Allow, Action: [dynamodb:UpdateItem, dynamodb:DeleteItem], Resource: !GetAtt TimersTable.Arn },
        # Ends the alarm on stream records that the relay gave up.
        { Effect: Allow, Action: sqs:PurgeQueue, Resource: !GetAtt OutboxRelayDlq.Arn },
        { Effect: Allow, Action: lambda:UpdateEventSourceMapping,
          Resource: !Sub 'arn:${AWS::Partition}:lambda:${AWS::Region}:${AWS::AccountId}:event-source-mapping:*',
          Condition: { ArnEquals: { 'lambda:FunctionArn': [
            !GetAtt BillingFunction.Arn, !GetAtt InventoryFunction.Arn, !GetAtt PaymentFunction.Arn,
            !GetAtt NotificationFunction.Arn, !GetAtt OrderProjectionFunction.Arn] } } },
        # For dry runs.
        { Effect: Allow, Action: lambda:InvokeFunction,
          Resource: [!GetAtt BillingFunction.Arn, !GetAtt InventoryFunction.Arn, !GetAtt PaymentFunction.Arn,
                     !GetAtt NotificationFunction.Arn, !GetAtt OrderProjectionFunction.Arn] },
        { Effect: Allow, Action: [dynamodb:PutItem, dynamodb:UpdateItem, dynamodb:DeleteItem],
          Resource: [!GetAtt QuarantineTable.Arn, !GetAtt PendingCallsTable.Arn] }] }

  # ---------------------------------------------------------------- order-api
  OrderApiFunction:
    Type: AWS::Serverless::Function
    DependsOn: OutboxRelayFunction
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: order-api } }
    Properties:
      FunctionName: !Sub '${AWS::StackName}-order-api'
      CodeUri: ../functions/order-api
      Role: !GetAtt OrderApiRole.Arn
      Environment:
        Variables:
          # A client's Idempotency-Key is an inbox key.
          INBOX_TABLE: !Ref InboxTable
          ORDERS_TABLE: !Ref OrdersTable
          ORDER_STATUS_TABLE: !Ref OrderStatusTable
          ACCOUNTS_TABLE: !Ref AccountsTable
          STOCK_TABLE: !Ref StockTable
          EVENT_SOURCE: order-api
          TIMERS_TABLE: !Ref TimersTable
  OrderApiLogs: { Type: AWS::Logs::LogGroup, Properties: {
    LogGroupName: !Sub '/aws/lambda/${AWS::StackName}-order-api', RetentionInDays: !Ref LogRetentionDays } }
  OrderApiRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument: { Version: '2012-10-17', Statement: [
        { Effect: Allow, Principal: { Service: lambda.amazonaws.com }, Action: 'sts:AssumeRole' }] }
      Policies: [{ PolicyName: order-api, PolicyDocument: { Version: '2012-10-17', Statement: [
        { Effect: Allow, Action: [logs:CreateLogStream, logs:PutLogEvents], Resource: !GetAtt OrderApiLogs.Arn },
        { Effect: Allow, Action: [dynamodb:PutItem, dynamodb:UpdateItem], Resource: !GetAtt OrdersTable.Arn,
          Condition: { 'ForAnyValue:StringEquals': { 'dynamodb:EnclosingOperation': [TransactWriteItems] } } },
        { Effect: Allow, Action: dynamodb:PutItem, Resource: !GetAtt OutboxTable.Arn,
          Condition: { 'ForAnyValue:StringEquals': { 'dynamodb:EnclosingOperation': [TransactWriteItems] },
                       'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': ['Order#*'] } } },
        { Effect: Allow, Action: [dynamodb:PutItem, dynamodb:DeleteItem], Resource: !GetAtt TimersTable.Arn,
          Condition: { 'ForAnyValue:StringEquals': { 'dynamodb:EnclosingOperation': [TransactWriteItems] },
                       'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': ['Order#*'] } } },
        { Effect: Allow, Action: dynamodb:ConditionCheckItem,
          Resource: [!GetAtt AccountsTable.Arn, !GetAtt StockTable.Arn] },
        { Effect: Allow, Action: dynamodb:PutItem, Resource: !GetAtt InboxTable.Arn,
          Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': ['order-api#*'] } } },
        { Effect: Allow, Action: [dynamodb:GetItem, dynamodb:ConditionCheckItem],
          Resource: [!GetAtt OrdersTable.Arn, !GetAtt OrderStatusTable.Arn] }] } }]
  # Requests must be signed. The parts of the API are written out, because the embedded emulator cannot read the OpenAPI
  # document that SAM generates.
  OrdersApi: { Type: AWS::ApiGatewayV2::Api, Properties: { Name: orders, ProtocolType: HTTP } }
  OrdersApiStage:
    Type: AWS::ApiGatewayV2::Stage
    Properties:
      ApiId: !Ref OrdersApi
      StageName: $default
      AutoDeploy: true
      DefaultRouteSettings:
        { ThrottlingRateLimit: !Ref ApiRequestsPerSecond, ThrottlingBurstLimit: !Ref ApiRequestsPerSecond }
      # Who read which order. The order itself says who placed it.
      AccessLogSettings:
        DestinationArn: !GetAtt OrdersApiLogs.Arn
        Format: '{"time":"$context.requestTime","caller":"$context.identity.userArn","ip":"$context.identity.sourceIp",
          "method":"$context.httpMethod","path":"$context.path","status":"$context.status","request":"$context.requestId"}'
  OrdersApiLogs: { Type: AWS::Logs::LogGroup, Properties: { RetentionInDays: !Ref LogRetentionDays } }
  OrdersApiIntegration: { Type: AWS::ApiGatewayV2::Integration, Properties: {
    ApiId: !Ref OrdersApi, IntegrationType: AWS_PROXY, IntegrationUri: !GetAtt OrderApiFunction.Arn,
    PayloadFormatVersion: '2.0' } }
  PlaceOrderRoute: { Type: AWS::ApiGatewayV2::Route, Properties: {
    ApiId: !Ref OrdersApi, RouteKey: POST /orders, AuthorizationType: AWS_IAM,
    Target: !Sub 'integrations/${OrdersApiIntegration}' } }
  ReadOrderRoute: { Type: AWS::ApiGatewayV2::Route, Properties: {
    ApiId: !Ref OrdersApi, RouteKey: 'GET /orders/{id}', AuthorizationType: AWS_IAM,
    Target: !Sub 'integrations/${OrdersApiIntegration}' } }
  OrdersApiMayInvoke: { Type: AWS::Lambda::Permission, Properties: {
    Action: lambda:InvokeFunction, FunctionName: !Ref OrderApiFunction, Principal: apigateway.amazonaws.com,
    SourceArn: !Sub 'arn:${AWS::Partition}:execute-api:${AWS::Region}:${AWS::AccountId}:${OrdersApi}/*' } }

  # ---------------------------------------------------------------- billing
  BillingFunction:
    Type: AWS::Serverless::Function
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: billing } }
    Properties:
      FunctionName: !Sub '${AWS::StackName}-billing'
      CodeUri: ../functions/billing
      Timeout: !Ref FunctionTimeoutSeconds
      Role: !GetAtt BillingRole.Arn
      Environment:
        Variables:
          CONSUMER_NAME: billing
          INBOX_TABLE: !Ref InboxTable
          TIMERS_TABLE: !Ref TimersTable
          ACCOUNTS_TABLE: !Ref AccountsTable
          CHARGES_TABLE: !Ref ChargesTable
      Events:
        Messages:
          Type: SQS
          Properties:
            Queue: !GetAtt BillingQueue.Arn
            FunctionResponseTypes: [ReportBatchItemFailures]
            # Without this, a full queue can use up the concurrency of all functions in the account.
            ScalingConfig: { MaximumConcurrency: 20 }
  # Both limits are the highest of SQS, so that the consumer decides how long a message is retried. Queues outlive the stack,
  # because they hold the only copy of their events. Without RedriveAllowPolicy, another queue's dead letters would pass the Deny.
  BillingQueue: { Type: AWS::SQS::Queue, DeletionPolicy: RetainExceptOnCreate, UpdateReplacePolicy: Retain, Properties: {
    MessageRetentionPeriod: 1209600, VisibilityTimeout: !Ref VisibilityTimeoutSeconds, SqsManagedSseEnabled: true,
    RedrivePolicy: { deadLetterTargetArn: !GetAtt BillingDlq.Arn, maxReceiveCount: 1000 }, RedriveAllowPolicy: { redrivePermission: denyAll } } }
  BillingDlq: { Type: AWS::SQS::Queue, DeletionPolicy: RetainExceptOnCreate, UpdateReplacePolicy: Retain, Properties: {
    MessageRetentionPeriod: 1209600, SqsManagedSseEnabled: true } }
  # Without a RedrivePolicy, SNS drops messages that it cannot deliver.
  BillingSubscription: { Type: AWS::SNS::Subscription, DependsOn: OnlyTheTopicMayWriteToQueues, Properties: {
    TopicArn: !Ref OrdersTopic, Protocol: sqs, Endpoint: !GetAtt BillingQueue.Arn, RawMessageDelivery: true,
    FilterPolicy: { event_type: [OrderPlaced, StockRejected, PaymentDeclined] },
    FilterPolicyScope: MessageAttributes,
    RedrivePolicy: { deadLetterTargetArn: !GetAtt BillingDlq.Arn } } }
  BillingDelayAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'billing is too slow, or does not read its queue. Run: oncebox status',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: AWS/SQS, MetricName: ApproximateAgeOfOldestMessage,
    Dimensions: [{ Name: QueueName, Value: !GetAtt BillingQueue.QueueName }], Statistic: Maximum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 900, TreatMissingData: notBreaching } }
  # SQS leaves messages that were received three times out of the queue's age. The tenth delivery is about 15 minutes after the
  # first, and the later ones are at most 15 minutes apart.
  BillingRetryAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'billing keeps failing. Run: oncebox status',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: !Ref AWS::StackName, MetricName: Receives, Dimensions: [{ Name: consumer, Value: billing }],
    Statistic: Maximum, Period: 300, EvaluationPeriods: 6, DatapointsToAlarm: 1,
    ComparisonOperator: GreaterThanThreshold, Threshold: 9, TreatMissingData: notBreaching } }
  BillingCrashAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'billing cannot start, or crashes. Its log has the reason.',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: AWS/Lambda, MetricName: Errors, Dimensions: [{ Name: FunctionName, Value: !Ref BillingFunction }],
    Statistic: Sum, Period: 300, EvaluationPeriods: 6, DatapointsToAlarm: 2,
    ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  BillingDlqAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'billing crashes, or cannot write to its quarantine table. Run: oncebox status',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: AWS/SQS, MetricName: ApproximateNumberOfMessagesVisible,
    Dimensions: [{ Name: QueueName, Value: !GetAtt BillingDlq.QueueName }], Statistic: Maximum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  BillingQuarantineAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'A message of billing needs a person. Run: oncebox quarantine list',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: !Ref AWS::StackName, MetricName: Quarantined, Dimensions: [{ Name: consumer, Value: billing }],
    Statistic: Sum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  # Messages that wait for a retry are in flight, and SQS delivers nothing from a queue that has 120,000 of them.
  BillingInFlightAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'billing retries so many messages that its queue will stop. Run: oncebox status',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: AWS/SQS, MetricName: ApproximateNumberOfMessagesNotVisible,
    Dimensions: [{ Name: QueueName, Value: !GetAtt BillingQueue.QueueName }], Statistic: Maximum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 60000, TreatMissingData: notBreaching } }
  # The subscription lets through only the types that billing needs, so each of them must have a handler.
  BillingUnhandledAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'billing acknowledges events without a handler. Add one, or remove the type from its filter.',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: !Ref AWS::StackName, MetricName: Unhandled, Dimensions: [{ Name: consumer, Value: billing }],
    Statistic: Sum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  BillingLogs: { Type: AWS::Logs::LogGroup, Properties: {
    LogGroupName: !Sub '/aws/lambda/${AWS::StackName}-billing', RetentionInDays: !Ref LogRetentionDays } }
  BillingRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument: { Version: '2012-10-17', Statement: [
        { Effect: Allow, Principal: { Service: lambda.amazonaws.com }, Action: 'sts:AssumeRole' }] }
      Policies: [{ PolicyName: billing, PolicyDocument: { Version: '2012-10-17', Statement: [
        { Effect: Allow, Action: [logs:CreateLogStream, logs:PutLogEvents], Resource: !GetAtt BillingLogs.Arn },
        { Effect: Allow, Resource: !GetAtt BillingQueue.Arn,
          Action: [sqs:ReceiveMessage, sqs:DeleteMessage, sqs:GetQueueAttributes, sqs:ChangeMessageVisibility] },
        { Effect: Allow, Action: [dynamodb:GetItem, dynamodb:BatchGetItem, dynamodb:PutItem, dynamodb:UpdateItem],
          Resource: [!GetAtt InboxTable.Arn, !GetAtt QuarantineTable.Arn],
          Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': ['billing#*'] } } },
        { Effect: Allow, Action: [dynamodb:GetItem, dynamodb:ConditionCheckItem], Resource: !GetAtt TimersTable.Arn },
        { Effect: Allow, Action: dynamodb:PutItem, Resource: !GetAtt TimersTable.Arn,
          Condition: { 'ForAnyValue:StringEquals': { 'dynamodb:EnclosingOperation': [TransactWriteItems] },
                       'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': ['#claim#*'] } } },
        { Effect: Allow, Action: [dynamodb:GetItem, dynamodb:ConditionCheckItem], Resource: !GetAtt ChargesTable.Arn },
        { Effect: Allow, Action: [dynamodb:PutItem, dynamodb:UpdateItem], Resource: !GetAtt ChargesTable.Arn,
          Condition: { 'ForAnyValue:StringEquals': { 'dynamodb:EnclosingOperation': [TransactWriteItems] } } },
        { Effect: Allow, Action: dynamodb:UpdateItem, Resource: !GetAtt AccountsTable.Arn,
          Condition: { 'ForAnyValue:StringEquals': { 'dynamodb:EnclosingOperation': [TransactWriteItems] } } }] } }]

  # ---------------------------------------------------------------- inventory
  InventoryFunction:
    Type: AWS::Serverless::Function
    DependsOn: OutboxRelayFunction
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: inventory } }
    Properties:
      FunctionName: !Sub '${AWS::StackName}-inventory'
      CodeUri: ../functions/inventory
      Timeout: !Ref FunctionTimeoutSeconds
      Role: !GetAtt InventoryRole.Arn
      Environment:
        Variables:
          CONSUMER_NAME: inventory
          INBOX_TABLE: !Ref InboxTable
          STOCK_TABLE: !Ref StockTable
          EVENT_SOURCE: inventory
          TIMERS_TABLE: !Ref TimersTable
          PAYMENT_TIMEOUT_SECONDS: '900'
      Events:
        Messages:
          Type: SQS
          Properties:
            Queue: !GetAtt InventoryQueue.Arn
            FunctionResponseTypes: [ReportBatchItemFailures]
            ScalingConfig: { MaximumConcurrency: 20 }
  InventoryQueue: { Type: AWS::SQS::Queue, DeletionPolicy: RetainExceptOnCreate, UpdateReplacePolicy: Retain, Properties: {
    MessageRetentionPeriod: 1209600, VisibilityTimeout: !Ref VisibilityTimeoutSeconds, SqsManagedSseEnabled: true,
    RedrivePolicy: { deadLetterTargetArn: !GetAtt InventoryDlq.Arn, maxReceiveCount: 1000 }, RedriveAllowPolicy: { redrivePermission: denyAll } } }
  InventoryDlq: { Type: AWS::SQS::Queue, DeletionPolicy: RetainExceptOnCreate, UpdateReplacePolicy: Retain, Properties: {
    MessageRetentionPeriod: 1209600, SqsManagedSseEnabled: true } }
  InventorySubscription: { Type: AWS::SNS::Subscription, DependsOn: OnlyTheTopicMayWriteToQueues, Properties: {
    TopicArn: !Ref OrdersTopic, Protocol: sqs, Endpoint: !GetAtt InventoryQueue.Arn, RawMessageDelivery: true,
    FilterPolicy: { event_type: [OrderPlaced, PaymentDeclined, PaymentOverdue] },
    FilterPolicyScope: MessageAttributes,
    RedrivePolicy: { deadLetterTargetArn: !GetAtt InventoryDlq.Arn } } }
  InventoryDelayAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'inventory is too slow, or does not read its queue. Run: oncebox status',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: AWS/SQS, MetricName: ApproximateAgeOfOldestMessage,
    Dimensions: [{ Name: QueueName, Value: !GetAtt InventoryQueue.QueueName }], Statistic: Maximum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 900, TreatMissingData: notBreaching } }
  InventoryRetryAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'inventory keeps failing. Run: oncebox status',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: !Ref AWS::StackName, MetricName: Receives, Dimensions: [{ Name: consumer, Value: inventory }],
    Statistic: Maximum, Period: 300, EvaluationPeriods: 6, DatapointsToAlarm: 1,
    ComparisonOperator: GreaterThanThreshold, Threshold: 9, TreatMissingData: notBreaching } }
  InventoryCrashAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'inventory cannot start, or crashes. Its log has the reason.',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: AWS/Lambda, MetricName: Errors, Dimensions: [{ Name: FunctionName, Value: !Ref InventoryFunction }],
    Statistic: Sum, Period: 300, EvaluationPeriods: 6, DatapointsToAlarm: 2,
    ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  InventoryDlqAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'inventory crashes, or cannot write to its quarantine table. Run: oncebox status',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: AWS/SQS, MetricName: ApproximateNumberOfMessagesVisible,
    Dimensions: [{ Name: QueueName, Value: !GetAtt InventoryDlq.QueueName }], Statistic: Maximum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  InventoryQuarantineAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'A message of inventory needs a person. Run: oncebox quarantine list',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: !Ref AWS::StackName, MetricName: Quarantined, Dimensions: [{ Name: consumer, Value: inventory }],
    Statistic: Sum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  InventoryInFlightAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'inventory retries so many messages that its queue will stop. Run: oncebox status',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: AWS/SQS, MetricName: ApproximateNumberOfMessagesNotVisible,
    Dimensions: [{ Name: QueueName, Value: !GetAtt InventoryQueue.QueueName }], Statistic: Maximum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 60000, TreatMissingData: notBreaching } }
  InventoryUnhandledAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'inventory acknowledges events without a handler. Add one, or remove the type from its filter.',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: !Ref AWS::StackName, MetricName: Unhandled, Dimensions: [{ Name: consumer, Value: inventory }],
    Statistic: Sum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  InventoryLogs: { Type: AWS::Logs::LogGroup, Properties: {
    LogGroupName: !Sub '/aws/lambda/${AWS::StackName}-inventory', RetentionInDays: !Ref LogRetentionDays } }
  InventoryRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument: { Version: '2012-10-17', Statement: [
        { Effect: Allow, Principal: { Service: lambda.amazonaws.com }, Action: 'sts:AssumeRole' }] }
      Policies: [{ PolicyName: inventory, PolicyDocument: { Version: '2012-10-17', Statement: [
        { Effect: Allow, Action: [logs:CreateLogStream, logs:PutLogEvents], Resource: !GetAtt InventoryLogs.Arn },
        { Effect: Allow, Resource: !GetAtt InventoryQueue.Arn,
          Action: [sqs:ReceiveMessage, sqs:DeleteMessage, sqs:GetQueueAttributes, sqs:ChangeMessageVisibility] },
        { Effect: Allow, Action: [dynamodb:GetItem, dynamodb:BatchGetItem, dynamodb:PutItem, dynamodb:UpdateItem],
          Resource: [!GetAtt InboxTable.Arn, !GetAtt QuarantineTable.Arn],
          Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': ['inventory#*'] } } },
        { Effect: Allow, Action: [dynamodb:GetItem, dynamodb:ConditionCheckItem], Resource: !GetAtt TimersTable.Arn },
        { Effect: Allow, Action: dynamodb:PutItem, Resource: !GetAtt TimersTable.Arn,
          Condition: { 'ForAnyValue:StringEquals': { 'dynamodb:EnclosingOperation': [TransactWriteItems] },
                       'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': ['#claim#*', 'Order#*'] } } },
        { Effect: Allow, Action: dynamodb:PutItem, Resource: !GetAtt OutboxTable.Arn,
          Condition: { 'ForAnyValue:StringEquals': { 'dynamodb:EnclosingOperation': [TransactWriteItems] },
                       'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': ['Order#*'] } } },
        { Effect: Allow, Action: [dynamodb:PutItem, dynamodb:DeleteItem], Resource: !GetAtt TimersTable.Arn,
          Condition: { 'ForAnyValue:StringEquals': { 'dynamodb:EnclosingOperation': [TransactWriteItems] },
                       'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': ['Order#*'] } } },
        { Effect: Allow, Action: [dynamodb:GetItem, dynamodb:ConditionCheckItem], Resource: !GetAtt StockTable.Arn },
        { Effect: Allow, Action: dynamodb:UpdateItem, Resource: !GetAtt StockTable.Arn,
          Condition: { 'ForAnyValue:StringEquals': { 'dynamodb:EnclosingOperation': [TransactWriteItems] } } }] } }]

  # ---------------------------------------------------------------- payment
  # Its provider knows idempotency keys.
  PaymentFunction:
    Type: AWS::Serverless::Function
    DependsOn: OutboxRelayFunction
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: payment } }
    Properties:
      FunctionName: !Sub '${AWS::StackName}-payment'
      CodeUri: ../functions/payment
      Timeout: !Ref HttpFunctionTimeoutSeconds
      Role: !GetAtt PaymentRole.Arn
      Environment:
        Variables:
          CONSUMER_NAME: payment
          INBOX_TABLE: !Ref InboxTable
          PENDING_CALLS_TABLE: !Ref PendingCallsTable
          EVENT_SOURCE: payment
          TIMERS_TABLE: !Ref TimersTable
          PAYMENT_URL: !Ref PaymentUrl
          PAYMENT_TOKEN_SECRET: !Ref PaymentTokenSecret
      Events:
        Messages:
          Type: SQS
          Properties:
            Queue: !GetAtt PaymentQueue.Arn
            FunctionResponseTypes: [ReportBatchItemFailures]
            ScalingConfig: { MaximumConcurrency: 20 }
  PaymentQueue: { Type: AWS::SQS::Queue, DeletionPolicy: RetainExceptOnCreate, UpdateReplacePolicy: Retain, Properties: {
    MessageRetentionPeriod: 1209600, VisibilityTimeout: !Ref HttpVisibilityTimeoutSeconds, SqsManagedSseEnabled: true,
    RedrivePolicy: { deadLetterTargetArn: !GetAtt PaymentDlq.Arn, maxReceiveCount: 1000 }, RedriveAllowPolicy: { redrivePermission: denyAll } } }
  PaymentDlq: { Type: AWS::SQS::Queue, DeletionPolicy: RetainExceptOnCreate, UpdateReplacePolicy: Retain, Properties: {
    MessageRetentionPeriod: 1209600, SqsManagedSseEnabled: true } }
  PaymentSubscription: { Type: AWS::SNS::Subscription, DependsOn: OnlyTheTopicMayWriteToQueues, Properties: {
    TopicArn: !Ref OrdersTopic, Protocol: sqs, Endpoint: !GetAtt PaymentQueue.Arn, RawMessageDelivery: true,
    FilterPolicy: { event_type: [StockReserved] },
    FilterPolicyScope: MessageAttributes,
    RedrivePolicy: { deadLetterTargetArn: !GetAtt PaymentDlq.Arn } } }
  PaymentDelayAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'payment is too slow, or does not read its queue. Run: oncebox status',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: AWS/SQS, MetricName: ApproximateAgeOfOldestMessage,
    Dimensions: [{ Name: QueueName, Value: !GetAtt PaymentQueue.QueueName }], Statistic: Maximum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 900, TreatMissingData: notBreaching } }
  PaymentRetryAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'payment keeps failing. Run: oncebox status',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: !Ref AWS::StackName, MetricName: Receives, Dimensions: [{ Name: consumer, Value: payment }],
    Statistic: Maximum, Period: 300, EvaluationPeriods: 6, DatapointsToAlarm: 1,
    ComparisonOperator: GreaterThanThreshold, Threshold: 9, TreatMissingData: notBreaching } }
  PaymentCrashAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'payment cannot start, or crashes. Its log has the reason.',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: AWS/Lambda, MetricName: Errors, Dimensions: [{ Name: FunctionName, Value: !Ref PaymentFunction }],
    Statistic: Sum, Period: 300, EvaluationPeriods: 6, DatapointsToAlarm: 2,
    ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  PaymentDlqAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'payment crashes, or cannot write to its quarantine table. Run: oncebox status',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: AWS/SQS, MetricName: ApproximateNumberOfMessagesVisible,
    Dimensions: [{ Name: QueueName, Value: !GetAtt PaymentDlq.QueueName }], Statistic: Maximum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  PaymentQuarantineAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'A message of payment needs a person. Run: oncebox quarantine list',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: !Ref AWS::StackName, MetricName: Quarantined, Dimensions: [{ Name: consumer, Value: payment }],
    Statistic: Sum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  PaymentInFlightAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'payment retries so many messages that its queue will stop. Run: oncebox status',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: AWS/SQS, MetricName: ApproximateNumberOfMessagesNotVisible,
    Dimensions: [{ Name: QueueName, Value: !GetAtt PaymentQueue.QueueName }], Statistic: Maximum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 60000, TreatMissingData: notBreaching } }
  PaymentUnhandledAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'payment acknowledges events without a handler. Add one, or remove the type from its filter.',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: !Ref AWS::StackName, MetricName: Unhandled, Dimensions: [{ Name: consumer, Value: payment }],
    Statistic: Sum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  PaymentLogs: { Type: AWS::Logs::LogGroup, Properties: {
    LogGroupName: !Sub '/aws/lambda/${AWS::StackName}-payment', RetentionInDays: !Ref LogRetentionDays } }
  # Its first value is random. `aws secretsmanager put-secret-value` sets the provider's bearer token.
  PaymentTokenSecret:
    { Type: AWS::SecretsManager::Secret, Properties: { GenerateSecretString: { ExcludePunctuation: true } } }
  PaymentRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument: { Version: '2012-10-17', Statement: [
        { Effect: Allow, Principal: { Service: lambda.amazonaws.com }, Action: 'sts:AssumeRole' }] }
      Policies: [{ PolicyName: payment, PolicyDocument: { Version: '2012-10-17', Statement: [
        { Effect: Allow, Action: [logs:CreateLogStream, logs:PutLogEvents], Resource: !GetAtt PaymentLogs.Arn },
        { Effect: Allow, Action: secretsmanager:GetSecretValue, Resource: !Ref PaymentTokenSecret },
        { Effect: Allow, Resource: !GetAtt PaymentQueue.Arn,
          Action: [sqs:ReceiveMessage, sqs:DeleteMessage, sqs:GetQueueAttributes, sqs:ChangeMessageVisibility] },
        { Effect: Allow,
          Action: [dynamodb:GetItem, dynamodb:BatchGetItem, dynamodb:PutItem, dynamodb:UpdateItem, dynamodb:ConditionCheckItem],
          Resource: [!GetAtt InboxTable.Arn, !GetAtt QuarantineTable.Arn, !GetAtt PendingCallsTable.Arn],
          Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': ['payment#*'] } } },
        { Effect: Allow, Action: [dynamodb:GetItem, dynamodb:ConditionCheckItem], Resource: !GetAtt TimersTable.Arn },
        { Effect: Allow, Action: dynamodb:PutItem, Resource: !GetAtt TimersTable.Arn,
          Condition: { 'ForAnyValue:StringEquals': { 'dynamodb:EnclosingOperation': [TransactWriteItems] },
                       'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': ['#claim#*', 'Order#*'] } } },
        { Effect: Allow, Action: dynamodb:DeleteItem, Resource: !GetAtt PendingCallsTable.Arn,
          Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': ['payment#*'] } } },
        { Effect: Allow, Action: [dynamodb:PutItem, dynamodb:DeleteItem], Resource: !GetAtt TimersTable.Arn,
          Condition: { 'ForAnyValue:StringEquals': { 'dynamodb:EnclosingOperation': [TransactWriteItems] },
                       'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': ['Order#*'] } } },
        { Effect: Allow, Action: dynamodb:PutItem, Resource: !GetAtt OutboxTable.Arn,
          Condition: { 'ForAnyValue:StringEquals': { 'dynamodb:EnclosingOperation': [TransactWriteItems] },
                       'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': ['Order#*'] } } }] } }]

  # ---------------------------------------------------------------- notification
  # Its provider knows no idempotency keys.
  NotificationFunction:
    Type: AWS::Serverless::Function
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: notification } }
    Properties:
      FunctionName: !Sub '${AWS::StackName}-notification'
      CodeUri: ../functions/notification
      Timeout: !Ref HttpFunctionTimeoutSeconds
      Role: !GetAtt NotificationRole.Arn
      Environment:
        Variables:
          CONSUMER_NAME: notification
          INBOX_TABLE: !Ref InboxTable
          TIMERS_TABLE: !Ref TimersTable
          PENDING_CALLS_TABLE: !Ref PendingCallsTable
          MAIL_URL: !Ref MailUrl
          MAIL_TOKEN_SECRET: !Ref MailTokenSecret
          ON_UNKNOWN: !Ref MailOnUnknown
      Events:
        Messages:
          Type: SQS
          Properties:
            Queue: !GetAtt NotificationQueue.Arn
            FunctionResponseTypes: [ReportBatchItemFailures]
            ScalingConfig: { MaximumConcurrency: 20 }
  NotificationQueue: { Type: AWS::SQS::Queue, DeletionPolicy: RetainExceptOnCreate, UpdateReplacePolicy: Retain, Properties: {
    MessageRetentionPeriod: 1209600, VisibilityTimeout: !Ref HttpVisibilityTimeoutSeconds, SqsManagedSseEnabled: true,
    RedrivePolicy: { deadLetterTargetArn: !GetAtt NotificationDlq.Arn, maxReceiveCount: 1000 }, RedriveAllowPolicy: { redrivePermission: denyAll } } }
  NotificationDlq: { Type: AWS::SQS::Queue, DeletionPolicy: RetainExceptOnCreate, UpdateReplacePolicy: Retain, Properties: {
    MessageRetentionPeriod: 1209600, SqsManagedSseEnabled: true } }
  NotificationSubscription: { Type: AWS::SNS::Subscription, DependsOn: OnlyTheTopicMayWriteToQueues, Properties: {
    TopicArn: !Ref OrdersTopic, Protocol: sqs, Endpoint: !GetAtt NotificationQueue.Arn, RawMessageDelivery: true,
    FilterPolicy: { event_type: [PaymentCaptured] },
    FilterPolicyScope: MessageAttributes,
    RedrivePolicy: { deadLetterTargetArn: !GetAtt NotificationDlq.Arn } } }
  NotificationDelayAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'notification is too slow, or does not read its queue. Run: oncebox status',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: AWS/SQS, MetricName: ApproximateAgeOfOldestMessage,
    Dimensions: [{ Name: QueueName, Value: !GetAtt NotificationQueue.QueueName }], Statistic: Maximum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 900, TreatMissingData: notBreaching } }
  NotificationRetryAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'notification keeps failing. Run: oncebox status',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: !Ref AWS::StackName, MetricName: Receives, Dimensions: [{ Name: consumer, Value: notification }],
    Statistic: Maximum, Period: 300, EvaluationPeriods: 6, DatapointsToAlarm: 1,
    ComparisonOperator: GreaterThanThreshold, Threshold: 9, TreatMissingData: notBreaching } }
  NotificationCrashAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'notification cannot start, or crashes. Its log has the reason.',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: AWS/Lambda, MetricName: Errors, Dimensions: [{ Name: FunctionName, Value: !Ref NotificationFunction }],
    Statistic: Sum, Period: 300, EvaluationPeriods: 6, DatapointsToAlarm: 2,
    ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  NotificationDlqAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'notification crashes, or cannot write to its quarantine table. Run: oncebox status',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: AWS/SQS, MetricName: ApproximateNumberOfMessagesVisible,
    Dimensions: [{ Name: QueueName, Value: !GetAtt NotificationDlq.QueueName }], Statistic: Maximum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  NotificationQuarantineAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'A message of notification needs a person. Run: oncebox quarantine list',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: !Ref AWS::StackName, MetricName: Quarantined, Dimensions: [{ Name: consumer, Value: notification }],
    Statistic: Sum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  NotificationInFlightAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'notification retries so many messages that its queue will stop. Run: oncebox status',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: AWS/SQS, MetricName: ApproximateNumberOfMessagesNotVisible,
    Dimensions: [{ Name: QueueName, Value: !GetAtt NotificationQueue.QueueName }], Statistic: Maximum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 60000, TreatMissingData: notBreaching } }
  NotificationUnhandledAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'notification acknowledges events without a handler. Add one, or remove the type from its filter.',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: !Ref AWS::StackName, MetricName: Unhandled, Dimensions: [{ Name: consumer, Value: notification }],
    Statistic: Sum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  NotificationLogs: { Type: AWS::Logs::LogGroup, Properties: {
    LogGroupName: !Sub '/aws/lambda/${AWS::StackName}-notification', RetentionInDays: !Ref LogRetentionDays } }
  # Its first value is random. `aws secretsmanager put-secret-value` sets the provider's bearer token.
  MailTokenSecret:
    { Type: AWS::SecretsManager::Secret, Properties: { GenerateSecretString: { ExcludePunctuation: true } } }
  NotificationRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument: { Version: '2012-10-17', Statement: [
        { Effect: Allow, Principal: { Service: lambda.amazonaws.com }, Action: 'sts:AssumeRole' }] }
      Policies: [{ PolicyName: notification, PolicyDocument: { Version: '2012-10-17', Statement: [
        { Effect: Allow, Action: [logs:CreateLogStream, logs:PutLogEvents], Resource: !GetAtt NotificationLogs.Arn },
        { Effect: Allow, Action: secretsmanager:GetSecretValue, Resource: !Ref MailTokenSecret },
        { Effect: Allow, Resource: !GetAtt NotificationQueue.Arn,
          Action: [sqs:ReceiveMessage, sqs:DeleteMessage, sqs:GetQueueAttributes, sqs:ChangeMessageVisibility] },
        { Effect: Allow,
          Action: [dynamodb:GetItem, dynamodb:BatchGetItem, dynamodb:PutItem, dynamodb:UpdateItem, dynamodb:ConditionCheckItem],
          Resource: [!GetAtt InboxTable.Arn, !GetAtt QuarantineTable.Arn, !GetAtt PendingCallsTable.Arn],
          Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': ['notification#*'] } } },
        { Effect: Allow, Action: [dynamodb:GetItem, dynamodb:ConditionCheckItem], Resource: !GetAtt TimersTable.Arn },
        { Effect: Allow, Action: dynamodb:PutItem, Resource: !GetAtt TimersTable.Arn,
          Condition: { 'ForAnyValue:StringEquals': { 'dynamodb:EnclosingOperation': [TransactWriteItems] },
                       'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': ['#claim#*'] } } },
        { Effect: Allow, Action: dynamodb:DeleteItem, Resource: !GetAtt PendingCallsTable.Arn,
          Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': ['notification#*'] } } }] } }]

  # ---------------------------------------------------------------- order-projection
  # It needs no inbox, because the status has a version. Its events arrive wrapped by SNS, which consumers accept too.
  OrderProjectionFunction:
    Type: AWS::Serverless::Function
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: order-projection } }
    Properties:
      FunctionName: !Sub '${AWS::StackName}-order-projection'
      CodeUri: ../functions/order-projection
      Timeout: !Ref FunctionTimeoutSeconds
      Role: !GetAtt OrderProjectionRole.Arn
      Environment:
        Variables:
          CONSUMER_NAME: order-projection
          ORDER_STATUS_TABLE: !Ref OrderStatusTable
      Events:
        Messages:
          Type: SQS
          Properties:
            Queue: !GetAtt OrderProjectionQueue.Arn
            FunctionResponseTypes: [ReportBatchItemFailures]
            ScalingConfig: { MaximumConcurrency: 20 }
  OrderProjectionQueue: { Type: AWS::SQS::Queue, DeletionPolicy: RetainExceptOnCreate, UpdateReplacePolicy: Retain, Properties: {
    MessageRetentionPeriod: 1209600, VisibilityTimeout: !Ref VisibilityTimeoutSeconds, SqsManagedSseEnabled: true,
    RedrivePolicy: { deadLetterTargetArn: !GetAtt OrderProjectionDlq.Arn, maxReceiveCount: 1000 }, RedriveAllowPolicy: { redrivePermission: denyAll } } }
  OrderProjectionDlq: { Type: AWS::SQS::Queue, DeletionPolicy: RetainExceptOnCreate, UpdateReplacePolicy: Retain, Properties: {
    MessageRetentionPeriod: 1209600, SqsManagedSseEnabled: true } }
  OrderProjectionSubscription: { Type: AWS::SNS::Subscription, DependsOn: OnlyTheTopicMayWriteToQueues, Properties: {
    TopicArn: !Ref OrdersTopic, Protocol: sqs, Endpoint: !GetAtt OrderProjectionQueue.Arn,
    RedrivePolicy: { deadLetterTargetArn: !GetAtt OrderProjectionDlq.Arn } } }
  OrderProjectionDelayAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'order-projection is too slow, or does not read its queue. Run: oncebox status',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: AWS/SQS, MetricName: ApproximateAgeOfOldestMessage,
    Dimensions: [{ Name: QueueName, Value: !GetAtt OrderProjectionQueue.QueueName }], Statistic: Maximum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 900, TreatMissingData: notBreaching } }
  OrderProjectionRetryAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'order-projection keeps failing. Run: oncebox status',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: !Ref AWS::StackName, MetricName: Receives, Dimensions: [{ Name: consumer, Value: order-projection }],
    Statistic: Maximum, Period: 300, EvaluationPeriods: 6, DatapointsToAlarm: 1,
    ComparisonOperator: GreaterThanThreshold, Threshold: 9, TreatMissingData: notBreaching } }
  OrderProjectionCrashAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'order-projection cannot start, or crashes. Its log has the reason.',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: AWS/Lambda, MetricName: Errors, Dimensions: [{ Name: FunctionName, Value: !Ref OrderProjectionFunction }],
    Statistic: Sum, Period: 300, EvaluationPeriods: 6, DatapointsToAlarm: 2,
    ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  OrderProjectionDlqAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'order-projection crashes, or cannot write to its quarantine table. Run: oncebox status',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: AWS/SQS, MetricName: ApproximateNumberOfMessagesVisible,
    Dimensions: [{ Name: QueueName, Value: !GetAtt OrderProjectionDlq.QueueName }], Statistic: Maximum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  OrderProjectionQuarantineAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'A message of order-projection needs a person. Run: oncebox quarantine list',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: !Ref AWS::StackName, MetricName: Quarantined, Dimensions: [{ Name: consumer, Value: order-projection }],
    Statistic: Sum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  OrderProjectionInFlightAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'order-projection retries so many messages that its queue will stop. Run: oncebox status',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: AWS/SQS, MetricName: ApproximateNumberOfMessagesNotVisible,
    Dimensions: [{ Name: QueueName, Value: !GetAtt OrderProjectionQueue.QueueName }], Statistic: Maximum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 60000, TreatMissingData: notBreaching } }
  OrderProjectionLogs: { Type: AWS::Logs::LogGroup, Properties: {
    LogGroupName: !Sub '/aws/lambda/${AWS::StackName}-order-projection', RetentionInDays: !Ref LogRetentionDays } }
  OrderProjectionRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument: { Version: '2012-10-17', Statement: [
        { Effect: Allow, Principal: { Service: lambda.amazonaws.com }, Action: 'sts:AssumeRole' }] }
      Policies: [{ PolicyName: order-projection, PolicyDocument: { Version: '2012-10-17', Statement: [
        { Effect: Allow, Action: [logs:CreateLogStream, logs:PutLogEvents], Resource: !GetAtt OrderProjectionLogs.Arn },
        { Effect: Allow, Resource: !GetAtt OrderProjectionQueue.Arn,
          Action: [sqs:ReceiveMessage, sqs:DeleteMessage, sqs:GetQueueAttributes, sqs:ChangeMessageVisibility] },
        { Effect: Allow, Action: [dynamodb:PutItem, dynamodb:UpdateItem], Resource: !GetAtt QuarantineTable.Arn,
          Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': ['order-projection#*'] } } },
        { Effect: Allow, Action: [dynamodb:GetItem, dynamodb:UpdateItem, dynamodb:ConditionCheckItem],
          Resource: !GetAtt OrderStatusTable.Arn }] } }]

Outputs:
  OperatorPolicyArn: { Value: !Ref OperatorPolicy }
  OrdersTopicArn: { Value: !Ref OrdersTopic }
  OrdersApiUrl: { Value: !GetAtt OrdersApi.ApiEndpoint }
  PaymentTokenSecretArn: { Value: !Ref PaymentTokenSecret }
  MailTokenSecretArn: { Value: !Ref MailTokenSecret }
