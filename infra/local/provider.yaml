# A payment and a mail provider for `make demo ACCOUNT=1`, which behave like tests/support/provider. Their state is in a table,
# because Lambda can run several instances.
AWSTemplateFormatVersion: '2010-09-09'
Transform: AWS::Serverless-2016-10-31
Description: oncebox - a provider that charges cards and sends mails, and fails as it is told. It is deleted after the demo.

Resources:
  ProviderFunction:
    Type: AWS::Serverless::Function
    Properties:
      Runtime: python3.15
      Handler: index.handler
      MemorySize: 512
      Timeout: 10
      Environment: { Variables: { TABLE: !Ref StateTable } }
      Policies:
        - Version: '2012-10-17'
          Statement:
            - Effect: Allow
              Action: [dynamodb:GetItem, dynamodb:PutItem, dynamodb:UpdateItem, dynamodb:Query]
              Resource: !GetAtt StateTable.Arn
      InlineCode: |
        import base64, json, os, uuid
        import boto3

        table = boto3.resource("dynamodb").Table(os.environ["TABLE"])
        known_key = table.meta.client.exceptions.ConditionalCheckFailedException

        def handler(event, _):
            # /$default/payment/captures, where the stage is part of the path on an emulator only
            path = event["rawPath"].removeprefix("/$default").split("/")
            provider, action, raw = path[1], path[2], event.get("body") or ""
            raw = base64.b64decode(raw).decode() if event["isBase64Encoded"] else raw
            if action == "behave":
                changes = json.loads(raw) | {"count": 0}
                names = {f"#{name}": name for name in changes}
                table.update_item(Key={"pk": provider, "sk": "settings"}, ExpressionAttributeNames=names,
                    UpdateExpression="SET " + ", ".join(f"#{name} = :{name}" for name in changes),
                    ExpressionAttributeValues={f":{name}": value for name, value in changes.items()})
                return respond(200, {})
            if action == "ledger":
                return respond(200, {"requests": ledger(provider)})
            return receive(provider, "/" + "/".join(path[2:]), event["headers"], raw)

        def receive(provider, path, headers, raw):
            settings = table.update_item(Key={"pk": provider, "sk": "settings"}, ReturnValues="ALL_NEW",
                UpdateExpression="ADD #count :one", ExpressionAttributeNames={"#count": "count"},
                ExpressionAttributeValues={":one": 1})["Attributes"]
            number, first, cycle = int(settings["count"]) - 1, settings.get("next", []), settings.get("cycle", [{"do": "ok"}])
            behaviour = first[number] if number < len(first) else cycle[(number - len(first)) % len(cycle)]
            key, is_cut = headers.get("idempotency-key"), behaviour["do"] == "cut"

            def record(work, status, sk=None, **condition):
                answer = int(behaviour.get("status", status))
                request = {"key": key, "path": path, "body": json.loads(raw), "authorized": "authorization" in headers,
                    "work": work, "status": None if is_cut else answer}
                table.put_item(Item={"pk": f"{provider}#ledger", "sk": sk or str(uuid.uuid4()), "request": json.dumps(request),
                    "raw": raw, "status": status}, **condition)
                return answer

            does_work = behaviour["do"] != "refuse" and behaviour.get("work", True)
            status = carry_out(provider, settings, key, raw, record) if does_work else record("none", 200)
            if is_cut:
                os._exit(1)  # API Gateway then responds with status 500 or 502
            wait = behaviour.get("retry_after")
            return respond(status, {"id": str(key)}, {"retry-after": str(wait)} if wait else {})

        def carry_out(provider, settings, key, raw, record):
            cents, limit = json.loads(raw).get("amount_cents", 0), settings.get("decline_from_cents")
            work, status = ("declined", 402) if limit is not None and cents >= limit else ("done", 200)
            if not key or not settings.get("honour_keys", True):
                return record(work, status)
            try:
                # The entry also remembers the key. With two writes, a timeout between them would hide the work from the audit.
                return record(work, status, key, ConditionExpression="attribute_not_exists(pk)")
            except known_key:
                first = table.get_item(Key={"pk": f"{provider}#ledger", "sk": key}, ConsistentRead=True)["Item"]
                return record("repeated", first["status"]) if first["raw"] == raw else record("mismatch", 422)

        def ledger(provider):
            found, page = [], {"LastEvaluatedKey": None}
            while "LastEvaluatedKey" in page:
                start = {"ExclusiveStartKey": page["LastEvaluatedKey"]} if page["LastEvaluatedKey"] else {}
                page = table.query(ConsistentRead=True, KeyConditionExpression="pk = :pk",
                    ExpressionAttributeValues={":pk": f"{provider}#ledger"}, **start)
                found += [json.loads(item["request"]) for item in page["Items"]]
            return found

        def respond(status, body, headers={}):
            return {"statusCode": status, "headers": {"content-type": "application/json"} | headers, "body": json.dumps(body)}
  StateTable:
    Type: AWS::DynamoDB::Table
    Properties:
      BillingMode: PAY_PER_REQUEST
      # In a new account, this table makes AWS create the key aws/dynamodb, before the tables of the example system race for it.
      SSESpecification: { SSEEnabled: true }
      AttributeDefinitions: [{ AttributeName: pk, AttributeType: S }, { AttributeName: sk, AttributeType: S }]
      KeySchema: [{ AttributeName: pk, KeyType: HASH }, { AttributeName: sk, KeyType: RANGE }]

  # Its address is its only protection, and it contains only the orders of the demo.
  ProviderApi: { Type: AWS::ApiGatewayV2::Api, Properties: { Name: !Ref AWS::StackName, ProtocolType: HTTP } }
  Stage: { Type: AWS::ApiGatewayV2::Stage, Properties: { ApiId: !Ref ProviderApi, StageName: $default, AutoDeploy: true } }
  Integration: { Type: AWS::ApiGatewayV2::Integration, Properties: {
    ApiId: !Ref ProviderApi, IntegrationType: AWS_PROXY, IntegrationUri: !GetAtt ProviderFunction.Arn,
    PayloadFormatVersion: '2.0' } }
  Route: { Type: AWS::ApiGatewayV2::Route, Properties: {
    ApiId: !Ref ProviderApi, RouteKey: $default, Target: !Sub 'integrations/${Integration}' } }
  ApiMayInvoke: { Type: AWS::Lambda::Permission, Properties: {
    Action: lambda:InvokeFunction, FunctionName: !Ref ProviderFunction, Principal: apigateway.amazonaws.com,
    SourceArn: !Sub 'arn:${AWS::Partition}:execute-api:${AWS::Region}:${AWS::AccountId}:${ProviderApi}/*' } }
