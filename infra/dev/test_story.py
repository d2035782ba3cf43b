"""The lines that are printed for the entries of a journal."""

import io
import json
import tempfile
import unittest
from contextlib import redirect_stdout
from pathlib import Path

from boto3.dynamodb.types import TypeSerializer
from oncebox_dev.output.story import ERROR_LENGTH, Story
from oncebox_dev.skip import milliseconds

BATCH = {"Records": [{"eventSource": "aws:sqs"}]}


def change(table, old, new, setting=None):
    old, new = (each and TypeSerializer().serialize(each)["M"] for each in (old, new))
    return {"table": table, "setting": setting, "keys": ["pk"], "old": old, "new": new}


def write(*changes):
    return {"kind": "write", "function": "billing", "changes": changes}


def charge(event_id, old, new):
    inbox = change("inbox", None, {"pk": f"billing#shop#{event_id}"}, "INBOX_TABLE")
    return write(inbox, change("accounts", {"pk": "a-1", "cents": old, "name": "Ada"}, {"pk": "a-1", "cents": new, "name": "Ada"}))


def verdict(event_id, name, **fields):
    span = {"name": "record", "event_id": event_id, "event_type": "Placed", "aggregate_id": f"o-{event_id}"}
    return json.dumps({"level": "DEBUG", "message": "record done", "target": "oncebox", "verdict": name, "spans": [span], **fields})


def invocation(*log):
    return {"kind": "invocation", "function": "billing", "event": BATCH, "body": {}, "log": "\n".join(log)}


def publication(*subscribers):
    defaults = {"name": "billing", "matches": False, "delay": 0, "filter": None}
    return {"kind": "publication", "body": '{"type": "Placed", "id": "1"}', "subscribers": [defaults | each for each in subscribers]}


