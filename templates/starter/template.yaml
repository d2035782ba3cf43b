# `make dev` deploys this template to an emulator, and `sam deploy` to an AWS account. Every name comes from the stack, so each stage
# is a stack of its own. The files in oncebox/ explain their parameters.
AWSTemplateFormatVersion: '2010-09-09'
Transform: AWS::Serverless-2016-10-31
Description: A producer with an outbox, and a consumer that applies every event exactly once.

Parameters:
  Architecture: { Type: String, Default: arm64, AllowedValues: [arm64, x86_64] }
  OperatorRoleArn:
    Type: String
    Default: none
    Description: The role that redrives and replays messages. No other person can send to the topic or the queues.
    AllowedPattern: 'none|arn:[^:]+:iam::.+'
    ConstraintDescription: must be none or the ARN that aws iam get-role prints, not the name of a role or the ARN of a session
  OperatorRoleName: { Type: String, Default: '', Description: The name of the same role. The stack then gives it the permissions. }
  AlarmEmail:
    Type: String
    Default: ''
    Description: The mail address that gets the alarms, or none. Only an emulator needs no value.
    AllowedPattern: '|none|.+@.+'
    ConstraintDescription: must be a mail address, or none
  DeletionProtection: { Type: String, Default: 'true', AllowedValues: ['true', 'false'] }

Rules:
  AlarmsReachSomebody:
    Assertions:
      - Assert: !Or [!Equals [!Ref AWS::AccountId, '000000000000'], !Not [!Equals [!Ref AlarmEmail, '']]]
        AssertDescription: Set AlarmEmail to the mail address that gets the alarms, or to none.

Conditions:
  HasAlarmEmail: !Not [!Or [!Equals [!Ref AlarmEmail, ''], !Equals [!Ref AlarmEmail, none]]]
  IsEmulator: !Equals [!Ref AWS::AccountId, '000000000000']

Globals:
  Function:
    CodeUri: .
    Runtime: provided.al2023
    Handler: bootstrap
    Architectures: [!Ref Architecture]
    MemorySize: 256
    # A consumer with a longer timeout needs the parameter VisibilityTimeout.
    Timeout: 5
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
        REPLAY_WINDOW_DAYS: '7'

