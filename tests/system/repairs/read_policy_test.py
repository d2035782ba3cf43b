"""The part of `make check-repairs` that tries the limits of the read policy in `docs/cli.md`."""

import re
import time
import unittest

from bootstrap import LOCAL, ROOT
from botocore.exceptions import ClientError
from oncebox_dev.emulator import Emulator

from system.helpers.services import build, denials
from system.repairs.helpers.shop import BLOCKED, USUAL, Shop


class ReadPolicy(unittest.TestCase):
    def test_the_operator_gets_complete_answers_but_no_item_of_the_service(self):
        build()
        emulator = self.enterContext(Emulator(LOCAL))
        shop = Shop(emulator, "shop", False, ("Timers: 'false'", "Timers: 'true'"))
        shop.set_blocked_account(balance_cents={"S": "blocked"})
        applied, stopped = shop.order("o-1"), shop.order("o-2", BLOCKED)
        shop.expect_in_quarantine(1)

        for question in ("status", "doctor", f"trace {applied}", f"trace {stopped}", "reconcile", "quarantine list", "timers list"):
            status, answer = shop.ask(*question.split())
            self.assertTrue(status in (0, 1) and not answer["unread"], f"{question}: {answer}")
        logs, page = shop.operator_client("logs"), (ROOT / "docs/cli.md").read_text()
        groups = [group["logGroupName"] for group in logs.describe_log_groups()["logGroups"]]
        query = re.search(r"```text\n(fields .*?)```", page, re.DOTALL)[1].replace("EVENT_ID", stopped)
        started = logs.start_query(logGroupNames=groups, queryString=query, startTime=0, endTime=int(time.time()) + 1)
        logs.get_query_results(queryId=started["queryId"])
        self.assertEqual(denials(emulator), [])

        dynamodb, accounts = shop.operator_client("dynamodb"), shop.names.tables["accounts"]
        self.assertRaisesRegex(ClientError, "AccessDenied", dynamodb.scan, TableName=accounts)
        self.assertRaisesRegex(ClientError, "AccessDenied", dynamodb.get_item, TableName=accounts, Key={"account_id": {"S": USUAL}})
