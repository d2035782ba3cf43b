"""Charges an account once per order, although SQS can deliver an order more than once."""

import json
import logging
import os
import time

import boto3

dynamodb = boto3.client("dynamodb")


class UnknownEventType(Exception):
    """Fails a message whose type or version has no handler yet, because acknowledging it would lose its event."""


def handler(batch: dict, context) -> dict:
    """Returns the messages that SQS delivers again."""
    failures = []
    for message in batch["Records"]:
        try:
            event = json.loads(message["body"])
            if event["type"] != "OrderPlaced" or int(event.get("schemaversion", 1)) != 1:
                raise UnknownEventType
            charge(event)
        except Exception as error:  # its text can contain the order
            logging.error("message %s is retried after %s", message["messageId"], type(error).__name__)
            failures.append({"itemIdentifier": message["messageId"]})
    return {"batchItemFailures": failures}


def charge(event: dict) -> None:
    order = event["data"]
    if order["amount_cents"] < 0 or order["amount_cents"] % 1:
        raise ValueError("amount_cents is negative or fractional")
    debit = {
        "TableName": os.environ["ACCOUNTS_TABLE"],
        "Key": {"account_id": {"S": order["account_id"]}},
        "UpdateExpression": "ADD balance_cents :amount",
        "ConditionExpression": "attribute_exists(account_id)",
        "ExpressionAttributeValues": {":amount": {"N": str(-order["amount_cents"])}},
    }
    commit_once("billing", event, [{"Update": debit}])


def commit_once(consumer: str, event: dict, effects: list[dict]) -> None:
    """Commits the effects and the inbox key together, or nothing if this consumer has applied the event before."""
    source = event["source"].replace("%", "%25").replace("#", "%23")
    now = time.time()
    inbox_key = {
        "TableName": os.environ["INBOX_TABLE"],
        "Item": {
            "pk": {"S": f"{consumer}#{source}#{event['id']}"},
            "event_type": {"S": event["type"]},
            "processed_at": {"N": str(int(now * 1000))},
            "expires_at": {"N": str(int(now) + 90 * 86_400)},
        },
        "ConditionExpression": "attribute_not_exists(pk)",
    }
    try:
        dynamodb.transact_write_items(TransactItems=[{"Put": inbox_key}, *effects])
    except dynamodb.exceptions.TransactionCanceledException as error:
        if error.response["CancellationReasons"][0]["Code"] != "ConditionalCheckFailed":
            raise
