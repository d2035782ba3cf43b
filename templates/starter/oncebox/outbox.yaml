AWSTemplateFormatVersion: '2010-09-09'
Description: oncebox - an outbox table, and the relay and the sweeper that publish its events to a topic or along Routes, with permissions and alarms.
# `sam build` builds the functions from the Rust project in the folder above. cfn-lint would warn about this local path,
# and about the parameter Publishing, which no resource uses.
Metadata: { cfn-lint: { config: { ignore_checks: [W3002, W2001] } } }

Parameters:
  Stack:
    Type: String
    Description: The name of the parent stack. It is the namespace of the metrics, and the functions' names begin with it.
    MaxLength: 49
    ConstraintDescription: must have at most 49 characters, because the name of a function can have 64
  Architecture: { Type: String, AllowedValues: [arm64, x86_64] }
  QuarantineTable: { Type: String, Description: The name of the table for events that a destination rejects. }
  InboxTable: { Type: String, Default: '', Description: The name of the inbox table. The output Shared needs it. }
  AlarmTopic: { Type: String, Description: The ARN of the topic that alarms notify. }
  Senders:
    Type: CommaDelimitedList
    Description: The ARNs of the roles that can publish besides relay and sweeper, or none. * matches any text.
  SubscriberAccounts:
    Type: CommaDelimitedList
    Description: The ids of the other accounts that can subscribe to the topic, and so read all its events.
    Default: ''
    AllowedPattern: '|\s*[0-9]{12}\s*'
    ConstraintDescription: must be account ids of 12 digits, in quotes
  Routes:
    Type: String
    Description: The setting ROUTES as JSON text. OWN_TOPIC stands for the topic of this application. List other destinations below too.
    Default: '{"*":["OWN_TOPIC"]}'
    AllowedPattern: '(?s)(?!(.*OWN_TOPIC){6})\s*\{.*\}\s*'
    ConstraintDescription: must be a JSON object in quotes, which has OWN_TOPIC at most 5 times
  RouteTopics:
    Type: CommaDelimitedList
    Description: The ARNs of the other topics in Routes. An alarm watches the deliveries of the first one.
    Default: ''
    AllowedPattern: '|\s*arn:[^:]+:sns:.+'
    ConstraintDescription: must be ARNs of topics, not their names
  RouteQueues:
    Type: CommaDelimitedList
    Description: The ARNs of the queues whose URLs are in Routes.
    Default: ''
    AllowedPattern: '|\s*arn:[^:]+:sqs:.+'
    ConstraintDescription: must be ARNs of queues, not their URLs
  RouteBuses:
    Type: CommaDelimitedList
    Description: The ARNs of the event buses in Routes.
    Default: ''
    AllowedPattern: '|\s*arn:[^:]+:events:.+:event-bus/.+'
    ConstraintDescription: must be ARNs of event buses, not their names
  RouteKeys:
    Type: CommaDelimitedList
    Description: The ARNs of your own keys that encrypt RouteTopics and RouteQueues, besides KmsKey.
    Default: ''
    AllowedPattern: '|\s*arn:[^:]+:kms:.+:key/.+'
    ConstraintDescription: must be ARNs of keys, not their ids or aliases, because permissions name them
  KeepDays:
    Type: Number
    Description: Days to keep published rows for replays. With 0, a lost event can be neither found nor sent again.
    MinValue: 0
    MaxValue: 3650
  Publishing:
    Type: String
    Description: Confirms that the stack has publishing.yaml, without which events wait in the outbox.
    AllowedValues: [separate]
  Timers:
    Type: String
    Description: Whether every function with Emits can schedule events. Once it is true, keep it, or the waiting timers never fire.
    Default: 'false'
    AllowedValues: ['true', 'false']
  Fifo:
    Type: String
    Description: Whether the events of each aggregate reach every consumer in order, through a FIFO topic.
    Default: 'false'
    AllowedValues: ['true', 'false']
  KmsKey:
    Type: String
    Description: The ARN of your own key for tables, topic and queues. Its policy must allow SNS to use it, or consumers get no event.
    Default: ''
    AllowedPattern: '|arn:[^:]+:kms:.+:key/.+'
    ConstraintDescription: must be the ARN of a key, not its id or an alias, because permissions name it
  OperatorRole:
    Type: String
    Description: The name of the role that gets the operator's permissions for the outbox and, through Shared, for every consumer.
    Default: ''
    AllowedPattern: '[\w+=.@-]*'
    ConstraintDescription: must be the name of a role, not its ARN
  DeletionProtection:
    Type: String
    Description: Whether DynamoDB refuses to delete the tables.
    Default: 'true'
    AllowedValues: ['true', 'false']
  PermissionsBoundary: { Type: String, Default: '', Description: The ARN of the policy that limits the roles of this application. }
  LogRetentionDays: { Type: Number, Default: 30 }

