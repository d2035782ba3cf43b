"""The check in an account survives a gap in the network, and a lost answer changes no verdict."""

import io
import json
import os
import unittest
from http.client import IncompleteRead
from types import SimpleNamespace
from unittest import mock
from urllib.error import URLError

import account
from account_check import network, probes
from auditor.observe import AuditQueue, event_of, ledger, written
from botocore.awsrequest import AWSResponse
from botocore.exceptions import ClientError, EndpointConnectionError, ResponseStreamingError
from oncebox_dev.clients import clients, invoke

ENDPOINT = "http://127.0.0.1:0"
REFUSED = EndpointConnectionError(endpoint_url=ENDPOINT)


def body(event_id):
    return json.dumps({"id": event_id, "type": "OrderPlaced", "subject": "o-1"})


class FakeTime(unittest.TestCase):
    def setUp(self):
        self.now = 0
        self.enterContext(mock.patch.multiple("time", sleep=self.sleep, monotonic=lambda: self.now))
        self.printed = self.enterContext(mock.patch("sys.stderr", io.StringIO()))

    def sleep(self, seconds):
        self.now += seconds


class CutAnswers(FakeTime):
    def test_an_answer_that_is_cut_short_is_asked_for_again(self):
        self.enterContext(mock.patch.dict(os.environ))
        aws, whole = clients(ENDPOINT), b'{"TableNames": ["orders"]}'
        headers = {"content-length": str(len(whole))}
        answers = [AWSResponse(ENDPOINT, 200, headers, mock.Mock(**{"stream.return_value": [each]})) for each in (whole[:-1], whole)]
        aws["dynamodb"]._endpoint.http_session.send = mock.Mock(side_effect=answers)
        self.assertEqual(network.checking_lengths(aws)["dynamodb"].list_tables()["TableNames"], ["orders"])


class Gaps(FakeTime):
    @classmethod
    def setUpClass(cls):
        cls.enterClassContext(mock.patch.dict(os.environ))
        cls.aws = clients(ENDPOINT)

    def answer(self, answers):
        """Makes the clients patient, and replaces what is behind them."""
        send = mock.Mock(side_effect=answers)
        for client in self.aws.values():
            client._make_api_call = send
        self.enterContext(network.patient(self.aws))
        return send

    def down_until(self, seconds, response):
        def send(*_):
            if self.now < seconds:
                raise REFUSED
            return response

        return self.answer(send)

    def test_a_waiter_survives_a_minute(self):
        self.down_until(60, {"Stacks": [{"StackStatus": "CREATE_COMPLETE"}]})
        self.aws["cloudformation"].get_waiter("stack_create_complete").wait(StackName="demo")
        self.assertEqual(self.printed.getvalue().count("No answer from cloudformation"), 1)

    def test_a_function_is_invoked_again_if_its_response_is_cut(self):
        cut = mock.Mock(**{"read.side_effect": ResponseStreamingError(error="reset")})
        self.answer([{"Payload": cut}, {"Payload": io.BytesIO(b"7")}])
        self.assertEqual(invoke(self.aws, "api", {}), 7)

    def test_a_request_that_was_carried_out_is_no_failure_but_a_denial_is(self):
        self.answer([REFUSED, *(ClientError({"Error": {"Code": code}}, "") for code in ("BucketAlreadyOwnedByYou", "Denied"))])
        self.aws["s3"].create_bucket()
        self.assertRaisesRegex(ClientError, "Denied", self.aws["s3"].create_bucket)

    def test_a_refused_update_does_not_count_as_done(self):
        busy = ClientError({"Error": {"Code": "ValidationError", "Message": "is in UPDATE_IN_PROGRESS state"}}, "")
        self.answer([REFUSED, busy])
        self.assertRaisesRegex(ClientError, "UPDATE_IN_PROGRESS", self.aws["cloudformation"].update_stack)

    def test_only_the_check_in_an_account_waits_for_a_provider(self):
        answers = [URLError("refused")] * 31 + [TimeoutError(), IncompleteRead(b""), io.BytesIO(b'{"requests": []}')]
        self.enterContext(mock.patch("urllib.request.OpenerDirector.open", side_effect=answers))
        self.assertRaises(URLError, ledger, ENDPOINT)
        self.assertEqual(self.now, 0)
        with network.patient({}):
            self.assertEqual(ledger(ENDPOINT), [])

    def test_a_gap_does_not_use_up_the_patience_of_a_probe(self):
        problems = iter(["not yet", ""])
        self.assertEqual(probes.Probes({}, None, 10)._eventually(lambda: self.sleep(60) or next(problems)), "")

    def test_a_long_gap_fails_no_probe_and_the_clean_up_waits_again(self):
        self.down_until(network.PATIENCE_SECONDS + 60, {"StackEvents": [], "logGroups": []})
        done = mock.Mock()
        with self.assertRaises(network.Unreachable), account.removed_afterwards(self.aws, ("demo",), done):
            list(account.guarded("a claim", self.aws["cloudformation"].describe_stacks))
        done.assert_called_once_with([])

    def test_without_a_network_the_clean_up_waits_once_and_prints_the_commands(self):
        self.answer(REFUSED)
        with mock.patch.dict(os.environ, AWS_PROFILE="my box"), account.removed_afterwards(self.aws, ("d-probes", "d"), region="eu-west-1"):
            pass
        self.assertEqual(self.now, network.PATIENCE_SECONDS)
        for command in ("cloudformation delete-stack --stack-name d-probes", "s3 rb s3://d ", "sqs delete-queue", "logs delete-log-group"):
            self.assertIn(f"aws --region eu-west-1 --profile 'my box' {command}", self.printed.getvalue())


