# `make dev` deploys this template to an emulator, and `sam deploy` to an AWS account. Table names are fixed, so an account and
# Region can have one such stack.
AWSTemplateFormatVersion: '2010-09-09'
Transform: AWS::Serverless-2016-10-31
Description: A producer with an outbox, and a consumer that applies every event exactly once.

Parameters:
  Architecture: { Type: String, Default: arm64, AllowedValues: [arm64, x86_64] }

Globals:
  Function:
    Runtime: provided.al2023
    Handler: bootstrap
    Architectures: [!Ref Architecture]
    MemorySize: 256
    Timeout: 30

Resources:
  # ---------------------------------------------------------------- your functions
  PlaceOrderFunction:
    Type: AWS::Serverless::Function
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: place-order } }
    Properties:
      FunctionName: place-order
      CodeUri: .
      Environment:
        Variables:
          OUTBOX_TABLE: !Ref OutboxTable
          OUTBOX_FORMAT: '10'
          ROUTES: !Sub '{"*":["${EventsTopic}"]}'
          EVENT_SOURCE: place-order
      Policies:
        - Version: '2012-10-17'
          Statement:
            - { Effect: Allow, Action: dynamodb:PutItem, Resource: !GetAtt OrdersTable.Arn }
            - Effect: Allow
              Action: dynamodb:PutItem
              Resource: !GetAtt OutboxTable.Arn
              Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': ['Order#*'] } }

  ChargeOrderFunction:
    Type: AWS::Serverless::Function
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: charge-order } }
    Properties:
      FunctionName: charge-order
      CodeUri: .
      Timeout: 5
      Environment:
        Variables:
          INBOX_TABLE: !Ref InboxTable
          QUARANTINE_TABLE: !Ref QuarantineTable
          MAX_RECEIVE_COUNT: 1000
      Events:
        Messages:
          Type: SQS
          Properties:
            Queue: !GetAtt ChargeOrderQueue.Arn
            # Without this, one failed message retries its whole batch.
            FunctionResponseTypes: [ReportBatchItemFailures]
            # Without this, a full queue can use up the concurrency of all functions in the account.
            ScalingConfig: { MaximumConcurrency: 20 }
      Policies:
        - Version: '2012-10-17'
          Statement:
            - { Effect: Allow, Action: dynamodb:UpdateItem, Resource: !GetAtt AccountsTable.Arn }
            - Effect: Allow
              Action: [dynamodb:GetItem, dynamodb:PutItem, dynamodb:UpdateItem]
              Resource: [!GetAtt InboxTable.Arn, !GetAtt QuarantineTable.Arn]
              Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': ['charge-order#*'] } }
            # Sets the delay before a retry.
            - { Effect: Allow, Action: sqs:ChangeMessageVisibility, Resource: !GetAtt ChargeOrderQueue.Arn }

  ChargeOrderQueue:
    Type: AWS::SQS::Queue
    Properties:
      # At least 6 function timeouts, because messages are otherwise delivered again while they are processed.
      VisibilityTimeout: 30
      # 14 days and 1000 deliveries are the limits of SQS. The consumer gives up earlier, after 48 hours.
      MessageRetentionPeriod: 1209600
      RedrivePolicy: { deadLetterTargetArn: !GetAtt ChargeOrderDlq.Arn, maxReceiveCount: 1000 }
  ChargeOrderDlq: { Type: AWS::SQS::Queue, Properties: { MessageRetentionPeriod: 1209600 } }
  ChargeOrderSubscription:
    Type: AWS::SNS::Subscription
    Properties:
      TopicArn: !Ref EventsTopic
      Protocol: sqs
      Endpoint: !GetAtt ChargeOrderQueue.Arn
      RawMessageDelivery: true
      FilterPolicy: { event_type: [OrderPlaced] }
      # Without this, SNS drops messages that it cannot deliver.
      RedrivePolicy: { deadLetterTargetArn: !GetAtt ChargeOrderDlq.Arn }
  ChargeOrderQueuePolicy:
    Type: AWS::SQS::QueuePolicy
    Properties:
      Queues: [!Ref ChargeOrderQueue, !Ref ChargeOrderDlq]
      PolicyDocument:
        Version: '2012-10-17'
        Statement:
          - Effect: Allow
            Principal: { Service: sns.amazonaws.com }
            Action: sqs:SendMessage
            Resource: '*'
            Condition: { ArnEquals: { 'aws:SourceArn': !Ref EventsTopic } }

  OrdersTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: RetainExceptOnCreate
    UpdateReplacePolicy: Retain
    Properties:
      TableName: orders
      BillingMode: PAY_PER_REQUEST
      PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true }
      AttributeDefinitions: [{ AttributeName: order_id, AttributeType: S }]
      KeySchema: [{ AttributeName: order_id, KeyType: HASH }]
  AccountsTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: RetainExceptOnCreate
    UpdateReplacePolicy: Retain
    Properties:
      TableName: accounts
      BillingMode: PAY_PER_REQUEST
      PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true }
      AttributeDefinitions: [{ AttributeName: account_id, AttributeType: S }]
      KeySchema: [{ AttributeName: account_id, KeyType: HASH }]

  # ---------------------------------------------------------------- topic, relay and sweeper, which you can use as they are
  # Every role of your account with `sns:Publish` can send events. The template of the example system denies this.
  EventsTopic: { Type: AWS::SNS::Topic }

  # Publishes new rows of the outbox.
  OutboxRelayFunction:
    Type: AWS::Serverless::Function
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: outbox-relay } }
    Properties:
      FunctionName: outbox-relay
      CodeUri: '{{ oncebox }}/functions/outbox-relay'
      Environment:
        Variables:
          OUTBOX_TABLE: !Ref OutboxTable
          QUARANTINE_TABLE: !Ref QuarantineTable
          ROUTES: !Sub '{"*":["${EventsTopic}"]}'
      Events:
        Rows:
          Type: DynamoDB
          Properties:
            Stream: !GetAtt OutboxTable.StreamArn
            # LATEST would skip rows that are written before the first poll.
            StartingPosition: TRIM_HORIZON
            BatchSize: 100
            FunctionResponseTypes: [ReportBatchItemFailures]
            # Deletes of published rows need no invocation.
            FilterCriteria: { Filters: [{ Pattern: '{"eventName":["INSERT"]}' }] }
            BisectBatchOnFunctionError: true
            # Both limits end before the stream's 24 hours, so that a failing record cannot block its shard.
            MaximumRetryAttempts: 50
            MaximumRecordAgeInSeconds: 21600
            DestinationConfig: { OnFailure: { Type: SQS, Destination: !GetAtt OutboxRelayDlq.Arn } }
      Policies:
        - !Ref PublisherPolicy
        - Version: '2012-10-17'
          Statement:
            - Effect: Allow
              Action: [dynamodb:PutItem, dynamodb:UpdateItem]
              Resource: !GetAtt QuarantineTable.Arn
              Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': ['outbox-relay#*'] } }
  # Positions of stream records that were given up. Their rows stay in the outbox until the sweeper publishes them.
  OutboxRelayDlq: { Type: AWS::SQS::Queue, Properties: { MessageRetentionPeriod: 1209600 } }

  # Publishes, every minute, the rows that the relay did not.
  OutboxSweeperFunction:
    Type: AWS::Serverless::Function
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: outbox-sweeper } }
    Properties:
      FunctionName: outbox-sweeper
      CodeUri: '{{ oncebox }}/functions/outbox-sweeper'
      Environment:
        Variables:
          OUTBOX_TABLE: !Ref OutboxTable
          QUARANTINE_TABLE: !Ref QuarantineTable
          ROUTES: !Sub '{"*":["${EventsTopic}"]}'
      Events:
        EveryMinute: { Type: Schedule, Properties: { Schedule: rate(1 minute) } }
      Policies:
        - !Ref PublisherPolicy
        - Version: '2012-10-17'
          Statement:
            - { Effect: Allow, Action: dynamodb:Scan, Resource: !GetAtt OutboxTable.Arn }
            - Effect: Allow
              Action: [dynamodb:PutItem, dynamodb:UpdateItem]
              Resource: !GetAtt QuarantineTable.Arn
              Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': ['outbox-sweeper#*'] } }

  PublisherPolicy:
    Type: AWS::IAM::ManagedPolicy
    Properties:
      PolicyDocument:
        Version: '2012-10-17'
        Statement:
          - { Effect: Allow, Action: sns:Publish, Resource: !Ref EventsTopic }
          - Effect: Allow
            Action: [dynamodb:GetItem, dynamodb:BatchWriteItem, dynamodb:UpdateItem, dynamodb:DeleteItem]
            Resource: !GetAtt OutboxTable.Arn

  # ---------------------------------------------------------------- alarms
  # Subscribe your mail address to this topic.
  AlarmTopic: { Type: AWS::SNS::Topic }
  ChargeOrderQuarantineAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'A message of charge-order needs a person. Run: oncebox quarantine list',
    AlarmActions: [!Ref AlarmTopic], Namespace: oncebox, MetricName: Quarantined,
    Dimensions: [{ Name: consumer, Value: charge-order }], Statistic: Sum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  ChargeOrderDelayAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'charge-order is too slow, or does not read its queue. Run: oncebox status',
    AlarmActions: [!Ref AlarmTopic], Namespace: AWS/SQS, MetricName: ApproximateAgeOfOldestMessage,
    Dimensions: [{ Name: QueueName, Value: !GetAtt ChargeOrderQueue.QueueName }], Statistic: Maximum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 900, TreatMissingData: notBreaching } }
  # The tenth delivery of a failing message is about 15 minutes after the first.
  ChargeOrderRetryAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'charge-order keeps failing. Run: oncebox status',
    AlarmActions: [!Ref AlarmTopic], Namespace: oncebox, MetricName: Receives,
    Dimensions: [{ Name: consumer, Value: charge-order }],
    Statistic: Maximum, Period: 300, EvaluationPeriods: 6, DatapointsToAlarm: 1,
    ComparisonOperator: GreaterThanThreshold, Threshold: 9, TreatMissingData: notBreaching } }
  ChargeOrderCrashAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'charge-order cannot start, or crashes. Its log has the reason.',
    AlarmActions: [!Ref AlarmTopic], Namespace: AWS/Lambda, MetricName: Errors,
    Dimensions: [{ Name: FunctionName, Value: !Ref ChargeOrderFunction }],
    Statistic: Sum, Period: 300, EvaluationPeriods: 6, DatapointsToAlarm: 2,
    ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  ChargeOrderDlqAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'charge-order crashes, or cannot write to its quarantine table. Run: oncebox status',
    AlarmActions: [!Ref AlarmTopic], Namespace: AWS/SQS, MetricName: ApproximateNumberOfMessagesVisible,
    Dimensions: [{ Name: QueueName, Value: !GetAtt ChargeOrderDlq.QueueName }], Statistic: Maximum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  OutboxRelayQuarantineAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'A destination rejected an event, which needs a person. Run: oncebox quarantine list',
    AlarmActions: [!Ref AlarmTopic], Namespace: oncebox, MetricName: Quarantined,
    Dimensions: [{ Name: relay, Value: !Ref OutboxRelayFunction }], Statistic: Sum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  OutboxSweeperQuarantineAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'A destination rejected an event, which needs a person. Run: oncebox quarantine list',
    AlarmActions: [!Ref AlarmTopic], Namespace: oncebox, MetricName: Quarantined,
    Dimensions: [{ Name: relay, Value: !Ref OutboxSweeperFunction }], Statistic: Sum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  OutboxRelayDlqAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'The relay gave up records of the stream, and the sweeper publishes their events. Run: oncebox status',
    AlarmActions: [!Ref AlarmTopic], Namespace: AWS/SQS, MetricName: ApproximateNumberOfMessagesVisible,
    Dimensions: [{ Name: QueueName, Value: !GetAtt OutboxRelayDlq.QueueName }], Statistic: Maximum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  OutboxRelayDelayAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'The relay is more than a minute behind the stream. Run: oncebox status',
    AlarmActions: [!Ref AlarmTopic], Namespace: AWS/Lambda, MetricName: IteratorAge,
    Dimensions: [{ Name: FunctionName, Value: !Ref OutboxRelayFunction }], Statistic: Maximum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 60000, TreatMissingData: notBreaching } }
  SweeperWorksForRelayAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'For 15 minutes, the sweeper has published events that the relay should publish. Run: oncebox doctor',
    AlarmActions: [!Ref AlarmTopic], Namespace: oncebox, MetricName: Published,
    Dimensions: [{ Name: relay, Value: !Ref OutboxSweeperFunction }], Statistic: Sum, Period: 300,
    EvaluationPeriods: 3, ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  # Every sweep states an age, so a missing one means that there was no sweep.
  BacklogAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'Events have not been published for 10 minutes, or the sweeper does not run. Run: oncebox status',
    AlarmActions: [!Ref AlarmTopic], Namespace: oncebox, MetricName: BacklogAge,
    Dimensions: [{ Name: relay, Value: !Ref OutboxSweeperFunction }], Statistic: Maximum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 600000, TreatMissingData: breaching } }

  # ---------------------------------------------------------------- tables of oncebox
  # Events that are not published yet.
  OutboxTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: RetainExceptOnCreate
    UpdateReplacePolicy: Retain
    Properties:
      TableName: outbox
      BillingMode: PAY_PER_REQUEST
      PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true }
      AttributeDefinitions: [{ AttributeName: pk, AttributeType: S }, { AttributeName: sk, AttributeType: S }]
      KeySchema: [{ AttributeName: pk, KeyType: HASH }, { AttributeName: sk, KeyType: RANGE }]
      StreamSpecification: { StreamViewType: NEW_IMAGE }
  # Remembers the events that were applied.
  InboxTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: RetainExceptOnCreate
    UpdateReplacePolicy: Retain
    Properties:
      TableName: inbox
      BillingMode: PAY_PER_REQUEST
      PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true }
      AttributeDefinitions: [{ AttributeName: pk, AttributeType: S }]
      KeySchema: [{ AttributeName: pk, KeyType: HASH }]
      TimeToLiveSpecification: { AttributeName: expires_at, Enabled: true }
  # Messages that need a person, so they do not expire.
  QuarantineTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: RetainExceptOnCreate
    UpdateReplacePolicy: Retain
    Properties:
      TableName: quarantine
      BillingMode: PAY_PER_REQUEST
      PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true }
      AttributeDefinitions:
        - { AttributeName: pk, AttributeType: S }
        - { AttributeName: sk, AttributeType: S }
        - { AttributeName: owner, AttributeType: S }
        - { AttributeName: last_failed_at, AttributeType: N }
      KeySchema: [{ AttributeName: pk, KeyType: HASH }, { AttributeName: sk, KeyType: RANGE }]
      GlobalSecondaryIndexes:
        - IndexName: by_owner
          KeySchema: [{ AttributeName: owner, KeyType: HASH }, { AttributeName: last_failed_at, KeyType: RANGE }]
          Projection: { ProjectionType: ALL }
