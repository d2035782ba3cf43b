AWSTemplateFormatVersion: '2010-09-09'
Description: oncebox - the tables that the consumers, the relay and the sweeper of a stack share. They outlive the stack.
# They also outlive the rollback of their creation: functions can have committed rows by then, and DynamoDB would refuse the deletion.

Parameters:
  KmsKey:
    Type: String
    Description: The ARN of your own key for the tables. Give outbox.yaml the same one, so that functions can use it.
    Default: ''
    AllowedPattern: '|arn:[^:]+:kms:.+:key/.+'
    ConstraintDescription: must be the ARN of a key, not its id or an alias, because permissions name it
  OperatorRole:
    Type: String
    Description: The name of the role that gets OperatorPolicy.
    Default: ''
    AllowedPattern: '[\w+=.@-]*'
    ConstraintDescription: must be the name of a role, not its ARN
  DeletionProtection:
    Type: String
    Description: Whether DynamoDB refuses to delete the tables.
    Default: 'true'
    AllowedValues: ['true', 'false']

Conditions:
  HasKey: !Not [!Equals [!Ref KmsKey, '']]
  HasOperator: !Not [!Equals [!Ref OperatorRole, '']]

Resources:
  # Remembers the events that were applied.
  InboxTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      DeletionProtectionEnabled: !Ref DeletionProtection
      BillingMode: PAY_PER_REQUEST
      PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true }
      SSESpecification: !If [HasKey, { SSEEnabled: true, SSEType: KMS, KMSMasterKeyId: !Ref KmsKey }, !Ref AWS::NoValue]
      AttributeDefinitions: [{ AttributeName: pk, AttributeType: S }]
      KeySchema: [{ AttributeName: pk, KeyType: HASH }]
      TimeToLiveSpecification: { AttributeName: expires_at, Enabled: true }
  # Messages that need a person, so they do not expire.
  QuarantineTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      DeletionProtectionEnabled: !Ref DeletionProtection
      BillingMode: PAY_PER_REQUEST
      PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true }
      SSESpecification: !If [HasKey, { SSEEnabled: true, SSEType: KMS, KMSMasterKeyId: !Ref KmsKey }, !Ref AWS::NoValue]
      AttributeDefinitions:
        - { AttributeName: pk, AttributeType: S }
        - { AttributeName: sk, AttributeType: S }
        - { AttributeName: owner, AttributeType: S }
        - { AttributeName: last_failed_at, AttributeType: N }
      KeySchema: [{ AttributeName: pk, KeyType: HASH }, { AttributeName: sk, KeyType: RANGE }]
      GlobalSecondaryIndexes:
        - IndexName: by_owner
          KeySchema: [{ AttributeName: owner, KeyType: HASH }, { AttributeName: last_failed_at, KeyType: RANGE }]
          Projection: { ProjectionType: ALL }
  # Calls that may have been made but whose effect is not committed, so they do not expire.
  PendingCallsTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      DeletionProtectionEnabled: !Ref DeletionProtection
      BillingMode: PAY_PER_REQUEST
      PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true }
      SSESpecification: !If [HasKey, { SSEEnabled: true, SSEType: KMS, KMSMasterKeyId: !Ref KmsKey }, !Ref AWS::NoValue]
      AttributeDefinitions: [{ AttributeName: pk, AttributeType: S }]
      KeySchema: [{ AttributeName: pk, KeyType: HASH }]

  OperatorPolicy:
    Type: AWS::IAM::ManagedPolicy
    Properties:
      Roles: !If [HasOperator, [!Ref OperatorRole], !Ref AWS::NoValue]
      PolicyDocument:
        Version: '2012-10-17'
        Statement:
          - Effect: Allow
            Action: [dynamodb:PutItem, dynamodb:UpdateItem, dynamodb:DeleteItem]
            Resource: [!GetAtt QuarantineTable.Arn, !GetAtt PendingCallsTable.Arn]
          - !If [HasKey, { Effect: Allow, Action: kms:Decrypt, Resource: !Ref KmsKey }, !Ref AWS::NoValue]

Outputs:
  InboxTable: { Value: !Ref InboxTable, Description: For INBOX_TABLE. }
  QuarantineTable: { Value: !Ref QuarantineTable, Description: For QUARANTINE_TABLE. }
  PendingCallsTable: { Value: !Ref PendingCallsTable, Description: For PENDING_CALLS_TABLE. }
  Arns: { Value: !Sub '${InboxTable.Arn},${QuarantineTable.Arn}', Description: For the parameter Tables of a consumer. }
  OperatorPolicy: { Value: !Ref OperatorPolicy, Description: Lets the operator's tool resolve quarantined messages. }
