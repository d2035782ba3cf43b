"""The result of a creation, update or deletion belongs to that operation, even if answers are stale or lost."""

import json
import os
import time
import unittest
import uuid
from unittest import mock

import stack
from account_check.probes_of_updates import Updates
from bootstrap import LOCAL
from botocore.exceptions import ClientError
from oncebox_dev import operations
from oncebox_dev.clients import clients
from oncebox_dev.emulator import Emulator
from oncebox_dev.operations import OperationError
from oncebox_dev.stack import Names, put

from .unreliable import Stale

BROKEN = {"Type": "AWS::Lambda::Url", "Properties": {"TargetFunctionArn": "missing", "AuthType": "AWS_IAM"}}


def template(*topics, **others):
    return json.dumps({"Resources": {name: {"Type": "AWS::SNS::Topic"} for name in topics} | others})


def refusal(code, message=""):
    return ClientError({"Error": {"Code": code, "Message": message}}, "")


class OnEmulator(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.enterClassContext(mock.patch.dict(os.environ))
        cls.enterClassContext(mock.patch.object(operations, "PAUSE_SECONDS", 0.02))
        cls.enterClassContext(mock.patch.object(operations, "IDLE_POLLS", operations.POLLS))
        cls.endpoint = cls.enterClassContext(Emulator(LOCAL)).endpoint
        cls.direct = clients(cls.endpoint)["cloudformation"]

    def status(self, name):
        return next((each["StackStatus"] for each in self.direct.describe_stacks()["Stacks"] if each["StackName"] == name), None)

    def lifecycle(self, aws):
        """Each update follows another status, and ends in a different one."""
        name = f"s{uuid.uuid4().hex}"
        with self.assertRaisesRegex(OperationError, "(?s)was not created.*First: "):
            operations.create(aws, name, TemplateBody=template(First=BROKEN))
        operations.delete(aws, name)
        operations.create(aws, name, TemplateBody=template("A"))
        self.assertEqual(self.status(name), "CREATE_COMPLETE")

        for topic, broken in (("B", "Second"), ("C", "Third")):
            operations.update(aws, name, TemplateBody=template(topic))
            self.assertEqual(self.status(name), "UPDATE_COMPLETE")
            with self.assertRaises(OperationError) as raised:
                operations.update(aws, name, TemplateBody=template(topic, **{broken: BROKEN}))
            self.assertEqual(raised.exception.status, "UPDATE_ROLLBACK_COMPLETE")
            self.assertEqual({each for each, _ in stack.failures(aws, name, raised.exception.events).values()}, {broken})

        operations.update(aws, name, TemplateBody=template("C"))  # which changes nothing
        operations.delete(aws, name)
        self.assertIsNone(self.status(name))
        operations.delete(aws, name)
        operations.delete(aws, "never-created")

    def test_stale_answers_change_no_result(self):
        with Stale(self.endpoint) as stale:
            aws = clients(stale.endpoint)
            for stale.pattern in ([True], [True] * 3, [False, True], [True, False, True, True]):
                with self.subTest(stale.pattern):
                    self.lifecycle(aws)
        self.assertEqual(set(stale.served), {"CreateStack", "UpdateStack", "DeleteStack"})

    def test_a_probe_gets_only_the_failures_of_its_own_update_in_a_nested_stack(self):
        aws, name = clients(self.endpoint), "parent"
        aws["s3"].create_bucket(Bucket=name)

        def body(**resources):
            url = f"{self.endpoint}/{name}/{put(aws, name, template('A', **resources).encode())}"
            return template(Child={"Type": "AWS::CloudFormation::Stack", "Properties": {"TemplateURL": url}})

        with Stale(self.endpoint, [True] * 2 + [False, True] * 20) as stale:
            lagging = clients(stale.endpoint)
            operations.create(lagging, name, TemplateBody=body())
            for broken, other in (("First", "Second"), ("Second", "First")):
                request = body(Url=BROKEN | {"Properties": {"TargetFunctionArn": broken, "AuthType": "AWS_IAM"}})
                with mock.patch("stack.update", lambda *_, request=request: operations.update(lagging, name, TemplateBody=request)):
                    problem = Updates(lagging, Names(name), 0, None, {})._update({})
                self.assertIn(broken, problem)
                self.assertNotIn(other, problem)

    def test_repeated_requests_change_no_result(self):
        with Stale(self.endpoint, [False, True]) as stale:
            aws = clients(stale.endpoint)
            send = aws["cloudformation"]._make_api_call

            def twice(operation, request):
                if operation.endswith("Stack"):
                    send(operation, request)
                return send(operation, request)

            aws["cloudformation"]._make_api_call = twice
            self.lifecycle(aws)


class Elsewhere(unittest.TestCase):
    """What AWS or LocalStack do, and the emulator does not.

    A page lists the stack's statuses, newest first, and `*` marks those of another operation.
    """

    def setUp(self):
        self.enterContext(mock.patch.object(time, "sleep"))
        self.client = mock.MagicMock()
        self.aws = {"cloudformation": self.client}
        self.client.update_stack.return_value = self.client.create_stack.return_value = {"StackId": "id"}

    def pages(self, *pages, has_tokens=True):
        """The last page is repeated."""
        left = list(pages)

        def event(status):
            sent = [call.kwargs["ClientRequestToken"] for call in self.client.method_calls if "ClientRequestToken" in call.kwargs]
            token = {"ClientRequestToken": "other" if "*" in status else sent[-1]} if has_tokens else {}
            ids = dict.fromkeys(("StackId", "PhysicalResourceId", "LogicalResourceId"), "id")
            return ids | token | {"EventId": status, "ResourceStatus": status.strip("*")}

        def describe(**_):
            page = left.pop(0) if len(left) > 1 else left[0]
            if isinstance(page, ClientError):
                raise page
            return {"StackEvents": list(map(event, page.split()))}

        self.client.describe_stack_events.side_effect = describe

    def test_an_update_that_stays_refused_is_an_error(self):
        self.client.update_stack.side_effect = refusal("ValidationError", "is in UPDATE_IN_PROGRESS state")
        self.pages("UPDATE_COMPLETE*")
        self.assertRaisesRegex(ClientError, "UPDATE_IN_PROGRESS", operations.update, self.aws, "s")

    def test_an_update_is_sent_again_after_another_one_has_ended(self):
        self.client.update_stack.side_effect = [refusal("ValidationError", "is in UPDATE_COMPLETE_CLEANUP_IN_PROGRESS state"), {}]
        self.pages(*["UPDATE_COMPLETE*"] * 3, "UPDATE_ROLLBACK_COMPLETE UPDATE_COMPLETE*")
        self.assertRaisesRegex(OperationError, "it is UPDATE_ROLLBACK_COMPLETE", operations.update, self.aws, "s")
        self.assertEqual(self.client.update_stack.call_count, 2)

    def test_a_known_token_means_that_the_request_has_arrived(self):
        self.client.update_stack.side_effect = refusal("TokenAlreadyExistsException")
        self.pages("UPDATE_COMPLETE*", "UPDATE_COMPLETE*", refusal("Throttling"), "UPDATE_IN_PROGRESS", "UPDATE_COMPLETE")
        operations.update(self.aws, "s")
        self.assertEqual((self.client.update_stack.call_count, self.client.describe_stack_events.call_count), (1, 5))

    def test_the_stack_of_somebody_else_does_not_count_as_created(self):
        self.client.create_stack.side_effect = refusal("AlreadyExistsException")
        for has_tokens in (True, False):
            self.pages("CREATE_COMPLETE*", has_tokens=has_tokens)
            self.assertRaisesRegex(ClientError, "AlreadyExists", operations.create, self.aws, "s")

    def test_an_update_without_events_has_no_result(self):
        self.pages("UPDATE_COMPLETE*")
        self.assertRaisesRegex(RuntimeError, "no result", operations.update, self.aws, "s")

    def test_a_failure_is_final_only_if_no_rollback_follows(self):
        self.client.describe_stacks.side_effect = [{"Stacks": [{"StackStatus": each}]} for each in ("UPDATE_COMPLETE", "UPDATE_FAILED")]
        self.pages("CREATE_COMPLETE*", "UPDATE_FAILED", "UPDATE_ROLLBACK_COMPLETE")
        self.assertRaisesRegex(OperationError, "it is UPDATE_ROLLBACK_COMPLETE", operations.update, self.aws, "s")
        self.pages("CREATE_COMPLETE*", "UPDATE_FAILED")
        self.assertRaisesRegex(OperationError, "it is UPDATE_FAILED", operations.update, self.aws, "s")

    def test_a_deletion_waits_for_an_update_and_ignores_an_earlier_failure(self):
        self.client.delete_stack.return_value = {}
        unknown = refusal("ValidationError", "does not exist")
        self.pages("UPDATE_IN_PROGRESS*", "DELETE_FAILED*", "DELETE_FAILED*", unknown, "DELETE_COMPLETE")
        operations.delete(self.aws, "s")
        read = "describe_stack_events"
        self.assertEqual([call[0] for call in self.client.method_calls], [read, read, "delete_stack", read, read, read])

    def test_a_deletion_that_fails_is_an_error_of_the_clean_up(self):
        self.client.delete_stack.return_value = {}
        self.pages("CREATE_COMPLETE*", "DELETE_FAILED")
        others = dict.fromkeys(("sqs", "logs", "s3"), mock.MagicMock())
        self.assertEqual(stack.remove(self.aws | others, "s"), ["the stack was not deleted\nit is DELETE_FAILED"])

    def test_earlier_failures_of_a_nested_stack_are_left_out(self):
        def failure(name, second, **more):
            event = {"EventId": name, "LogicalResourceId": name, "Timestamp": second, "ResourceStatus": "UPDATE_FAILED"}
            return event | {"StackId": "id", "ResourceType": "AWS::SNS::Topic"} | more

        self.client.get_paginator().paginate.return_value = [{"StackEvents": [failure("New", 2), failure("Old", 1)]}]
        events = [failure("Child", 2, ResourceType="AWS::CloudFormation::Stack", PhysicalResourceId="child")]
        self.assertEqual(list(stack.failures(self.aws, "s", events)), ["New", "Child"])

    def test_without_tokens_only_new_events_count(self):
        self.pages("UPDATE_COMPLETE*", "UPDATE_COMPLETE*", "UPDATE_ROLLBACK_COMPLETE UPDATE_COMPLETE*", has_tokens=False)
        self.assertRaisesRegex(OperationError, "it is UPDATE_ROLLBACK_COMPLETE", operations.update, self.aws, "s")


if __name__ == "__main__":
    unittest.main()
