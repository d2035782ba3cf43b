"""Asks an account what the emulator can only assume: how IAM judges the requests of oncebox, and whether events pass the policies."""

import json
import time
import uuid
from collections.abc import Callable, Iterable, Iterator
from datetime import UTC, datetime

from bootstrap import HERE
from oncebox_dev.clients import Clients, Json, invoke
from oncebox_dev.stack import Names
from throttling import retried

TEMPLATE = HERE / "account_check" / "probes.yaml"
PATIENCE_SECONDS = 240  # new permissions and event source mappings can take minutes to work
PAUSE_SECONDS = 2
DENIALS = ("AccessDeniedException", "AccessDenied", "AuthorizationError")
Result = tuple[str, str]  # a claim, and what went wrong or an empty text


class KnownFault(str):
    """A problem that AWS is known to have, and that the manual describes. It does not fail the check."""


class Observation(str):
    """An answer on which oncebox does not rely. It does not fail the check."""


def verdict(problem: str) -> str:
    if isinstance(problem, Observation):
        return "noted"
    return "known" if isinstance(problem, KnownFault) else "FAILED" if problem else "ok"


def run(aws: Clients, names: Names, patience: float = PATIENCE_SECONDS) -> None:
    """Prints the result of each probe on a stack of probes.yaml. Raises an error afterwards if one has failed."""
    if failed := sum(bool(problem) for _, problem in printed(Probes(aws, names, patience).results())):
        raise RuntimeError(f"{failed} of the probes failed, so this account does not behave as the templates expect; see the lines above")


def printed(results: Iterable[Result]) -> Iterator[Result]:
    for claim, problem in results:
        print(f"{verdict(problem):8}{claim}" + (problem and f": {problem}"), flush=True)
        yield claim, problem


def event_row(table: str, event_type: str, aggregate_type: str, **more: Json) -> Json:
    """Returns the put of a new event that is ten minutes old, so that the sweeper publishes it too."""
    identifier, written = str(uuid.uuid4()), time.time() - 600
    event = {"specversion": "1.0", "id": identifier, "source": "probe", "type": event_type, "subject": "1", "data": {}}
    event |= {"aggregatetype": aggregate_type, "time": datetime.fromtimestamp(written, UTC).isoformat()}
    texts = {"pk": f"{aggregate_type}#1", "sk": identifier, "body": json.dumps(event), "route": aggregate_type, "event_type": event_type}
    item = {name: {"S": text} for name, text in texts.items()} | {"created_at": {"N": str(int(written * 1000))}}
    return {"TableName": table, "Item": item | more}


class Probes:
    """Each probe returns what went wrong, or an empty text."""

    def __init__(self, aws: Clients, names: Names, patience: float) -> None:
        self._aws, self._names, self._patience = aws, names, patience

    def results(self) -> Iterator[Result]:
        """The first probe waits for the role's permissions, without which every later denial would prove nothing."""
        tables = self._names.tables
        business = {"TableName": tables["business"], "Item": {"id": {"S": "row"}}}
        own, foreign = ({"TableName": tables["inbox"], "Item": {"pk": {"S": f"{owner}#1"}}} for owner in ("probe", "other"))
        event, timer = event_row(tables["outbox"], "Probed", "Probe"), self._timer("Probe")
        in_transaction = (business, own, event, timer)
        yield "a transaction with own rows in four tables is allowed", self._eventually(lambda: self._commit(*in_transaction))
        for what, put in (
            ("another consumer's inbox row", foreign),
            ("an event of another aggregate type", event_row(tables["outbox"], "Probed", "Other")),
            ("a timer of another aggregate type", self._timer("Other")),
            ("an event whose key only the inbox allows", event_row(tables["outbox"], "Probed", "probe")),
        ):
            yield f"a transaction with {what} is denied", denial(self._commit(business, own, put))
        yield "a write that is only allowed in a transaction is denied outside", denial(self._request("dynamodb", "put_item", business))
        forged = {"TopicArn": self._names.topics["events"], "Message": "{}"}
        yield "the topic denies a role that is not a sender", denial(self._request("sns", "publish", forged))
        forged = {"QueueUrl": self._names.queues["probe"], "MessageBody": "{}"}
        yield "the queue denies a role that is not a sender", denial(self._request("sqs", "send_message", forged))
        yield "an event passes the encrypted topic and the queue's policy", self._arrival(event["Item"]["sk"], "outbox-sweeper")
        yield "a timer fires and reaches its consumer", self._arrival(timer["Item"]["event_id"], "outbox-timers", "outbox-sweeper")

    def _timer(self, aggregate_type: str) -> Json:
        put = event_row(self._names.tables["timers"], "Probed", aggregate_type, due_shard={"N": "0"})
        item = put["Item"]
        item |= {"sk": {"S": "Probed#probe"}, "event_id": item["sk"], "due_at": item["created_at"]}
        return put

    def _request(self, service: str, operation: str, request: Json) -> str:
        """Makes a request under the role of the function, and returns the code of its error."""
        return str(self._ask({"service": service, "operation": operation, "request": request})["code"])

    def _ask(self, payload: Json) -> Json:
        return dict(retried(lambda: invoke(self._aws, self._names.functions["probe"], payload)))

    def _commit(self, *puts: Json) -> str:
        return self._request("dynamodb", "transact_write_items", {"TransactItems": [{"Put": put} for put in puts]})

    def _arrival(self, identifier: Json, *scheduled: str) -> str:
        """Also starts these functions, instead of waiting for their schedules."""

        def missing() -> str:
            if "Item" in self._aws["dynamodb"].get_item(TableName=self._names.tables["business"], Key={"id": identifier}):
                return ""
            for name in scheduled:
                self._aws["lambda"].invoke(FunctionName=self._names.functions[name], InvocationType="Event")
            return f"it did not arrive within {self._patience:g} seconds"

        return self._eventually(missing)

    def _eventually(self, probe: Callable[[], str]) -> str:
        """Counts only its pauses, so that a gap in the network does not use up the patience."""
        waited = 0
        while (problem := probe()) and waited < self._patience:
            time.sleep(PAUSE_SECONDS)
            waited += PAUSE_SECONDS
        return problem


def denial(code: str) -> str:
    return "" if code in DENIALS else f"it failed with {code}" if code else "it was allowed"
