"""The requests of a burst wait for a few processes of their function."""

import io
import json
import sys
import tempfile
import time
import unittest
import urllib.request
import zipfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from oncebox_dev.clients import clients, invoke
from oncebox_dev.emulator import Emulator

PATIENCE_SECONDS = 600
# Each answer names its process and its version. A request can ask to wait for others, or to call the function's URL.
FUNCTION = """
import json, os, pathlib, time, urllib.request

def handler(event, context):
    request = json.loads(event["body"])
    if "url" in request:
        headers = {"host": request["host"], "content-type": "application/json"}
        call = urllib.request.Request(request.pop("url"), json.dumps(request).encode(), headers)
        return {"statusCode": 200, "body": urllib.request.urlopen(call).read().decode()}
    folder = pathlib.Path(request["folder"])
    (own := folder / f"{os.getpid()}.running").touch()
    while len(list(folder.glob("*.running"))) < request["together"] and not (folder / "met").exists():
        time.sleep(0.01)
    (folder / "met").touch()
    own.unlink()
    return {"statusCode": 200, "body": json.dumps(f"{os.getpid()} VERSION")}
"""


def package(version):
    with zipfile.ZipFile(code := io.BytesIO(), "w") as files:
        files.writestr("api.py", FUNCTION.replace("VERSION", version))
    return code.getvalue()


class Bursts(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.emulator = cls.enterClassContext(Emulator(Path(cls.enterClassContext(tempfile.TemporaryDirectory()))))
        cls.aws = clients(cls.emulator.endpoint)
        trust = {"Statement": [{"Effect": "Allow", "Principal": {"Service": "lambda.amazonaws.com"}, "Action": "sts:AssumeRole"}]}
        cls.role = cls.aws["iam"].create_role(RoleName="api", AssumeRolePolicyDocument=json.dumps(trust))["Role"]["Arn"]

    def setUp(self):
        self.name, functions = self._testMethodName[:60], self.aws["lambda"]
        settings = {"Runtime": "python3.12", "Handler": "api.handler", "Timeout": PATIENCE_SECONDS, "Code": {"ZipFile": package("old")}}
        functions.create_function(FunctionName=self.name, Role=self.role, **settings)
        url = functions.create_function_url_config(FunctionName=self.name, AuthType="NONE")["FunctionUrl"]
        public = {"FunctionName": self.name, "Principal": "*"}
        functions.add_permission(StatementId="url", Action="lambda:InvokeFunctionUrl", FunctionUrlAuthType="NONE", **public)
        functions.add_permission(StatementId="invoke", Action="lambda:InvokeFunction", **public)
        self.request = {"host": url.split("/")[2], "folder": self.enterContext(tempfile.TemporaryDirectory())}

    def post(self, body):
        headers = {"host": body["host"], "content-type": "application/json"}
        request = urllib.request.Request(self.emulator.endpoint, json.dumps(body).encode(), headers)
        with urllib.request.urlopen(request, timeout=PATIENCE_SECONDS) as response:
            return json.load(response)

    def processes(self, count, **request):
        """Sends requests at once, and returns the processes that have answered."""
        with ThreadPoolExecutor(count) as pool:
            return set(pool.map(self.post, [self.request | request] * count))

    def test_a_burst_gets_few_processes_of_which_two_run_at_once(self):
        start = time.monotonic()
        processes = self.processes(100, together=2)
        # A busy machine can stall the line, which adds a process for each second.
        self.assertIn(len(processes), range(2, 3 + int(time.monotonic() - start)))

    def test_requests_that_wait_for_each_other_all_start(self):
        self.assertEqual(len(self.processes(4, together=4)), 4)

    @unittest.skipUnless(sys.platform == "linux", "only Linux shows who has sent a request")
    def test_the_call_of_a_route_to_its_own_url_passes_the_waiting_requests(self):
        self.assertLess(len(self.processes(60, together=1, url=self.emulator.endpoint)), 30)

    def test_invoke_does_not_wait_for_the_requests_of_a_url(self):
        with ThreadPoolExecutor(1) as background:
            burst = background.submit(self.processes, 40, together=41)
            while len(list(Path(self.request["folder"]).glob("*.running"))) < 3 and not burst.done():
                time.sleep(0.05)
            # This request lets all others end.
            invoke(self.aws, self.name, {"body": json.dumps(self.request | {"together": 1})})
            self.assertLess(len(burst.result()), 40)

    def assert_an_update_reaches_every_later_request(self, waiting):
        folder = Path(self.request["folder"])
        with ThreadPoolExecutor(2 + waiting) as background:
            for _ in range(2 + waiting):
                background.submit(self.post, self.request | {"together": 100})
            while len(list(folder.glob("*.running"))) < 2:
                time.sleep(0.01)
            self.aws["lambda"].update_function_code(FunctionName=self.name, ZipFile=package("new"))
            (folder / "met").touch()

        # Requests that wait for each other reach every process of the pool.
        later = self.processes(3, together=3, folder=self.enterContext(tempfile.TemporaryDirectory()))
        self.assertEqual([answer.split()[1] for answer in later], ["new"] * 3)

    def test_new_code_answers_after_an_update_while_one_request_waits(self):
        self.assert_an_update_reaches_every_later_request(waiting=1)

    def test_new_code_answers_after_an_update_while_six_requests_wait(self):
        self.assert_an_update_reaches_every_later_request(waiting=6)
