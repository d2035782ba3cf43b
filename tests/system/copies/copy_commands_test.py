"""The part of `make check-copies` that runs `tombstones.sh` and the manual's scan on other tables than the catalog's."""

import json
import os
import re
import shutil
import subprocess
import unittest
import uuid
from typing import Any
from unittest import mock

from boto3.dynamodb.types import TypeDeserializer, TypeSerializer
from bootstrap import LOCAL, ROOT
from oncebox_dev.clients import clients
from oncebox_dev.emulator import Emulator, variables

SCRIPT = (ROOT / "examples/catalog/tombstones.sh").read_text()
Row = dict[str, Any]


def key_schema(*keys: str) -> list[Row]:
    return [{"AttributeName": name, "KeyType": role} for name, role in zip(keys, ("HASH", "RANGE"), strict=False)]


class Commands(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        assert all(map(shutil.which, ("aws", "jq"))), "these commands need the AWS CLI and jq; install what is missing"
        cls.enterClassContext(mock.patch.dict(os.environ))
        endpoint = cls.enterClassContext(Emulator(LOCAL)).endpoint
        cls.dynamodb = clients(endpoint)["dynamodb"]
        cls.environment = os.environ | variables(endpoint)

    def table(self, *rows: Row, keys: tuple[str, ...] = ("sku",), index: str | None = None) -> str:
        name = f"t{uuid.uuid4().hex}"
        indexes = [{"IndexName": index, "KeySchema": key_schema("category"), "Projection": {"ProjectionType": "ALL"}}]
        self.dynamodb.create_table(
            TableName=name,
            BillingMode="PAY_PER_REQUEST",
            KeySchema=key_schema(*keys),
            AttributeDefinitions=[{"AttributeName": each, "AttributeType": "S"} for each in ((*keys, "category") if index else keys)],
            **({"GlobalSecondaryIndexes": indexes} if index else {}),
        )
        for row in rows:
            self.dynamodb.put_item(TableName=name, Item=TypeSerializer().serialize(row)["M"])
        return name

    def rows(self, table: str) -> list[Row]:
        return [TypeDeserializer().deserialize({"M": item}) for item in self.dynamodb.scan(TableName=table)["Items"]]

    def bash(self, script: str, *arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(["bash", "-c", script, "script", *arguments], env=self.environment, capture_output=True, text=True)

    def assert_refused(self, cause: str, *arguments: str, script: str = SCRIPT) -> None:
        before = {table: self.rows(table) for table in arguments if not table.startswith("-")}
        done = self.bash(script, *arguments)
        self.assertEqual({table: self.rows(table) for table in before}, before)
        self.assertEqual(done.returncode, 1)
        self.assertIn(cause, done.stderr)

    def view(self) -> str:
        return self.table({"sku": "gone", "version": 2}, index="by_category")

    def test_an_option_is_refused(self) -> None:
        view, products = self.view(), self.table()
        for arguments in ([view, products, "--dry-run"], ["--dry-run", view], [view], []):
            self.assert_refused("two tables and no option", *arguments)

    def test_swapped_tables_are_refused_and_the_right_order_writes(self) -> None:
        live = {"sku": "live", "version": 1, "name": "Lamp"}
        view, products = self.view(), self.table(live)
        self.assert_refused("Name the view first", products, view)
        self.assert_refused("Name the view first", self.table(live, index="by_category"), view)

        self.assertIn(": 1. ", self.bash(SCRIPT, view, products).stdout)
        self.assertCountEqual(self.rows(products), [live, {"sku": "gone", "version": 3}])

    def test_an_empty_index_skips_only_the_check_of_the_index(self) -> None:
        view, products = self.table({"sku": "gone", "version": 2}), self.table()
        self.assert_refused('"view_index" at the top', view, products)
        script = SCRIPT.replace("view_index=by_category", "view_index=")
        self.assert_refused("is id, and not sku", view, self.table(keys=("id",)), script=script)

        self.assertIn(": 1. ", self.bash(script, view, products).stdout)
        self.assertEqual(self.rows(products), [{"sku": "gone", "version": 3}])

    def test_a_version_that_jq_would_round_is_refused_until_its_tombstone_exists(self) -> None:
        for version in (10**15, 2**53 + 1):
            view = self.table({"sku": "exact", "version": 10**15 - 1}, {"sku": "long", "version": version}, index="by_category")
            self.assert_refused(f'more than 15 digits in {view}: ["long"]', view, self.table())

            by_hand = {"sku": "long", "version": version + 1}
            products = self.table(by_hand)
            self.assertIn(": 1. ", self.bash(SCRIPT, view, products).stdout)
            self.assertCountEqual(self.rows(products), [by_hand, {"sku": "exact", "version": 10**15}])

    def test_a_sort_key_and_a_missing_table_are_refused(self) -> None:
        self.assert_refused("is sku and sk, and not sku", self.view(), self.table(keys=("sku", "sk")))
        done = self.bash(SCRIPT, self.view(), "no-such-table")
        self.assertTrue(done.returncode and "ResourceNotFound" in done.stderr, done)

    def test_other_names_are_refused_until_the_script_is_adapted(self) -> None:
        # DynamoDB reserves the word `counter`.
        live, gone = {"id": "live", "counter": 1}, 'it\'s "100%" größer'
        view = self.table(live, {"id": gone, "counter": 4}, {"id": "sum", "kind": "sum"}, keys=("id",), index="by_shelf")
        products, script = self.table(live, keys=("id",)), SCRIPT
        for name, value in (("key", "id"), ("view_index", "by_shelf"), ("version", "counter")):
            self.assert_refused(f'"{name}" at the top', view, products, script=script)
            script = re.sub(rf"(?m)^{name}=\w+", f"{name}={value}", script)

        for written in (1, 0):
            self.assertIn(f": {written}. ", self.bash(script, view, products).stdout)
        self.assertCountEqual(self.rows(products), [live, {"id": gone, "counter": 5}])

    def test_products_with_a_kind_are_not_skipped_silently(self) -> None:
        view = self.table({"sku": "gone", "version": 2, "kind": "product"}, {"sku": "deleted", "version": 1}, index="by_category")
        products = self.table({"sku": "deleted", "version": 1})
        self.assertIn("because they have kind: 1. ", self.bash(SCRIPT, view, products).stderr)
        self.assertIn(": 1. ", self.bash(SCRIPT.replace("kind=kind", "kind=none"), view, products).stdout)

    def test_the_scan_finds_a_row_by_the_field_that_does_not_fit(self) -> None:
        section = (ROOT / "docs/how-to/tables.md").read_text().partition("### Find a row that does not fit")[2]
        table = self.table(
            {"sku": "right", "version": 1, "name": "Lamp"},
            {"sku": "text", "version": "v2"},
            {"sku": "null", "version": None},
            {"sku": "missing", "name": ["Lamp"]},
        )
        scan = re.search(r"(?s)```sh\n(.*?)```", section)[1].replace("TABLE", table)
        for command, expected in (
            (scan, ["text", "null"]),
            (scan.replace("version", "name").replace(*re.search("replace `(.*?)` with `(.*?)`", section).groups()), ["missing"]),
            (scan.replace(re.search("remove `(.*?)`", section)[1], ""), ["text", "null", "missing"]),
        ):
            self.assertCountEqual([item["sku"]["S"] for item in json.loads(self.bash(command).stdout)["Items"]], expected)
