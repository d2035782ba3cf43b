AWSTemplateFormatVersion: '2010-09-09'
Description: oncebox - makes a function a consumer, with its queues, subscription, permissions, log group and alarms.

Parameters:
  Name:
    Type: String
    Description: >-
      The consumer's name, as in the code and in CONSUMER_NAME. The function can write only inbox rows with this name.
      It is permanent, because a new name applies redelivered and replayed events again.
    AllowedPattern: '[^#*?$]+'
    ConstraintDescription: 'must not be empty or contain #, *, ? or $'
  EventTypes:
    Type: CommaDelimitedList
    Description: >-
      A filter for another service's topic, such as "OrderPlaced, OrderShipped". The default is every type.
      Add a type 15 minutes before its first event, because SNS drops the events that the old filter refuses.
    Default: ''
  FilterPolicy:
    Type: String
    Description: The whole filter policy of the subscription as JSON text, instead of EventTypes.
    Default: ''
    AllowedPattern: '|\s*\{[\s\S]*\}\s*'
    ConstraintDescription: must be a JSON object in quotes
  FilterPolicyScope: { Type: String, Default: MessageAttributes, AllowedValues: [MessageAttributes, MessageBody] }
  Function: { Type: String, Description: The name of the function. }
  Alias:
    Type: String
    Description: The ARN of the alias that reads the queue instead of the function itself, such as !Ref MyFunction.Alias.
    Default: ''
    AllowedPattern: '|arn:[^:]+:lambda:.+'
    ConstraintDescription: must be the ARN of the alias, not its name, so that this application waits for it
  Role: { Type: String, Description: The name of the function's role. SAM calls the role of MyFunction MyFunctionRole. }
  Shared:
    Type: CommaDelimitedList
    Description: The output Shared of outbox.yaml. Without it, Topic, Tables, Stack and AlarmTopic are required.
    Default: ',,,,,,none'
  Topic:
    Type: String
    Description: The ARN of the topic with the events, or none if only other senders send them. A FIFO topic gets a FIFO queue.
    Default: ''
  Tables: { Type: CommaDelimitedList, Default: '', Description: The ARNs of the inbox table and the quarantine table. }
  Stack: { Type: String, Default: '', Description: The name of the parent stack. It must also be the function's METRICS_NAMESPACE. }
  AlarmTopic: { Type: String, Default: '', Description: The ARN of the topic that alarms notify. }
  Senders:
    Type: CommaDelimitedList
    Description: The ARNs of the roles that can send to the queue, besides the topic and the Senders of outbox.yaml.
    Default: none
  # A rule or a bucket names the queue, so give it a fixed name and write its ARN with !Sub. !GetAtt would close a cycle.
  SenderRules:
    Type: CommaDelimitedList
    Description: The ARNs of the EventBridge rules that can send to the outputs QueueArn and DlqArn.
    Default: ''
    AllowedPattern: '|\s*arn:[^:]+:events:[^:]+:[0-9]+:rule/.+'
    ConstraintDescription: must be ARNs of rules, which end with rule/BUS/NAME, or with rule/NAME on the default bus
  SenderBuckets:
    Type: CommaDelimitedList
    Description: The ARNs of this account's buckets that can send notifications to the output QueueArn.
    Default: ''
    AllowedPattern: '|\s*arn:[^:]+:s3:::[^/]+'
    ConstraintDescription: must be ARNs of buckets, not their names
  SenderTopics:
    Type: CommaDelimitedList
    Description: The ARNs of other topics that can send to the outputs QueueArn and DlqArn. You write their subscriptions.
    Default: ''
    AllowedPattern: '|\s*arn:[^:]+:sns:.+'
    ConstraintDescription: must be ARNs of topics, not their names
  SenderQueues:
    Type: CommaDelimitedList
    Description: The ARNs of up to 10 queues that can have this consumer's queue as their dead-letter queue.
    Default: ''
    AllowedPattern: '|\s*arn:[^:]+:sqs:.+'
    ConstraintDescription: must be ARNs of queues, not their names or URLs
  QueueName:
    Type: String
    Description: A fixed name for the queue, so that Routes of outbox.yaml can name it. Setting or changing it later replaces the queue.
    Default: ''
    AllowedPattern: '[\w-]{0,80}'
    ConstraintDescription: must be at most 80 letters, digits, - and _
  FifoQueueName:
    Type: String
    Description: A name for the FIFO queues, without .fifo, if the generated one is too long. Setting or changing it later replaces them.
    Default: ''
    AllowedPattern: '[\w-]{0,71}'
    ConstraintDescription: must be at most 71 letters, digits, - and _, because the dead-letter queue adds -dlq.fifo
  Emits:
    Type: CommaDelimitedList
    Description: The aggregate types of the events that handlers emit or schedule, such as "Order, Shipment". It needs Shared.
    Default: ''
  PendingCallsTable: { Type: String, Default: '', Description: 'The name of this table, if the consumer calls a provider.' }
  VisibilityTimeout:
    Type: Number
    Description: At least 6 times the function's timeout, plus BatchingWindow. Messages are otherwise delivered again while they are processed.
    Default: 30
    MinValue: 6
    # With more, the queue can delete a message before its last delivery.
    MaxValue: 1200
  DelaySeconds:
    Type: Number
    Description: How long every message waits in the queue before its first delivery.
    Default: 0
    MinValue: 0
    MaxValue: 900
  BatchSize:
    Type: Number
    Description: The most messages in one invocation. More than 10 need a BatchingWindow. A FIFO queue always has 10, and no window.
    Default: 10
    MinValue: 1
    MaxValue: 100
  BatchingWindow: { Type: Number, Default: 0, MinValue: 0, MaxValue: 300, Description: The seconds that Lambda waits to fill a batch. }
  MaximumConcurrency:
    Type: Number
    Description: How many invocations run at the same time. Further messages wait in the queue.
    Default: 20
    MinValue: 2
    MaxValue: 1000
  KmsKey:
    Type: String
    Description: The ARN of a key for the queues, instead of that of outbox.yaml. Its policy must allow each service that sends.
    Default: ''
    AllowedPattern: '|arn:[^:]+:kms:.+:key/.+'
    ConstraintDescription: must be the ARN of a key, not its id or an alias, because permissions name it
  OperatorRole:
    Type: String
    Description: The name of the role that can operate this consumer, instead of that of outbox.yaml, or none.
    Default: ''
    AllowedPattern: '[\w+=.@-]*'
    ConstraintDescription: must be the name of a role, not its ARN
  LogRetentionDays: { Type: Number, Default: 30 }
  LogGroup:
    Type: String
    Description: Choose existing if the function has run before, or if another application creates its log group.
    Default: create
    AllowedValues: [create, existing]
  MistakesAlarm:
    Type: String
    Description: With Stack, choose existing if outbox.yaml or another consumer creates the alarm on Mistakes for the same Stack.
    Default: create
    AllowedValues: [create, existing]

Rules:
  OneFilter:
    RuleCondition: !Not [!Equals [!Ref FilterPolicy, '']]
    Assertions:
      - Assert: { 'Fn::EachMemberEquals': [!Ref EventTypes, ''] }
        AssertDescription: FilterPolicy replaces EventTypes. List the types in it as event_type.

Conditions:
  CreatesLogGroup: !Equals [!Ref LogGroup, create]
  HasAlias: !Not [!Equals [!Ref Alias, '']]
  HasFilter: !Not [!Equals [!Select [0, !Ref EventTypes], '']]
  HasFilterPolicy: !Not [!Equals [!Ref FilterPolicy, '']]
  ListsTypes: !Or
    - !Condition HasFilter
    # The spaces and line breaks of the policy are removed first.
    - !Not
      - !Equals
        - !Select
          - 1
          - !Split
            - '"event_type":["'
            - !Join ['', !Split [' ', !Join ['', !Split ["\n", !Join ['', [!Ref FilterPolicy, '"event_type":["']]]]]]
        - ''
  AdmitsRules: !Not [!Equals [!Select [0, !Ref SenderRules], '']]
  RuleNamesBus: !Not [!Equals [!Select [2, !Split ['/', !Join ['', [!Select [0, !Ref SenderRules], '//']]]], '']]
  AdmitsBuckets: !Not [!Equals [!Select [0, !Ref SenderBuckets], '']]
  AdmitsTopics: !Not [!Equals [!Select [0, !Ref SenderTopics], '']]
  AdmitsQueues: !Not [!Equals [!Select [0, !Ref SenderQueues], '']]
  MakesCalls: !Not [!Equals [!Ref PendingCallsTable, '']]
  EmitsEvents: !Not [!Equals [!Select [0, !Ref Emits], '']]
  HasTopic: !Not [!Equals [!Ref Topic, none]]
  NamesQueue: !Not [!Equals [!Ref QueueName, '']]
  NamesFifoQueue: !Not [!Equals [!Ref FifoQueueName, '']]
  IsDelayed: !Not [!Equals [!Ref DelaySeconds, 0]]
  # outbox.yaml lists the fields of Shared. A parameter that is set replaces its field.
  IsShared: !Equals [!Select [0, !Ref Shared], oncebox]
  SharesTopic: !And [!Condition IsShared, !Equals [!Ref Topic, '']]
  # The only dot in the ARN of a topic is that of .fifo.
  IsFifo: !Or
    - !Equals [!Select [1, !Split ['.', !Join ['', [!Ref Topic, '.']]]], fifo]
    - !And
      - !Condition SharesTopic
      - !Equals [!Select [1, !Split ['.', !Join ['', [!Select [1, !Split [',', !Join ['', [!Join [',', !Ref Shared], ',']]]], '.']]]], fifo]
  HasStandardTopic: !And [!Condition HasTopic, !Not [!Condition IsFifo]]
  SharesTables: !And [!Condition IsShared, !Equals [!Select [0, !Ref Tables], '']]
  SharesStack: !And [!Condition IsShared, !Equals [!Ref Stack, '']]
  WatchesMistakes: !And [!Not [!Condition SharesStack], !Equals [!Ref MistakesAlarm, create]]
  SharesAlarmTopic: !And [!Condition IsShared, !Equals [!Ref AlarmTopic, '']]
  # Commas are added before a field is selected, because Shared can end after the senders. In a change set, it has only one field.
  HasTimers: !Not [!Equals [!Select [7, !Split [',', !Join ['', [!Join [',', !Ref Shared], ',,,,,,,,,']]]], '']]
  SchedulesEvents: !And [!Condition EmitsEvents, !Condition HasTimers]
  SharesKey: !Not [!Equals [!Select [8, !Split [',', !Join ['', [!Join [',', !Ref Shared], ',,,,,,,,,']]]], '']]
  HasOwnKey: !Not [!Equals [!Ref KmsKey, '']]
  HasKey: !Or [!Condition HasOwnKey, !Condition SharesKey]
  WatchesTopic: !And [!Condition HasKey, !Condition HasTopic, !Not [!Equals [!Ref Topic, '']]]
  SharesOperator: !And
    - !Equals [!Ref OperatorRole, '']
    - !Not [!Equals [!Select [9, !Split [',', !Join ['', [!Join [',', !Ref Shared], ',,,,,,,,,']]]], '']]
  HasOperator: !Or [!Condition SharesOperator, !Not [!Or [!Equals [!Ref OperatorRole, ''], !Equals [!Ref OperatorRole, none]]]]

Resources:
  # Both queues outlive the stack, because they can hold the only copy of an event.
  Queue:
    Type: AWS::SQS::Queue
    DeletionPolicy: RetainExceptOnCreate
    UpdateReplacePolicy: Retain
    Properties:
      QueueName: !If [NamesQueue, !Ref QueueName, !Ref AWS::NoValue]
      VisibilityTimeout: !Ref VisibilityTimeout
      DelaySeconds: !Ref DelaySeconds
      # 14 days and 1000 deliveries are the limits of SQS. The consumer gives up earlier, after 48 hours.
      MessageRetentionPeriod: 1209600
      RedrivePolicy: { deadLetterTargetArn: !GetAtt Dlq.Arn, maxReceiveCount: 1000 }
      # SQS itself moves another queue's dead letters, so the Deny of QueuePolicy does not stop them.
      RedriveAllowPolicy: !If [AdmitsQueues, { redrivePermission: byQueue, sourceQueueArns: !Ref SenderQueues }, { redrivePermission: denyAll }]
      MaximumMessageSize: 1048576
      SqsManagedSseEnabled: !If [HasKey, false, true]
      KmsMasterKeyId: !If [HasOwnKey, !Ref KmsKey, !If [SharesKey, !Select [8, !Ref Shared], !Ref AWS::NoValue]]
  Dlq:
    Type: AWS::SQS::Queue
    DeletionPolicy: RetainExceptOnCreate
    UpdateReplacePolicy: Retain
    Properties:
      MessageRetentionPeriod: 1209600
      MaximumMessageSize: 1048576
      SqsManagedSseEnabled: !If [HasKey, false, true]
      KmsMasterKeyId: !If [HasOwnKey, !Ref KmsKey, !If [SharesKey, !Select [8, !Ref Shared], !Ref AWS::NoValue]]
  Subscription:
    Type: AWS::SNS::Subscription
    Condition: HasStandardTopic
    DependsOn: QueuePolicy
    Properties:
      TopicArn: !If [SharesTopic, !Select [1, !Ref Shared], !Ref Topic]
      Protocol: sqs
      Endpoint: !GetAtt Queue.Arn
      RawMessageDelivery: true
      FilterPolicy: !If [HasFilterPolicy, !Ref FilterPolicy, !If [HasFilter, { event_type: !Ref EventTypes }, !Ref AWS::NoValue]]
      # CloudFormation fails an update that removes this property.
      FilterPolicyScope: !If [HasFilterPolicy, !Ref FilterPolicyScope, MessageAttributes]
      # Without this, SNS drops messages that it cannot deliver.
      RedrivePolicy: { deadLetterTargetArn: !GetAtt Dlq.Arn }
  Mapping:
    Type: AWS::Lambda::EventSourceMapping
    DependsOn: Policy
    Properties:
      FunctionName: !If [HasAlias, !Ref Alias, !Ref Function]
      EventSourceArn: !GetAtt Queue.Arn
      BatchSize: !Ref BatchSize
      MaximumBatchingWindowInSeconds: !Ref BatchingWindow
      # Without this, Lambda deletes the messages that the consumer reports as failed, and they are lost.
      FunctionResponseTypes: [ReportBatchItemFailures]
      # Without this, a full queue can use up the concurrency of all functions in the account.
      ScalingConfig: { MaximumConcurrency: !Ref MaximumConcurrency }
  Logs:
    Type: AWS::Logs::LogGroup
    Condition: CreatesLogGroup
    Properties: { LogGroupName: !Sub '/aws/lambda/${Function}', RetentionInDays: !Ref LogRetentionDays }

  # ---------------------------------------------------------------- with a FIFO topic
  # The function still reads the standard queue. That has the messages from before the switch, and those of senders that keep no order.
  # These queues also outlive a rollback, because they can get events before the update fails.
  FifoQueue:
    Type: AWS::SQS::Queue
    Condition: IsFifo
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      QueueName: !If [NamesFifoQueue, !Sub '${FifoQueueName}.fifo', !Ref AWS::NoValue]
      FifoQueue: true
      DeduplicationScope: messageGroup
      FifoThroughputLimit: perMessageGroupId
      VisibilityTimeout: !Ref VisibilityTimeout
      DelaySeconds: !Ref DelaySeconds
      MessageRetentionPeriod: 1209600
      RedrivePolicy: { deadLetterTargetArn: !GetAtt FifoDlq.Arn, maxReceiveCount: 1000 }
      RedriveAllowPolicy: !If [AdmitsQueues, { redrivePermission: byQueue, sourceQueueArns: !Ref SenderQueues }, { redrivePermission: denyAll }]
      MaximumMessageSize: 1048576
      SqsManagedSseEnabled: !If [HasKey, false, true]
      KmsMasterKeyId: !If [HasOwnKey, !Ref KmsKey, !If [SharesKey, !Select [8, !Ref Shared], !Ref AWS::NoValue]]
  FifoDlq:
    Type: AWS::SQS::Queue
    Condition: IsFifo
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      QueueName: !If [NamesFifoQueue, !Sub '${FifoQueueName}-dlq.fifo', !Ref AWS::NoValue]
      FifoQueue: true
      DeduplicationScope: messageGroup
      FifoThroughputLimit: perMessageGroupId
      MessageRetentionPeriod: 1209600
      MaximumMessageSize: 1048576
      SqsManagedSseEnabled: !If [HasKey, false, true]
      KmsMasterKeyId: !If [HasOwnKey, !Ref KmsKey, !If [SharesKey, !Select [8, !Ref Shared], !Ref AWS::NoValue]]
  FifoSubscription:
    Type: AWS::SNS::Subscription
    Condition: IsFifo
    DependsOn: FifoQueuePolicy
    Properties:
      TopicArn: !If [SharesTopic, !Select [1, !Ref Shared], !Ref Topic]
      Protocol: sqs
      Endpoint: !GetAtt FifoQueue.Arn
      RawMessageDelivery: true
      FilterPolicy: !If [HasFilterPolicy, !Ref FilterPolicy, !If [HasFilter, { event_type: !Ref EventTypes }, !Ref AWS::NoValue]]
      FilterPolicyScope: !If [HasFilterPolicy, !Ref FilterPolicyScope, MessageAttributes]
      RedrivePolicy: { deadLetterTargetArn: !GetAtt FifoDlq.Arn }
  FifoMapping:
    Type: AWS::Lambda::EventSourceMapping
    Condition: IsFifo
    DependsOn: Policy
    Properties:
      FunctionName: !If [HasAlias, !Ref Alias, !Ref Function]
      EventSourceArn: !GetAtt FifoQueue.Arn
      # The consumer sorts events that were swapped only within a batch.
      BatchSize: 10
      FunctionResponseTypes: [ReportBatchItemFailures]
      ScalingConfig: { MaximumConcurrency: !Ref MaximumConcurrency }
  FifoQueuePolicy:
    Type: AWS::SQS::QueuePolicy
    Condition: IsFifo
    Properties:
      Queues: [!Ref FifoQueue, !Ref FifoDlq]
      PolicyDocument:
        Version: '2012-10-17'
        Statement:
          - Effect: Allow
            Principal: { Service: sns.amazonaws.com }
            Action: sqs:SendMessage
            Resource: '*'
            Condition: { ArnEquals: { 'aws:SourceArn': !If [SharesTopic, !Select [1, !Ref Shared], !Ref Topic] } }
          - Effect: Deny
            Principal: '*'
            Action: sqs:SendMessage
            Resource: '*'
            Condition:
              StringNotLike:
                'aws:PrincipalArn': !Split
                  - '|'
                  - !Join ['|', [!Join ['|', !Ref Senders], !Select [6, !Split [',', !Join ['', [!Join [',', !Ref Shared], ',,,,,,,,,']]]]]]
              BoolIfExists: { 'aws:PrincipalIsAWSService': 'false' }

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
            Resource: !If [IsFifo, [!GetAtt Queue.Arn, !GetAtt FifoQueue.Arn], !GetAtt Queue.Arn]
          - Effect: Allow
            Action: [dynamodb:GetItem, dynamodb:BatchGetItem, dynamodb:PutItem, dynamodb:UpdateItem, dynamodb:ConditionCheckItem]
            Resource: !If [SharesTables, !Split ['|', !Select [3, !Ref Shared]], !Ref Tables]
            Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': [!Sub '${Name}#*'] } }
          - !If
            - MakesCalls
            - Effect: Allow
              Action: [dynamodb:GetItem, dynamodb:BatchGetItem, dynamodb:PutItem, dynamodb:UpdateItem, dynamodb:ConditionCheckItem, dynamodb:DeleteItem]
              Resource: !Sub 'arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${PendingCallsTable}'
              Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': [!Sub '${Name}#*'] } }
            - !Ref AWS::NoValue
          - !If
            - EmitsEvents
            - Effect: Allow
              Action: dynamodb:PutItem
              Resource: !Select [2, !Split [',', !Join ['', [!Join [',', !Ref Shared], ',,,,,,,,,']]]]
              Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': !Split [',', !Join ['', [!Join ['#*,', !Ref Emits], '#*']]] } }
            - !Ref AWS::NoValue
          # A consumer drops the event of a cancelled timer, and otherwise claims it with a mark.
          - !If
            - HasTimers
            - { Effect: Allow, Action: [dynamodb:GetItem, dynamodb:ConditionCheckItem], Resource: !Select [7, !Ref Shared] }
            - !Ref AWS::NoValue
          # One transaction can put a mark and a timer, so one statement allows both.
          - !If
            - HasTimers
            - Effect: Allow
              Action: dynamodb:PutItem
              Resource: !Select [7, !Ref Shared]
              Condition:
                'ForAllValues:StringLike':
                  'dynamodb:LeadingKeys': !If [EmitsEvents, !Split [',', !Join ['', ['#claim#*,', !Join ['#*,', !Ref Emits], '#*']]], ['#claim#*']]
            - !Ref AWS::NoValue
          - !If
            - SchedulesEvents
            - Effect: Allow
              Action: [dynamodb:PutItem, dynamodb:DeleteItem]
              Resource: !Select [7, !Ref Shared]
              Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': !Split [',', !Join ['', [!Join ['#*,', !Ref Emits], '#*']]] } }
            - !Ref AWS::NoValue
          - !If [SharesKey, { Effect: Allow, Action: kms:Decrypt, Resource: !Select [8, !Ref Shared] }, !Ref AWS::NoValue]
          - !If [HasOwnKey, { Effect: Allow, Action: kms:Decrypt, Resource: !Ref KmsKey }, !Ref AWS::NoValue]
          # The log has the metrics. The reference also makes the mapping wait for the group, which the first invocation would create.
          - Effect: Allow
            Action: [logs:CreateLogStream, logs:PutLogEvents]
            Resource: !If
              - CreatesLogGroup
              - !GetAtt Logs.Arn
              - !Sub 'arn:${AWS::Partition}:logs:${AWS::Region}:${AWS::AccountId}:log-group:/aws/lambda/${Function}:*'
  QueuePolicy:
    Type: AWS::SQS::QueuePolicy
    Properties:
      Queues: [!Ref Queue, !Ref Dlq]
      PolicyDocument:
        Version: '2012-10-17'
        Statement:
          - !If
            - HasTopic
            - Effect: Allow
              Principal: { Service: sns.amazonaws.com }
              Action: sqs:SendMessage
              Resource: '*'
              # Without .fifo, so that the standard topic can still deliver during a switch to FIFO and during its rollback.
              Condition: { ArnEquals: { 'aws:SourceArn': !Select [0, !Split ['.', !If [SharesTopic, !Select [1, !Ref Shared], !Ref Topic]]] } }
            # A sender still needs the permission in its own role. This tells `oncebox doctor` that no subscription is missing.
            - { Effect: Allow, Principal: { AWS: !Ref AWS::AccountId }, Action: sqs:SendMessage, Resource: '*' }
          - !If
            - AdmitsRules
            - Effect: Allow
              Principal: { Service: events.amazonaws.com }
              Action: sqs:SendMessage
              Resource: '*'
              Condition: { ArnEquals: { 'aws:SourceArn': !Ref SenderRules } }
            - !Ref AWS::NoValue
          - !If
            - AdmitsBuckets
            - Effect: Allow
              Principal: { Service: s3.amazonaws.com }
              Action: sqs:SendMessage
              Resource: !GetAtt Queue.Arn
              # The ARN of a bucket has no account, and anybody can take the name of a deleted one.
              Condition: { ArnEquals: { 'aws:SourceArn': !Ref SenderBuckets }, StringEquals: { 'aws:SourceAccount': !Ref AWS::AccountId } }
            - !Ref AWS::NoValue
          - !If
            - AdmitsTopics
            - Effect: Allow
              Principal: { Service: sns.amazonaws.com }
              Action: sqs:SendMessage
              Resource: '*'
              Condition: { ArnEquals: { 'aws:SourceArn': !Ref SenderTopics } }
            - !Ref AWS::NoValue
          # A forged event would be applied like any other. The topic sends as an AWS service, which has no principal ARN.
          - Effect: Deny
            Principal: '*'
            Action: sqs:SendMessage
            Resource: '*'
            Condition:
              StringNotLike:
                'aws:PrincipalArn': !Split
                  - '|'
                  - !Join ['|', [!Join ['|', !Ref Senders], !Select [6, !Split [',', !Join ['', [!Join [',', !Ref Shared], ',,,,,,,,,']]]]]]
              BoolIfExists: { 'aws:PrincipalIsAWSService': 'false' }
  OperatorPolicy:
    Type: AWS::IAM::ManagedPolicy
    Properties:
      PolicyDocument:
        Version: '2012-10-17'
        Statement:
          - { Effect: Allow, Action: sqs:SendMessage, Resource: !If [IsFifo, [!GetAtt Queue.Arn, !GetAtt FifoQueue.Arn], !GetAtt Queue.Arn] }
          - Effect: Allow
            Action: [sqs:StartMessageMoveTask, sqs:ReceiveMessage, sqs:DeleteMessage, sqs:GetQueueAttributes]
            Resource: !If [IsFifo, [!GetAtt Dlq.Arn, !GetAtt FifoDlq.Arn], !GetAtt Dlq.Arn]
          - Effect: Allow
            Action: lambda:UpdateEventSourceMapping
            Resource:
              - !Sub 'arn:${AWS::Partition}:lambda:${AWS::Region}:${AWS::AccountId}:event-source-mapping:${Mapping}'
              - !If
                - IsFifo
                - !Sub 'arn:${AWS::Partition}:lambda:${AWS::Region}:${AWS::AccountId}:event-source-mapping:${FifoMapping}'
                - !Ref AWS::NoValue
          - Effect: Allow
            Action: lambda:InvokeFunction
            Resource:
              - !Sub 'arn:${AWS::Partition}:lambda:${AWS::Region}:${AWS::AccountId}:function:${Function}'
              - !If [HasAlias, !Ref Alias, !Ref AWS::NoValue]
          - !If [HasOwnKey, { Effect: Allow, Action: [kms:Decrypt, kms:GenerateDataKey], Resource: !Ref KmsKey }, !Ref AWS::NoValue]
  # The same as OperatorPolicy. A role has room for more inline policies than managed ones, if they are short.
  OperatorInlinePolicy:
    Type: AWS::IAM::Policy
    Condition: HasOperator
    Properties:
      PolicyName: !GetAtt Dlq.QueueName
      Roles: [!If [SharesOperator, !Select [9, !Ref Shared], !Ref OperatorRole]]
      PolicyDocument:
        Version: '2012-10-17'
        Statement:
          - Effect: Allow
            Action: [sqs:SendMessage, lambda:UpdateEventSourceMapping, lambda:InvokeFunction]
            Resource:
              - !GetAtt Queue.Arn
              - !If [IsFifo, !GetAtt FifoQueue.Arn, !Ref AWS::NoValue]
              - !Sub 'arn:${AWS::Partition}:lambda:${AWS::Region}:${AWS::AccountId}:event-source-mapping:${Mapping}'
              - !If
                - IsFifo
                - !Sub 'arn:${AWS::Partition}:lambda:${AWS::Region}:${AWS::AccountId}:event-source-mapping:${FifoMapping}'
                - !Ref AWS::NoValue
              - !Sub 'arn:${AWS::Partition}:lambda:${AWS::Region}:${AWS::AccountId}:function:${Function}'
              - !If [HasAlias, !Ref Alias, !Ref AWS::NoValue]
          - Effect: Allow
            Action: [sqs:StartMessageMoveTask, sqs:ReceiveMessage, sqs:DeleteMessage, sqs:GetQueueAttributes]
            Resource: !If [IsFifo, [!GetAtt Dlq.Arn, !GetAtt FifoDlq.Arn], !GetAtt Dlq.Arn]
          - !If [HasOwnKey, { Effect: Allow, Action: [kms:Decrypt, kms:GenerateDataKey], Resource: !Ref KmsKey }, !Ref AWS::NoValue]

  # ---------------------------------------------------------------- alarms
  QuarantineAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties: {
      AlarmDescription: !Sub 'A message of ${Name} needs a person. Run: oncebox quarantine list',
      Namespace: !If [SharesStack, !Select [4, !Ref Shared], !Ref Stack], MetricName: Quarantined,
      Dimensions: [{ Name: consumer, Value: !Ref Name }],
      Statistic: Sum, ComparisonOperator: GreaterThanThreshold, Threshold: 0, Period: 300, EvaluationPeriods: 1,
      TreatMissingData: notBreaching, AlarmActions: [!If [SharesAlarmTopic, !Select [5, !Ref Shared], !Ref AlarmTopic]] }
  # It covers every function whose METRICS_NAMESPACE is Stack. For the namespace in Shared, outbox.yaml has this alarm.
  StackMistakesAlarm:
    Type: AWS::CloudWatch::Alarm
    Condition: WatchesMistakes
    Properties: {
      AlarmDescription: 'A function reports a mistake in its code. Run: oncebox status',
      Namespace: !Ref Stack, MetricName: Mistakes,
      Statistic: Sum, ComparisonOperator: GreaterThanThreshold, Threshold: 0, Period: 300, EvaluationPeriods: 1,
      TreatMissingData: notBreaching, AlarmActions: [!If [SharesAlarmTopic, !Select [5, !Ref Shared], !Ref AlarmTopic]] }
  UnhandledAlarm:
    Type: AWS::CloudWatch::Alarm
    Condition: ListsTypes
    Properties: {
      AlarmDescription: !Sub '${Name} acknowledges events without a handler. Add one, or remove the type from its filter.',
      Namespace: !If [SharesStack, !Select [4, !Ref Shared], !Ref Stack], MetricName: Unhandled,
      Dimensions: [{ Name: consumer, Value: !Ref Name }],
      Statistic: Sum, ComparisonOperator: GreaterThanThreshold, Threshold: 0, Period: 300, EvaluationPeriods: 1,
      TreatMissingData: notBreaching, AlarmActions: [!If [SharesAlarmTopic, !Select [5, !Ref Shared], !Ref AlarmTopic]] }
  # The tenth delivery of a failing message is about 15 minutes after the first.
  RetryAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties: {
      AlarmDescription: !Sub '${Name} keeps failing. Run: oncebox status',
      Namespace: !If [SharesStack, !Select [4, !Ref Shared], !Ref Stack], MetricName: Receives,
      Dimensions: [{ Name: consumer, Value: !Ref Name }],
      Statistic: Maximum, ComparisonOperator: GreaterThanThreshold, Threshold: 9, Period: 300, EvaluationPeriods: 6, DatapointsToAlarm: 1,
      TreatMissingData: notBreaching, AlarmActions: [!If [SharesAlarmTopic, !Select [5, !Ref Shared], !Ref AlarmTopic]] }
  # The age of a message can include DelaySeconds.
  DelayAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties: {
      AlarmDescription: !Sub '${Name} is too slow, or does not read its queue. Run: oncebox status',
      Namespace: AWS/SQS, MetricName: ApproximateAgeOfOldestMessage, Dimensions: [{ Name: QueueName, Value: !GetAtt Queue.QueueName }],
      Statistic: Maximum, ComparisonOperator: GreaterThanThreshold, Threshold: !If [IsDelayed, 1800, 900], Period: 300, EvaluationPeriods: 1,
      TreatMissingData: notBreaching, AlarmActions: [!If [SharesAlarmTopic, !Select [5, !Ref Shared], !Ref AlarmTopic]] }
  # SQS delivers nothing while 120,000 messages are in flight, which includes those that wait for a retry.
  InFlightAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties: {
      AlarmDescription: !Sub 'So many messages of ${Name} wait for a retry that SQS will stop delivering. Run: oncebox status',
      Namespace: AWS/SQS, MetricName: ApproximateNumberOfMessagesNotVisible, Dimensions: [{ Name: QueueName, Value: !GetAtt Queue.QueueName }],
      Statistic: Maximum, ComparisonOperator: GreaterThanThreshold, Threshold: 60000, Period: 300, EvaluationPeriods: 1,
      TreatMissingData: notBreaching, AlarmActions: [!If [SharesAlarmTopic, !Select [5, !Ref Shared], !Ref AlarmTopic]] }
  CrashAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties: {
      AlarmDescription: !Sub '${Name} cannot start, or crashes. Its log has the reason.',
      Namespace: AWS/Lambda, MetricName: Errors, Dimensions: [{ Name: FunctionName, Value: !Ref Function }],
      Statistic: Sum, ComparisonOperator: GreaterThanThreshold, Threshold: 0, Period: 300, EvaluationPeriods: 6, DatapointsToAlarm: 2,
      TreatMissingData: notBreaching, AlarmActions: [!If [SharesAlarmTopic, !Select [5, !Ref Shared], !Ref AlarmTopic]] }
  DlqAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties: {
      AlarmDescription: !Sub '${Name} crashes, or cannot write to its quarantine table. Run: oncebox status',
      Namespace: AWS/SQS, MetricName: ApproximateNumberOfMessagesVisible, Dimensions: [{ Name: QueueName, Value: !GetAtt Dlq.QueueName }],
      Statistic: Maximum, ComparisonOperator: GreaterThanThreshold, Threshold: 0, Period: 300, EvaluationPeriods: 1,
      TreatMissingData: notBreaching, AlarmActions: [!If [SharesAlarmTopic, !Select [5, !Ref Shared], !Ref AlarmTopic]] }
  # A key that SNS cannot use blocks both queues, so no other alarm notices it. outbox.yaml watches its own topic.
  DeliveryAlarm:
    Type: AWS::CloudWatch::Alarm
    Condition: WatchesTopic
    Properties: {
      AlarmDescription: 'SNS could not deliver an event, which is lost unless a dead-letter queue has it. Run: oncebox doctor',
      Namespace: AWS/SNS, MetricName: NumberOfNotificationsFailed,
      Dimensions: [{ Name: TopicName, Value: !Select [5, !Split [':', !Join ['', [!Ref Topic, ':::::']]]] }],
      Statistic: Sum, ComparisonOperator: GreaterThanThreshold, Threshold: 0, Period: 300, EvaluationPeriods: 1,
      TreatMissingData: notBreaching, AlarmActions: [!If [SharesAlarmTopic, !Select [5, !Ref Shared], !Ref AlarmTopic]] }
  # A key that lacks a service blocks all its rules or topics, so these watch the first one. Write the alarms of the others yourself.
  SenderRuleAlarm:
    Type: AWS::CloudWatch::Alarm
    Condition: AdmitsRules
    Properties: {
      AlarmDescription: 'EventBridge could not deliver an event, which is lost unless a dead-letter queue has it. Run: oncebox doctor',
      Namespace: AWS/Events, MetricName: FailedInvocations,
      Dimensions: !If [
        RuleNamesBus,
        [{ Name: EventBusName, Value: !Select [1, !Split ['/', !Join ['', [!Select [0, !Ref SenderRules], '//']]]] },
         { Name: RuleName, Value: !Select [2, !Split ['/', !Join ['', [!Select [0, !Ref SenderRules], '//']]]] }],
        [{ Name: RuleName, Value: !Select [1, !Split ['/', !Join ['', [!Select [0, !Ref SenderRules], '//']]]] }]],
      Statistic: Sum, ComparisonOperator: GreaterThanThreshold, Threshold: 0, Period: 300, EvaluationPeriods: 1,
      TreatMissingData: notBreaching, AlarmActions: [!If [SharesAlarmTopic, !Select [5, !Ref Shared], !Ref AlarmTopic]] }
  SenderTopicAlarm:
    Type: AWS::CloudWatch::Alarm
    Condition: AdmitsTopics
    Properties: {
      AlarmDescription: 'SNS could not deliver an event, which is lost unless a dead-letter queue has it. Run: oncebox doctor',
      Namespace: AWS/SNS, MetricName: NumberOfNotificationsFailed,
      Dimensions: [{ Name: TopicName, Value: !Select [5, !Split [':', !Join ['', [!Select [0, !Ref SenderTopics], ':::::']]]] }],
      Statistic: Sum, ComparisonOperator: GreaterThanThreshold, Threshold: 0, Period: 300, EvaluationPeriods: 1,
      TreatMissingData: notBreaching, AlarmActions: [!If [SharesAlarmTopic, !Select [5, !Ref Shared], !Ref AlarmTopic]] }
  # It stays with its queue, and reports the messages that wait there after FIFO is switched off or rolled back.
  FifoDelayAlarm:
    Type: AWS::CloudWatch::Alarm
    Condition: IsFifo
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties: {
      AlarmDescription: !Sub '${Name} is too slow, or does not read its FIFO queue. Run: oncebox status',
      Namespace: AWS/SQS, MetricName: ApproximateAgeOfOldestMessage, Dimensions: [{ Name: QueueName, Value: !GetAtt FifoQueue.QueueName }],
      Statistic: Maximum, ComparisonOperator: GreaterThanThreshold, Threshold: !If [IsDelayed, 1800, 900], Period: 300, EvaluationPeriods: 1,
      TreatMissingData: notBreaching, AlarmActions: [!If [SharesAlarmTopic, !Select [5, !Ref Shared], !Ref AlarmTopic]] }
  FifoInFlightAlarm:
    Type: AWS::CloudWatch::Alarm
    Condition: IsFifo
    Properties: {
      AlarmDescription: !Sub 'So many messages of ${Name} wait for a retry that SQS will stop delivering. Run: oncebox status',
      Namespace: AWS/SQS, MetricName: ApproximateNumberOfMessagesNotVisible,
      Dimensions: [{ Name: QueueName, Value: !GetAtt FifoQueue.QueueName }],
      Statistic: Maximum, ComparisonOperator: GreaterThanThreshold, Threshold: 60000, Period: 300, EvaluationPeriods: 1,
      TreatMissingData: notBreaching, AlarmActions: [!If [SharesAlarmTopic, !Select [5, !Ref Shared], !Ref AlarmTopic]] }
  # It stays with its queue too.
  FifoDlqAlarm:
    Type: AWS::CloudWatch::Alarm
    Condition: IsFifo
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties: {
      AlarmDescription: !Sub '${Name} crashes, or cannot write to its quarantine table. Run: oncebox status',
      Namespace: AWS/SQS, MetricName: ApproximateNumberOfMessagesVisible, Dimensions: [{ Name: QueueName, Value: !GetAtt FifoDlq.QueueName }],
      Statistic: Maximum, ComparisonOperator: GreaterThanThreshold, Threshold: 0, Period: 300, EvaluationPeriods: 1,
      TreatMissingData: notBreaching, AlarmActions: [!If [SharesAlarmTopic, !Select [5, !Ref Shared], !Ref AlarmTopic]] }

Outputs:
  QueueUrl: { Value: !Ref Queue }
  QueueArn: { Value: !GetAtt Queue.Arn, Description: 'The standard queue, also with a FIFO topic.' }
  DlqArn: { Value: !GetAtt Dlq.Arn, Description: For what a rule or another topic cannot deliver. }
  OperatorPolicy: { Value: !Ref OperatorPolicy, Description: "Lets the operator's tool redrive, pause and dry-run this consumer." }
