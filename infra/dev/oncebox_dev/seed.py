"""Writes the items of a seed file to the tables."""

import json
from contextlib import suppress
from decimal import Decimal
from pathlib import Path

from boto3.dynamodb.types import TypeSerializer
from botocore.exceptions import ClientError

from .clients import Clients, Json
from .stack import Names
from .template import short_name

SHAPE = 'a list of items for each table, such as {"accounts": [{"account_id": "a-1"}]}'


class Seed:
    def __init__(self, file: Path) -> None:
        self.file = file
        self._written: dict[str, str] = {}  # the id of the table into which each item was written
        self._read()  # names a mistake before the first build, which takes minutes

    def load(self, aws: Clients, names: Names) -> int:
        """Writes the items that are new or edited since the last call, so that the others keep their state. Returns their number.

        A table that an update has replaced gets its items again, except those that a function has written there in the meantime.
        """
        wanted = {}
        for name, items in self._read().items():
            table_name = names.tables.get(name) or names.tables.get(short_name(name, "Table"))
            if not table_name:
                raise RuntimeError(f"{self.file}: there is no table {name}; the template has {', '.join(sorted(names.tables))}")
            table = aws["dynamodb"].describe_table(TableName=table_name)["Table"]
            for number, item in enumerate(items, 1):
                wanted[json.dumps([table_name, item], default=str, sort_keys=True)] = (f"item {number} of {name}", table, item)
        self._written = {key: table_id for key, table_id in self._written.items() if key in wanted}
        new = {key: each for key, each in wanted.items() if self._written.get(key) != each[1].get("TableId", "")}
        for key, (place, table, item) in new.items():
            try:
                _put(aws, table, item, only_if_absent=key in self._written)
            except (ClientError, TypeError, ArithmeticError) as error:
                raise RuntimeError(f"{self.file}: {place} cannot be stored: {error}") from error
            self._written[key] = table.get("TableId", "")
        return len(new)

    def _read(self) -> dict[str, list[Json]]:
        try:
            tables = json.loads(self.file.read_text(encoding="utf-8-sig"), parse_float=Decimal)
        except json.JSONDecodeError as error:
            raise RuntimeError(f"{self.file}:{error.lineno}: this is not JSON: {error.msg}") from error
        except (OSError, UnicodeError) as error:
            raise RuntimeError(f"the seed file {self.file} cannot be read: {error}") from error
        lists = tables.values() if isinstance(tables, dict) else [None]
        if not all(isinstance(items, list) and all(isinstance(item, dict) for item in items) for items in lists):
            raise RuntimeError(f"{self.file} must have {SHAPE}")
        return dict(tables)


def _put(aws: Clients, table: Json, item: Json, only_if_absent: bool) -> None:
    client, request = aws["dynamodb"], {"TableName": table["TableName"], "Item": TypeSerializer().serialize(item)["M"]}
    if only_if_absent:
        names = {"#key": table["KeySchema"][0]["AttributeName"]}
        request |= {"ConditionExpression": "attribute_not_exists(#key)", "ExpressionAttributeNames": names}
    with suppress(client.exceptions.ConditionalCheckFailedException):
        client.put_item(**request)
