"""Probes of what the library and the manual assume about DynamoDB, function URLs, API Gateway and CloudWatch."""

import os
import uuid
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta

from account_check.probes import Probes, Result, denial
from botocore.exceptions import ClientError
from oncebox_dev.clients import Clients, Json
from oncebox_dev.stack import Names

# A guard compares attributes of every type with `=`.
GUARDED: Json = {
    "price": {"N": "1.50"},
    "tags": {"SS": ["b", "a"]},
    "lines": {"L": [{"M": {"sku": {"S": "x"}, "gift": {"BOOL": True}}}]},
    "note": {"NULL": True},
}


class Transactions(Probes):
    """On a stack of probes.yaml. Guards run under the function's role, because IAM decides whether they get the item back."""

    def results(self) -> Iterator[Result]:
        yield "a guard holds while a number, a set, a list and a null are unchanged", self._guard_holds()
        yield "a guard that fails returns the item, at the position of its action", self._guard_fails()
        yield "a condition with IN compares a boolean", self._one_of()
        yield "an update that only removes creates no item", self._remove_only(in_transaction=False)
        yield "an update that only removes creates no item in a transaction", self._remove_only(in_transaction=True)
        yield "a transaction that is repeated with its token is applied once", self._repeated()

    def _guard_holds(self) -> str:
        code = str(self._guarded_put(GUARDED | {"price": {"N": "1.5"}, "tags": {"SS": ["a", "b"]}})["code"])
        return code and f"it failed with {code}"

    def _guard_fails(self) -> str:
        answer = self._guarded_put(GUARDED | {"price": {"N": "2"}})
        reasons = [(each.get("Code"), sorted(each.get("Item", ()))) for each in answer.get("reasons", ())]
        if reasons == [("None", []), ("ConditionalCheckFailed", sorted(["id", *GUARDED]))]:
            return ""
        return f"it ended with {answer['code'] or 'success'}, and these reasons and attributes: {reasons}"

    def _guarded_put(self, seen: Json) -> Json:
        item = self._new_item() | {"Item": _key() | GUARDED}
        self._aws["dynamodb"].put_item(**item)
        names = [*seen, "missing"]
        guard = {
            "ConditionExpression": " AND ".join([*(f"#{name} = :{name}" for name in seen), "attribute_not_exists(#missing)"]),
            "ExpressionAttributeNames": {f"#{name}": name for name in names},
            "ExpressionAttributeValues": {f":{name}": value for name, value in seen.items()},
            "ReturnValuesOnConditionCheckFailure": "ALL_OLD",
        }
        request = {"TransactItems": [{"Put": self._new_item()}, {"Put": item | guard}]}
        return self._ask({"service": "dynamodb", "operation": "transact_write_items", "request": request})

    def _one_of(self) -> str:
        """A condition that names several values has this form, whatever their types are."""
        client, item = self._aws["dynamodb"], self._new_item() | {"Item": _key() | {"paid": {"BOOL": True}}}
        client.put_item(**item)

        def code(paid: bool) -> str:
            values = {":boolean": {"BOOL": paid}, ":number": {"N": "7"}}
            try:
                client.put_item(**item, ConditionExpression="paid IN (:boolean,:number)", ExpressionAttributeValues=values)
            except ClientError as error:
                return str(error.response["Error"]["Code"])
            return "success"

        equal, other = code(paid=True), code(paid=False)
        is_right = (equal, other) == ("success", "ConditionalCheckFailedException")
        return "" if is_right else f"the stored value ended with {equal}, and the other one with {other}"

    def _remove_only(self, in_transaction: bool) -> str:
        client, address = self._aws["dynamodb"], {"TableName": self._names.tables["business"], "Key": _key()}
        update = address | {"UpdateExpression": "REMOVE note"}
        if in_transaction:
            client.transact_write_items(TransactItems=[{"Update": update}])
        else:
            client.update_item(**update)
        return "it created the item" if "Item" in client.get_item(**address, ConsistentRead=True) else ""

    def _repeated(self) -> str:
        client, address = self._aws["dynamodb"], {"TableName": self._names.tables["business"], "Key": _key()}
        update = address | {"UpdateExpression": "ADD entries :one", "ExpressionAttributeValues": {":one": {"N": "1"}}}
        request = {"TransactItems": [{"Update": update}], "ClientRequestToken": str(uuid.uuid4())}
        try:
            for _ in range(2):
                client.transact_write_items(**request)
        except ClientError as error:
            return f"it failed with {error.response['Error']['Code']}"
        entries = client.get_item(**address, ConsistentRead=True)["Item"]["entries"]["N"]
        return "" if entries == "1" else f"it was applied {entries} times"

    def _new_item(self) -> Json:
        return {"TableName": self._names.tables["business"], "Item": _key()}


