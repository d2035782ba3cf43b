"""Follows the whole tutorial in a new project, and then runs the commands of every chapter beside `make dev`.

Not named test_*.py, because it compiles the project: `make check-tutorial` runs it by name.
"""

import re
import shlex
import socket
import subprocess
import threading
import time
import unittest

from oncebox_dev.clients import clients
from tutorial.chapters import CHAPTERS, commands, follow

from tests import starter_test

PATIENCE_SECONDS = 120
CARRIER_PORT = "8025"


def free_port() -> str:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return str(probe.getsockname()[1])


class Tutorial(starter_test.NewProject):
    def start_carrier(self, command: str) -> subprocess.Popen[str]:
        carrier = self.enterContext(subprocess.Popen(shlex.split(command), cwd=self.project, stdout=subprocess.PIPE, text=True))
        self.addCleanup(carrier.terminate)
        return carrier

    def wait_for(self, attribute: str, expected: dict[str, str], **key: str) -> None:
        """Waits until the attribute of an order or an account has a value."""
        [(key_name, key_value)] = key.items()
        kind = key_name.removesuffix("_id")
        [table] = (name for name in self.dynamodb.list_tables()["TableNames"] if f"{kind}s" in name.lower())
        request, deadline = {"TableName": table, "Key": {key_name: {"S": key_value}}}, time.monotonic() + PATIENCE_SECONDS
        while (item := self.dynamodb.get_item(**request).get("Item", {})).get(attribute) != expected:
            self.assertLess(time.monotonic(), deadline, f"{key_value} is still {item}. `make dev` has printed:\n{''.join(self.printed)}")
            time.sleep(0.5)

    def test_the_commands_of_every_chapter(self) -> None:
        for chapter in CHAPTERS:
            follow(chapter, self.project)
        [cancel], [pack], [skip], [carrier_command, ship] = map(commands, CHAPTERS)
        port, template = free_port(), self.project / "template.yaml"
        template.write_text(template.read_text().replace(CARRIER_PORT, port))
        self.shell(f"{starter_test.CARGO_TEST} --no-run")
        self.assertNotIn("template.yaml:", self.shell("make lint"))

        carrier = self.start_carrier(carrier_command.replace(CARRIER_PORT, port))
        self.start("make dev")
        url = re.search(r"(http://\S+)/orders", self.read("curl"))[1]
        self.dynamodb = clients(re.match(r"http://[\d.:]+", url)[0])["dynamodb"]
        self.printed: list[str] = []
        threading.Thread(target=self.printed.extend, args=[self.running.stdout], daemon=True).start()

        # The finished service also ships the order that the second chapter only packs.
        steps = [(cancel, "o-2", "cancelled"), (pack, "o-3", "shipped"), (skip, "o-4", "cancelled"), (ship, "o-5", "shipped")]
        for script, order_id, status in steps:
            self.shell(f"url={url}\n{script}")
            self.wait_for("status", {"S": status}, order_id=order_id)
        self.wait_for("balance_cents", {"N": "800"}, account_id="a-1")

        carrier.terminate()
        expected = [f"{what} for {order_id}" for order_id in ("o-3", "o-5") for what in ("booked a shipment", "recognised a retry")]
        self.assertEqual(carrier.stdout.read().splitlines(), expected)
        self.assertEqual([line for line in self.printed if "quarantined" in line], [])


if __name__ == "__main__":
    unittest.main()