Conditions:
  KeepsRows: !Not [!Equals [!Ref KeepDays, 0]]
  HasInbox: !Not [!Equals [!Ref InboxTable, '']]
  HasTimers: !Equals [!Ref Timers, 'true']
  IsFifo: !Equals [!Ref Fifo, 'true']
  HasKey: !Not [!Equals [!Ref KmsKey, '']]
  HasOperator: !Not [!Equals [!Ref OperatorRole, '']]
  HasBoundary: !Not [!Equals [!Ref PermissionsBoundary, '']]
  SharesMore: !Or [!Condition HasTimers, !Condition HasKey, !Condition HasOperator]
  HasSubscriberAccounts: !Not [!Equals [!Select [0, !Ref SubscriberAccounts], '']]
  HasRouteTopics: !Not [!Equals [!Select [0, !Ref RouteTopics], '']]
  HasRouteQueues: !Not [!Equals [!Select [0, !Ref RouteQueues], '']]
  HasRouteBuses: !Not [!Equals [!Select [0, !Ref RouteBuses], '']]
  HasRouteKeys: !Not [!Equals [!Select [0, !Ref RouteKeys], '']]
  RoutesElsewhere: !Or [!Condition HasRouteTopics, !Condition HasRouteQueues, !Condition HasRouteBuses]
  KeepsOrder: !Or
    - !Condition IsFifo
    - !Not [!Equals [!Select [1, !Split ['.fifo"', !Join ['', [!Ref Routes, '.fifo"-']]]], '-']]
  # CloudFormation cannot replace a word with a reference, so ROUTES is split at each OWN_TOPIC, and joined again.
  # These say whether Routes has that word at least 1 to 5 times.
  NamesTopic1: !Not [!Equals [!Select [1, !Split [OWN_TOPIC, !Join ['', [!Ref Routes, 'OWN_TOPIC-']]]], '-']]
  NamesTopic2: !Not [!Equals [!Select [2, !Split [OWN_TOPIC, !Join ['', [!Ref Routes, 'OWN_TOPIC-OWN_TOPIC-']]]], '-']]
  NamesTopic3: !Not [!Equals [!Select [3, !Split [OWN_TOPIC, !Join ['', [!Ref Routes, 'OWN_TOPIC-OWN_TOPIC-OWN_TOPIC-']]]], '-']]
  NamesTopic4: !Not [!Equals [!Select [4, !Split [OWN_TOPIC, !Join ['', [!Ref Routes, 'OWN_TOPIC-OWN_TOPIC-OWN_TOPIC-OWN_TOPIC-']]]], '-']]
  NamesTopic5: !Not [!Equals [!Select [5, !Split [OWN_TOPIC, !Join ['', [!Ref Routes, 'OWN_TOPIC-OWN_TOPIC-OWN_TOPIC-OWN_TOPIC-OWN_TOPIC-']]]], '-']]

