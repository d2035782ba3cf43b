# The stack on which probes.py asks what only AWS can answer. It uses the nested applications as a project does, and is deleted after the demo.
AWSTemplateFormatVersion: '2010-09-09'
Transform: AWS::Serverless-2016-10-31
Description: oncebox - a consumer that tries its permissions. It is deleted after the demo.

Parameters:
  Architecture: { Type: String, Default: arm64, AllowedValues: [arm64, x86_64] }
  Timers: { Type: String, Default: 'true' }
  KeepDays: { Type: Number, Default: 0 }
  MaximumConcurrency: { Type: Number, Default: 2 }
  # The updates of probes_of_updates.py change these.
  EventTypes: { Type: String, Default: Probed }
  FilterPolicy: { Type: String, Default: '' }
  FilterPolicyScope: { Type: String, Default: MessageAttributes }
  Fifo: { Type: String, Default: 'false' }
  LongNames: { Type: String, Default: 'false' }
  Fails: { Type: String, Default: 'false' }

Conditions:
  HasLongNames: !Equals [!Ref LongNames, 'true']
  HasFailure: !Equals [!Ref Fails, 'true']

Resources:
  ProbeFunction:
    Type: AWS::Serverless::Function
    Properties:
      Runtime: python3.15
      Handler: index.handler
      MemorySize: 512
      Timeout: 10
      Environment: { Variables: { TABLE: !Ref BusinessTable, ROWS: !Ref RowsTable, EVENTS: !GetAtt Outbox.Outputs.Table } }
      Policies:
        Statement:
          - Effect: Allow
            Action: dynamodb:PutItem
            Resource: !GetAtt BusinessTable.Arn
            Condition: { 'ForAnyValue:StringEquals': { 'dynamodb:EnclosingOperation': [TransactWriteItems] } }
          - { Effect: Allow, Action: [dynamodb:GetItem, dynamodb:PutItem, dynamodb:Query], Resource: !GetAtt RowsTable.Arn }
          # Only the policies of the topic and the queue can refuse these.
          - { Effect: Allow, Action: sns:Publish, Resource: !GetAtt Outbox.Outputs.Topic }
          - { Effect: Allow, Action: sqs:SendMessage, Resource: !Sub 'arn:${AWS::Partition}:sqs:*:*:${AWS::StackName}-*' }
          # As docs/how-to/producer.md advises.
          - { Effect: Allow, Action: lambda:InvokeFunctionUrl, Resource: !GetAtt TargetFunction.Arn }
          - Effect: Allow
            Action: lambda:InvokeFunction
            Resource: !GetAtt TargetFunction.Arn
            Condition: { Bool: { 'lambda:InvokedViaFunctionUrl': true } }
          # The API of the example system does not exist yet.
          - Effect: Allow
            Action: execute-api:Invoke
            Resource: !Sub 'arn:${AWS::Partition}:execute-api:${AWS::Region}:${AWS::AccountId}:*/GET/orders/*'
      InlineCode: |
        import concurrent.futures, json, os, time, urllib.error, urllib.request, uuid
        import boto3, botocore.auth, botocore.awsrequest, botocore.exceptions

        def handler(event, _):
            """Stores the id of each event from the queue. Otherwise, it makes one request under its role, and returns the error's code."""
            if "Records" in event:
                for record in event["Records"]:
                    body = json.loads(record["body"])
                    put = {"TableName": os.environ["TABLE"], "Item": {"id": {"S": body["id"]}}}
                    if "move" in body["data"]:
                        arrival = {"pk": {"S": body["subject"]}, "sk": {"N": str(time.time_ns())}, "move": {"N": str(body["data"]["move"])}}
                        put = {"TableName": os.environ["ROWS"], "Item": arrival}
                    boto3.client("dynamodb").transact_write_items(TransactItems=[{"Put": put}])
                return {"batchItemFailures": []}
            if "race" in event:
                return races(event["race"])
            if "overlap" in event:
                return overlap(event["overlap"])
            if "url" in event:
                return signed_get(event["url"], event["service"])
            try:
                getattr(boto3.client(event["service"]), event["operation"])(**event["request"])
            except botocore.exceptions.ClientError as error:
                return {"code": error.response["Error"]["Code"], "reasons": error.response.get("CancellationReasons", [])}
            return {"code": ""}

        def races(kind):
            """Counts for two seconds how lists see a booking, without and with the wait of guarded_by."""
            client, end, counts = boto3.client("dynamodb"), time.monotonic() + 2, {"races": 0, "missed": 0, "refused": 0, "doubled": 0}
            with concurrent.futures.ThreadPoolExecutor() as threads:
                while time.monotonic() < end and counts["races"] < 20:
                    counts["races"] += 1
                    counts["missed"] += race(client, threads, kind, waits=False)[0]
                    doubled, refused = race(client, threads, kind, waits=True)
                    counts["doubled"] += doubled
                    counts["refused"] += refused
            return counts

        def race(client, threads, kind, waits):
            """Lists the slots as soon as their parent counts their booking. Returns whether one looks free, and whether it has waited."""
            table, car = os.environ["ROWS"], str(uuid.uuid4())
            parent = {"pk": {"S": f"parent of {car}"}, "sk": {"N": "0"}}
            rows = [{"pk": {"S": car}, "sk": {"N": str(slot)}} for slot in range(1 if kind == "inserted alone" else 10)]

            def put(keys, **more):
                client.transact_write_items(TransactItems=[{"Put": {"TableName": table, "Item": key | more}} for key in keys])

            if kind == "changed":
                put(rows)
            booking, refused = threads.submit(put, [parent, *rows], booked={"BOOL": True}), False
            while not booking.done() and "Item" not in client.get_item(TableName=table, Key=parent, ConsistentRead=True):
                pass
            while waits:
                try:
                    client.transact_get_items(TransactItems=[{"Get": {"TableName": table, "Key": key}} for key in rows])
                    break
                except client.exceptions.TransactionCanceledException:
                    refused = True
            selection = {"KeyConditionExpression": "pk = :car", "ExpressionAttributeValues": {":car": {"S": car}}}
            listed = client.query(TableName=table, ConsistentRead=True, **selection)["Items"]
            booking.result()
            return sum("booked" in row for row in listed) < len(rows), refused

        def overlap(entity):
            """Four threads commit events of one entity for two seconds, as format 10 does. A counter in each commit has their true order."""
            client, end, counter = boto3.client("dynamodb"), time.monotonic() + 2, {"pk": {"S": f"moves of {entity}"}, "sk": {"N": "0"}}

            def moves():
                item = client.get_item(TableName=os.environ["ROWS"], Key=counter, ConsistentRead=True).get("Item")
                return int(item["moves"]["N"]) if item else 0

            def put(texts, **numbers):
                item = {name: {"S": text} for name, text in texts.items()} | {name: {"N": str(value)} for name, value in numbers.items()}
                return {"Put": {"TableName": os.environ["EVENTS"], "Item": item | {"pk": {"S": f"Probe#{entity}"}}}}

            def commit(first):
                ids, now = [str(uuid.uuid4()), str(uuid.uuid4())], time.time()
                count = {"TableName": os.environ["ROWS"], "Item": counter | {"moves": {"N": str(first + len(ids))}}}
                count["ConditionExpression"] = "attribute_not_exists(pk) OR moves = :first"
                actions = [{"Put": count | {"ExpressionAttributeValues": {":first": {"N": str(first)}}}}]
                for index, sk in enumerate(ids):
                    body = {"specversion": "1.0", "id": sk, "source": "probe", "type": "Probed", "subject": entity, "data": {"move": first + index}}
                    row = {"sk": sk, "body": json.dumps(body), "route": "Probe", "event_type": "Probed", "commit_position": f"{ids[0]}.{index:02}"}
                    actions.append(put(row, created_at=int(now * 1000)))
                head = {"sk": "#head", "rows": json.dumps([{"sk": sk, "route": "Probe", "type": "Probed"} for sk in ids])}
                client.transact_write_items(TransactItems=[*actions, put(head, published_at=int(now * 1000), expires_at=int(now) + 3600)])

            def write(_):
                while time.monotonic() < end and (first := moves()) < 60:
                    try:
                        commit(first)
                    except client.exceptions.TransactionCanceledException:
                        pass

            with concurrent.futures.ThreadPoolExecutor() as threads:
                list(threads.map(write, range(4)))
            return {"moves": moves()}

        def signed_get(url, service):
            request = botocore.awsrequest.AWSRequest("GET", url)
            botocore.auth.SigV4Auth(boto3.Session().get_credentials(), service, os.environ["AWS_REGION"]).add_auth(request)
            try:
                response = urllib.request.urlopen(urllib.request.Request(url, headers=dict(request.headers)), timeout=8)
            except urllib.error.HTTPError as refusal:
                response = refusal
            return {"status": response.status, "type": response.headers.get("content-type")}
  TargetFunction:
    Type: AWS::Serverless::Function
    Properties:
      Runtime: python3.15
      Handler: index.handler
      # As in the starter. Without Timers, the first output is empty.
      Environment: { Variables: { TIMERS_TABLE: !GetAtt Outbox.Outputs.TimersTable, ROUTES: !GetAtt Outbox.Outputs.Routes } }
      InlineCode: |
        def handler(event, _):
            return {"statusCode": 200, "body": ""}
  Target:
    Type: AWS::Serverless::Application
    Properties:
      Location: ../../../templates/starter/oncebox/producer.yaml
      Parameters:
        IdempotentApi: target
        Emits: Probe
        Function: !Ref TargetFunction
        Role: !Ref TargetFunctionRole
        Shared: !GetAtt Outbox.Outputs.Shared
  TargetUrl: { Type: AWS::Lambda::Url, Properties: { TargetFunctionArn: !GetAtt TargetFunction.Arn, AuthType: AWS_IAM } }
  Probe:
    Type: AWS::Serverless::Application
    Properties:
      Location: ../../../templates/starter/oncebox/consumer.yaml
      Parameters:
        Name: probe
        EventTypes: !Ref EventTypes
        FilterPolicy: !Ref FilterPolicy
        FilterPolicyScope: !Ref FilterPolicyScope
        Emits: Probe
        VisibilityTimeout: 60
        MaximumConcurrency: !Ref MaximumConcurrency
        Function: !Ref ProbeFunction
        Role: !Ref ProbeFunctionRole
        Shared: !GetAtt Outbox.Outputs.Shared
  # CloudFormation builds the name of a queue from the stack's name and this id, and a FIFO queue allows 80 characters.
  SendConfirmationsAndRemindersToCustomers:
    Type: AWS::Serverless::Application
    Condition: HasLongNames
    Properties:
      Location: ../../../templates/starter/oncebox/consumer.yaml
      Parameters:
        Name: send-confirmations-and-reminders-to-customers
        EventTypes: NeverSent
        VisibilityTimeout: 60
        MaximumConcurrency: !Ref MaximumConcurrency
        LogGroup: existing
        Function: !Ref ProbeFunction
        Role: !Ref ProbeFunctionRole
        Shared: !GetAtt Outbox.Outputs.Shared
  BusinessTable: { Type: AWS::Serverless::SimpleTable }
  RowsTable:
    Type: AWS::DynamoDB::Table
    Properties:
      BillingMode: PAY_PER_REQUEST
      AttributeDefinitions: [{ AttributeName: pk, AttributeType: S }, { AttributeName: sk, AttributeType: 'N' }]
      KeySchema: [{ AttributeName: pk, KeyType: HASH }, { AttributeName: sk, KeyType: RANGE }]

  Tables: { Type: AWS::Serverless::Application, Properties: {
    Location: ../../../templates/starter/oncebox/tables.yaml, Parameters: { DeletionProtection: 'false' } } }
  Outbox:
    Type: AWS::Serverless::Application
    Properties:
      Location: ../../../templates/starter/oncebox/outbox.yaml
      Parameters:
        Architecture: !Ref Architecture
        InboxTable: !GetAtt Tables.Outputs.InboxTable
        QuarantineTable: !GetAtt Tables.Outputs.QuarantineTable
        Stack: !Ref AWS::StackName
        AlarmTopic: !Ref AlarmTopic
        Senders: none
        DeletionProtection: 'false'
        Publishing: separate
        Timers: !Ref Timers
        KeepDays: !Ref KeepDays
        Fifo: !Ref Fifo
  Publishing:
    Type: AWS::Serverless::Application
    DependsOn: Probe
    Properties:
      Location: ../../../templates/starter/oncebox/publishing.yaml
      Parameters:
        Publishers: !GetAtt Outbox.Outputs.Publishers
  AlarmTopic: { Type: AWS::SNS::Topic }

  # Nothing sends the signal, so the update fails after all other changes.
  Failure:
    Type: AWS::CloudFormation::WaitCondition
    Condition: HasFailure
    DependsOn: Publishing
    Properties: { Handle: !Ref FailureHandle, Timeout: '1' }
  FailureHandle: { Type: AWS::CloudFormation::WaitConditionHandle, Condition: HasFailure }
