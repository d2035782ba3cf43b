"""The client of `make check-copies` repeats a request only after a timeout."""

import contextlib
import io
import json
import unittest
from unittest import mock

from system.copies.helpers.catalog import Catalog


def response(status):
    return {"Payload": io.BytesIO(json.dumps({"statusCode": status}).encode())}


def failure(kind):
    return {"FunctionError": "Unhandled", "Payload": io.BytesIO(json.dumps({"errorType": kind}).encode())}


def request_after(*failures):
    """Sends a request to an API that succeeds after these failures. Returns the invocations, and the number of counted errors."""
    catalog = mock.MagicMock(api_errors=0)
    invoke = catalog.aws["lambda"].invoke
    invoke.side_effect = [*failures, response(200)]
    with mock.patch("time.sleep"), contextlib.redirect_stdout(io.StringIO()):
        Catalog.request(catalog, "DELETE", "/products/p-1")
    return invoke.call_args_list, catalog.api_errors


class Requests(unittest.TestCase):
    def test_a_timeout_is_counted_and_repeated_with_the_same_key(self):
        invocations, errors = request_after(failure("Sandbox.Timedout"), response(503), response(504))
        self.assertEqual((invocations, errors), ([invocations[0]] * 4, 3))

    def test_a_crash_and_an_internal_error_fail_the_check(self):
        self.assertRaisesRegex(RuntimeError, "Runtime.ExitError", request_after, failure("Runtime.ExitError"))
        self.assertRaisesRegex(AssertionError, "500", request_after, response(500))
