# A small system that keeps the order of events: outbox, relay, sweeper, FIFO topic, FIFO queue and one consumer.
# Roles that name each resource and most alarms are left out here; infra/template.yaml has them.
AWSTemplateFormatVersion: '2010-09-09'
Transform: AWS::Serverless-2016-10-31
Description: oncebox - events in order, through an SNS FIFO topic and an SQS FIFO queue.

Parameters:
  Architecture: { Type: String, Default: arm64, AllowedValues: [arm64, x86_64] }
  FunctionTimeoutSeconds: { Type: Number, Default: 5, MinValue: 1, MaxValue: 900 }
  # At least 6 x FunctionTimeoutSeconds.
  VisibilityTimeoutSeconds: { Type: Number, Default: 30, MinValue: 1, MaxValue: 43200 }
  OperatorRoleArn:
    { Type: String, Default: none,
      Description: The role that redrives and replays messages. Only it can send to topic and queues besides the system. }
  AlarmTopicArn: { Type: String, Default: '', Description: 'The SNS topic that alarms notify, or none. Only an emulator needs no value.' }
  DeletionProtection: { Type: String, Default: 'true', AllowedValues: ['true', 'false'] }

Rules:
  AlarmsReachSomebody:
    Assertions:
      - Assert: !Or [!Equals [!Ref AWS::AccountId, '000000000000'], !Not [!Equals [!Ref AlarmTopicArn, '']]]
        AssertDescription: Set AlarmTopicArn to the topic that gets the alarms, or to none.

Conditions:
  HasAlarmTopic: !Not [!Or [!Equals [!Ref AlarmTopicArn, ''], !Equals [!Ref AlarmTopicArn, none]]]

Globals:
  Function:
    Runtime: provided.al2023
    Handler: bootstrap
    Architectures: [!Ref Architecture]
    MemorySize: 256
    Timeout: 30
    Environment: { Variables: { QUARANTINE_TABLE: !Ref QuarantineTable, METRICS_NAMESPACE: !Ref AWS::StackName } }

