# The system of main.tf with the nested applications. It is only read, never deployed.
Resources:
  Tables:
    Type: AWS::CloudFormation::Stack
    Properties:
      TemplateURL: ../../../../templates/starter/oncebox/tables.yaml
      Parameters:
        KmsKey: ''
  Outbox:
    Type: AWS::CloudFormation::Stack
    Properties:
      TemplateURL: ../../../../templates/starter/oncebox/outbox.yaml
      Parameters:
        Stack: shop
        Architecture: arm64
        InboxTable: !GetAtt Tables.Outputs.InboxTable
        QuarantineTable: !GetAtt Tables.Outputs.QuarantineTable
        AlarmTopic: !Ref AlarmTopic
        Senders: arn:aws:iam::000000000000:role/operator
        SubscriberAccounts: '111122223333'
        KeepDays: 7
        KmsKey: ''
        Timers: 'true'
        Fifo: 'false'
        Publishing: separate
        Routes: |
          {
            "*": ["OWN_TOPIC"],
            "Invoice": ["OWN_TOPIC", {"to": "https://sqs.us-east-1.amazonaws.com/000000000000/archive", "fair": true}],
            "Parcel": ["arn:aws:events:us-east-1:000000000000:event-bus/partners"],
            "Parcel/ParcelLost": ["OWN_TOPIC", {"to": "arn:aws:sns:us-east-1:000000000000:claims", "max_bytes": 65536}]
          }
        RouteTopics: arn:aws:sns:us-east-1:000000000000:claims
        RouteQueues: arn:aws:sqs:us-east-1:000000000000:archive
        RouteBuses: arn:aws:events:us-east-1:000000000000:event-bus/partners
  Publishing:
    Type: AWS::CloudFormation::Stack
    DependsOn: [Billing, Shipping]
    Properties:
      TemplateURL: ../../../../templates/starter/oncebox/publishing.yaml
      Parameters:
        Publishers: !GetAtt Outbox.Outputs.Publishers
  AlarmTopic: { Type: AWS::SNS::Topic }

  CheckoutFunction:
    Type: AWS::Lambda::Function
    Properties: { Role: !GetAtt CheckoutRole.Arn, Timeout: 30, Runtime: provided.al2023, Handler: bootstrap, Code: . }
  CheckoutRole: { Type: AWS::IAM::Role, Properties: { AssumeRolePolicyDocument: {} } }
  Checkout:
    Type: AWS::CloudFormation::Stack
    Properties:
      TemplateURL: ../../../../templates/starter/oncebox/producer.yaml
      Parameters:
        Function: !Ref CheckoutFunction
        Role: !Ref CheckoutRole
        Shared: !GetAtt Outbox.Outputs.Shared
        Emits: Order
        IdempotentApi: checkout

  BillingFunction:
    Type: AWS::Lambda::Function
    Properties: { Role: !GetAtt BillingRole.Arn, Timeout: 30, Runtime: provided.al2023, Handler: bootstrap, Code: . }
  BillingRole: { Type: AWS::IAM::Role, Properties: { AssumeRolePolicyDocument: {} } }
  Billing:
    Type: AWS::CloudFormation::Stack
    Properties:
      TemplateURL: ../../../../templates/starter/oncebox/consumer.yaml
      Parameters:
        Name: billing
        Function: !Ref BillingFunction
        Role: !Ref BillingRole
        Shared: !GetAtt Outbox.Outputs.Shared
        Emits: Invoice
        EventTypes: OrderPlaced, ParcelLost
        PendingCallsTable: !GetAtt Tables.Outputs.PendingCallsTable
        VisibilityTimeout: 180

  ShippingFunction:
    Type: AWS::Lambda::Function
    Properties: { Role: !GetAtt ShippingRole.Arn, Timeout: 5, Runtime: provided.al2023, Handler: bootstrap, Code: . }
  ShippingRole: { Type: AWS::IAM::Role, Properties: { AssumeRolePolicyDocument: {} } }
  Shipping:
    Type: AWS::CloudFormation::Stack
    Properties:
      TemplateURL: ../../../../templates/starter/oncebox/consumer.yaml
      Parameters:
        Name: shipping
        Function: !Ref ShippingFunction
        Role: !Ref ShippingRole
        Shared: !GetAtt Outbox.Outputs.Shared
        Emits: Parcel
        FilterPolicy: '{"event_type": ["OrderPaid"], "tenant": [{"prefix": "eu-"}]}'
        SenderRules: arn:aws:events:us-east-1:000000000000:rule/carriers/scans
        SenderBuckets: arn:aws:s3:::labels
        SenderTopics: arn:aws:sns:us-east-1:000000000000:customs
        SenderQueues: arn:aws:sqs:us-east-1:000000000000:returns
        DelaySeconds: 60
        BatchSize: 50
        BatchingWindow: 2
        MaximumConcurrency: 5
        VisibilityTimeout: 32
