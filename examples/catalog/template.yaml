# The catalog. The folder oncebox is a link to the nested applications of the starter, which explain their parameters.
Transform: AWS::Serverless-2016-10-31

Parameters:
  SearchUrl: { Type: String, Default: 'http://127.0.0.1:18080' }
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

Resources:
  EditFunction:
    Type: AWS::Serverless::Function
    DependsOn: Publishing
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: catalog-edit } }
    Properties:
      Timeout: 30
      Events:
        Save: { Type: HttpApi, Properties: { Path: '/products/{sku}', Method: PUT } }
        Delete: { Type: HttpApi, Properties: { Path: '/products/{sku}', Method: DELETE } }
      Environment: { Variables: { EVENT_SOURCE: edit, PRODUCTS_TABLE: !Ref ProductsTable } }
      Policies:
        Statement:
          - { Effect: Allow, Action: [dynamodb:GetItem, dynamodb:ConditionCheckItem, dynamodb:UpdateItem], Resource: !GetAtt ProductsTable.Arn }
          - { Effect: Deny, Action: logs:CreateLogGroup, Resource: '*' }
  Edit:
    Type: AWS::Serverless::Application
    Properties:
      Location: oncebox/producer.yaml
      Parameters:
        IdempotentApi: edit
        Emits: Product
        Function: !Ref EditFunction
        Role: !Ref EditFunctionRole
        Shared: !GetAtt Outbox.Outputs.Shared

  SnapshotFunction:
    Type: AWS::Serverless::Function
    DependsOn: Publishing
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: catalog-snapshot } }
    Properties:
      FunctionName: !Sub '${AWS::StackName}-snapshot'
      Timeout: 30
      Environment: { Variables: { EVENT_SOURCE: snapshot, PRODUCTS_TABLE: !Ref ProductsTable } }
      Policies:
        Statement:
          - { Effect: Allow, Action: dynamodb:Scan, Resource: !GetAtt ProductsTable.Arn }
          - { Effect: Deny, Action: logs:CreateLogGroup, Resource: '*' }
  Snapshot:
    Type: AWS::Serverless::Application
    Properties:
      Location: oncebox/producer.yaml
      Parameters:
        Emits: Product
        Function: !Ref SnapshotFunction
        Role: !Ref SnapshotFunctionRole
        Shared: !GetAtt Outbox.Outputs.Shared

  ViewFunction:
    Type: AWS::Serverless::Function
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: catalog-view } }
    Properties:
      Environment: { Variables: { CONSUMER_NAME: view, VIEW_TABLE: !Ref ViewTable, COUNTS_TABLE: !Ref CountsTable } }
      Policies:
        Statement:
          - { Effect: Allow, Action: [dynamodb:GetItem, dynamodb:ConditionCheckItem, dynamodb:UpdateItem], Resource: [!GetAtt ViewTable.Arn, !GetAtt CountsTable.Arn] }
  View:
    Type: AWS::Serverless::Application
    Properties:
      Location: oncebox/consumer.yaml
      Parameters:
        Name: view
        EventTypes: ProductChanged,ProductSnapshot
        Function: !Ref ViewFunction
        Role: !Ref ViewFunctionRole
        Shared: !GetAtt Outbox.Outputs.Shared

  BrowseFunction:
    Type: AWS::Serverless::Function
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: catalog-browse } }
    Properties:
      Events:
        Show: { Type: HttpApi, Properties: { Path: '/products/{sku}', Method: GET } }
        Count: { Type: HttpApi, Properties: { Path: '/categories/{category}', Method: GET } }
        List: { Type: HttpApi, Properties: { Path: '/categories/{category}/products', Method: GET } }
      Environment: { Variables: { VIEW_TABLE: !Ref ViewTable, COUNTS_TABLE: !Ref CountsTable } }
      Policies:
        Statement:
          - { Effect: Allow, Action: dynamodb:GetItem, Resource: [!GetAtt ViewTable.Arn, !GetAtt CountsTable.Arn] }
          - { Effect: Allow, Action: dynamodb:Query, Resource: !Sub '${ViewTable.Arn}/index/by_category' }

  SearchFunction:
    Type: AWS::Serverless::Function
    DependsOn: View
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: catalog-search } }
    Properties:
      Timeout: 30
      Environment:
        Variables:
          CONSUMER_NAME: search
          PRODUCTS_TABLE: !Ref ProductsTable
          SEARCH_URL: !Ref SearchUrl
          PENDING_CALLS_TABLE: !GetAtt Tables.Outputs.PendingCallsTable
      Policies: { Statement: [{ Effect: Allow, Action: [dynamodb:GetItem, dynamodb:ConditionCheckItem], Resource: !GetAtt ProductsTable.Arn }] }
  Search:
    Type: AWS::Serverless::Application
    Properties:
      Location: oncebox/consumer.yaml
      Parameters:
        Name: search
        EventTypes: ProductChanged,ProductSnapshot,DocumentOutdated
        Emits: Product
        VisibilityTimeout: 180
        PendingCallsTable: !GetAtt Tables.Outputs.PendingCallsTable
        Function: !Ref SearchFunction
        Role: !Ref SearchFunctionRole
        Shared: !GetAtt Outbox.Outputs.Shared

  ProductsTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      DeletionProtectionEnabled: !Ref DeletionProtection
      BillingMode: PAY_PER_REQUEST
      PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true }
      AttributeDefinitions: [{ AttributeName: sku, AttributeType: S }]
      KeySchema: [{ AttributeName: sku, KeyType: HASH }]
  ViewTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      DeletionProtectionEnabled: !Ref DeletionProtection
      BillingMode: PAY_PER_REQUEST
      PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true }
      AttributeDefinitions: [{ AttributeName: sku, AttributeType: S }, { AttributeName: category, AttributeType: S }]
      KeySchema: [{ AttributeName: sku, KeyType: HASH }]
      GlobalSecondaryIndexes:
        - IndexName: by_category
          KeySchema: [{ AttributeName: category, KeyType: HASH }, { AttributeName: sku, KeyType: RANGE }]
          Projection: { ProjectionType: ALL }
  CountsTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      DeletionProtectionEnabled: !Ref DeletionProtection
      BillingMode: PAY_PER_REQUEST
      PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true }
      AttributeDefinitions: [{ AttributeName: category, AttributeType: S }]
      KeySchema: [{ AttributeName: category, KeyType: HASH }]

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
  Publishing: { Type: AWS::Serverless::Application, DependsOn: [View, Search], Properties: {
    Location: oncebox/publishing.yaml, Parameters: { Publishers: !GetAtt Outbox.Outputs.Publishers } } }
  # With the second display name, `oncebox doctor` only warns if the topic has no subscription.
  AlarmTopic: { Type: AWS::SNS::Topic, Properties: { DisplayName: !If [HasAlarmEmail, alarms, no-subscriber-needed] } }
  AlarmSubscription:
    Type: AWS::SNS::Subscription
    Condition: HasAlarmEmail
    Properties: { TopicArn: !Ref AlarmTopic, Protocol: email, Endpoint: !Ref AlarmEmail }

Outputs:
  Url: { Value: !GetAtt ServerlessHttpApi.ApiEndpoint, Description: The address of both APIs. }
  AlarmTopic: { Value: !Ref AlarmTopic, Description: Further receivers of the alarms subscribe to it. }
