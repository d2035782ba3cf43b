"""A file gives the same result in each encoding that editors and Windows PowerShell write."""

import contextlib
import io
import json
import tempfile
import unittest
from pathlib import Path
from unittest.mock import Mock

from oncebox_dev import running
from oncebox_dev.checks.lint import TemplateFile
from oncebox_dev.seed import Seed
from oncebox_dev.stack import Names

STARTER = Path(__file__).parents[2] / "templates" / "starter"
CITY = "Zürich 三 🏔"
ENCODINGS = (("", "utf-8"), ("\ufeff", "utf-8"), ("\ufeff", "utf-16-le"))
FORMS = [(mark, encoding, end) for mark, encoding in ENCODINGS for end in ("\n", "\r\n")]


def write(file, text, form):
    mark, encoding, end = form
    file.parent.mkdir(exist_ok=True)
    file.write_text(mark + text, encoding=encoding, newline=end)
    return file


class Encodings(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(contextlib.redirect_stdout(io.StringIO()))

    def checked(self, texts):
        """Returns what the runner and the linter make of these files, which must be the same in each form."""
        results = []
        for form in FORMS:
            files = [write(self.folder / name, text, form) for name, text in texts.items()]
            file = TemplateFile(files[0])
            template = file.check()
            results.append((file.findings, [each.body for _, each in template.applications()], template.places()))
            self.assertEqual(results[-1], results[0], form)
        return results[0]

    def test_a_template_and_those_that_it_nests(self):
        files = [STARTER / "template.yaml", *STARTER.glob("oncebox/*.yaml")]
        texts = {str(each.relative_to(STARTER)): each.read_text() for each in files}
        texts["template.yaml"] = texts["template.yaml"].replace("\nResources:\n", f"\nMetadata: {{ City: {CITY} }}\nResources:\n")
        # Only a linter that reads the nested file finds this.
        self.assertIn("ReportBatchItemFailures", texts["oncebox/consumer.yaml"])
        texts["oncebox/consumer.yaml"] = texts["oncebox/consumer.yaml"].replace("ReportBatchItemFailures", "Other")
        findings, bodies, _ = self.checked(texts)
        self.assertIn("ReportBatchItemFailures", "".join(findings))
        self.assertIn({"City": CITY}, [each.get("Metadata") for each in bodies])

    def test_a_template_in_json_with_tabs(self):
        body = {"Description": CITY, "Resources": {"Topic": {"Type": "AWS::SNS::Topic", "Properties": {"Colour": "red"}}}}
        findings, bodies, _ = self.checked({"template.json": json.dumps(body, indent="\t", ensure_ascii=False)})
        self.assertRegex("".join(findings), "template.json:7: E3002 .*Colour")
        self.assertEqual(bodies, [body])

    def test_a_seed(self):
        for form in FORMS:
            dynamodb = Mock(**{"describe_table.return_value": {"Table": {"TableName": "cities"}}})
            seed = Seed(write(self.folder / "seed.json", f'{{"cities": [\n{{"id": "{CITY}"}}]}}\n', form))
            seed.load({"dynamodb": dynamodb}, Names("any", tables={"cities": "cities"}))
            dynamodb.put_item.assert_called_once_with(TableName="cities", Item={"id": {"S": CITY}})

    def test_a_message(self):
        for form in FORMS:
            sqs, file = Mock(), write(self.folder / "message.txt", f"{CITY}\x7f\n", form)
            running.send({"sqs": sqs}, Names("any", queues={"mail": "url"}), "mail", str(file))
            sqs.send_message.assert_called_once_with(QueueUrl="url", MessageBody=f"{CITY}\x7f{form[2]}")

    def test_another_encoding_is_named_with_its_line_and_its_remedy(self):
        file = write(self.folder / "text", "\nZürich", ("", "cp1252", "\n"))
        names = Names("any", queues={"mail": "url"})
        for read in (TemplateFile(file).check, lambda: Seed(file), lambda: running.send({}, names, "mail", str(file))):
            self.assertRaisesRegex(RuntimeError, "text:2: this line is not in UTF-8; save the file as UTF-8", read)
