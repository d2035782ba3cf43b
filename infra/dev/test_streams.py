"""The emulator delivers a stream again from the record that a function reports as failed."""

import io
import json
import tempfile
import time
import unittest
import zipfile
from pathlib import Path

from oncebox_dev.clients import clients
from oncebox_dev.emulator import Emulator

# It notes each record up to the first that fails, and the record "b" fails twice.
HANDLER = """
import os

def handle(event, _context):
    with open(os.environ["SEEN"], "a+") as seen:
        for record in (each["dynamodb"] for each in event["Records"]):
            seen.write(record["Keys"]["id"]["S"])
            seen.seek(0)
            if record["Keys"]["id"]["S"] == "b" and seen.read().count("b") < 3:
                return {"batchItemFailures": [{"itemIdentifier": record["SequenceNumber"]}]}
    return {"batchItemFailures": []}
"""


class Streams(unittest.TestCase):
    def test_a_mapping_without_a_limit_continues_from_the_failed_record(self) -> None:
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        aws, seen, code = clients(self.enterContext(Emulator(folder)).endpoint), folder / "seen", io.BytesIO()
        seen.touch()
        with zipfile.ZipFile(code, "w") as archive:
            archive.writestr("reader.py", HANDLER)
        policy = json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "*", "Resource": "*"}]})
        role = aws["iam"].create_role(RoleName="reader", AssumeRolePolicyDocument=policy)["Role"]["Arn"]
        aws["iam"].put_role_policy(RoleName="reader", PolicyName="all", PolicyDocument=policy)
        aws["lambda"].create_function(
            FunctionName="reader",
            Runtime="python3.13",
            Handler="reader.handle",
            Role=role,
            Timeout=60,
            Code={"ZipFile": code.getvalue()},
            Environment={"Variables": {"SEEN": str(seen)}},
        )
        table = aws["dynamodb"].create_table(
            TableName="rows",
            KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
            StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"},
        )
        for name in "axbc":
            aws["dynamodb"].put_item(TableName="rows", Item={"id": {"S": name}})
        aws["lambda"].create_event_source_mapping(
            FunctionName="reader",
            EventSourceArn=table["TableDescription"]["LatestStreamArn"],
            StartingPosition="TRIM_HORIZON",
            FunctionResponseTypes=["ReportBatchItemFailures"],
            MaximumRetryAttempts=-1,
            FilterCriteria={"Filters": [{"Pattern": json.dumps({"dynamodb": {"Keys": {"id": {"S": ["a", "b", "c"]}}}})}]},
        )

        deadline = time.monotonic() + 120
        while "c" not in seen.read_text() and time.monotonic() < deadline:
            time.sleep(0.1)
        self.assertEqual(seen.read_text(), "abbbc")
