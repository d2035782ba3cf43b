"""The ticket shop's template and functions on the emulator, under the roles that the template creates.

Not named test_*.py, because it needs the built functions: `make test-all` runs it by name.
"""

import json
import os
import subprocess
import threading
import time
import unittest
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

from bootstrap import LOCAL, ROOT, TARGET
from oncebox_dev import stack
from oncebox_dev.binaries import Binaries
from oncebox_dev.clients import clients, invoke
from oncebox_dev.emulator import ARCHITECTURE, OPERATOR, Emulator, variables
from oncebox_dev.permissions import OPERATOR_ROLE_ARN, Decisions, create_operator
from oncebox_dev.template import Template

BINARIES = Path(os.environ.get("BINARIES") or TARGET / "debug")
TEMPLATE = ROOT / "examples" / "tickets" / "template.yaml"
ORDER = {"concert_id": "c-1", "customer": {"name": "Ada", "email": "ada@example.com"}, "seats": {"quantity": 2, "area": "standing"}}


class Mail(BaseHTTPRequestHandler):
    def do_POST(self):
        self.server.sent.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        self.send_response(202)
        self.end_headers()

    def log_message(self, *_):
        pass


class Tickets(unittest.TestCase):
    def deploy(self, hold_seconds):
        self.mail = self.enterContext(HTTPServer(("127.0.0.1", 0), Mail))
        self.mail.sent = []
        threading.Thread(target=self.mail.serve_forever).start()
        self.addCleanup(self.mail.shutdown)
        self.emulator = self.enterContext(Emulator(LOCAL))
        self.aws, self.decisions = clients(self.emulator.endpoint), Decisions(self.emulator.permission_log)
        parameters = {"Architecture": ARCHITECTURE, "OperatorRoleArn": OPERATOR_ROLE_ARN, "HoldSeconds": str(hold_seconds)}
        parameters["MailUrl"] = f"http://127.0.0.1:{self.mail.server_port}"
        self.names = stack.deploy(self.aws, "tickets", Template.read(TEMPLATE), Binaries(BINARIES, LOCAL / "package"), parameters)
        stack.correct(self.aws, self.names)
        create_operator(self.aws, "tickets")
        concert = {"concert_id": {"S": "c-1"}, "organiser_id": {"S": "org-1"}, "available": {"N": "10"}}
        self.aws["dynamodb"].put_item(TableName=self.names.tables["concerts"], Item=concert)

    def reserve(self):
        request = {"headers": {"idempotency-key": "key-1"}, "body": json.dumps(ORDER), "requestContext": {"http": {"method": "POST"}}}
        response = invoke(self.aws, self.names.functions["reserve"], request)
        self.assertEqual(response["statusCode"], 201, (response, self.decisions.read()))
        return json.loads(response["body"])["reservation_id"]

    def values(self, table, attribute):
        items = self.aws["dynamodb"].scan(TableName=self.names.tables[table], ConsistentRead=True)["Items"]
        return [value for item in items for value in item[attribute].values()]

    def wait_for(self, read, expected):
        for _ in range(1200):
            self.assertEqual(self.decisions.read(), [])
            if read() == expected:
                return
            time.sleep(0.1)
        self.fail(f"{read()} did not become {expected}")

    def as_operator(self, *command):
        environment = variables(self.emulator.endpoint, OPERATOR)
        return json.loads(subprocess.run([BINARIES / "oncebox", *command, "--json"], env=environment, stdout=subprocess.PIPE).stdout)

    def test_a_reservation_is_held_paid_and_confirmed_once(self):
        self.deploy(hold_seconds=900)
        reservation = self.reserve()
        self.assertEqual(self.reserve(), reservation)
        self.wait_for(lambda: self.values("reservations", "status"), ["held"])
        charge = {"id": "ch_1", "amount": 9000, "reference": reservation}
        webhook = {"type": "charge.succeeded", "created": int(time.time()), "data": {"object": charge}}
        for event_id in ("evt_1", "evt_1", "evt_2"):
            self.aws["sqs"].send_message(QueueUrl=self.names.queues["payments"], MessageBody=json.dumps({"id": event_id, **webhook}))
        owners = ["inventory", "mail", "payments", "reserve"]
        self.wait_for(lambda: sorted(key.partition("#")[0] for key in self.values("inbox", "pk")), owners)
        self.assertEqual([mail["to"] for mail in self.mail.sent], ["ada@example.com"])
        self.assertEqual((self.values("concerts", "available"), self.values("accounts", "balance_cents")), (["8"], ["9000"]))
        self.assertEqual(self.as_operator("doctor", "--system", "tickets")["findings"], [])
        self.assertEqual(self.values("timers", "pk"), [])
        [payment] = self.as_operator("trace", "charge.succeeded#ch_1")["story"]
        self.assertEqual([each["event_type"] for each in payment["caused"]], ["ReservationPaid"])

    def test_unpaid_seats_return_when_the_timer_fires(self):
        self.deploy(hold_seconds=1)
        self.reserve()
        self.wait_for(lambda: self.values("reservations", "status") == ["reserved"], False)
        # Instead of the schedule. The run sleeps until the timer is due.
        invoke(self.aws, self.names.functions["outbox-timers"], {})
        self.wait_for(lambda: self.values("reservations", "status"), ["expired"])
        self.assertEqual(self.values("concerts", "available"), ["10"])


if __name__ == "__main__":
    unittest.main()