class FunctionUrl(Probes):
    """On a stack of probes.yaml, whose role has the permissions that the manual gives to the callers of a router."""

    def results(self) -> Iterator[Result]:
        target = self._names.functions["target"]
        url = self._aws["lambda"].get_function_url_config(FunctionName=target)["FunctionUrl"]
        if emulator := os.environ.get("AWS_ENDPOINT_URL"):
            url = f"{emulator}/_aws/lambda-url/{url.partition('//')[2].partition('.')[0]}/"

        def through_url() -> str:
            status = self._ask({"url": url, "service": "lambda"})["status"]
            return "" if status == 200 else f"the status was {status}"

        yield "a role with lambda:InvokedViaFunctionUrl can call the function URL", self._eventually(through_url)
        yield "that role cannot invoke the function directly", denial(self._request("lambda", "invoke", {"FunctionName": target}))


class AfterDemo(Probes):
    """On a stack of probes.yaml, about the example system after its orders."""

    def __init__(self, aws: Clients, names: Names, patience: float, system: Names, api: str) -> None:
        super().__init__(aws, names, patience)
        self._system, self._api = system, api

    def results(self) -> Iterator[Result]:
        yield "API Gateway passes a signed request to the function", self._eventually(self._api_answers)
        yield "a metric in a log line reaches CloudWatch", self._eventually(self._metric)
        yield "a quarantined message raises its alarm", self._eventually(self._alarm)

    def _api_answers(self) -> str:
        answer = self._ask({"url": f"{self._api}/orders/{uuid.uuid4()}", "service": "execute-api"})
        # The type tells the function's answer from one of the gateway.
        is_right = (answer["status"], answer["type"]) == (404, "application/problem+json")
        return "" if is_right else f"an unknown order had the status {answer['status']} and the type {answer['type']}"

    def _metric(self) -> str:
        now, metric = datetime.now(UTC), self._quarantined()
        period = {"StartTime": now - timedelta(hours=12), "EndTime": now + timedelta(hours=1), "Period": 3600}
        points = self._aws["cloudwatch"].get_metric_statistics(**metric, **period, Statistics=["Sum"])["Datapoints"]
        return "" if any(point["Sum"] for point in points) else "billing has no value of Quarantined"

    def _alarm(self) -> str:
        """The alarm can have ended during the demo, so billing gets another unreadable message."""
        self._aws["sqs"].send_message(QueueUrl=self._system.queues["billing"], MessageBody=f"not JSON {uuid.uuid4()}")
        alarms = self._aws["cloudwatch"].describe_alarms_for_metric(**self._quarantined())["MetricAlarms"]
        states = [alarm["StateValue"] for alarm in alarms]
        return "" if "ALARM" in states else f"its alarms have the states {states}"

    def _quarantined(self) -> Json:
        return {"Namespace": self._system.stack, "MetricName": "Quarantined", "Dimensions": [{"Name": "consumer", "Value": "billing"}]}


def _key() -> Json:
    return {"id": {"S": str(uuid.uuid4())}}