Resources:
  # It outlives the stack, because it can hold the only copy of an event.
  OutboxTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      DeletionProtectionEnabled: !Ref DeletionProtection
      BillingMode: PAY_PER_REQUEST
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
      SSESpecification: !If [HasKey, { SSEEnabled: true, SSEType: KMS, KMSMasterKeyId: !Ref KmsKey }, !Ref AWS::NoValue]

  EventsTopic: { Type: AWS::SNS::Topic, Properties: { KmsMasterKeyId: !If [HasKey, !Ref KmsKey, alias/aws/sns] } }
  # A forged event would be applied like any other, so this also stops roles whose own policies allow publishing.
  # SNS refuses a policy with several statements unless each has its own Sid.
  TopicPolicy:
    Type: AWS::SNS::TopicPolicy
    Properties:
      Topics: [!Ref EventsTopic]
      PolicyDocument:
        Version: '2012-10-17'
        Statement:
          - Sid: OnlySendersPublish
            Effect: Deny
            Principal: '*'
            Action: sns:Publish
            Resource: !Ref EventsTopic
            Condition:
              StringNotEquals: { 'aws:PrincipalArn': [!GetAtt RelayRole.Arn, !GetAtt SweeperRole.Arn] }
              StringNotLike: { 'aws:PrincipalArn': !Ref Senders }
          - !If
            - HasSubscriberAccounts
            - Sid: OtherAccountsSubscribe
              Effect: Allow
              Principal: { AWS: !Ref SubscriberAccounts }
              Action: [sns:Subscribe, sns:GetTopicAttributes, sns:ListSubscriptionsByTopic]
              Resource: !Ref EventsTopic
            - !Ref AWS::NoValue
  # The standard topic stays, so that a failed switch to FIFO can roll back. consumer.yaml relies on both having one name.
  FifoTopic:
    Type: AWS::SNS::Topic
    Condition: IsFifo
    Properties:
      TopicName: !Sub '${EventsTopic.TopicName}.fifo'
      FifoTopic: true
      FifoThroughputScope: MessageGroup
      KmsMasterKeyId: !If [HasKey, !Ref KmsKey, alias/aws/sns]
  FifoTopicPolicy:
    Type: AWS::SNS::TopicPolicy
    Condition: IsFifo
    Properties:
      Topics: [!Ref FifoTopic]
      PolicyDocument:
        Version: '2012-10-17'
        Statement:
          - Sid: OnlySendersPublish
            Effect: Deny
            Principal: '*'
            Action: sns:Publish
            Resource: !Ref FifoTopic
            Condition:
              StringNotEquals: { 'aws:PrincipalArn': [!GetAtt RelayRole.Arn, !GetAtt SweeperRole.Arn] }
              StringNotLike: { 'aws:PrincipalArn': !Ref Senders }
          - !If
            - HasSubscriberAccounts
            - Sid: OtherAccountsSubscribe
              Effect: Allow
              Principal: { AWS: !Ref SubscriberAccounts }
              Action: [sns:Subscribe, sns:GetTopicAttributes, sns:ListSubscriptionsByTopic]
              Resource: !Ref FifoTopic
            - !Ref AWS::NoValue
  PublisherPolicy:
    Type: AWS::IAM::ManagedPolicy
    Properties:
      PolicyDocument:
        Version: '2012-10-17'
        Statement:
          - !If [HasRouteKeys, { Effect: Allow, Action: [kms:Decrypt, kms:GenerateDataKey], Resource: !Ref RouteKeys }, !Ref AWS::NoValue]
          - Effect: Allow
            Action: [dynamodb:GetItem, dynamodb:BatchWriteItem, dynamodb:UpdateItem, dynamodb:DeleteItem]
            Resource: !GetAtt OutboxTable.Arn
          - !If [HasKey, { Effect: Allow, Action: [kms:Decrypt, kms:GenerateDataKey], Resource: !Ref KmsKey }, !Ref AWS::NoValue]
  OperatorPolicy:
    Type: AWS::IAM::ManagedPolicy
    Properties:
      Roles: !If [HasOperator, [!Ref OperatorRole], !Ref AWS::NoValue]
      PolicyDocument:
        Version: '2012-10-17'
        Statement:
          - { Effect: Allow, Action: sns:Publish, Resource: !If [IsFifo, !Ref FifoTopic, !Ref EventsTopic] }
          - !If [HasRouteTopics, { Effect: Allow, Action: sns:Publish, Resource: !Ref RouteTopics }, !Ref AWS::NoValue]
          - !If [HasRouteQueues, { Effect: Allow, Action: sqs:SendMessage, Resource: !Ref RouteQueues }, !Ref AWS::NoValue]
          - !If [HasRouteBuses, { Effect: Allow, Action: [events:PutEvents, events:DescribeEventBus], Resource: !Ref RouteBuses }, !Ref AWS::NoValue]
          - !If [HasRouteKeys, { Effect: Allow, Action: [kms:Decrypt, kms:GenerateDataKey], Resource: !Ref RouteKeys }, !Ref AWS::NoValue]
          - !If [HasKey, { Effect: Allow, Action: [kms:Decrypt, kms:GenerateDataKey], Resource: !Ref KmsKey }, !Ref AWS::NoValue]
          - { Effect: Allow, Action: sqs:PurgeQueue, Resource: !GetAtt OutboxRelayDlq.Arn }
          - { Effect: Allow, Action: dynamodb:DeleteItem, Resource: !GetAtt OutboxTable.Arn }
          - !If
            - HasTimers
            - { Effect: Allow, Action: [dynamodb:UpdateItem, dynamodb:DeleteItem], Resource: !GetAtt TimersTable.Arn }
            - !Ref AWS::NoValue

  # ---------------------------------------------------------------- the relay publishes new rows
  OutboxRelayFunction:
    Type: AWS::Lambda::Function
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: outbox-relay } }
    Properties:
      FunctionName: !Sub '${Stack}-outbox-relay'
      Code: ..
      Runtime: provided.al2023
      Handler: bootstrap
      Architectures: [!Ref Architecture]
      MemorySize: 256
      Timeout: 30
      Role: !GetAtt RelayRole.Arn
      Environment:
        Variables:
          METRICS_NAMESPACE: !Ref Stack
          OUTBOX_TABLE: !Ref OutboxTable
          OUTBOX_KEEP_DAYS: !Ref KeepDays
          QUARANTINE_TABLE: !Ref QuarantineTable
          ROUTES: !Join
            - ''
            - - !Select [0, !Split [OWN_TOPIC, !Ref Routes]]
              - !If [NamesTopic1, !Join ['', [!If [IsFifo, !Ref FifoTopic, !Ref EventsTopic], !Select [1, !Split [OWN_TOPIC, !Ref Routes]]]], '']
              - !If [NamesTopic2, !Join ['', [!If [IsFifo, !Ref FifoTopic, !Ref EventsTopic], !Select [2, !Split [OWN_TOPIC, !Ref Routes]]]], '']
              - !If [NamesTopic3, !Join ['', [!If [IsFifo, !Ref FifoTopic, !Ref EventsTopic], !Select [3, !Split [OWN_TOPIC, !Ref Routes]]]], '']
              - !If [NamesTopic4, !Join ['', [!If [IsFifo, !Ref FifoTopic, !Ref EventsTopic], !Select [4, !Split [OWN_TOPIC, !Ref Routes]]]], '']
              - !If [NamesTopic5, !Join ['', [!If [IsFifo, !Ref FifoTopic, !Ref EventsTopic], !Select [5, !Split [OWN_TOPIC, !Ref Routes]]]], '']
  RelayLogs:
    Type: AWS::Logs::LogGroup
    Properties: { LogGroupName: !Sub '/aws/lambda/${Stack}-outbox-relay', RetentionInDays: !Ref LogRetentionDays }
  RelayRole:
    Type: AWS::IAM::Role
    Properties:
      PermissionsBoundary: !If [HasBoundary, !Ref PermissionsBoundary, !Ref AWS::NoValue]
      AssumeRolePolicyDocument:
        Version: '2012-10-17'
        Statement: [{ Effect: Allow, Principal: { Service: lambda.amazonaws.com }, Action: sts:AssumeRole }]
      ManagedPolicyArns: [!Ref PublisherPolicy]
      Policies:
        - PolicyName: outbox-relay
          PolicyDocument:
            Version: '2012-10-17'
            Statement:
              - { Effect: Allow, Action: [logs:CreateLogStream, logs:PutLogEvents], Resource: !GetAtt RelayLogs.Arn }
              - Effect: Allow
                Action: [dynamodb:PutItem, dynamodb:UpdateItem]
                Resource: !Sub 'arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${QuarantineTable}'
                Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': [!Sub '${Stack}-outbox-relay#*'] } }
              - Effect: Allow
                Action: [dynamodb:DescribeStream, dynamodb:GetRecords, dynamodb:GetShardIterator]
                Resource: !GetAtt OutboxTable.StreamArn
              - { Effect: Allow, Action: dynamodb:ListStreams, Resource: !Sub '${OutboxTable.Arn}/stream/*' }
              - { Effect: Allow, Action: sqs:SendMessage, Resource: !GetAtt OutboxRelayDlq.Arn }
  RelayMapping:
    Type: AWS::Lambda::EventSourceMapping
    Properties:
      FunctionName: !Ref OutboxRelayFunction
      EventSourceArn: !GetAtt OutboxTable.StreamArn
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
      # Both limits end before the stream's 24 hours, so that a failing record cannot block its shard. With FIFO it has to, because
      # later events would overtake it.
      MaximumRetryAttempts: !If [KeepsOrder, -1, 50]
      MaximumRecordAgeInSeconds: !If [KeepsOrder, -1, 21600]
      DestinationConfig: { OnFailure: { Destination: !GetAtt OutboxRelayDlq.Arn } }
  # Positions of stream records that were given up. Their rows stay in the outbox until the sweeper publishes them.
  OutboxRelayDlq:
    Type: AWS::SQS::Queue
    Properties:
      MessageRetentionPeriod: 1209600
      SqsManagedSseEnabled: !If [HasKey, false, true]
      KmsMasterKeyId: !If [HasKey, !Ref KmsKey, !Ref AWS::NoValue]

  # ---------------------------------------------------------------- the sweeper publishes the rows that the relay did not
  OutboxSweeperFunction:
    Type: AWS::Lambda::Function
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: outbox-sweeper } }
    Properties:
      FunctionName: !Sub '${Stack}-outbox-sweeper'
      Code: ..
      Runtime: provided.al2023
      Handler: bootstrap
      Architectures: [!Ref Architecture]
      MemorySize: 256
      Timeout: 30
      Role: !GetAtt SweeperRole.Arn
      Environment:
        Variables:
          METRICS_NAMESPACE: !Ref Stack
          OUTBOX_TABLE: !Ref OutboxTable
          OUTBOX_KEEP_DAYS: !Ref KeepDays
          QUARANTINE_TABLE: !Ref QuarantineTable
          ROUTES: !Join
            - ''
            - - !Select [0, !Split [OWN_TOPIC, !Ref Routes]]
              - !If [NamesTopic1, !Join ['', [!If [IsFifo, !Ref FifoTopic, !Ref EventsTopic], !Select [1, !Split [OWN_TOPIC, !Ref Routes]]]], '']
              - !If [NamesTopic2, !Join ['', [!If [IsFifo, !Ref FifoTopic, !Ref EventsTopic], !Select [2, !Split [OWN_TOPIC, !Ref Routes]]]], '']
              - !If [NamesTopic3, !Join ['', [!If [IsFifo, !Ref FifoTopic, !Ref EventsTopic], !Select [3, !Split [OWN_TOPIC, !Ref Routes]]]], '']
              - !If [NamesTopic4, !Join ['', [!If [IsFifo, !Ref FifoTopic, !Ref EventsTopic], !Select [4, !Split [OWN_TOPIC, !Ref Routes]]]], '']
              - !If [NamesTopic5, !Join ['', [!If [IsFifo, !Ref FifoTopic, !Ref EventsTopic], !Select [5, !Split [OWN_TOPIC, !Ref Routes]]]], '']
  SweeperLogs:
    Type: AWS::Logs::LogGroup
    Properties: { LogGroupName: !Sub '/aws/lambda/${Stack}-outbox-sweeper', RetentionInDays: !Ref LogRetentionDays }
  SweeperRole:
    Type: AWS::IAM::Role
    Properties:
      PermissionsBoundary: !If [HasBoundary, !Ref PermissionsBoundary, !Ref AWS::NoValue]
      AssumeRolePolicyDocument:
        Version: '2012-10-17'
        Statement: [{ Effect: Allow, Principal: { Service: lambda.amazonaws.com }, Action: sts:AssumeRole }]
      ManagedPolicyArns: [!Ref PublisherPolicy]
      Policies:
        - PolicyName: outbox-sweeper
          PolicyDocument:
            Version: '2012-10-17'
            Statement:
              - { Effect: Allow, Action: [logs:CreateLogStream, logs:PutLogEvents], Resource: !GetAtt SweeperLogs.Arn }
              - Effect: Allow
                Action: [dynamodb:PutItem, dynamodb:UpdateItem]
                Resource: !Sub 'arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${QuarantineTable}'
                Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': [!Sub '${Stack}-outbox-sweeper#*'] } }
              - { Effect: Allow, Action: dynamodb:Scan, Resource: [!GetAtt OutboxTable.Arn, !Sub '${OutboxTable.Arn}/index/pending'] }
  SweeperSchedule:
    Type: AWS::Events::Rule
    Properties:
      ScheduleExpression: rate(1 minute)
      Targets: [{ Id: sweeper, Arn: !GetAtt OutboxSweeperFunction.Arn }]
  # The next run does the same work. Lambda would otherwise keep throttled runs for 6 hours, and then start them all.
  SweeperRuns:
    Type: AWS::Lambda::EventInvokeConfig
    Properties:
      FunctionName: !Ref OutboxSweeperFunction
      Qualifier: $LATEST
      MaximumEventAgeInSeconds: 60
      MaximumRetryAttempts: 0
  SweeperPermission:
    Type: AWS::Lambda::Permission
    Properties:
      FunctionName: !Ref OutboxSweeperFunction
      Action: lambda:InvokeFunction
      Principal: events.amazonaws.com
      SourceArn: !GetAtt SweeperSchedule.Arn

  # ---------------------------------------------------------------- timers wait in a table, and move to the outbox when they are due
  TimersTable:
    Type: AWS::DynamoDB::Table
    Condition: HasTimers
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      DeletionProtectionEnabled: !Ref DeletionProtection
      BillingMode: PAY_PER_REQUEST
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
      SSESpecification: !If [HasKey, { SSEEnabled: true, SSEType: KMS, KMSMasterKeyId: !Ref KmsKey }, !Ref AWS::NoValue]
  OutboxTimersFunction:
    Type: AWS::Lambda::Function
    Condition: HasTimers
    # The relay's filter must pass heads before this function puts one.
    DependsOn: RelayMapping
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: outbox-sweeper } }
    Properties:
      FunctionName: !Sub '${Stack}-outbox-timers'
      Code: ..
      Runtime: provided.al2023
      Handler: bootstrap
      Architectures: [!Ref Architecture]
      MemorySize: 512
      # A run also waits for the timers of the next minute.
      Timeout: 120
      Role: !GetAtt TimersRole.Arn
      Environment:
        Variables:
          SWEEP: timers
          METRICS_NAMESPACE: !Ref Stack
          OUTBOX_TABLE: !Ref OutboxTable
          OUTBOX_FORMAT: '10'
          TIMERS_TABLE: !Ref TimersTable
          ROUTES: !Join
            - ''
            - - !Select [0, !Split [OWN_TOPIC, !Ref Routes]]
              - !If [NamesTopic1, !Join ['', [!If [IsFifo, !Ref FifoTopic, !Ref EventsTopic], !Select [1, !Split [OWN_TOPIC, !Ref Routes]]]], '']
              - !If [NamesTopic2, !Join ['', [!If [IsFifo, !Ref FifoTopic, !Ref EventsTopic], !Select [2, !Split [OWN_TOPIC, !Ref Routes]]]], '']
              - !If [NamesTopic3, !Join ['', [!If [IsFifo, !Ref FifoTopic, !Ref EventsTopic], !Select [3, !Split [OWN_TOPIC, !Ref Routes]]]], '']
              - !If [NamesTopic4, !Join ['', [!If [IsFifo, !Ref FifoTopic, !Ref EventsTopic], !Select [4, !Split [OWN_TOPIC, !Ref Routes]]]], '']
              - !If [NamesTopic5, !Join ['', [!If [IsFifo, !Ref FifoTopic, !Ref EventsTopic], !Select [5, !Split [OWN_TOPIC, !Ref Routes]]]], '']
  TimersLogs:
    Type: AWS::Logs::LogGroup
    Condition: HasTimers
    Properties: { LogGroupName: !Sub '/aws/lambda/${Stack}-outbox-timers', RetentionInDays: !Ref LogRetentionDays }
  TimersRole:
    Type: AWS::IAM::Role
    Condition: HasTimers
    Properties:
      PermissionsBoundary: !If [HasBoundary, !Ref PermissionsBoundary, !Ref AWS::NoValue]
      AssumeRolePolicyDocument:
        Version: '2012-10-17'
        Statement: [{ Effect: Allow, Principal: { Service: lambda.amazonaws.com }, Action: sts:AssumeRole }]
      Policies:
        - PolicyName: outbox-timers
          PolicyDocument:
            Version: '2012-10-17'
            Statement:
              - { Effect: Allow, Action: [logs:CreateLogStream, logs:PutLogEvents], Resource: !GetAtt TimersLogs.Arn }
              - { Effect: Allow, Action: dynamodb:Query, Resource: !Sub '${TimersTable.Arn}/index/due' }
              - { Effect: Allow, Action: [dynamodb:GetItem, dynamodb:UpdateItem, dynamodb:DeleteItem], Resource: !GetAtt TimersTable.Arn }
              - { Effect: Allow, Action: dynamodb:PutItem, Resource: !GetAtt OutboxTable.Arn }
              - !If [HasKey, { Effect: Allow, Action: kms:Decrypt, Resource: !Ref KmsKey }, !Ref AWS::NoValue]
  TimersSchedule:
    Type: AWS::Events::Rule
    Condition: HasTimers
    Properties:
      ScheduleExpression: rate(1 minute)
      Targets: [{ Id: timers, Arn: !GetAtt OutboxTimersFunction.Arn }]
  TimersRuns:
    Type: AWS::Lambda::EventInvokeConfig
    Condition: HasTimers
    Properties:
      FunctionName: !Ref OutboxTimersFunction
      Qualifier: $LATEST
      MaximumEventAgeInSeconds: 60
      MaximumRetryAttempts: 0
  TimersPermission:
    Type: AWS::Lambda::Permission
    Condition: HasTimers
    Properties:
      FunctionName: !Ref OutboxTimersFunction
      Action: lambda:InvokeFunction
      Principal: events.amazonaws.com
      SourceArn: !GetAtt TimersSchedule.Arn

  # ---------------------------------------------------------------- alarms
  # The metric has no dimension, so this covers every function whose METRICS_NAMESPACE is Stack.
  MistakesAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties: {
      AlarmDescription: 'A function reports a mistake in its code. Run: oncebox status',
      Namespace: !Ref Stack, MetricName: Mistakes,
      Statistic: Sum, ComparisonOperator: GreaterThanThreshold, Threshold: 0, Period: 300, EvaluationPeriods: 1,
      TreatMissingData: notBreaching, AlarmActions: [!Ref AlarmTopic] }
  RelayQuarantineAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties: {
      AlarmDescription: 'A destination rejected an event, which needs a person. Run: oncebox quarantine list',
      Namespace: !Ref Stack, MetricName: Quarantined, Dimensions: [{ Name: relay, Value: !Ref OutboxRelayFunction }],
      Statistic: Sum, ComparisonOperator: GreaterThanThreshold, Threshold: 0, Period: 300, EvaluationPeriods: 1,
      TreatMissingData: notBreaching, AlarmActions: [!Ref AlarmTopic] }
  SweeperQuarantineAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties: {
      AlarmDescription: 'A destination rejected an event, which needs a person. Run: oncebox quarantine list',
      Namespace: !Ref Stack, MetricName: Quarantined, Dimensions: [{ Name: relay, Value: !Ref OutboxSweeperFunction }],
      Statistic: Sum, ComparisonOperator: GreaterThanThreshold, Threshold: 0, Period: 300, EvaluationPeriods: 1,
      TreatMissingData: notBreaching, AlarmActions: [!Ref AlarmTopic] }
  RelayDlqAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties: {
      AlarmDescription: 'The relay gave up records of the stream, and the sweeper publishes their events. Run: oncebox status',
      Namespace: AWS/SQS, MetricName: ApproximateNumberOfMessagesVisible,
      Dimensions: [{ Name: QueueName, Value: !GetAtt OutboxRelayDlq.QueueName }],
      Statistic: Maximum, ComparisonOperator: GreaterThanThreshold, Threshold: 0, Period: 300, EvaluationPeriods: 1,
      TreatMissingData: notBreaching, AlarmActions: [!Ref AlarmTopic] }
  # A key that SNS cannot use blocks a queue and its dead-letter queue, so no other alarm notices it.
  DeliveryAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties: {
      AlarmDescription: 'SNS could not deliver an event, which is lost unless a dead-letter queue has it. Run: oncebox doctor',
      Namespace: AWS/SNS, MetricName: NumberOfNotificationsFailed,
      Dimensions: [{ Name: TopicName, Value: !If [IsFifo, !GetAtt FifoTopic.TopicName, !GetAtt EventsTopic.TopicName] }],
      Statistic: Sum, ComparisonOperator: GreaterThanThreshold, Threshold: 0, Period: 300, EvaluationPeriods: 1,
      TreatMissingData: notBreaching, AlarmActions: [!Ref AlarmTopic] }
  # SNS does not count these events as failed, and sends them to no dead-letter queue.
  InvalidAttributesAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties: {
      AlarmDescription: 'SNS dropped an event because of an invalid message attribute. Update its publisher. Run: oncebox reconcile',
      Namespace: AWS/SNS, MetricName: NumberOfNotificationsFilteredOut-InvalidAttributes,
      Dimensions: [{ Name: TopicName, Value: !If [IsFifo, !GetAtt FifoTopic.TopicName, !GetAtt EventsTopic.TopicName] }],
      Statistic: Sum, ComparisonOperator: GreaterThanThreshold, Threshold: 0, Period: 300, EvaluationPeriods: 1,
      TreatMissingData: notBreaching, AlarmActions: [!Ref AlarmTopic] }
  # Write the alarms of further RouteTopics yourself.
  RouteDeliveryAlarm:
    Type: AWS::CloudWatch::Alarm
    Condition: HasRouteTopics
    Properties: {
      AlarmDescription: 'SNS could not deliver an event, which is lost unless a dead-letter queue has it. Run: oncebox doctor',
      Namespace: AWS/SNS, MetricName: NumberOfNotificationsFailed,
      Dimensions: [{ Name: TopicName, Value: !Select [5, !Split [':', !Join ['', [!Select [0, !Ref RouteTopics], ':::::']]]] }],
      Statistic: Sum, ComparisonOperator: GreaterThanThreshold, Threshold: 0, Period: 300, EvaluationPeriods: 1,
      TreatMissingData: notBreaching, AlarmActions: [!Ref AlarmTopic] }
  RouteInvalidAttributesAlarm:
    Type: AWS::CloudWatch::Alarm
    Condition: HasRouteTopics
    Properties: {
      AlarmDescription: 'SNS dropped an event because of an invalid message attribute. Update its publisher. Run: oncebox reconcile',
      Namespace: AWS/SNS, MetricName: NumberOfNotificationsFilteredOut-InvalidAttributes,
      Dimensions: [{ Name: TopicName, Value: !Select [5, !Split [':', !Join ['', [!Select [0, !Ref RouteTopics], ':::::']]]] }],
      Statistic: Sum, ComparisonOperator: GreaterThanThreshold, Threshold: 0, Period: 300, EvaluationPeriods: 1,
      TreatMissingData: notBreaching, AlarmActions: [!Ref AlarmTopic] }
  RelayDelayAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties: {
      AlarmDescription: 'The relay is more than a minute behind the stream. Run: oncebox status',
      Namespace: AWS/Lambda, MetricName: IteratorAge, Dimensions: [{ Name: FunctionName, Value: !Ref OutboxRelayFunction }],
      Statistic: Maximum, ComparisonOperator: GreaterThanThreshold, Threshold: 60000, Period: 300, EvaluationPeriods: 1,
      TreatMissingData: notBreaching, AlarmActions: [!Ref AlarmTopic] }
  SweeperWorksForRelayAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties: {
      AlarmDescription: 'For 15 minutes, the sweeper has published events that the relay should publish. Run: oncebox doctor',
      Namespace: !Ref Stack, MetricName: Published, Dimensions: [{ Name: relay, Value: !Ref OutboxSweeperFunction }],
      Statistic: Sum, ComparisonOperator: GreaterThanThreshold, Threshold: 0, Period: 300, EvaluationPeriods: 3,
      TreatMissingData: notBreaching, AlarmActions: [!Ref AlarmTopic] }
  # Every sweep states an age, so a missing one means that there was no sweep.
  BacklogAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties: {
      AlarmDescription: 'Events have not been published for 10 minutes, or the sweeper does not run. Run: oncebox status',
      Namespace: !Ref Stack, MetricName: BacklogAge, Dimensions: [{ Name: relay, Value: !Ref OutboxSweeperFunction }],
      Statistic: Maximum, ComparisonOperator: GreaterThanThreshold, Threshold: 600000, Period: 300, EvaluationPeriods: 1,
      TreatMissingData: breaching, AlarmActions: [!Ref AlarmTopic] }
  # Every run states the lateness, so a missing one means that there was no run.
  TimersAlarm:
    Type: AWS::CloudWatch::Alarm
    Condition: HasTimers
    Properties: {
      AlarmDescription: 'A timer is more than 5 minutes late, or the function that fires timers does not run. Run: oncebox timers list',
      Namespace: !Ref Stack, MetricName: TimerLateSeconds, Dimensions: [{ Name: relay, Value: !Ref OutboxTimersFunction }],
      Statistic: Maximum, ComparisonOperator: GreaterThanThreshold, Threshold: 300, Period: 300, EvaluationPeriods: 1,
      TreatMissingData: breaching, AlarmActions: [!Ref AlarmTopic] }

