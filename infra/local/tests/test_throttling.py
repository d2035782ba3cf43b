"""The demo runs in an account whose functions are throttled, and on a slow machine."""

import io
import json
import unittest
from types import SimpleNamespace
from unittest.mock import Mock, patch
from urllib.error import HTTPError

import orders
from auditor.observe import ledger
from botocore.exceptions import ClientError


def refused(status):
    return ClientError({"ResponseMetadata": {"HTTPStatusCode": status}}, "Invoke")


def response(status):
    return {"Payload": io.BytesIO(json.dumps({"statusCode": status, "body": '{"order_id": "o-1"}'}).encode())}


def place(invoke):
    system = SimpleNamespace(aws={"lambda": SimpleNamespace(invoke=invoke)}, functions={"order-api": "api"})
    return orders.place(system, orders.plan(10)[0])


@patch("time.sleep", Mock())
class Throttling(unittest.TestCase):
    def test_an_order_is_sent_again_with_the_same_idempotency_key(self):
        for failure in (refused(429), response(409), response(503), response(504)):
            invoke = Mock(side_effect=[failure, response(201)])
            self.assertEqual(place(invoke), "o-1")
            self.assertEqual(*invoke.call_args_list)

    def test_an_order_that_the_api_does_not_accept_fails_with_its_status(self):
        for status, calls in ((504, 29), (422, 1), (500, 1)):
            invoke = Mock(side_effect=[response(status) for _ in range(calls)])
            self.assertRaisesRegex(RuntimeError, f"account-0000.*: {status} ", place, invoke)
            self.assertEqual(invoke.call_count, calls)

    def test_retries_end_and_other_errors_get_none(self):
        for status, calls in ((429, 29), (403, 1)):
            invoke = Mock(side_effect=refused(status))
            self.assertRaises(ClientError, place, invoke)
            self.assertEqual(invoke.call_count, calls)

    def test_the_audit_waits_for_a_throttled_provider(self):
        responses = [HTTPError("", 503, "", None, None), io.StringIO('{"requests": []}')]
        with patch("urllib.request.OpenerDirector.open", side_effect=responses):
            self.assertEqual(ledger("http://127.0.0.1"), [])
