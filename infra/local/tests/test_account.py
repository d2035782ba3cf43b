"""The demo tells what it lacks before it starts in an account, and leaves nothing there, however it is stopped."""

import ast
import contextlib
import io
import os
import signal
import tempfile
import unittest
from pathlib import Path
from unittest import mock

import account
import bootstrap
from account_check import session as account_session
from account_check.report import Report
from bootstrap import HERE, ROOT
from oncebox_dev.emulator import NO_REAL_CREDENTIALS, REGION
from oncebox_dev.template import Template


class Start(unittest.TestCase):
    def start(self, **variables):
        environment = NO_REAL_CREDENTIALS | {"AWS_ENDPOINT_URL": "http://127.0.0.1:0"} | variables
        with mock.patch.dict(os.environ, environment, clear=True), contextlib.redirect_stdout(self.printed):
            self.enterContext(account.running(None, {}, [], Report(Path(os.devnull))))

    def setUp(self):
        self.printed = io.StringIO()

    def test_a_missing_region_and_missing_credentials_name_their_remedy(self):
        self.assertRaisesRegex(RuntimeError, "set AWS_REGION", self.start)
        self.assertRaisesRegex(RuntimeError, "aws login.*AWS_PROFILE", self.start, AWS_REGION=REGION)

    def test_credentials_that_cannot_be_renewed_get_a_warning_before_the_question(self):
        identity = {"Account": "000000000000", "Arn": "arn:aws:iam::000000000000:root"}
        self.enterContext(mock.patch("account.signed_in", return_value=({"sts": mock.Mock()}, identity)))
        self.enterContext(mock.patch("builtins.input", return_value="n"))
        for variables, is_warned in (({}, False), ({"AWS_SESSION_TOKEN": "test"}, True)):
            self.assertRaises(account.Declined, self.start, **variables)
            self.assertEqual("cannot be renewed" in self.printed.getvalue(), is_warned)

    def test_a_login_in_another_region_is_refused_and_cloudshell_gets_a_warning(self):
        config = Path(self.enterContext(tempfile.TemporaryDirectory())) / "config"
        config.write_text("[default]\nlogin_session = me\nregion = eu-west-1\n[profile role]\nsource_profile = default\n")
        files = NO_REAL_CREDENTIALS | {"AWS_CONFIG_FILE": str(config)}
        for profile in ("default", "role"):
            self.assertRaisesRegex(RuntimeError, "set AWS_REGION=eu-west-1", self.start, **files, AWS_REGION=REGION, AWS_PROFILE=profile)
        with mock.patch.dict(os.environ, files, AWS_EXECUTION_ENV="CloudShell", clear=True):
            self.assertRegex("".join(account_session.warnings()), "(?s)20 minutes.*aws login --region eu-west-1")

    def test_a_python_without_wheels_is_refused_before_the_installation(self):
        self.enterContext(mock.patch("bootstrap.locked", side_effect=SystemExit("installs")))
        for name, newest in (("emulator", 15), ("runner", 15), ("sam", 14)):
            for minor, outcome in ((newest, "^installs$"), (newest + 1, f"3.11 to 3.{newest}")):
                with self.subTest(name, minor=minor), mock.patch("sys.version_info", (3, minor, 1)):
                    self.assertRaisesRegex(SystemExit, outcome, bootstrap.ensure, name)

    def test_an_old_python_gets_as_far_as_the_check_of_its_version(self):
        """macOS and Amazon Linux have Python 3.9, which fails on `X | None` unless annotations are not evaluated."""
        for name in ("account_check/bundled.py", "bootstrap.py"):
            text = (HERE / name).read_text()
            ast.parse(text, feature_version=(3, 9))
            self.assertTrue("| None" not in text or "from __future__ import annotations" in text, name)

    def test_the_probes_deploy_every_nested_application_and_the_settings_of_the_starter(self):
        starter = Template.read(ROOT / "templates" / "starter" / "template.yaml")
        probed, started = ({file.name for file in each.files()[1:]} for each in (Template.read(account.PROBES), starter))
        self.assertEqual(probed, started)
        outbox = starter.body["Resources"]["Outbox"]["Properties"]["Parameters"]
        consumer = Template.read(ROOT / "templates" / "starter" / "oncebox" / "consumer.yaml")
        settings = outbox | {"MaximumConcurrency": consumer.parameters["MaximumConcurrency"]["Default"]}
        self.assertEqual({name: str(settings[name]) for name in account.AS_STARTER}, account.AS_STARTER)

    def test_the_probes_keep_their_own_concurrency(self) -> None:
        with mock.patch("stack.stacks.deploy") as upload:
            account.deploy({}, "check", account.PROBES, ROOT, account.AS_STARTER, [])
        _, _, template, _, arguments, _ = upload.call_args.args
        mappings = template.nested["Probe"].resources("AWS::Lambda::EventSourceMapping")
        limits = [each["Properties"].get("ScalingConfig") for _, each in mappings]
        passed = template.body["Resources"]["Probe"]["Properties"]["Parameters"]["MaximumConcurrency"]
        self.assertEqual(limits, [{"MaximumConcurrency": {"Ref": "MaximumConcurrency"}}] * 2)
        self.assertEqual((passed, arguments["MaximumConcurrency"]), ({"Ref": "MaximumConcurrency"}, "20"))

    def test_the_question_follows_every_queue_and_the_concurrency_of_the_account(self) -> None:
        aws = {"sts": mock.Mock(), "lambda": mock.Mock(), "sqs": mock.MagicMock()}
        aws["lambda"].get_account_settings.return_value = {"AccountLimit": {"ConcurrentExecutions": 10}}
        self.enterContext(mock.patch("account.signed_in", return_value=(aws, {"Account": "", "Arn": ""})))
        self.enterContext(mock.patch("builtins.input", return_value="n"))
        self.assertRaises(account.Declined, self.start)
        self.assertIn("concurrent Lambda executions is 10.", self.printed.getvalue())

        aws["sqs"].get_queue_attributes.return_value = {"Attributes": {"QueueArn": "arn"}}
        next(account.DeadLetters(aws, mock.Mock(stack="-probes"), 0).results())
        created = [call.kwargs["QueueName"] for call in aws["sqs"].create_queue.call_args_list]
        self.assertEqual(len(created), 2)
        for name in created:
            self.assertIn(f"{name}\n", self.printed.getvalue())
            self.assertIn(f"--queue-name demo{name} ", "\n".join(account.deletions([], "demo", REGION)))

    def test_the_uploaded_templates_let_each_stack_delete_its_tables(self):
        """The emulator deletes a protected table with its stack, and AWS does not."""

        def protections(template, arguments):
            for name, each in template.body["Resources"].items():
                if name in template.nested:
                    yield from protections(template.nested[name], each["Properties"].get("Parameters", {}))
                elif each["Type"] == "AWS::DynamoDB::Table":
                    value = each["Properties"].get("DeletionProtectionEnabled", "false")
                    if isinstance(value, dict):
                        value = arguments.get(value["Ref"], template.parameters[value["Ref"]]["Default"])
                    yield each["DeletionPolicy"], value

        with mock.patch("stack.stacks.deploy") as upload:
            for path, parameters in ((account.PROBES, {}), (account.TEMPLATE, account.PARAMETERS)):
                account.deploy({}, "check", path, ROOT, parameters, [])
                _, _, template, _, arguments, _ = upload.call_args.args
                self.assertEqual(set(protections(template, arguments)), {("Delete", "false")}, path)


