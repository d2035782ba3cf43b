AWSTemplateFormatVersion: '2010-09-09'
Description: oncebox - makes a function a producer, with its permissions and its log group.

Parameters:
  Emits: { Type: CommaDelimitedList, Description: 'The aggregate types of its events, such as "Order, Shipment". It can write no others.' }
  IdempotentApi:
    Type: String
    Description: >-
      The name in env.router or IdempotentRequest::once, which store idempotency keys. The function can write only inbox rows with this name.
      It is permanent, because a new name commits repeated requests again.
    Default: ''
    AllowedPattern: '[^#*?$]*'
    ConstraintDescription: 'must not contain #, *, ? or $'
  Function: { Type: String, Description: The name of the function. }
  Role: { Type: String, Description: The name of the function's role. SAM calls the role of MyFunction MyFunctionRole. }
  Shared: { Type: CommaDelimitedList, Description: 'The output Shared of outbox.yaml, which lists its fields.' }
  LogRetentionDays: { Type: Number, Default: 30 }
  LogGroup:
    Type: String
    Description: Choose existing if the function has run before, or if another application creates its log group.
    Default: create
    AllowedValues: [create, existing]

Conditions:
  CreatesLogGroup: !Equals [!Ref LogGroup, create]
  IsIdempotent: !Not [!Equals [!Ref IdempotentApi, '']]
  # Commas are added before a field is selected, because Shared can end after the senders. In a change set, it has only one field.
  HasTimers: !Not [!Equals [!Select [7, !Split [',', !Join ['', [!Join [',', !Ref Shared], ',,,,,,,,,']]]], '']]
  HasKey: !Not [!Equals [!Select [8, !Split [',', !Join ['', [!Join [',', !Ref Shared], ',,,,,,,,,']]]], '']]

Resources:
  Policy:
    Type: AWS::IAM::Policy
    Properties:
      # A role can have several of these applications, and each policy of a role needs its own name.
      PolicyName: !Ref AWS::StackName
      Roles: [!Ref Role]
      PolicyDocument:
        Version: '2012-10-17'
        Statement:
          - Effect: Allow
            Action: dynamodb:PutItem
            Resource: !Select [2, !Split [',', !Join ['', [!Join [',', !Ref Shared], ',,,,,,,,,']]]]
            Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': !Split [',', !Join ['', [!Join ['#*,', !Ref Emits], '#*']]] } }
          - !If
            - IsIdempotent
            - Effect: Allow
              Action: dynamodb:PutItem
              Resource: !Select [0, !Split ['|', !Select [3, !Split [',', !Join ['', [!Join [',', !Ref Shared], ',,,,,,,,,']]]]]]
              Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': [!Sub '${IdempotentApi}#*'] } }
            - !Ref AWS::NoValue
          - !If
            - HasTimers
            - Effect: Allow
              Action: [dynamodb:PutItem, dynamodb:DeleteItem]
              Resource: !Select [7, !Ref Shared]
              Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': !Split [',', !Join ['', [!Join ['#*,', !Ref Emits], '#*']]] } }
            - !Ref AWS::NoValue
          - !If [HasKey, { Effect: Allow, Action: kms:Decrypt, Resource: !Select [8, !Ref Shared] }, !Ref AWS::NoValue]
          # The log has the metrics.
          - Effect: Allow
            Action: [logs:CreateLogStream, logs:PutLogEvents]
            Resource: !Sub 'arn:${AWS::Partition}:logs:${AWS::Region}:${AWS::AccountId}:log-group:/aws/lambda/${Function}:*'
  # Deny logs:CreateLogGroup in the function's own policies. A log line can otherwise create this group just before CloudFormation
  # creates it, or just after it was deleted, and a deployment then fails.
  Logs:
    Type: AWS::Logs::LogGroup
    Condition: CreatesLogGroup
    Properties: { LogGroupName: !Sub '/aws/lambda/${Function}', RetentionInDays: !Ref LogRetentionDays }
