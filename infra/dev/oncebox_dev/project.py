"""Watches a deployed project: delivers each event a second time, and prints the tables and the problems of the functions."""

import json
import re
import time
from collections import Counter
from collections.abc import Iterator
from decimal import Decimal
from typing import NoReturn

from boto3.dynamodb.types import Binary, TypeDeserializer
from ministack.services.sns import _matches_filter_policy

from .clients import Clients, Json, depth, subscribe_queue
from .permissions import Decisions
from .stack import Names

RETRY_SECONDS = 20  # how long to wait for a message, because a failing one is retried for hours


class Project:
    def __init__(self, aws: Clients, names: Names, decisions: Decisions) -> None:
        self._aws, self._names, self._decisions = aws, names, decisions
        self._lines_read: Counter[str] = Counter()
        self._explained: set[str] = set()
        topics = {name: arn for name, arn in names.topics.items() if not arn.endswith(".fifo")}
        self._copies = {arn: subscribe_queue(aws, f"{names.stack}-{name}-copies", arn) for name, arn in topics.items()}

    def watch(self) -> NoReturn:
        while True:
            self.poll()
            time.sleep(0.2)

    def poll(self) -> None:
        self._print_problems()
        for topic, queue in self._copies.items():
            received = self._aws["sqs"].receive_message(QueueUrl=queue, MaxNumberOfMessages=10, MessageAttributeNames=["All"])
            for message in received.get("Messages", []):
                self._redeliver(topic, message["Body"], message.get("MessageAttributes", {}))

    def _redeliver(self, topic: str, body: str, attributes: Json) -> None:
        try:
            event = json.loads(body)
            event_type, subject = event["type"], event.get("subject") or event["id"]
        except (ValueError, TypeError, KeyError):
            return  # not an event, but an alarm, for example
        queues = []
        for consumer, queue, settings in self._subscriptions(topic):
            if _matches_filter_policy({"attributes": settings}, attributes, body):
                queues.append(queue)
                self._aws["sqs"].send_message(QueueUrl=queue, MessageBody=body)
            else:
                self._explain_once(f"{consumer} does not get {event_type}, because its filter is {settings['FilterPolicy']}")
        if not queues:
            result = "was delivered to nobody, because no consumer in the template subscribes to its type"
        else:
            result = "was delivered twice" if self._become_empty(queues) else "is still being retried"
        print(f"{event_type} of {subject} {result}. The tables are now:")
        self._print_tables()

    def _explain_once(self, text: str) -> None:
        if text not in self._explained:
            self._explained.add(text)
            print(text)

    def _subscriptions(self, topic: str) -> Iterator[tuple[str, str, Json]]:
        """Yields the short name and the URL of each queue behind the topic, and the settings of its subscription."""
        sns = self._aws["sns"]
        for each in sns.list_subscriptions_by_topic(TopicArn=topic)["Subscriptions"]:
            settings = sns.get_subscription_attributes(SubscriptionArn=each["SubscriptionArn"])["Attributes"]
            name = each["Endpoint"].rpartition(":")[2]
            yield from ((short, url, settings) for short, url in self._names.queues.items() if url.endswith(f"/{name}"))

    def _become_empty(self, queues: list[str]) -> bool:
        deadline, quiet = time.monotonic() + RETRY_SECONDS, 0
        while quiet < 3 and time.monotonic() < deadline:
            time.sleep(0.1)
            self._print_problems()
            quiet = 0 if any(depth(self._aws, queue) for queue in queues) else quiet + 1
        return quiet == 3

    def _print_tables(self) -> None:
        for name in sorted(self._names.tables.keys() - {"inbox", "outbox"}):
            pages = self._aws["dynamodb"].get_paginator("scan").paginate(TableName=self._names.tables[name], ConsistentRead=True)
            for item in pages.search("Items"):
                # The quarantine table also has the tool's record of its actions, and the state of redelivered messages.
                is_record = item.get("pk", {}).get("S", "").startswith("audit#") or item.get("sk") == {"S": "message"}
                if name != "quarantine" or not is_record:
                    print(f"  {name}: {item_as_json(item)}")
        print(flush=True)

    def _print_problems(self) -> None:
        """Prints the denied requests, and the warnings and errors of the functions, since the last call."""
        for denial in self._decisions.read():
            print(denial, flush=True)
        logs = self._aws["logs"]
        short_names = {function: name for name, function in self._names.functions.items()}
        for group in (each["logGroupName"] for each in logs.describe_log_groups()["logGroups"]):
            events = logs.filter_log_events(logGroupName=group)["events"][self._lines_read[group] :]
            self._lines_read[group] += len(events)
            function = group.rpartition("/")[2]
            for message in (event["message"] for event in events):
                if re.search(r'"level": ?"(WARN|ERROR)"', message):
                    print(f"{short_names.get(function, function)}: {message}", flush=True)


def item_as_json(item: dict[str, object]) -> str:
    def plain(value: Decimal | Binary | set[object]) -> object:
        if isinstance(value, Decimal):
            return int(value) if value == int(value) else float(value)
        return sorted(value, key=repr) if isinstance(value, set) else bytes(value).hex()

    return json.dumps(TypeDeserializer().deserialize({"M": item}), default=plain, sort_keys=True, ensure_ascii=False)
