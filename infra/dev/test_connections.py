"""The emulator releases closed connections, and runs functions beside many open ones."""

import http.client
import io
import json
import resource
import socket
import struct
import sys
import tempfile
import time
import unittest
import zipfile
from pathlib import Path
from urllib.parse import urlsplit

from oncebox_dev.clients import clients, invoke
from oncebox_dev.emulator import Emulator

CLOSED_CONNECTIONS = 2000
FEW_DESCRIPTORS = 200
SELECT_LIMIT = 1024  # `select` refuses this descriptor and all higher ones
PATIENCE_SECONDS = 120  # only against a hang
REQUEST = b"GET /_ministack/health HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n"
# A custom runtime, because the emulator runs Rust functions in that way.
ECHO = """#!/usr/bin/env python3
import os
from urllib.request import urlopen

api = f"http://{os.environ['AWS_LAMBDA_RUNTIME_API']}/2018-06-01/runtime/invocation"
while True:
    with urlopen(f"{api}/next") as event:
        urlopen(f"{api}/{event.headers['Lambda-Runtime-Aws-Request-Id']}/response", event.read()).close()
"""


@unittest.skipUnless(sys.platform == "linux", "only Linux lists the descriptors of a process")
class Connections(unittest.TestCase):
    def setUp(self):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.emulator = self.enterContext(Emulator(folder, is_development=True))

    def test_closed_connections_are_released_however_they_end(self):
        endings = (self.ask, self.ask_and_stop_sending, self.ask_and_reset, self.leave_before_the_answer, self.leave_within_the_request)
        for number in range(CLOSED_CONNECTIONS):
            with self.connect() as connection:
                endings[number % len(endings)](connection)

        deadline = time.monotonic() + PATIENCE_SECONDS
        while self.descriptors() >= FEW_DESCRIPTORS and time.monotonic() < deadline:
            time.sleep(0.1)
        self.assertLess(self.descriptors(), FEW_DESCRIPTORS)
        self.assert_new_function_runs()

    def test_a_function_starts_beside_many_open_connections_which_stay_usable(self):
        _, highest = limits = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (highest, highest))
        self.addCleanup(resource.setrlimit, resource.RLIMIT_NOFILE, limits)

        self.ask(oldest := self.enterContext(self.connect()))
        for _ in range(SELECT_LIMIT):
            self.ask(self.enterContext(self.connect()))

        self.assertGreater(self.descriptors(), SELECT_LIMIT)
        self.assert_new_function_runs()
        self.ask(oldest)

    def connect(self):
        return socket.create_connection(("127.0.0.1", urlsplit(self.emulator.endpoint).port), PATIENCE_SECONDS)

    def descriptors(self):
        return len(list(Path(f"/proc/{self.emulator._process.pid}/fd").iterdir()))

    def ask(self, connection):
        connection.sendall(REQUEST)
        self.assert_answered(connection)

    def ask_and_stop_sending(self, connection):
        connection.sendall(REQUEST, socket.MSG_MORE)  # so that the request arrives together with the end of the stream
        connection.shutdown(socket.SHUT_WR)
        self.assert_answered(connection)

    def ask_and_reset(self, connection):
        self.ask(connection)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))

    def leave_before_the_answer(self, connection):
        connection.sendall(REQUEST)

    def leave_within_the_request(self, connection):
        connection.sendall(REQUEST[:10])

    def assert_answered(self, connection):
        with http.client.HTTPResponse(connection) as response:
            response.begin()
            self.assertIn("services", json.load(response))

    def assert_new_function_runs(self):
        aws = clients(self.emulator.endpoint)
        trust = {"Statement": [{"Effect": "Allow", "Principal": {"Service": "lambda.amazonaws.com"}, "Action": "sts:AssumeRole"}]}
        role = aws["iam"].create_role(RoleName="echo", AssumeRolePolicyDocument=json.dumps(trust))["Role"]["Arn"]
        with zipfile.ZipFile(code := io.BytesIO(), "w") as package:
            package.writestr("bootstrap", ECHO)
        settings = {"Runtime": "provided.al2023", "Handler": "bootstrap", "Timeout": PATIENCE_SECONDS, "Code": {"ZipFile": code.getvalue()}}
        aws["lambda"].create_function(FunctionName="echo", Role=role, **settings)

        self.assertEqual(invoke(aws, "echo", {"order": 1}), {"order": 1})
