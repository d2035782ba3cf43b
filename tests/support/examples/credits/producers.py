"""Sends three copies each of an S3 notification, an EventBridge event and two plain messages. The consumer must be paused."""

import json
import sys

import boto3

COPIES = 3
sqs = boto3.client("sqs")


def allow_services(queue_url: str, queue_arn: str) -> None:
    services = ["s3.amazonaws.com", "events.amazonaws.com"]
    statement = {"Effect": "Allow", "Principal": {"Service": services}, "Action": "sqs:SendMessage", "Resource": queue_arn}
    sqs.set_queue_attributes(QueueUrl=queue_url, Attributes={"Policy": json.dumps({"Version": "2012-10-17", "Statement": [statement]})})


def upload(queue_url: str, queue_arn: str) -> None:
    s3 = boto3.client("s3")
    s3.create_bucket(Bucket="uploads")
    notifications = {"QueueConfigurations": [{"QueueArn": queue_arn, "Events": ["s3:ObjectCreated:*"]}]}
    s3.put_bucket_notification_configuration(Bucket="uploads", NotificationConfiguration=notifications)
    s3.put_object(Bucket="uploads", Key="März 1+1.csv", Body=b"12345")
    # Nobody can ask S3 to repeat a notification, so the copies are made from the original.
    notification = peek_notification(queue_url)
    for _ in range(COPIES - 1):
        sqs.send_message(QueueUrl=queue_url, MessageBody=notification)


def peek_notification(queue_url: str) -> str:
    for _ in range(60):
        response = sqs.receive_message(QueueUrl=queue_url, MaxNumberOfMessages=10, VisibilityTimeout=1, WaitTimeSeconds=2)
        for message in response.get("Messages", []):
            if "Records" in json.loads(message["Body"]):
                return str(message["Body"])
    raise RuntimeError("S3 sent no notification")


def put_events(queue_arn: str) -> None:
    events = boto3.client("events")
    events.put_rule(Name="refunds", EventPattern=json.dumps({"source": ["shop.refunds"]}))
    events.put_targets(Rule="refunds", Targets=[{"Id": "credits", "Arn": queue_arn}])
    detail = json.dumps({"refundId": "r-1", "account": "refunded", "cents": 70})
    for _ in range(COPIES):
        events.put_events(Entries=[{"Source": "shop.refunds", "DetailType": "Refund Issued", "Detail": detail}])


def send(queue_url: str, body: dict[str, object]) -> None:
    attributes = {"kind": {"DataType": "String", "StringValue": "credited"}, "seal": {"DataType": "Binary", "BinaryValue": b"\x00\xff"}}
    for _ in range(COPIES):
        sqs.send_message(QueueUrl=queue_url, MessageBody=json.dumps(body), MessageAttributes=attributes)


def main(queue_url: str) -> None:
    queue_arn = sqs.get_queue_attributes(QueueUrl=queue_url, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
    allow_services(queue_url, queue_arn)
    upload(queue_url, queue_arn)
    put_events(queue_arn)
    send(queue_url, {"eventId": "e-1", "account": "paid", "cents": 250})
    send(queue_url, {"eventId": "e-2", "account": "repaired", "cents": "9,99"})


if __name__ == "__main__":
    main(sys.argv[1])
