"""The check in an account reaches its providers from a company's network too, and their ledger is true."""

import json
import os
import socket
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from unittest import mock

import boto3
import yaml
from account import PROVIDERS
from auditor.observe import ledger
from oncebox_dev.emulator import Emulator


class Proxy(unittest.TestCase):
    def test_https_goes_through_the_proxy_of_the_environment(self):
        proxy, closed = self.enterContext(socket.create_server(("127.0.0.1", 0))), self.enterContext(socket.socket())
        closed.bind(("127.0.0.1", 0))
        proxy.settimeout(30)  # only against a hang
        provider = f"127.0.0.1:{closed.getsockname()[1]}"
        self.enterContext(mock.patch.dict(os.environ, {"HTTPS_PROXY": f"http://127.0.0.1:{proxy.getsockname()[1]}"}, clear=True))
        with ThreadPoolExecutor(1) as pool:
            asked = pool.submit(ledger, f"https://{provider}")
            with proxy.accept()[0] as connection:
                self.assertRegex(connection.recv(1000).decode(), f"^CONNECT {provider} ")
            self.assertIsInstance(asked.exception(), OSError)


class Ledger(unittest.TestCase):
    """Runs the code of the providers' function in this process, with its table on the emulator."""

    @classmethod
    def setUpClass(cls):
        emulator = cls.enterClassContext(Emulator(Path(cls.enterClassContext(tempfile.TemporaryDirectory()))))
        resources = yaml.load(PROVIDERS.read_text(), yaml.BaseLoader)["Resources"]
        dynamodb = boto3.Session("test", "test", region_name="us-east-1").resource("dynamodb", endpoint_url=emulator.endpoint)
        table = {name: resources["StateTable"]["Properties"][name] for name in ("BillingMode", "AttributeDefinitions", "KeySchema")}
        dynamodb.create_table(TableName="state", **table)
        cls.hooks, cls.code = dynamodb.meta.client.meta.events, {}
        with mock.patch("boto3.resource", return_value=dynamodb), mock.patch.dict(os.environ, TABLE="state"):
            exec(resources["ProviderFunction"]["Properties"]["InlineCode"], cls.code)

    def post(self, path, **body):
        event = {"rawPath": path, "headers": {"idempotency-key": "key"}, "body": json.dumps(body), "isBase64Encoded": False}
        return self.code["handler"](event, None)

    def entries(self, provider):
        return [(each["work"], each["status"]) for each in json.loads(self.post(f"/{provider}/ledger")["body"])["requests"]]

    def test_a_capture_is_listed_once_wherever_its_first_request_has_died(self):
        for survived_calls in range(4):
            provider, death = f"payment-{survived_calls}", mock.Mock(side_effect=[None] * survived_calls + [SystemExit])
            self.hooks.register("after-call", death)
            with suppress(SystemExit):
                self.post(f"/{provider}/captures", amount_cents=450)
            self.hooks.unregister("after-call", death)

            self.assertEqual(self.post(f"/{provider}/captures", amount_cents=450)["statusCode"], 200)
            self.assertEqual(self.entries(provider).count(("done", 200)), 1, provider)

    def test_a_repeat_gets_the_result_that_a_failure_has_hidden(self):
        self.post("/bank/behave", decline_from_cents=100, next=[{"do": "refuse", "status": 503}, {"do": "fail_after", "status": 500}])
        statuses = [self.post("/bank/captures", amount_cents=cents)["statusCode"] for cents in (450, 450, 450, 1)]
        self.assertEqual(statuses, [503, 500, 402, 422])
        self.assertCountEqual(self.entries("bank"), zip(("none", "declined", "repeated", "mismatch"), statuses, strict=True))

    def test_a_provider_that_ignores_keys_lists_a_repeat_as_done_again(self):
        self.post("/mail/behave", honour_keys=False)
        for _ in range(2):
            self.post("/mail/mails")
        self.assertEqual(self.entries("mail"), [("done", 200)] * 2)
