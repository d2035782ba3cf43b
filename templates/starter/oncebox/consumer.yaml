AWSTemplateFormatVersion: '2010-09-09'
Description: oncebox - makes a function a consumer, with its queues, subscription, permissions, log group and alarms.

Parameters:
  Name:
    Type: String
    Description: The consumer's name, as in the code and in CONSUMER_NAME. The function can write only inbox rows with this name.
    AllowedPattern: '[^#*?$]+'
    ConstraintDescription: 'must not be empty or contain #, *, ? or $'
  EventTypes: { Type: CommaDelimitedList, Default: '', Description: 'Such as "OrderPlaced, OrderShipped". The default is every type.' }
  Function: { Type: String, Description: The name of the function. }
  Role: { Type: String, Description: The name of the function's role. SAM calls the role of MyFunction MyFunctionRole. }
  Topic: { Type: String, Description: The ARN of the standard topic with the events. }
  Tables: { Type: CommaDelimitedList, Description: The ARNs of the inbox table and the quarantine table. }
  Stack: { Type: String, Description: The name of the parent stack. It must also be the function's METRICS_NAMESPACE. }
  AlarmTopic: { Type: String, Description: The ARN of the topic that alarms notify. }
  Senders: { Type: CommaDelimitedList, Description: 'The ARNs of the roles that can send to the queue besides the topic, or none.' }
  PendingCallsTable: { Type: String, Default: '', Description: 'The name of this table, if the consumer calls a provider.' }
  VisibilityTimeout:
    Type: Number
    Description: At least 6 times the function's timeout. Messages are otherwise delivered again while they are processed.
    Default: 30
    MinValue: 6
    # With more, the queue can delete a message before its last delivery.
    MaxValue: 1200
  MaximumConcurrency:
    Type: Number
    Description: How many invocations run at the same time. Further messages wait in the queue.
    Default: 20
    MinValue: 2
    MaxValue: 1000
  LogRetentionDays: { Type: Number, Default: 30 }
  LogGroup:
    Type: String
    Description: Choose existing if the function has run before, or if another application creates its log group.
    Default: create
    AllowedValues: [create, existing]

Conditions:
  CreatesLogGroup: !Equals [!Ref LogGroup, create]
  HasFilter: !Not [!Equals [!Select [0, !Ref EventTypes], '']]
  MakesCalls: !Not [!Equals [!Ref PendingCallsTable, '']]

Resources:
  # Both queues outlive the stack, because they can hold the only copy of an event.
  Queue:
    Type: AWS::SQS::Queue
    DeletionPolicy: RetainExceptOnCreate
    UpdateReplacePolicy: Retain
    Properties:
      VisibilityTimeout: !Ref VisibilityTimeout
      # 14 days and 1000 deliveries are the limits of SQS. The consumer gives up earlier, after 48 hours.
      MessageRetentionPeriod: 1209600
      RedrivePolicy: { deadLetterTargetArn: !GetAtt Dlq.Arn, maxReceiveCount: 1000 }
      SqsManagedSseEnabled: true
  Dlq:
    Type: AWS::SQS::Queue
    DeletionPolicy: RetainExceptOnCreate
    UpdateReplacePolicy: Retain
    Properties: { MessageRetentionPeriod: 1209600, SqsManagedSseEnabled: true }
  Subscription:
    Type: AWS::SNS::Subscription
    DependsOn: QueuePolicy
    Properties:
      TopicArn: !Ref Topic
      Protocol: sqs
      Endpoint: !GetAtt Queue.Arn
      RawMessageDelivery: true
      FilterPolicy: !If [HasFilter, { event_type: !Ref EventTypes }, !Ref AWS::NoValue]
      # Without this, SNS drops messages that it cannot deliver.
      RedrivePolicy: { deadLetterTargetArn: !GetAtt Dlq.Arn }
  Mapping:
    Type: AWS::Lambda::EventSourceMapping
    DependsOn: Policy
    Properties:
      FunctionName: !Ref Function
      EventSourceArn: !GetAtt Queue.Arn
      # Without this, Lambda deletes the messages that the consumer reports as failed, and they are lost.
      FunctionResponseTypes: [ReportBatchItemFailures]
      # Without this, a full queue can use up the concurrency of all functions in the account.
      ScalingConfig: { MaximumConcurrency: !Ref MaximumConcurrency }
  Logs:
    Type: AWS::Logs::LogGroup
    Condition: CreatesLogGroup
    Properties: { LogGroupName: !Sub '/aws/lambda/${Function}', RetentionInDays: !Ref LogRetentionDays }

  # ---------------------------------------------------------------- permissions
  Policy:
    Type: AWS::IAM::Policy
    Properties:
      PolicyName: !GetAtt Queue.QueueName
      Roles: [!Ref Role]
      PolicyDocument:
        Version: '2012-10-17'
        Statement:
          - Effect: Allow
            Action: [sqs:ReceiveMessage, sqs:DeleteMessage, sqs:GetQueueAttributes, sqs:ChangeMessageVisibility]
            Resource: !GetAtt Queue.Arn
          - Effect: Allow
            Action: [dynamodb:GetItem, dynamodb:PutItem, dynamodb:UpdateItem, dynamodb:ConditionCheckItem]
            Resource: !Ref Tables
            Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': [!Sub '${Name}#*'] } }
          - !If
            - MakesCalls
            - Effect: Allow
              Action: [dynamodb:GetItem, dynamodb:PutItem, dynamodb:UpdateItem, dynamodb:ConditionCheckItem, dynamodb:DeleteItem]
              Resource: !Sub 'arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${PendingCallsTable}'
              Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': [!Sub '${Name}#*'] } }
            - !Ref AWS::NoValue
          # This also makes the mapping wait for the log group, which the first invocation would otherwise create.
          - !If
            - CreatesLogGroup
            - { Effect: Allow, Action: [logs:CreateLogStream, logs:PutLogEvents], Resource: !GetAtt Logs.Arn }
            - !Ref AWS::NoValue
  QueuePolicy:
    Type: AWS::SQS::QueuePolicy
    Properties:
      Queues: [!Ref Queue, !Ref Dlq]
      PolicyDocument:
        Version: '2012-10-17'
        Statement:
          - Effect: Allow
            Principal: { Service: sns.amazonaws.com }
            Action: sqs:SendMessage
            Resource: '*'
            Condition: { ArnEquals: { 'aws:SourceArn': !Ref Topic } }
          # A forged event would be applied like any other. The topic sends as an AWS service, which has no principal ARN.
          - Effect: Deny
            Principal: '*'
            Action: sqs:SendMessage
            Resource: '*'
            Condition: { StringNotLike: { 'aws:PrincipalArn': !Ref Senders }, BoolIfExists: { 'aws:PrincipalIsAWSService': 'false' } }
  OperatorPolicy:
    Type: AWS::IAM::ManagedPolicy
    Properties:
      PolicyDocument:
        Version: '2012-10-17'
        Statement:
          - { Effect: Allow, Action: sqs:SendMessage, Resource: !GetAtt Queue.Arn }
          - Effect: Allow
            Action: [sqs:StartMessageMoveTask, sqs:ReceiveMessage, sqs:DeleteMessage, sqs:GetQueueAttributes]
            Resource: !GetAtt Dlq.Arn
          - Effect: Allow
            Action: lambda:UpdateEventSourceMapping
            Resource: !Sub 'arn:${AWS::Partition}:lambda:${AWS::Region}:${AWS::AccountId}:event-source-mapping:${Mapping}'
          - Effect: Allow
            Action: lambda:InvokeFunction
            Resource: !Sub 'arn:${AWS::Partition}:lambda:${AWS::Region}:${AWS::AccountId}:function:${Function}'

  # ---------------------------------------------------------------- alarms
  QuarantineAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties: {
      AlarmDescription: !Sub 'A message of ${Name} needs a person. Run: oncebox quarantine list',
      Namespace: !Ref Stack, MetricName: Quarantined, Dimensions: [{ Name: consumer, Value: !Ref Name }],
      Statistic: Sum, ComparisonOperator: GreaterThanThreshold, Threshold: 0, Period: 300, EvaluationPeriods: 1,
      TreatMissingData: notBreaching, AlarmActions: [!Ref AlarmTopic] }
  UnhandledAlarm:
    Type: AWS::CloudWatch::Alarm
    Condition: HasFilter
    Properties: {
      AlarmDescription: !Sub '${Name} acknowledges events without a handler. Add one, or remove the type from EventTypes.',
      Namespace: !Ref Stack, MetricName: Unhandled, Dimensions: [{ Name: consumer, Value: !Ref Name }],
      Statistic: Sum, ComparisonOperator: GreaterThanThreshold, Threshold: 0, Period: 300, EvaluationPeriods: 1,
      TreatMissingData: notBreaching, AlarmActions: [!Ref AlarmTopic] }
  # The tenth delivery of a failing message is about 15 minutes after the first.
  RetryAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties: {
      AlarmDescription: !Sub '${Name} keeps failing. Run: oncebox status',
      Namespace: !Ref Stack, MetricName: Receives, Dimensions: [{ Name: consumer, Value: !Ref Name }],
      Statistic: Maximum, ComparisonOperator: GreaterThanThreshold, Threshold: 9, Period: 300, EvaluationPeriods: 6, DatapointsToAlarm: 1,
      TreatMissingData: notBreaching, AlarmActions: [!Ref AlarmTopic] }
  DelayAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties: {
      AlarmDescription: !Sub '${Name} is too slow, or does not read its queue. Run: oncebox status',
      Namespace: AWS/SQS, MetricName: ApproximateAgeOfOldestMessage, Dimensions: [{ Name: QueueName, Value: !GetAtt Queue.QueueName }],
      Statistic: Maximum, ComparisonOperator: GreaterThanThreshold, Threshold: 900, Period: 300, EvaluationPeriods: 1,
      TreatMissingData: notBreaching, AlarmActions: [!Ref AlarmTopic] }
  # SQS delivers nothing while 120,000 messages are in flight, which includes those that wait for a retry.
  InFlightAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties: {
      AlarmDescription: !Sub 'So many messages of ${Name} wait for a retry that SQS will stop delivering. Run: oncebox status',
      Namespace: AWS/SQS, MetricName: ApproximateNumberOfMessagesNotVisible, Dimensions: [{ Name: QueueName, Value: !GetAtt Queue.QueueName }],
      Statistic: Maximum, ComparisonOperator: GreaterThanThreshold, Threshold: 60000, Period: 300, EvaluationPeriods: 1,
      TreatMissingData: notBreaching, AlarmActions: [!Ref AlarmTopic] }
  CrashAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties: {
      AlarmDescription: !Sub '${Name} cannot start, or crashes. Its log has the reason.',
      Namespace: AWS/Lambda, MetricName: Errors, Dimensions: [{ Name: FunctionName, Value: !Ref Function }],
      Statistic: Sum, ComparisonOperator: GreaterThanThreshold, Threshold: 0, Period: 300, EvaluationPeriods: 6, DatapointsToAlarm: 2,
      TreatMissingData: notBreaching, AlarmActions: [!Ref AlarmTopic] }
  DlqAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties: {
      AlarmDescription: !Sub '${Name} crashes, or cannot write to its quarantine table. Run: oncebox status',
      Namespace: AWS/SQS, MetricName: ApproximateNumberOfMessagesVisible, Dimensions: [{ Name: QueueName, Value: !GetAtt Dlq.QueueName }],
      Statistic: Maximum, ComparisonOperator: GreaterThanThreshold, Threshold: 0, Period: 300, EvaluationPeriods: 1,
      TreatMissingData: notBreaching, AlarmActions: [!Ref AlarmTopic] }

Outputs:
  QueueUrl: { Value: !Ref Queue }
  QueueArn: { Value: !GetAtt Queue.Arn }
  OperatorPolicy: { Value: !Ref OperatorPolicy, Description: "Lets the operator's tool redrive, pause and dry-run this consumer." }
