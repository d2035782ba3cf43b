Transform: AWS::Serverless-2016-10-31
Description: A consumer with oncebox on a queue and a table that existed before

Parameters:
  Architecture: { Type: String, Default: arm64, AllowedValues: [arm64, x86_64] }

Resources:
  CreditsFunction:
    Type: AWS::Serverless::Function
    Properties:
      CodeUri: .
      Handler: bootstrap
      Runtime: provided.al2023
      Architectures: [!Ref Architecture]
      Timeout: 10
      Environment:
        Variables:
          CONSUMER_NAME: credits
          CONSUMED_SOURCES: /payments, shop.refunds
          INBOX_TABLE: !Ref AppTable
          INBOX_PARTITION_KEY: PK
          INBOX_SORT_KEY: SK
          INBOX_TTL_ATTRIBUTE: ttl
          QUARANTINE_TABLE: !Ref QuarantineTable
          MAX_RECEIVE_COUNT: '1000'
      Policies:
        - Statement:
            - Effect: Allow
              Action: [dynamodb:GetItem, dynamodb:PutItem, dynamodb:UpdateItem]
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
            FunctionResponseTypes: [ReportBatchItemFailures]
            ScalingConfig: { MaximumConcurrency: 20 }

  CreditsQueue:
    Type: AWS::SQS::Queue
    Properties:
      MessageRetentionPeriod: 1209600
      VisibilityTimeout: 60
      RedrivePolicy: { deadLetterTargetArn: !GetAtt CreditsDlq.Arn, maxReceiveCount: 1000 }
  CreditsDlq: { Type: AWS::SQS::Queue, Properties: { MessageRetentionPeriod: 1209600 } }

  AppTable:
    Type: AWS::DynamoDB::Table
    Properties:
      TableName: app
      BillingMode: PAY_PER_REQUEST
      AttributeDefinitions: [{ AttributeName: PK, AttributeType: S }, { AttributeName: SK, AttributeType: S }]
      KeySchema: [{ AttributeName: PK, KeyType: HASH }, { AttributeName: SK, KeyType: RANGE }]
      TimeToLiveSpecification: { AttributeName: ttl, Enabled: true }

  QuarantineTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: RetainExceptOnCreate
    UpdateReplacePolicy: Retain
    Properties:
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

  # With ReadOnlyAccess, this lets a person edit, redrive and discard quarantined messages.
  OperatorPolicy:
    Type: AWS::IAM::ManagedPolicy
    Properties:
      PolicyDocument:
        Version: '2012-10-17'
        Statement:
          - { Effect: Allow, Action: [dynamodb:PutItem, dynamodb:UpdateItem, dynamodb:DeleteItem], Resource: !GetAtt QuarantineTable.Arn }
          - { Effect: Allow, Action: sqs:SendMessage, Resource: !GetAtt CreditsQueue.Arn }
