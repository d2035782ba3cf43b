"""Reads what happened: from tables, the outbox stream, a queue behind the topic, the providers' ledgers and the logs."""

import json
import time
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, field

import providers
from oncebox_dev.clients import clients, depth, subscribe_queue

# Of an open shard, in a row: always, and while an event is known to be missing.
EMPTY_PAGES, MOST_EMPTY_PAGES = 20, 1500
PAGE_PAUSE_SECONDS = 0.2
REREAD_SECONDS = 10  # until the audit's queue delivers the messages of a lost response again
CONSUMERS = ("billing", "inventory", "payment", "notification", "order-projection")


@dataclass(frozen=True)
class Event:
    event_id: str
    event_type: str
    order_id: str
    body: str
    sequence: int = 0
    at: int = 0  # epoch ms: when the outbox row was written, or when the copy arrived behind the topic


@dataclass
class Observed:
    """Rows are dicts, as they are stored."""

    accepted: list[str] = field(default_factory=list)  # ids of the orders that order-api accepted
    orders: dict[str, dict] = field(default_factory=dict)
    accounts: dict[str, dict] = field(default_factory=dict)
    stock: dict[str, dict] = field(default_factory=dict)
    statuses: dict[str, dict] = field(default_factory=dict)
    totals: dict[str, int] = field(default_factory=dict)  # of all charges, if billing keeps them
    written: list[Event] = field(default_factory=list)  # every row that was ever in the outbox
    outbox: list[dict] = field(default_factory=list)  # outbox rows that are not published
    timers: list[dict] = field(default_factory=list)  # timers that wait
    cancelled: set[str] = field(default_factory=set)  # ids of the timers' events that a consumer has dropped
    published: list[Event] = field(default_factory=list)  # every copy
    inbox: Counter = field(default_factory=Counter)  # inbox keys by owner
    captures: list[dict] = field(default_factory=list)  # requests to the payment provider
    mails: list[dict] = field(default_factory=list)  # requests to the mail provider
    quarantined: list[dict] = field(default_factory=list)
    dead_letters: int = 0
    logged: dict[str, Counter] = field(default_factory=dict)  # records by outcome, as each consumer logged them
    mistakes: Counter = field(default_factory=Counter)  # reports by function and mistake
    lags: dict[str, list[float]] = field(default_factory=dict)  # ms from event to effect, as each consumer logged them


class AuditQueue:
    """Subscribes a queue to the topic, and so sees every published copy of every event."""

    def __init__(self, system, topic: str):
        self._sqs = system.aws["sqs"]
        self.url = subscribe_queue(system.aws, f"{system.stack}-audit", system.topics[topic])
        self._message_ids: set[str] = set()
        self.events: list[Event] = []

    def read(self) -> list[Event]:
        """Returns the copies that have arrived since the last call. Every copy has been read once the queue is empty."""
        known = len(self.events)
        while messages := self._sqs.receive_message(
            QueueUrl=self.url, MaxNumberOfMessages=10, AttributeNames=["SentTimestamp"], VisibilityTimeout=REREAD_SECONDS
        ).get("Messages"):
            for each in messages:
                if each["MessageId"] not in self._message_ids:
                    self._message_ids.add(each["MessageId"])
                    self.events.append(event_of(each["Body"], int(each["Attributes"]["SentTimestamp"])))
            receipts = [{"Id": str(number), "ReceiptHandle": each["ReceiptHandle"]} for number, each in enumerate(messages)]
            self._sqs.delete_message_batch(QueueUrl=self.url, Entries=receipts)
        return self.events[known:]


def observe(system, accepted: list[str], published: list[Event]) -> Observed:
    aws, tables = system.aws, system.tables
    by_key = lambda table, key: {row[key]: row for row in scan(aws, tables[table])}
    inbox = scan(aws, tables["inbox"])
    seen = Observed(
        accepted=accepted,
        published=published,
        orders=by_key("orders", "order_id"),
        accounts=by_key("accounts", "account_id"),
        stock=by_key("stock", "sku"),
        statuses=by_key("order-status", "order_id"),
        totals=by_key("charges", "order_id").get("#totals", {}),
        outbox=unpublished(system),
        timers=[row for row in scan(aws, tables["timers"]) if "due_at" in row] if "timers" in tables else [],
        cancelled={row["pk"].rpartition("#")[2] for row in inbox if '"cancelled":true' in row.get("oncebox_receipt", "")},
        inbox=Counter(row["pk"].partition("#")[0] for row in inbox if "oncebox_refused_at" not in row),
        # Parts of a large body have no owner.
        quarantined=[row for row in scan(aws, tables["quarantine"]) if "owner" in row],
        dead_letters=sum(depth(aws, url) for url in system.dlqs.values()),
        captures=ledger(system.providers["payment"]),
        mails=ledger(system.providers["mail"]),
    )
    # LocalStack makes stream records of its own, also for a transaction that was only repeated with its token.
    seen.written = written(clients(system.storage) if hasattr(system, "storage") else aws, tables["outbox"], published)
    for function in ("order-api", *CONSUMERS):
        lines = read_log(aws, system.functions[function])
        seen.mistakes.update({f"{function} reported the mistake {name}": count for name, count in reports(lines).items()})
        if function in CONSUMERS:
            seen.logged[function], seen.lags[function] = summarize(lines)
    return seen