Resources:
  # ---------------------------------------------------------------- a producer
  PlaceOrderFunction:
    Type: AWS::Serverless::Function
    DependsOn: Publishing
    Metadata:
      BuildMethod: rust-cargolambda
      BuildProperties: { Binary: place-order }
      # The call that `make dev` suggests.
      Example: { Path: /orders, Body: { order_id: o-1, account_id: a-1, amount_cents: 450 } }
    Properties:
      FunctionName: !Sub '${AWS::StackName}-place-order'
      Timeout: 30
      Environment: { Variables: { EVENT_SOURCE: place-order, ORDERS_TABLE: !Ref OrdersTable } }
      Policies:
        Statement:
          - { Effect: Allow, Action: [dynamodb:GetItem, dynamodb:ConditionCheckItem, dynamodb:PutItem, dynamodb:UpdateItem], Resource: !GetAtt OrdersTable.Arn }
          - { Effect: Allow, Action: dynamodb:Query, Resource: !Sub '${OrdersTable.Arn}/index/by_account' }
          # producer.yaml creates the log group, and fails if a log line has created it.
          - { Effect: Deny, Action: logs:CreateLogGroup, Resource: '*' }
  PlaceOrderUrl:
    Type: AWS::Lambda::Url
    Properties:
      TargetFunctionArn: !GetAtt PlaceOrderFunction.Arn
      # The code does not check who owns an account, so every caller that IAM admits can charge any account.
      AuthType: !If [IsEmulator, NONE, AWS_IAM]
  PlaceOrder:
    Type: AWS::Serverless::Application
    Properties:
      Location: oncebox/producer.yaml
      Parameters:
        IdempotentApi: place-order
        Emits: Order
        Function: !Ref PlaceOrderFunction
        Role: !Ref PlaceOrderFunctionRole
        Shared: !GetAtt Outbox.Outputs.Shared

  # ---------------------------------------------------------------- a consumer, which needs GetItem for reads and dry runs
  ChargeOrderFunction:
    Type: AWS::Serverless::Function
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: charge-order } }
    Properties:
      Environment: { Variables: { CONSUMER_NAME: charge-order, ACCOUNTS_TABLE: !Ref AccountsTable } }
      Policies: { Statement: [{ Effect: Allow, Action: [dynamodb:GetItem, dynamodb:ConditionCheckItem, dynamodb:UpdateItem], Resource: !GetAtt AccountsTable.Arn }] }
  ChargeOrder:
    Type: AWS::Serverless::Application
    Properties:
      Location: oncebox/consumer.yaml
      Parameters:
        # This name is permanent, because the keys of the consumer's inbox rows begin with it.
        Name: charge-order
        Function: !Ref ChargeOrderFunction
        Role: !Ref ChargeOrderFunctionRole
        Shared: !GetAtt Outbox.Outputs.Shared

  # ---------------------------------------------------------------- your tables
  OrdersTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      DeletionProtectionEnabled: !Ref DeletionProtection
      BillingMode: PAY_PER_REQUEST
      PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true }
      AttributeDefinitions: [{ AttributeName: order_id, AttributeType: S }, { AttributeName: account_id, AttributeType: S }]
      KeySchema: [{ AttributeName: order_id, KeyType: HASH }]
      GlobalSecondaryIndexes:
        - IndexName: by_account
          KeySchema: [{ AttributeName: account_id, KeyType: HASH }, { AttributeName: order_id, KeyType: RANGE }]
          Projection: { ProjectionType: ALL }
  AccountsTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      DeletionProtectionEnabled: !Ref DeletionProtection
      BillingMode: PAY_PER_REQUEST
      PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true }
      AttributeDefinitions: [{ AttributeName: account_id, AttributeType: S }]
      KeySchema: [{ AttributeName: account_id, KeyType: HASH }]

  # ---------------------------------------------------------------- once per stack
  Tables:
    Type: AWS::Serverless::Application
    Properties:
      Location: oncebox/tables.yaml
      Parameters: { OperatorRole: !Ref OperatorRoleName, DeletionProtection: !Ref DeletionProtection }
  Outbox:
    Type: AWS::Serverless::Application
    Properties:
      Location: oncebox/outbox.yaml
      Parameters:
        Architecture: !Ref Architecture
        InboxTable: !GetAtt Tables.Outputs.InboxTable
        QuarantineTable: !GetAtt Tables.Outputs.QuarantineTable
        Stack: !Ref AWS::StackName
        AlarmTopic: !Ref AlarmTopic
        Senders: !Ref OperatorRoleArn
        OperatorRole: !Ref OperatorRoleName
        DeletionProtection: !Ref DeletionProtection
        Publishing: separate
        # Replays and restores can send only the events that are kept. A million events of 1 KB cost about 1.35 USD more.
        KeepDays: 7
        Timers: 'false'
        Fifo: 'false'
  Publishing:
    Type: AWS::Serverless::Application
    # List every consumer here, so that no event is published before it has subscribed.
    DependsOn: [ChargeOrder]
    Properties:
      Location: oncebox/publishing.yaml
      Parameters:
        Publishers: !GetAtt Outbox.Outputs.Publishers
  # With the second display name, `oncebox doctor` only warns if the topic has no subscription.
  AlarmTopic: { Type: AWS::SNS::Topic, Properties: { DisplayName: !If [HasAlarmEmail, alarms, no-subscriber-needed] } }
  AlarmSubscription:
    Type: AWS::SNS::Subscription
    Condition: HasAlarmEmail
    Properties: { TopicArn: !Ref AlarmTopic, Protocol: email, Endpoint: !Ref AlarmEmail }

Outputs:
  Url: { Value: !GetAtt PlaceOrderUrl.FunctionUrl, Description: The API. Sign your requests with IAM. }
  Topic: { Value: !GetAtt Outbox.Outputs.Topic, Export: { Name: !Sub '${AWS::StackName}-topic' }, Description: Other services subscribe to it. }
  AlarmTopic: { Value: !Ref AlarmTopic, Description: Further receivers of the alarms subscribe to it. }
  ChargeOrderFunction: { Value: !Ref ChargeOrderFunction, Description: The name that cargo lambda deploy needs. }
