# The ticket shop. The folder oncebox is a link to the nested applications of the starter, which explain their parameters.
Transform: AWS::Serverless-2016-10-31

Parameters:
  HoldSeconds: { Type: Number, Default: 900, MinValue: 1 }
  MailUrl: { Type: String, Default: 'http://127.0.0.1:18025' }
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

Globals:
  Function:
    CodeUri: .
    Runtime: provided.al2023
    Handler: bootstrap
    Architectures: [!Ref Architecture]
    MemorySize: 256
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
        CONCERTS_TABLE: !Ref ConcertsTable
        RESERVATIONS_TABLE: !Ref ReservationsTable
        ACCOUNTS_TABLE: !Ref AccountsTable

Resources:
  ReserveFunction:
    Type: AWS::Serverless::Function
    DependsOn: Publishing
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: tickets-reserve } }
    Properties:
      Timeout: 30
      Events: { Post: { Type: HttpApi, Properties: { Path: /reservations, Method: POST } } }
      Environment: { Variables: { EVENT_SOURCE: reserve } }
      Policies: { Statement: [{ Effect: Allow, Action: dynamodb:PutItem, Resource: !GetAtt ReservationsTable.Arn },
                              { Effect: Allow, Action: [dynamodb:GetItem, dynamodb:ConditionCheckItem], Resource: !GetAtt ConcertsTable.Arn },
                              { Effect: Deny, Action: logs:CreateLogGroup, Resource: '*' }] }
  Reserve:
    Type: AWS::Serverless::Application
    Properties:
      Location: oncebox/producer.yaml
      Parameters:
        IdempotentApi: reserve
        Emits: Reservation
        Function: !Ref ReserveFunction
        Role: !Ref ReserveFunctionRole
        Shared: !GetAtt Outbox.Outputs.Shared

  InventoryFunction:
    Type: AWS::Serverless::Function
    DependsOn: Mail
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: tickets-inventory } }
    Properties:
      Environment: { Variables: { CONSUMER_NAME: inventory, HOLD_SECONDS: !Ref HoldSeconds } }
      Policies:
        Statement: [{ Effect: Allow, Action: [dynamodb:GetItem, dynamodb:ConditionCheckItem, dynamodb:UpdateItem], Resource: [!GetAtt ConcertsTable.Arn, !GetAtt ReservationsTable.Arn] }]
  Inventory:
    Type: AWS::Serverless::Application
    Properties:
      Location: oncebox/consumer.yaml
      Parameters:
        Name: inventory
        Emits: Reservation
        Function: !Ref InventoryFunction
        Role: !Ref InventoryFunctionRole
        Shared: !GetAtt Outbox.Outputs.Shared

  PaymentsFunction:
    Type: AWS::Serverless::Function
    DependsOn: Publishing
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: tickets-payments } }
    Properties:
      Environment: { Variables: { CONSUMER_NAME: payments, CONSUMED_SOURCES: /paylane } }
      Policies:
        Statement:
          - { Effect: Allow, Action: [dynamodb:GetItem, dynamodb:ConditionCheckItem, dynamodb:UpdateItem], Resource: [!GetAtt AccountsTable.Arn, !GetAtt ReservationsTable.Arn] }
          - { Effect: Allow, Action: [dynamodb:GetItem, dynamodb:ConditionCheckItem], Resource: !GetAtt ConcertsTable.Arn }
  Payments:
    Type: AWS::Serverless::Application
    Properties:
      Location: oncebox/consumer.yaml
      Parameters:
        Name: payments
        Topic: none
        Emits: Reservation
        Function: !Ref PaymentsFunction
        Role: !Ref PaymentsFunctionRole
        Shared: !GetAtt Outbox.Outputs.Shared

  MailFunction:
    Type: AWS::Serverless::Function
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: tickets-mail } }
    Properties:
      Timeout: 30
      Environment: { Variables: { CONSUMER_NAME: mail, MAIL_URL: !Ref MailUrl, PENDING_CALLS_TABLE: !GetAtt Tables.Outputs.PendingCallsTable } }
  Mail:
    Type: AWS::Serverless::Application
    Properties:
      Location: oncebox/consumer.yaml
      Parameters:
        Name: mail
        VisibilityTimeout: 180
        PendingCallsTable: !GetAtt Tables.Outputs.PendingCallsTable
        Function: !Ref MailFunction
        Role: !Ref MailFunctionRole
        Shared: !GetAtt Outbox.Outputs.Shared

  AccountsTable: { Type: AWS::Serverless::SimpleTable, DeletionPolicy: Retain, UpdateReplacePolicy: Retain, Properties: {
    PrimaryKey: { Name: account_id, Type: String }, PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true } } }
  ConcertsTable: { Type: AWS::Serverless::SimpleTable, DeletionPolicy: Retain, UpdateReplacePolicy: Retain, Properties: {
    PrimaryKey: { Name: concert_id, Type: String }, PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true } } }
  ReservationsTable: { Type: AWS::Serverless::SimpleTable, DeletionPolicy: Retain, UpdateReplacePolicy: Retain, Properties: {
    PrimaryKey: { Name: reservation_id, Type: String }, PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true } } }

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
  Publishing: { Type: AWS::Serverless::Application, DependsOn: [Inventory, Mail], Properties: {
    Location: oncebox/publishing.yaml, Parameters: { Publishers: !GetAtt Outbox.Outputs.Publishers } } }
  # With the second display name, `oncebox doctor` only warns if the topic has no subscription.
  AlarmTopic: { Type: AWS::SNS::Topic, Properties: { DisplayName: !If [HasAlarmEmail, alarms, no-subscriber-needed] } }
  AlarmSubscription:
    Type: AWS::SNS::Subscription
    Condition: HasAlarmEmail
    Properties: { TopicArn: !Ref AlarmTopic, Protocol: email, Endpoint: !Ref AlarmEmail }

Outputs:
  Url: { Value: !Sub '${ServerlessHttpApi.ApiEndpoint}/reservations', Description: Clients post their reservations here. }
  AlarmTopic: { Value: !Ref AlarmTopic, Description: Further receivers of the alarms subscribe to it. }
