# Webhooks for customers. The folder oncebox is a link to the nested applications of the starter, which explain their parameters.
Transform: AWS::Serverless-2016-10-31

Parameters:
  Architecture: { Type: String, Default: arm64, AllowedValues: [arm64, x86_64] }
  OperatorRoleArn: { Type: String, Default: none, AllowedPattern: 'none|arn:[^:]+:iam::.+' }
  AlarmEmail: { Type: String, Default: '', AllowedPattern: '|none|.+@.+' }
  DeletionProtection: { Type: String, Default: 'true', AllowedValues: ['true', 'false'] }

Rules:
  AlarmsReachSomebody:
    Assertions:
      - Assert: !Or [!Equals [!Ref AWS::AccountId, '000000000000'], !Not [!Equals [!Ref AlarmEmail, '']]]
        AssertDescription: Set AlarmEmail to the mail address that gets the alarms, or to none.

Conditions:
  HasAlarmEmail: !Not [!Or [!Equals [!Ref AlarmEmail, ''], !Equals [!Ref AlarmEmail, none]]]
  # Only the emulator has this account. There, a receiver listens on the loopback, without TLS.
  IsEmulator: !Equals [!Ref AWS::AccountId, '000000000000']

Globals:
  Function:
    CodeUri: .
    Runtime: provided.al2023
    Handler: bootstrap
    Architectures: [!Ref Architecture]
    MemorySize: 256
    Timeout: 30
    Environment:
      Variables:
        METRICS_NAMESPACE: !Ref AWS::StackName
        INBOX_TABLE: !GetAtt Tables.Outputs.InboxTable
        QUARANTINE_TABLE: !GetAtt Tables.Outputs.QuarantineTable
        OUTBOX_TABLE: !GetAtt Outbox.Outputs.Table
        OUTBOX_FORMAT: !GetAtt Outbox.Outputs.Format
        TIMERS_TABLE: !GetAtt Outbox.Outputs.TimersTable
        ROUTES: !GetAtt Outbox.Outputs.Routes
        MAX_RECEIVE_COUNT: '1000'
        ENDPOINTS_TABLE: !Ref EndpointsTable
        DELIVERIES_TABLE: !Ref DeliveriesTable
        WEBHOOKS_ALLOW_HTTP: !If [IsEmulator, 'on', 'off']
        WEBHOOKS_ALLOW_PRIVATE: !If [IsEmulator, 'on', 'off']

