"""The emulator runs few processes for a queue, and sends no head without its body."""

import http.client
import io
import json
import socket
import struct
import sys
import tempfile
import time
import unittest
import zipfile
from contextlib import closing
from pathlib import Path

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from oncebox_dev.clients import clients, depth
from oncebox_dev.emulator import ACCESS_KEY_ID, REGION, SECRET_ACCESS_KEY, Emulator

DATA_SEGMENTS_IN = 152  # the offset of `tcpi_data_segs_in` in Linux's `struct tcp_info`
WAITING_FUNCTION = """
import os, pathlib, time

def handler(event, context):
    folder = pathlib.Path(event["Records"][0]["body"])
    (folder / f"{os.getpid()}.process").touch()
    while not (folder / "go").exists():
        time.sleep(0.05)
"""


class Load(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.emulator = cls.enterClassContext(Emulator(cls.folder))
        cls.aws = clients(cls.emulator.endpoint)
        cls.aws["s3"].create_bucket(Bucket="files")

    def setUp(self):
        address = self.emulator.endpoint.removeprefix("http://")
        self.connection = self.enterContext(closing(http.client.HTTPConnection(address, timeout=120)))

    def request(self, method, path, body=b"", **headers):
        request = AWSRequest(method, self.emulator.endpoint + path, headers, body)
        S3SigV4Auth(Credentials(ACCESS_KEY_ID, SECRET_ACCESS_KEY), "s3", REGION).add_auth(request)
        self.connection.request(method, path, body, dict(request.headers))
        response = self.connection.getresponse()
        return response.status, response.read()

    def wait_until(self, is_done):
        for _ in range(3000):
            if is_done():
                return
            time.sleep(0.1)
        self.fail(self.emulator.log.read_text())

    @unittest.skipUnless(sys.platform == "linux", "only Linux counts the segments of a connection")
    def test_head_and_body_arrive_in_one_segment(self):
        for _ in range(50):
            self.assertIn(b"<Name>files</Name>", self.request("GET", "/files")[1])

        statistics = self.connection.sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 256)
        # A busy kernel can send a segment again, but separate heads would double their number.
        self.assertIn(struct.unpack_from("I", statistics, DATA_SEGMENTS_IN)[0], range(50, 60))

    def test_responses_without_a_body_and_large_ones_arrive_on_one_connection(self):
        large = bytes(range(256)) * 40_000
        self.assertEqual(self.request("PUT", "/files/large", large, Expect="100-continue"), (200, b""))
        self.assertEqual(self.request("HEAD", "/files/large"), (200, b""))
        self.assertTrue(self.request("GET", "/files/large") == (200, large))
        self.assertEqual(self.request("DELETE", "/files/large"), (204, b""))
        self.assertEqual(self.request("GET", "/files/large")[0], 404)

    def test_a_queue_gets_two_processes_and_its_mapping_keeps_its_number(self):
        sqs, functions = self.aws["sqs"], self.aws["lambda"]
        queue = sqs.create_queue(QueueName="work", Attributes={"VisibilityTimeout": "900"})["QueueUrl"]
        for _ in range(8):
            sqs.send_message(QueueUrl=queue, MessageBody=str(self.folder))
        mapping = functions.create_event_source_mapping(
            FunctionName=self.create_waiting_function(),
            EventSourceArn=sqs.get_queue_attributes(QueueUrl=queue, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"],
            BatchSize=1,
            ScalingConfig={"MaximumConcurrency": 20},
        )

        self.wait_until(lambda: len(list(self.folder.glob("*.process"))) >= 2)
        (self.folder / "go").touch()
        self.wait_until(lambda: not depth(self.aws, queue))

        self.assertEqual(len(list(self.folder.glob("*.process"))), 2)
        self.assertEqual(functions.get_event_source_mapping(UUID=mapping["UUID"])["ScalingConfig"], {"MaximumConcurrency": 20})

    def create_waiting_function(self):
        trust = {"Statement": [{"Effect": "Allow", "Principal": {"Service": "lambda.amazonaws.com"}, "Action": "sts:AssumeRole"}]}
        policy = {"Statement": [{"Effect": "Allow", "Action": "sqs:*", "Resource": "*"}]}
        role = self.aws["iam"].create_role(RoleName="wait", AssumeRolePolicyDocument=json.dumps(trust))["Role"]["Arn"]
        self.aws["iam"].put_role_policy(RoleName="wait", PolicyName="queue", PolicyDocument=json.dumps(policy))

        with zipfile.ZipFile(code := io.BytesIO(), "w") as package:
            package.writestr("wait.py", WAITING_FUNCTION)
        settings = {"Runtime": "python3.12", "Handler": "wait.handler", "Timeout": 600, "Code": {"ZipFile": code.getvalue()}}
        return self.aws["lambda"].create_function(FunctionName="wait", Role=role, **settings)["FunctionName"]
