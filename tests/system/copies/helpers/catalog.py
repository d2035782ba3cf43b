"""The catalog on the emulator, with a second subscriber and a real server as its search index."""

import json
import os
import re
import shutil
import subprocess
import time
import uuid
from collections import Counter
from contextlib import contextmanager
from urllib.parse import urlencode

from bootstrap import ROOT, TARGET
from boto3.dynamodb.types import TypeDeserializer, TypeSerializer
from oncebox_dev import stack
from oncebox_dev.binaries import Binaries
from oncebox_dev.clients import clients, depth, invoke
from oncebox_dev.emulator import ARCHITECTURE, end_with_parent, variables
from oncebox_dev.template import Template
from tools import conda

PAGE = (ROOT / "examples/catalog/snapshots.md").read_text()
RCLONE = "rclone=1.73.3"
STACK = "catalog-dev"
PATIENCE_SECONDS = 900  # only against a hang
# A busy machine causes timeouts: of a function, of its start, and of its requests to DynamoDB. Any other failure of the API is a defect.
FUNCTION_TIMEOUT = re.compile(r"Sandbox\.Timedout|did not reach the Runtime API within")
TIMEOUT_STATUSES = (503, 504)
# It has no filter, so it receives every type.
HISTORY = """
  HistoryFunction:
    Type: AWS::Serverless::Function
    Metadata: { BuildMethod: rust-cargolambda, BuildProperties: { Binary: product_history } }
    Properties:
      Environment: { Variables: { CONSUMER_NAME: history, HISTORY_TABLE: !Ref HistoryTable } }
      Policies:
        Statement:
          - { Effect: Allow, Action: [dynamodb:GetItem, dynamodb:ConditionCheckItem, dynamodb:UpdateItem],
              Resource: !GetAtt HistoryTable.Arn }
  History:
    Type: AWS::Serverless::Application
    Properties:
      Location: oncebox/consumer.yaml
      Parameters: { Name: history, Function: !Ref HistoryFunction, Role: !Ref HistoryFunctionRole, Shared: !GetAtt Outbox.Outputs.Shared }
  HistoryTable: { Type: AWS::Serverless::SimpleTable, Properties: { PrimaryKey: { Name: sku, Type: String } } }
"""


def page_command(start):
    return re.search(rf"(?m)^ *({re.escape(start)} .*)", PAGE)[1].split()


def ten_tags(name):
    return [f"{number} {name}" for number in range(10)]


def wait_for(what, read):
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not (result := read()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.5)
    return result


@contextmanager
def webdav(folder):
    """Serves a folder, and yields its URL."""
    installed = conda.install("rclone", RCLONE)
    if not installed:
        raise SystemExit(f"{RCLONE} cannot be installed without micromamba; install micromamba, and try again")
    log = folder.with_suffix(".log")
    command = [installed / "bin/rclone", "serve", "webdav", folder, "--addr", "127.0.0.1:0", "--config", ""]
    with log.open("w") as output, subprocess.Popen(command, stderr=output, preexec_fn=end_with_parent) as server:
        try:
            yield wait_for("rclone", lambda: re.search(r"http://127.0.0.1:\d+", log.read_text()))[0]
        finally:
            server.terminate()


def renamed_view(text, prefix):
    """Gives the view's resources and its consumer other names."""
    return re.sub(r"\b(View|Counts)", rf"{prefix.title()}\1", text).replace(": view", f": {prefix}-view")


