# The starter's template of version 0.1.0, which passes each parameter alone. Tests give it the current nested applications,
# so it has the parameters and permissions that those require.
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
        MAX_RECEIVE_COUNT: '1000'

Resources:
  # ---------------------------------------------------------------- a producer
  PlaceOrderFunction:
    Type: AWS::Serverless::Function
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: place-order } }
    Properties:
      FunctionName: !Sub '${AWS::StackName}-place-order'
      Timeout: 30
      Environment:
        Variables:
          ORDERS_TABLE: !Ref OrdersTable
          OUTBOX_TABLE: !GetAtt Outbox.Outputs.Table
          ROUTES: !GetAtt Outbox.Outputs.Routes
          EVENT_SOURCE: place-order
      Policies:
        - Statement:
            - { Effect: Allow, Action: dynamodb:PutItem, Resource: !GetAtt OrdersTable.Arn }
            - Effect: Allow
              Action: dynamodb:PutItem
              Resource: !GetAtt Outbox.Outputs.TableArn
              Condition: { 'ForAllValues:StringLike': { 'dynamodb:LeadingKeys': ['Order#*'] } }
  PlaceOrderLogs:
    Type: AWS::Logs::LogGroup
    Properties: { LogGroupName: !Sub '/aws/lambda/${PlaceOrderFunction}', RetentionInDays: 30 }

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
        Name: charge-order
        EventTypes: OrderPlaced
        Function: !Ref ChargeOrderFunction
        Role: !Ref ChargeOrderFunctionRole
        Topic: !GetAtt Outbox.Outputs.Topic
        Tables: !GetAtt Tables.Outputs.Arns
        Stack: !Ref AWS::StackName
        AlarmTopic: !Ref AlarmTopic
        Senders: !Ref OperatorRoleArn

  # ---------------------------------------------------------------- your tables
  OrdersTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: RetainExceptOnCreate
    UpdateReplacePolicy: Retain
    Properties:
      BillingMode: PAY_PER_REQUEST
      PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true }
      AttributeDefinitions: [{ AttributeName: order_id, AttributeType: S }]
      KeySchema: [{ AttributeName: order_id, KeyType: HASH }]
  AccountsTable:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: RetainExceptOnCreate
    UpdateReplacePolicy: Retain
    Properties:
      BillingMode: PAY_PER_REQUEST
      PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true }
      AttributeDefinitions: [{ AttributeName: account_id, AttributeType: S }]
      KeySchema: [{ AttributeName: account_id, KeyType: HASH }]

  # ---------------------------------------------------------------- once per stack
  Tables:
    Type: AWS::Serverless::Application
    Properties:
      Location: oncebox/tables.yaml
  Outbox:
    Type: AWS::Serverless::Application
    Properties:
      Location: oncebox/outbox.yaml
      Parameters:
        Architecture: !Ref Architecture
        QuarantineTable: !GetAtt Tables.Outputs.QuarantineTable
        Stack: !Ref AWS::StackName
        AlarmTopic: !Ref AlarmTopic
        Senders: !Ref OperatorRoleArn
        KeepDays: 0
        Publishing: separate
  Publishing:
    Type: AWS::Serverless::Application
    Properties:
      Location: oncebox/publishing.yaml
      Parameters:
        Publishers: !GetAtt Outbox.Outputs.Publishers
  AlarmTopic: { Type: AWS::SNS::Topic }

Outputs:
  AlarmTopic: { Value: !Ref AlarmTopic, Description: Subscribe your mail address to this topic. }
  ChargeOrderFunction: { Value: !Ref ChargeOrderFunction, Description: The name that cargo lambda deploy needs. }
