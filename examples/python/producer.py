"""Saves an order and its event in one transaction. The relay then publishes the event."""

import json
import os
import time
import uuid
from datetime import datetime, timezone

import boto3

MAX_CENTS = 1_000_000_000_000
dynamodb = boto3.client("dynamodb")


def place_order(order: dict) -> None:
    if type(order["amount_cents"]) is not int or not 1 <= order["amount_cents"] <= MAX_CENTS:
        raise ValueError(f"amount_cents must be an integer from 1 to {MAX_CENTS}")
    put_order = {
        "TableName": os.environ["ORDERS_TABLE"],
        "Item": {"order_id": {"S": order["order_id"]}, "amount_cents": {"N": str(order["amount_cents"])}},
        "ConditionExpression": "attribute_not_exists(order_id)",
    }
    put_event = outbox_row("OrderPlaced", "Order", order["order_id"], 1, order)
    dynamodb.transact_write_items(TransactItems=[{"Put": put_order}, {"Put": put_event}])


def outbox_row(event_type: str, aggregate_type: str, aggregate_id: str, sequence: int, data: dict) -> dict:
    """Returns the put that adds an event to the outbox."""
    event = {
        "specversion": "1.0",
        "id": str(uuid.uuid4()),
        "source": "/shop/checkout",
        "type": event_type,
        "subject": aggregate_id,
        "time": datetime.now(timezone.utc).isoformat(),
        "aggregatetype": aggregate_type,
        "sequence": str(sequence),
        "data": data,
    }
    aggregate = {"S": f"{aggregate_type}#{aggregate_id}"}
    row = {
        "pk": aggregate,
        "sk": {"S": event["id"]},
        "pending": aggregate,
        "body": {"S": json.dumps(event, allow_nan=False)},
        "route": {"S": aggregate_type},
        "event_type": {"S": event_type},
        "sequence": {"N": str(sequence)},
        "created_at": {"N": str(time.time_ns() // 1_000_000)},
    }
    return {"TableName": os.environ["OUTBOX_TABLE"], "Item": row, "ConditionExpression": "attribute_not_exists(pk)"}