class Audit(FakeTime):
    def test_a_message_that_is_delivered_again_is_one_copy(self):
        first, second = ({"MessageId": name, "ReceiptHandle": name, "Body": body("e"), "Attributes": {"SentTimestamp": 1}} for name in "ab")
        sqs = mock.MagicMock(**{"receive_message.side_effect": [{"Messages": [first]}, {}, {"Messages": [first, second]}, {}]})
        queue = AuditQueue(SimpleNamespace(aws={"sqs": sqs, "sns": mock.Mock()}, stack="demo", topics={"orders": ""}), "orders")
        self.assertEqual([len(queue.read()), len(queue.read())], [1, 1])
        self.assertLess(sqs.receive_message.call_args.kwargs["VisibilityTimeout"], 60)
        self.assertEqual(len(sqs.delete_message_batch.call_args.kwargs["Entries"]), 2)

    def read(self, published):
        """Each shard has one event with the shard's name, after some empty pages. One shard appears late."""
        empty_pages = {"closed": 50, "open": 200, "new": 400}

        def describe_stream(**_):
            shards = [{"ShardId": "closed", "SequenceNumberRange": {"EndingSequenceNumber": "1"}}, {"ShardId": "open"}]
            return {"StreamDescription": {"Shards": shards + [{"ShardId": "new"}] * (self.now > 1)}}

        def get_records(ShardIterator):
            shard, page = ShardIterator
            row = {"body": {"S": body(shard)}, "created_at": {"N": "1"}}
            records = [{"eventName": "INSERT", "dynamodb": {"NewImage": row}}] * (page == empty_pages[shard])
            return {"Records": records, "NextShardIterator": None if records and shard == "closed" else (shard, page + 1)}

        streams = SimpleNamespace(describe_stream=describe_stream, get_records=get_records,
                                  get_shard_iterator=lambda ShardId, **_: {"ShardIterator": (ShardId, 0)})
        aws = {"dynamodbstreams": streams, "dynamodb": mock.MagicMock()}
        return [event.event_id for event in written(aws, "outbox", [event_of(body(each), 1) for each in published])]

    def test_the_stream_is_read_until_it_has_every_published_event(self):
        self.assertEqual(self.read(["open", "new"]), ["closed", "open", "new"])

    def test_a_closed_shard_is_read_to_its_end(self):
        self.assertEqual(self.read([]), ["closed"])

    def test_a_stream_that_stays_incomplete_gives_no_verdict(self):
        self.assertRaisesRegex(RuntimeError, "no verdict.*lacks 1 of", self.read, ["open", "other"])