class Deployments(unittest.TestCase):
    def setUp(self):
        self.enterContext(mock.patch("time.sleep"))
        self.enterContext(contextlib.redirect_stdout(io.StringIO()))
        replaced = "architecture delete_stack deploy failures is_confirmed remove role say AfterDemo Fifo Filters"
        self.enterContext(mock.patch.multiple(account, **dict.fromkeys(replaced.split(), mock.DEFAULT)))

    def test_only_a_stack_that_lacks_the_key_of_a_new_account_is_created_again(self):
        for reason, attempts in (("KMS validation error: com.amazonaws.services.kms.model.NotFoundException", 3), ("denied", 1)):
            account.deploy, account.delete_stack = mock.Mock(side_effect=RuntimeError), mock.Mock()
            account.failures.return_value = {"event": ("Table", reason)}
            self.assertRaisesRegex(RuntimeError, reason, account.deployed, {}, "demo")
            self.assertEqual((account.deploy.call_count, account.delete_stack.call_count), (attempts, attempts - 1))

    def test_one_encrypted_table_comes_first_and_updates_come_after_the_audit(self):
        self.enterContext(mock.patch.dict(os.environ, NO_REAL_CREDENTIALS, clear=True))
        self.enterContext(mock.patch("account.signed_in", return_value=({"sts": mock.Mock()}, {"Account": "", "Arn": ""})))
        self.enterContext(mock.patch("account.guarded", lambda claim, results: results() if "deploy" in claim else []))
        account.remove.return_value = []
        with account.running(HERE, {}, [], Report(Path(os.devnull))):
            self.assertEqual([call.args[2] for call in account.deploy.call_args_list][-2:], [account.PROVIDERS, account.TEMPLATE])
            self.assertEqual(account.PROVIDERS.read_text().count("SSEEnabled: true"), 1)
            self.assertFalse(account.Fifo.called or account.Filters.called)
        self.assertTrue(account.Fifo.called and account.Filters.called)


class CleanUp(unittest.TestCase):
    def test_neither_signals_nor_a_closed_terminal_prevent_it(self) -> None:
        removed = []

        def remove(_: object, stack: str) -> list[str]:
            for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
                os.kill(os.getpid(), number)
            removed.append(stack)
            return ["a bucket is left"]

        self.addCleanup(signal.signal, signal.SIGHUP, signal.signal(signal.SIGHUP, signal.SIG_DFL))
        interrupt, closed = signal.getsignal(signal.SIGINT), mock.Mock(**{"write.side_effect": BrokenPipeError})
        self.enterContext(mock.patch("account.remove", remove))
        with mock.patch("sys.stderr", closed), self.assertRaises(SystemExit), account.removed_afterwards({}, ("demo-probes", "demo")):
            os.kill(os.getpid(), signal.SIGHUP)
        self.assertEqual(removed, ["demo-probes", "demo"])
        self.assertEqual(signal.getsignal(signal.SIGINT), interrupt)
