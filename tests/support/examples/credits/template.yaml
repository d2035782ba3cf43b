# The comments name the step of docs/how-to/existing-system.md that adds or changes a part. Deploy each step separately.
Transform: AWS::Serverless-2016-10-31
Description: A consumer with oncebox on a queue and a table that existed before

Parameters:
  Architecture: { Type: String, Default: arm64, AllowedValues: [arm64, x86_64] }

Resources:
  CreditsFunction:
    Type: AWS::Serverless::Function
    Properties:
      CodeUri: . # step 2
      Handler: bootstrap
      Runtime: provided.al2023
      Architectures: [!Ref Architecture]
      Timeout: 10
      Environment:
        Variables: # step 1, except for the last
          CONSUMER_NAME: credits
          CONSUMED_SOURCES: /payments, shop.refunds
          METRICS_NAMESPACE: !Ref AWS::StackName
          APP_TABLE: !Ref AppTable
          INBOX_TABLE: !Ref AppTable
          INBOX_PARTITION_KEY: PK
          INBOX_SORT_KEY: SK
          INBOX_TTL_ATTRIBUTE: ttl
          QUARANTINE_TABLE: !Ref QuarantineTable
          MAX_RECEIVE_COUNT: '1000' # step 4
      Policies: # step 1
        - Statement:
            - Effect: Allow
              Action: [dynamodb:GetItem, dynamodb:ConditionCheckItem, dynamodb:PutItem, dynamodb:UpdateItem]
              Resource: !GetAtt AppTable.Arn
            - Effect: Allow
              Action: [dynamodb:GetItem, dynamodb:PutItem, dynamodb:UpdateItem]
              Resource: !GetAtt QuarantineTable.Arn
              Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': ['credits#*'] } }
            - { Effect: Allow, Action: [sqs:ChangeMessageVisibility], Resource: !GetAtt CreditsQueue.Arn }
      Events:
        Messages:
          Type: SQS
          Properties:
            Queue: !GetAtt CreditsQueue.Arn
            FunctionResponseTypes: [ReportBatchItemFailures] # step 1
            ScalingConfig: { MaximumConcurrency: 20 } # step 4

  CreditsQueue:
    Type: AWS::SQS::Queue
    Properties: # step 3
      MessageRetentionPeriod: 1209600
      VisibilityTimeout: 60
      RedrivePolicy: { deadLetterTargetArn: !GetAtt CreditsDlq.Arn, maxReceiveCount: 1000 }
  CreditsDlq: { Type: AWS::SQS::Queue, Properties: { MessageRetentionPeriod: 1209600 } } # step 3

  PaymentsTopic: { Type: AWS::SNS::Topic }
  PaymentsSubscription:
    Type: AWS::SNS::Subscription
    DependsOn: QueuePolicy
    Properties:
      TopicArn: !Ref PaymentsTopic
      Protocol: sqs
      Endpoint: !GetAtt CreditsQueue.Arn
      RedrivePolicy: { deadLetterTargetArn: !GetAtt CreditsDlq.Arn } # step 4
  QueuePolicy:
    Type: AWS::SQS::QueuePolicy
    Properties:
      Queues:
        - !Ref CreditsQueue
        - !Ref CreditsDlq # step 4
      PolicyDocument:
        Version: '2012-10-17'
        Statement:
          - Effect: Allow
            Principal: { Service: sns.amazonaws.com }
            Action: sqs:SendMessage
            Resource: '*'
            Condition: { ArnEquals: { 'aws:SourceArn': !Ref PaymentsTopic } }

  AppTable:
    Type: AWS::DynamoDB::Table
    Properties:
      TableName: app
      BillingMode: PAY_PER_REQUEST
      AttributeDefinitions: [{ AttributeName: PK, AttributeType: S }, { AttributeName: SK, AttributeType: S }]
      KeySchema: [{ AttributeName: PK, KeyType: HASH }, { AttributeName: SK, KeyType: RANGE }]
      TimeToLiveSpecification: { AttributeName: ttl, Enabled: true } # step 1

  QuarantineTable: # step 1
    Type: AWS::DynamoDB::Table
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      DeletionProtectionEnabled: true
      TableName: quarantine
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
          Projection:
            ProjectionType: INCLUDE
            NonKeyAttributes:
              [reason, detail, event_type, event_key, aggregate_id, received_from, message_id, receive_count, first_failed_at]
      PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true }

  # With the read policy of docs/cli.md, this lets a person edit, redrive and discard quarantined messages.
  OperatorPolicy: # step 1
    Type: AWS::IAM::ManagedPolicy
    Properties:
      PolicyDocument:
        Version: '2012-10-17'
        Statement:
          - { Effect: Allow, Action: [dynamodb:PutItem, dynamodb:UpdateItem, dynamodb:DeleteItem], Resource: !GetAtt QuarantineTable.Arn }
          - { Effect: Allow, Action: sqs:SendMessage, Resource: !GetAtt CreditsQueue.Arn }

  # Step 4 adds the rest.
  AlarmTopic: { Type: AWS::SNS::Topic }
  QuarantineAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      Namespace: !Ref AWS::StackName
      MetricName: Quarantined
      Dimensions: [{ Name: consumer, Value: credits }]
      Statistic: Sum
      ComparisonOperator: GreaterThanThreshold
      Threshold: 0
      Period: 300
      EvaluationPeriods: 1
      TreatMissingData: notBreaching
      AlarmActions: [!Ref AlarmTopic]
  MistakesAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      Namespace: !Ref AWS::StackName
      MetricName: Mistakes
      Statistic: Sum
      ComparisonOperator: GreaterThanThreshold
      Threshold: 0
      Period: 300
      EvaluationPeriods: 1
      TreatMissingData: notBreaching
      AlarmActions: [!Ref AlarmTopic]
  RetryAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      Namespace: !Ref AWS::StackName
      MetricName: Receives
      Dimensions: [{ Name: consumer, Value: credits }]
      Statistic: Maximum
      ComparisonOperator: GreaterThanThreshold
      Threshold: 9
      Period: 300
      EvaluationPeriods: 6
      DatapointsToAlarm: 1
      TreatMissingData: notBreaching
      AlarmActions: [!Ref AlarmTopic]
  DelayAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      Namespace: AWS/SQS
      MetricName: ApproximateAgeOfOldestMessage
      Dimensions: [{ Name: QueueName, Value: !GetAtt CreditsQueue.QueueName }]
      Statistic: Maximum
      ComparisonOperator: GreaterThanThreshold
      Threshold: 900
      Period: 300
      EvaluationPeriods: 1
      TreatMissingData: notBreaching
      AlarmActions: [!Ref AlarmTopic]
  InFlightAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      Namespace: AWS/SQS
      MetricName: ApproximateNumberOfMessagesNotVisible
      Dimensions: [{ Name: QueueName, Value: !GetAtt CreditsQueue.QueueName }]
      Statistic: Maximum
      ComparisonOperator: GreaterThanThreshold
      Threshold: 60000
      Period: 300
      EvaluationPeriods: 1
      TreatMissingData: notBreaching
      AlarmActions: [!Ref AlarmTopic]
  CrashAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      Namespace: AWS/Lambda
      MetricName: Errors
      Dimensions: [{ Name: FunctionName, Value: !Ref CreditsFunction }]
      Statistic: Sum
      ComparisonOperator: GreaterThanThreshold
      Threshold: 0
      Period: 300
      EvaluationPeriods: 6
      DatapointsToAlarm: 2
      TreatMissingData: notBreaching
      AlarmActions: [!Ref AlarmTopic]
  DlqAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      Namespace: AWS/SQS
      MetricName: ApproximateNumberOfMessagesVisible
      Dimensions: [{ Name: QueueName, Value: !GetAtt CreditsDlq.QueueName }]
      Statistic: Maximum
      ComparisonOperator: GreaterThanThreshold
      Threshold: 0
      Period: 300
      EvaluationPeriods: 1
      TreatMissingData: notBreaching
      AlarmActions: [!Ref AlarmTopic]