class Catalog:
    def __init__(self, emulator, search_url):
        self.aws = clients(emulator.endpoint)
        self.folder = emulator.folder / "catalog"
        shutil.copytree(ROOT / "examples/catalog", self.folder, ignore=shutil.ignore_patterns(".*"))
        self.environment = os.environ | variables(emulator.endpoint) | {"XDG_STATE_HOME": str(self.folder)}
        self.changes = Counter()  # by SKU
        self.api_errors = 0

        built = emulator.folder / "binaries"
        built.mkdir()
        for pattern in ("catalog-*", "outbox-*", "examples/product_history"):
            for binary in (TARGET / "debug").glob(pattern):
                (built / binary.name).symlink_to(binary)
        self.binaries = Binaries(built, emulator.folder / "packages")
        self.parameters = {"Architecture": ARCHITECTURE, "SearchUrl": search_url}
        self.template = self.folder / "template.yaml"
        self._first_view = "".join(map(self._resource, ("ViewFunction", "View", "ViewTable", "CountsTable")))
        self._first_browse = self._resource("BrowseFunction")
        self._deploy(stack.deploy, "\nResources:\n", f"\nResources:{HISTORY}")

    def add_view(self, prefix):
        self._deploy(stack.update, "\nResources:\n", f"\nResources:\n{renamed_view(self._first_view, prefix)}")

    def browse_view(self, prefix):
        self._deploy(stack.update, self._resource("BrowseFunction"), renamed_view(self._first_browse, prefix))

    def remove_first_view(self):
        """Needs an empty queue, and no traffic."""
        self.template.write_text(re.sub(r"(DependsOn: \[?)View\b", r"\1NewView", self.template.read_text()))
        self._deploy(stack.update, self._resource("ViewFunction") + self._resource("View"), "")

    def _resource(self, name):
        return re.search(rf"(?m)^  {name}:\n(    .*\n)+", self.template.read_text())[0]

    def _deploy(self, operation, old, new):
        self.template.write_text(self.template.read_text().replace(old, new))
        self.names = operation(self.aws, STACK, Template.read(self.template), self.binaries, self.parameters)
        stack.correct(self.aws, self.names)

    def put(self, table, item):
        self.aws["dynamodb"].put_item(TableName=self.names.tables[table], Item=TypeSerializer().serialize(item)["M"])

    def items(self, table):
        pages = self.aws["dynamodb"].get_paginator("scan").paginate(TableName=self.names.tables[table], ConsistentRead=True)
        return [TypeDeserializer().deserialize({"M": item}) for page in pages for item in page["Items"]]

    def run(self, *command, **options):
        return subprocess.run(command, cwd=self.folder, env=self.environment, stdout=subprocess.PIPE, text=True, **options)

    def save(self, sku, name, category="garden"):
        self.request("PUT", f"/products/{sku}", {"name": name, "category": category, "tags": ten_tags(name)})
        self.changes[sku] += 1

    def delete(self, sku):
        self.request("DELETE", f"/products/{sku}")
        self.changes[sku] += 1

    def request(self, method, path, body=None, **query):
        request = {"rawPath": path, "rawQueryString": urlencode(query), "requestContext": {"http": {"method": method}}}
        request |= {"headers": {"idempotency-key": str(uuid.uuid4())}, "body": json.dumps(body) if body else ""}

        def send():
            try:
                response = invoke(self.aws, self.names.functions["browse" if method == "GET" else "edit"], request)
            except RuntimeError as error:
                if not FUNCTION_TIMEOUT.search(str(error)):
                    raise
                print(error)
                response = {"statusCode": 504}
            # The change may have been committed. Only a repeat with the same key tells.
            if response["statusCode"] in TIMEOUT_STATUSES:
                self.api_errors += 1
                print(f"Repeating a {method} after status {response['statusCode']}", flush=True)
                return None
            return response

        response = wait_for("the API", send)
        assert response["statusCode"] == 200, response
        return json.loads(response.get("body") or "null")

    def listed(self, category):
        page = self.request("GET", f"/categories/{category}/products")
        yield from page["items"]
        while page["next"]:
            page = self.request("GET", f"/categories/{category}/products", after=page["next"])
            yield from page["items"]

    def settle(self):
        # Work can move to a place that was just found empty.
        wait_for("empty queues", lambda: self._is_quiet() and self._is_quiet())

    def _is_quiet(self):
        if any(depth(self.aws, queue) for queue in self.names.queues.values()):
            return False
        if any("due_at" in row for row in self.items("timers")):
            invoke(self.aws, self.names.functions["outbox-timers"], {})  # instead of the schedule
            return False
        return not any("pending" in row for row in self.items("outbox"))

    def log_lines(self, functions, word):
        """Yields the lines with this word. Without a filter, the emulator would return only the first 10,000 of each function."""
        paginator = self.aws["logs"].get_paginator("filter_log_events")
        for function in (self.names.functions[name] for name in functions):
            for group in self.aws["logs"].describe_log_groups(logGroupNamePrefix=f"/aws/lambda/{function}")["logGroups"]:
                for page in paginator.paginate(logGroupName=group["logGroupName"], filterPattern=word):
                    yield from (event["message"] for event in page["events"])