class Lines(unittest.TestCase):
    def setUp(self):
        self.journal = Path(self.enterContext(tempfile.TemporaryDirectory())) / "journal"
        self.story = Story(self.journal, verbose=False)

    def told(self, *entries):
        with self.journal.open("a") as file:
            file.writelines(f"{json.dumps(each)}\n" for each in entries)
        with redirect_stdout(io.StringIO()) as output:
            self.story.print_news()
        return output.getvalue().splitlines()

    def test_an_inbox_row_with_prefixed_attributes_is_no_item_of_the_user(self):
        inbox = change("app", None, {"pk": "billing#shop#1", "oncebox_processed_at": 1}, "INBOX_TABLE")
        item = change("app", None, {"pk": "a-1", "cents": 5}, "INBOX_TABLE")
        told = self.told(write(inbox, item), invocation(verdict("1", "applied")))
        self.assertEqual(told, ["billing  Placed o-1  applied  app a-1: cents=5"])

    def test_a_mistake_is_printed_once_with_its_whole_remedy(self):
        message = "the code reads a cut body. " + "Raise the limit. " * 30 + "Or ask for less."
        report = json.dumps({"level": "WARN", "target": "oncebox::mistakes", "mistake": "body-cut", "message": message})
        metric = json.dumps({"message": "mistakes reported", "mistake": "body-cut", "Mistakes": 1, "_aws": {}})
        told = self.told(invocation(report, metric, verdict("1", "stale")), invocation(report, verdict("2", "stale")))
        self.assertEqual([line for line in told if "mistake" in line], [f"billing  mistake body-cut: {message}"])

    def test_overlapping_invocations_get_their_own_changes_in_the_order_of_the_writes(self):
        self.assertEqual(self.told(charge("1", 9, 7), charge("11", 7, 4), invocation(verdict("11", "applied"))), [])
        self.assertEqual(self.told(invocation(verdict("1", "applied"), verdict("1", "duplicate"))), [
            "billing  Placed o-1  applied, then duplicate  accounts a-1: cents 9 -> 7",
            "billing  Placed o-11  applied  accounts a-1: cents 7 -> 4",
        ])

    def test_a_change_without_an_inbox_row_is_shown_without_its_list_of_events(self):
        marked = write(change("stock", {"pk": "s", "left": 2}, {"pk": "s", "left": 1, "applied_by_billing_2027_01": {"x"}}))
        self.assertEqual(self.told(marked, invocation(verdict("1", "applied"))), ["billing  Placed o-1  applied  stock s: left 2 -> 1"])

    def test_a_change_within_a_list_or_a_map_is_shown_by_its_path(self):
        design, build, ship = ({"name": name, "status": "open"} for name in ("design", "build", "ship"))
        for milestones, expected in (
            ([design, build | {"status": "paid"}, ship], "milestones[1].status open -> paid"),
            ([design, ship], "milestones[1] removed"),
            ([{"name": "plan"}, design, build, ship], 'milestones[0]={"name": "plan"}'),
            ([design, build, {"name": "ship", "cents": 5}], "milestones[2].cents=5, milestones[2].status removed"),
            ([{}, {}, {}], "milestones[1].status removed, and 2 more in milestones"),
        ):
            saved = write(change("jobs", {"pk": "j", "milestones": [design, build, ship]}, {"pk": "j", "milestones": milestones}))
            line, _ = self.told(saved, invocation(verdict("1", "applied")))
            self.assertTrue(line.endswith(expected), line)

    def test_each_request_to_a_provider_is_shown_with_its_event(self):
        def call(event_id, **fields):
            span = {"name": "record", "event_id": event_id}
            return json.dumps({"message": "call done", "target": "oncebox::call", "provider": "MAIL", "spans": [span], **fields})

        log = (call("1", outcome="accepted", status=202), call("2", outcome="not_executed"), verdict("1", "applied"))
        log += (verdict("2", "transient", error="503"), verdict("1", "duplicate"))
        self.assertEqual(self.told(charge("1", 9, 7), invocation(*log)), [
            "billing  Placed o-1  applied, then duplicate  calls MAIL (202); accounts a-1: cents 9 -> 7",
            "billing  Placed o-2  will be retried: 503  calls MAIL (not executed)",
        ])

    def test_quarantine_retry_and_delay_are_told_apart(self):
        rejected = verdict("1", "permanent", quarantined=True, error="no such account")
        log = (rejected, verdict("1", "already_quarantined"), verdict("2", "transient", quarantined=False, error="busy"))
        self.assertEqual(self.told(invocation(*log), publication({"matches": True, "delay": 900})), [
            "billing  Placed o-1  quarantined: no such account",
            "billing  Placed o-2  will be retried: busy",
            "billing  Placed 1  waits 15m in the queue",
        ])

    def test_a_quarantined_event_whose_second_delivery_succeeds_is_applied_since(self):
        log = verdict("1", "permanent", quarantined=True, error="no such account"), verdict("1", "applied")
        self.assertEqual(self.told(charge("1", 9, 7), invocation(*log)), [
            "billing  Placed o-1  quarantined: no such account; applied since  accounts a-1: cents 9 -> 7",
        ])

    def test_events_that_share_a_transaction_follow_the_line_with_its_writes(self):
        shared = write(*charge("1", 9, 5)["changes"], charge("3", 9, 5)["changes"][0])
        self.assertEqual(self.told(shared, charge("2", 5, 4), invocation(*(verdict(each, "applied") for each in "1234"))), [
            "billing  Placed o-1  applied  accounts a-1: cents 9 -> 5",
            "billing  Placed o-3  applied  shares the transaction above",
            "billing  Placed o-2  applied  accounts a-1: cents 5 -> 4",
            "billing  Placed o-4  applied",
        ])

    def test_a_filter_that_could_surprise_is_shown_once(self):
        entry = publication({"filter": '{"event_type": ["Paid"]}', "name": "mail"}, {"filter": '{"tenant": ["a"]}'})
        nobody = "nobody  Placed 1  no consumer subscribes to it"
        self.assertEqual(self.told(entry, entry), [nobody, 'billing  does not get Placed, because its filter is {"tenant": ["a"]}', nobody])

    def test_text_of_users_cannot_control_the_terminal(self):
        text = "é\x1b[2J\r\n\x9b\u202e\ud800"
        item = write(change("notes", None, {"pk": text, text: text}))
        lines = self.told(item, invocation(verdict(text, "transient", error=text * 99), json.dumps({"message": text})))
        self.assertEqual(len(lines), 3)
        for line in lines:
            self.assertTrue(line.isprintable() and len(line) <= ERROR_LENGTH, line)
            self.assertIn(r"é\x1b[2J\r\n\x9b\u202e\ud800", line)

    def test_a_long_error_keeps_its_cause(self):
        [line] = self.told(invocation(verdict("1", "transient", error=f"tables {'orders, ' * 99}: the key is empty")))
        self.assertRegex(line, r"^billing  Placed o-1  will be retried: tables .*\.\.\..*: the key is empty$")

    def test_a_repeated_request_is_told_from_a_new_one(self):
        request = {"rawPath": "/orders", "requestContext": {"http": {"method": "POST"}}}
        response = {"statusCode": 201, "headers": {"idempotent-replayed": "true"}}
        [line] = self.told(invocation() | {"event": request, "body": response})
        self.assertTrue(line.endswith("201: the first response again"), line)

    def test_the_log_of_libraries_and_whole_items_need_the_flag(self):
        entries = (charge("1", 9, 7), invocation("mine", '{"message": "theirs", "target": "aws_config"}', verdict("1", "applied")))
        for is_verbose in (False, True):
            self.journal.write_text("")
            self.story = Story(self.journal, is_verbose)
            printed = "\n".join(self.told(*entries))
            self.assertEqual([each in printed for each in ("mine", "theirs", "Ada")], [True, is_verbose, is_verbose])


class Durations(unittest.TestCase):
    def test_a_duration_is_read_as_people_write_it(self):
        for text, seconds in {"90s": 90, "15m": 900, "15 minutes": 900, "1h30m": 5400, "1.5H": 5400, "2 days 1 sec": 172801}.items():
            self.assertEqual(milliseconds(text), seconds * 1000)
        for text in ("", "15", "-1m", "5ms", "1 month"):
            self.assertRaisesRegex(RuntimeError, "is not a duration", milliseconds, text)