Outputs:
  Table: { Value: !Ref OutboxTable, Description: For OUTBOX_TABLE of a producer. }
  TableArn: { Value: !GetAtt OutboxTable.Arn, Description: A producer needs dynamodb:PutItem on it. }
  Format: { Value: '10', Description: "For OUTBOX_FORMAT of a producer, which then changes only after the relay's filter." }
  TimersTable: { Value: !If [HasTimers, !Ref TimersTable, ''], Description: For TIMERS_TABLE of producers and consumers. It is empty without Timers. }
  Routes:
    Value: !Join
      - ''
      - - !Select [0, !Split [OWN_TOPIC, !Ref Routes]]
        - !If [NamesTopic1, !Join ['', [!If [IsFifo, !Ref FifoTopic, !Ref EventsTopic], !Select [1, !Split [OWN_TOPIC, !Ref Routes]]]], '']
        - !If [NamesTopic2, !Join ['', [!If [IsFifo, !Ref FifoTopic, !Ref EventsTopic], !Select [2, !Split [OWN_TOPIC, !Ref Routes]]]], '']
        - !If [NamesTopic3, !Join ['', [!If [IsFifo, !Ref FifoTopic, !Ref EventsTopic], !Select [3, !Split [OWN_TOPIC, !Ref Routes]]]], '']
        - !If [NamesTopic4, !Join ['', [!If [IsFifo, !Ref FifoTopic, !Ref EventsTopic], !Select [4, !Split [OWN_TOPIC, !Ref Routes]]]], '']
        - !If [NamesTopic5, !Join ['', [!If [IsFifo, !Ref FifoTopic, !Ref EventsTopic], !Select [5, !Split [OWN_TOPIC, !Ref Routes]]]], '']
    Description: For ROUTES of a producer.
  Topic: { Value: !If [IsFifo, !Ref FifoTopic, !Ref EventsTopic], Description: For the parameter Topic of a consumer. }
  Publishers:
    Value: !Join
      - ','
      - - !If [IsFifo, !Ref FifoTopic, !Ref EventsTopic]
        - !Ref RelayRole
        - !Ref SweeperRole
        - !If
          - RoutesElsewhere
          - !Join [',', [!Join ['|', !Ref RouteTopics], !Join ['|', !Ref RouteQueues], !Join ['|', !Ref RouteBuses]]]
          - !Ref AWS::NoValue
    Description: For publishing.yaml.
  PublisherRoles:
    Value: !Sub '${RelayRole.Arn},${SweeperRole.Arn}'
    Description: For the parameter Senders of a consumer whose queue is in Routes.
  # The other applications select these fields by their position, and | separates the items of a list in a field.
  # The fields after the senders exist only if one of them is used, because an exported value cannot change.
  Shared:
    Condition: HasInbox
    Description: For the parameter Shared of consumers and producers.
    Value: !Join
      - ','
      - - oncebox
        - !If [IsFifo, !Ref FifoTopic, !Ref EventsTopic]
        - !GetAtt OutboxTable.Arn
        - !Join
          - '|'
          - - !Sub 'arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${InboxTable}'
            - !Sub 'arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${QuarantineTable}'
        - !Ref Stack
        - !Ref AlarmTopic
        - !Join ['|', !Ref Senders]
        - !If
          - SharesMore
          - !Join [',', [!If [HasTimers, !GetAtt TimersTable.Arn, ''], !Ref KmsKey, !Ref OperatorRole]]
          - !Ref AWS::NoValue
  OperatorPolicy: { Value: !Ref OperatorPolicy, Description: "Lets the operator's tool replay and erase events, and fire and cancel timers." }