Resources:
  ApiFunction:
    Type: AWS::Serverless::Function
    DependsOn: Publishing
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: webhooks-api } }
    Properties:
      Events: { All: { Type: HttpApi, Properties: { Path: '/{proxy+}', Method: ANY } } }
      Environment: { Variables: { EVENT_SOURCE: api, CUSTOMERS_TABLE: !Ref CustomersTable } }
      Policies:
        Statement:
          - { Effect: Allow, Action: [dynamodb:GetItem, dynamodb:ConditionCheckItem, dynamodb:UpdateItem], Resource: !GetAtt CustomersTable.Arn }
          - Effect: Allow
            Action: [dynamodb:GetItem, dynamodb:Query, dynamodb:ConditionCheckItem, dynamodb:PutItem, dynamodb:UpdateItem, dynamodb:DeleteItem]
            Resource: !GetAtt EndpointsTable.Arn
          - Effect: Allow
            Action: [dynamodb:GetItem, dynamodb:Query, dynamodb:ConditionCheckItem, dynamodb:PutItem, dynamodb:UpdateItem]
            Resource: !GetAtt DeliveriesTable.Arn
          - { Effect: Deny, Action: logs:CreateLogGroup, Resource: '*' }
  Api:
    Type: AWS::Serverless::Application
    Properties:
      Location: oncebox/producer.yaml
      Parameters:
        IdempotentApi: api
        Emits: Delivery
        Function: !Ref ApiFunction
        Role: !Ref ApiFunctionRole
        Shared: !GetAtt Outbox.Outputs.Shared

  SenderFunction:
    Type: AWS::Serverless::Function
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: webhooks-sender } }
    Properties:
      Environment: { Variables: { CONSUMER_NAME: sender, PENDING_CALLS_TABLE: !GetAtt Tables.Outputs.PendingCallsTable } }
      Policies:
        Statement:
          - { Effect: Allow, Action: [dynamodb:GetItem, dynamodb:Query, dynamodb:ConditionCheckItem, dynamodb:UpdateItem], Resource: !GetAtt EndpointsTable.Arn }
          - { Effect: Allow, Action: [dynamodb:GetItem, dynamodb:ConditionCheckItem, dynamodb:PutItem, dynamodb:UpdateItem], Resource: !GetAtt DeliveriesTable.Arn }
  Sender:
    Type: AWS::Serverless::Application
    Properties:
      Location: oncebox/consumer.yaml
      Parameters:
        Name: sender
        Emits: Delivery,Endpoint
        VisibilityTimeout: 180
        PendingCallsTable: !GetAtt Tables.Outputs.PendingCallsTable
        Function: !Ref SenderFunction
        Role: !Ref SenderFunctionRole
        Shared: !GetAtt Outbox.Outputs.Shared

  CustomersTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      DeletionProtectionEnabled: !Ref DeletionProtection
      BillingMode: PAY_PER_REQUEST
      PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true }
      AttributeDefinitions: [{ AttributeName: customer_id, AttributeType: S }]
      KeySchema: [{ AttributeName: customer_id, KeyType: HASH }]
  EndpointsTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      DeletionProtectionEnabled: !Ref DeletionProtection
      BillingMode: PAY_PER_REQUEST
      PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true }
      AttributeDefinitions: [{ AttributeName: customer_id, AttributeType: S }, { AttributeName: endpoint_id, AttributeType: S }]
      KeySchema: [{ AttributeName: customer_id, KeyType: HASH }, { AttributeName: endpoint_id, KeyType: RANGE }]
  DeliveriesTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      DeletionProtectionEnabled: !Ref DeletionProtection
      BillingMode: PAY_PER_REQUEST
      PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true }
      AttributeDefinitions: [{ AttributeName: endpoint_id, AttributeType: S }, { AttributeName: delivery_id, AttributeType: S }]
      KeySchema: [{ AttributeName: endpoint_id, KeyType: HASH }, { AttributeName: delivery_id, KeyType: RANGE }]
      TimeToLiveSpecification: { AttributeName: expires_at, Enabled: true }

  Tables: { Type: AWS::Serverless::Application, Properties: {
    Location: oncebox/tables.yaml, Parameters: { DeletionProtection: !Ref DeletionProtection } } }
  Outbox:
    Type: AWS::Serverless::Application
    Properties:
      Location: oncebox/outbox.yaml
      Parameters:
        Architecture: !Ref Architecture
        KeepDays: 7
        InboxTable: !GetAtt Tables.Outputs.InboxTable
        QuarantineTable: !GetAtt Tables.Outputs.QuarantineTable
        Stack: !Ref AWS::StackName
        AlarmTopic: !Ref AlarmTopic
        Senders: !Ref OperatorRoleArn
        DeletionProtection: !Ref DeletionProtection
        Publishing: separate
        Timers: 'true'
  Publishing: { Type: AWS::Serverless::Application, DependsOn: Sender, Properties: {
    Location: oncebox/publishing.yaml, Parameters: { Publishers: !GetAtt Outbox.Outputs.Publishers } } }
  # With the second display name, `oncebox doctor` only warns if the topic has no subscription.
  AlarmTopic: { Type: AWS::SNS::Topic, Properties: { DisplayName: !If [HasAlarmEmail, alarms, no-subscriber-needed] } }
  AlarmSubscription:
    Type: AWS::SNS::Subscription
    Condition: HasAlarmEmail
    Properties: { TopicArn: !Ref AlarmTopic, Protocol: email, Endpoint: !Ref AlarmEmail }

Outputs:
  Url: { Value: !GetAtt ServerlessHttpApi.ApiEndpoint, Description: The API for customers. }
  AlarmTopic: { Value: !Ref AlarmTopic, Description: Further receivers of the alarms subscribe to it. }