def event_of(body: str, at: int) -> Event:
    envelope = json.loads(body)
    return Event(envelope["id"], envelope["type"], envelope["subject"], body, int(envelope.get("sequence", 0)), at)


def unpublished(system) -> list[dict]:
    return [row for row in scan(system.aws, system.tables["outbox"]) if "published_at" not in row]


def scan(aws: dict, table: str) -> list[dict]:
    """All items, with plain strings and numbers."""
    pages = aws["dynamodb"].get_paginator("scan").paginate(TableName=table, ConsistentRead=True)
    return [
        {name: int(value["N"]) if "N" in value else next(iter(value.values())) for name, value in item.items()}
        for page in pages
        for item in page["Items"]
    ]


def ledger(url: str) -> list[dict]:
    """The requests that a provider got, and what it did. A body that is no object is of no order."""
    requests = json.loads(providers.call(f"{url}/ledger"))["requests"]
    return [request | {"body": request["body"] if isinstance(request["body"], dict) else {}} for request in requests]


def written(aws: dict, outbox: str, published: list[Event]) -> list[Event]:
    """Every row that was ever in the outbox. Raises an error if the stream lacks a published event, whose effects would count as lost."""
    events, missing = [], {event.event_id for event in published}
    for record in _stream(aws, outbox, is_incomplete=lambda: bool(missing)):
        if record["eventName"] == "INSERT" and record["dynamodb"]["NewImage"].get("sk") != {"S": "#head"}:
            row = record["dynamodb"]["NewImage"]
            events.append(event_of(row["body"]["S"], int(row["created_at"]["N"])))
            missing.discard(events[-1].event_id)
    if missing:
        raise RuntimeError(f"the audit has no verdict: after {MOST_EMPTY_PAGES} empty pages, the outbox's stream still lacks "
                           f"{len(missing)} of the published events; either the stream is late, or they were never written")
    return events


def _stream(aws: dict, table: str, is_incomplete=lambda: False):
    """Every record of the table's stream. An open shard has no end, and any shard can have empty pages before its last record."""
    streams, arn = aws["dynamodbstreams"], aws["dynamodb"].describe_table(TableName=table)["Table"]["LatestStreamArn"]
    positions, closed, empty = {}, set(), 0
    while empty < (MOST_EMPTY_PAGES if is_incomplete() or any(map(positions.get, closed)) else EMPTY_PAGES):
        if empty >= EMPTY_PAGES:
            time.sleep(PAGE_PAUSE_SECONDS)
        if not positions or empty >= EMPTY_PAGES:  # the missing records can be in a new shard
            for shard in streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"]:
                if (name := shard["ShardId"]) not in positions:
                    iterator = streams.get_shard_iterator(StreamArn=arn, ShardId=name, ShardIteratorType="TRIM_HORIZON")
                    positions[name] = iterator["ShardIterator"]
                if "EndingSequenceNumber" in shard.get("SequenceNumberRange", {}):
                    closed.add(name)

        empty += 1
        for name in filter(positions.get, positions):
            page = streams.get_records(ShardIterator=positions[name])
            yield from page["Records"]
            positions[name], empty = page.get("NextShardIterator"), 0 if page["Records"] else empty


def read_log(aws: dict, function: str) -> list[str]:
    pages = aws["logs"].get_paginator("filter_log_events").paginate(logGroupName=f"/aws/lambda/{function}")
    return [event["message"] for page in pages for event in page["events"]]


def reports(lines: list[str]) -> Counter[str]:
    """Counts the reports of each mistake. A killed process has logged its report, but not the metric."""
    logged: Counter[str] = Counter()
    counted: Counter[str] = Counter()
    for line in lines:
        with suppress(ValueError, LookupError, TypeError):
            fields = json.loads(line)
            logged[fields["mistake"]] = 1
            counted[fields["mistake"]] += fields.get("Mistakes", 0)
    return counted | logged


def summarize(lines: list[str]) -> tuple[Counter, list[float]]:
    """Records by outcome, and the lags. Both are lower bounds: the batch of a killed process has no last line, and the
    emulator loses lines that arrive after a response. No verdict of the audit depends on them."""
    counted, lags = Counter(), []
    for line in lines:
        try:
            fields = json.loads(line)
        except ValueError:
            continue
        if fields.get("message") == "batch done":  # the metrics of the batch
            counted["delivered"] += fields.get("BatchSize", 0)
            for outcome in ("Duplicate", "Stale", "Transient", "Permanent", "Malformed"):
                counted[outcome.lower()] += fields.get(outcome, 0)
            lags += fields.get("EventToCommitTime", [])
    return counted, lags