Resources:
  OutboxTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      DeletionProtectionEnabled: !Ref DeletionProtection
      BillingMode: PAY_PER_REQUEST
      AttributeDefinitions: [{ AttributeName: pk, AttributeType: S }, { AttributeName: sk, AttributeType: S }]
      KeySchema: [{ AttributeName: pk, KeyType: HASH }, { AttributeName: sk, KeyType: RANGE }]
      StreamSpecification: { StreamViewType: NEW_IMAGE }
  QuarantineTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      DeletionProtectionEnabled: !Ref DeletionProtection
      BillingMode: PAY_PER_REQUEST
      AttributeDefinitions:
        - { AttributeName: pk, AttributeType: S }
        - { AttributeName: sk, AttributeType: S }
        - { AttributeName: owner, AttributeType: S }
        - { AttributeName: last_failed_at, AttributeType: N }
      KeySchema: [{ AttributeName: pk, KeyType: HASH }, { AttributeName: sk, KeyType: RANGE }]
      GlobalSecondaryIndexes:
        - IndexName: by_owner
          KeySchema: [{ AttributeName: owner, KeyType: HASH }, { AttributeName: last_failed_at, KeyType: RANGE }]
          Projection: { ProjectionType: KEYS_ONLY }
  OrderStatusTable:
    Type: AWS::Serverless::SimpleTable
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties: { PrimaryKey: { Name: order_id, Type: String } }

  # The relay sets the aggregate as message group and a hash of the event as deduplication id.
  OrdersTopic:
    Type: AWS::SNS::Topic
    Properties: { TopicName: !Sub '${AWS::StackName}-orders.fifo', FifoTopic: true, FifoThroughputScope: MessageGroup }
  OrderProjectionQueue:
    Type: AWS::SQS::Queue
    DeletionPolicy: RetainExceptOnCreate
    UpdateReplacePolicy: Retain
    Properties:
      FifoQueue: true
      DeduplicationScope: messageGroup
      FifoThroughputLimit: perMessageGroupId
      VisibilityTimeout: !Ref VisibilityTimeoutSeconds
      MessageRetentionPeriod: 1209600
      RedrivePolicy: { deadLetterTargetArn: !GetAtt OrderProjectionDlq.Arn, maxReceiveCount: 1000 }
      RedriveAllowPolicy: { redrivePermission: denyAll }
  OrderProjectionDlq:
    Type: AWS::SQS::Queue
    DeletionPolicy: RetainExceptOnCreate
    UpdateReplacePolicy: Retain
    Properties: { FifoQueue: true, MessageRetentionPeriod: 1209600 }
  OrderProjectionSubscription:
    Type: AWS::SNS::Subscription
    DependsOn: TopicMayWriteToQueues
    Properties:
      TopicArn: !Ref OrdersTopic
      Protocol: sqs
      Endpoint: !GetAtt OrderProjectionQueue.Arn
      RawMessageDelivery: true
      RedrivePolicy: { deadLetterTargetArn: !GetAtt OrderProjectionDlq.Arn }
  # A forged event would be applied like any other, so both policies deny sending to everybody else in the account.
  OnlyPublishersMayPublish:
    Type: AWS::SNS::TopicPolicy
    Properties:
      Topics: [!Ref OrdersTopic]
      PolicyDocument: { Version: '2012-10-17', Statement: [
        { Effect: Deny, Principal: '*', Action: sns:Publish, Resource: !Ref OrdersTopic,
          Condition: { StringNotEquals: { 'aws:PrincipalArn': [
            !GetAtt OutboxRelayFunctionRole.Arn, !GetAtt OutboxSweeperFunctionRole.Arn, !Ref OperatorRoleArn] } } }] }
  TopicMayWriteToQueues:
    Type: AWS::SQS::QueuePolicy
    Properties:
      Queues: [!Ref OrderProjectionQueue, !Ref OrderProjectionDlq]
      PolicyDocument: { Version: '2012-10-17', Statement: [
        { Effect: Allow, Principal: { Service: sns.amazonaws.com }, Action: sqs:SendMessage, Resource: '*',
          Condition: { ArnEquals: { 'aws:SourceArn': !Ref OrdersTopic } } },
        { Effect: Deny, Principal: '*', Action: sqs:SendMessage, Resource: '*',
          Condition: { StringNotEquals: { 'aws:PrincipalArn': !Ref OperatorRoleArn },
                       BoolIfExists: { 'aws:PrincipalIsAWSService': 'false' } } }] }

  OutboxRelayFunction:
    Type: AWS::Serverless::Function
    # A topic drops an event that it has no subscription for. A producer needs this line too.
    DependsOn: OrderProjectionSubscription
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: outbox-relay } }
    Properties:
      FunctionName: !Sub '${AWS::StackName}-outbox-relay'
      CodeUri: ../functions/outbox-relay
      Environment:
        Variables:
          OUTBOX_TABLE: !Ref OutboxTable
          ROUTES: !Sub '{"Order":["${OrdersTopic}"]}'
      Policies:
        - Version: '2012-10-17'
          Statement:
            - { Effect: Allow, Action: sns:Publish, Resource: !Ref OrdersTopic }
            - Effect: Allow
              Action: [dynamodb:GetItem, dynamodb:UpdateItem, dynamodb:DeleteItem, dynamodb:BatchWriteItem]
              Resource: !GetAtt OutboxTable.Arn
            - Effect: Allow
              Action: [dynamodb:PutItem, dynamodb:UpdateItem]
              Resource: !GetAtt QuarantineTable.Arn
              Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': [!Sub '${AWS::StackName}-outbox-relay#*'] } }
      Events:
        Rows:
          Type: DynamoDB
          Properties:
            Stream: !GetAtt OutboxTable.StreamArn
            StartingPosition: TRIM_HORIZON
            BatchSize: 100
            FunctionResponseTypes: [ReportBatchItemFailures]
            # Other routes need a relay of their own, because a FIFO topic that is down stops this one. Every relay with a FIFO
            # route needs all heads, which have the order of the commits.
            FilterCriteria:
              Filters:
                - Pattern: '{"eventName":["INSERT"],"dynamodb":{"NewImage":{"route":{"S":["Order"]}}}}'
                - Pattern: '{"eventName":["INSERT","MODIFY"],"dynamodb":{"Keys":{"sk":{"S":["#head"]}}}}'
            BisectBatchOnFunctionError: true
            # No limits: later events would overtake a record that Lambda discards. The stream itself keeps records for 24 hours.
            MaximumRetryAttempts: -1
            MaximumRecordAgeInSeconds: -1
            DestinationConfig: { OnFailure: { Type: SQS, Destination: !GetAtt OutboxRelayDlq.Arn } }
  OutboxRelayDlq: { Type: AWS::SQS::Queue, Properties: { MessageRetentionPeriod: 1209600 } }

  # Publishes the rows that the relay has not received within 23 hours, before the stream forgets them.
  OutboxSweeperFunction:
    Type: AWS::Serverless::Function
    DependsOn: OrderProjectionSubscription
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: outbox-sweeper } }
    Properties:
      FunctionName: !Sub '${AWS::StackName}-outbox-sweeper'
      CodeUri: ../functions/outbox-sweeper
      Environment:
        Variables:
          OUTBOX_TABLE: !Ref OutboxTable
          ROUTES: !Sub '{"Order":["${OrdersTopic}"]}'
      Policies:
        - Version: '2012-10-17'
          Statement:
            - { Effect: Allow, Action: sns:Publish, Resource: !Ref OrdersTopic }
            - Effect: Allow
              Action: [dynamodb:Scan, dynamodb:UpdateItem, dynamodb:DeleteItem, dynamodb:BatchWriteItem]
              Resource: !GetAtt OutboxTable.Arn
            - Effect: Allow
              Action: [dynamodb:PutItem, dynamodb:UpdateItem]
              Resource: !GetAtt QuarantineTable.Arn
              Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': [!Sub '${AWS::StackName}-outbox-sweeper#*'] } }
      # The next run does the same work. Lambda would otherwise keep throttled runs for 6 hours, and then start them all.
      EventInvokeConfig: { MaximumEventAgeInSeconds: 60, MaximumRetryAttempts: 0 }
      Events:
        EveryMinute: { Type: Schedule, Properties: { Schedule: rate(1 minute) } }

  OrderProjectionFunction:
    Type: AWS::Serverless::Function
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: order-projection } }
    Properties:
      FunctionName: !Sub '${AWS::StackName}-order-projection'
      CodeUri: ../functions/order-projection
      Timeout: !Ref FunctionTimeoutSeconds
      Environment:
        Variables:
          CONSUMER_NAME: order-projection
          ORDER_STATUS_TABLE: !Ref OrderStatusTable
          MAX_RECEIVE_COUNT: '1000'
      Policies:
        - Version: '2012-10-17'
          Statement:
            - { Effect: Allow, Action: [dynamodb:GetItem, dynamodb:ConditionCheckItem, dynamodb:UpdateItem], Resource: !GetAtt OrderStatusTable.Arn }
            - { Effect: Allow, Action: sqs:ChangeMessageVisibility, Resource: !GetAtt OrderProjectionQueue.Arn }
            - Effect: Allow
              Action: [dynamodb:PutItem, dynamodb:UpdateItem]
              Resource: !GetAtt QuarantineTable.Arn
              Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': ['order-projection#*'] } }
      Events:
        Messages:
          Type: SQS
          Properties:
            Queue: !GetAtt OrderProjectionQueue.Arn
            FunctionResponseTypes: [ReportBatchItemFailures]
            ScalingConfig: { MaximumConcurrency: 20 }
  # The metric has no dimension, so this covers every function of the stack.
  MistakesAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'A function reports a mistake in its code. Run: oncebox status',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: !Ref AWS::StackName, MetricName: Mistakes, Statistic: Sum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 0, TreatMissingData: notBreaching } }
  OrderProjectionInFlightAlarm: { Type: AWS::CloudWatch::Alarm, Properties: {
    AlarmDescription: 'order-projection retries so many messages that its queue will stop. Run: oncebox status',
    AlarmActions: !If [HasAlarmTopic, [!Ref AlarmTopicArn], !Ref AWS::NoValue],
    Namespace: AWS/SQS, MetricName: ApproximateNumberOfMessagesNotVisible,
    Dimensions: [{ Name: QueueName, Value: !GetAtt OrderProjectionQueue.QueueName }], Statistic: Maximum, Period: 300,
    EvaluationPeriods: 1, ComparisonOperator: GreaterThanThreshold, Threshold: 60000, TreatMissingData: notBreaching } }
