"""A synthesized CDK template gets the names and the settings of infra/template.yaml."""

import unittest

from synthesized import as_sam

PARAMETERS = {"Architecture": "x86_64", "SweepAfterSeconds": "20"}


def function(name: str, **variables: str) -> dict:
    properties = {"FunctionName": name, "Timeout": 30, "Environment": {"Variables": variables}}
    return {"Type": "AWS::Lambda::Function", "Properties": properties}


class Synthesized(unittest.TestCase):
    def setUp(self):
        dead = {"Fn::GetAtt": ["BillingDeadLetterQueue373F1377", "Arn"]}
        redrive = {"deadLetterTargetArn": dead, "maxReceiveCount": 1000}
        template = {
            "Parameters": {"BootstrapVersion": {"Default": "/x"}, "Package": {}, "MailUrl": {"Default": "https://x"}},
            "Rules": {},
            "Resources": {
                "BillingQueue4151694E": {"Type": "AWS::SQS::Queue", "Properties": {"RedrivePolicy": redrive}},
                "BillingDeadLetterQueue373F1377": {"Type": "AWS::SQS::Queue"},
                "BillingFunction4F532DBF": function("billing", MAX_RECEIVE_COUNT="1000"),
                "OutboxSweeperD9EF836C": function("outbox-sweeper"),
            },
        }
        self.body = as_sam(template, PARAMETERS, 3, 6)
        self.properties = {name: each.get("Properties") for name, each in self.body["Resources"].items()}

    def test_names(self):
        self.assertEqual(list(self.properties), ["BillingQueue", "BillingDlq", "BillingFunction", "OutboxSweeperFunction"])
        redrive = self.properties["BillingQueue"]["RedrivePolicy"]
        self.assertEqual(redrive["deadLetterTargetArn"], {"Fn::GetAtt": ["BillingDlq", "Arn"]})

    def test_parameters(self):
        self.assertEqual(list(self.body["Parameters"]), ["MailUrl"])
        billing, sweeper = self.properties["BillingFunction"], self.properties["OutboxSweeperFunction"]
        self.assertEqual(self.properties["BillingQueue"]["VisibilityTimeout"], 3)
        self.assertEqual((billing["Timeout"], billing["Architectures"]), (3, ["x86_64"]))
        self.assertEqual(sweeper["Timeout"], 30)
        self.assertEqual(sweeper["Environment"]["Variables"], {"SWEEP_AFTER_SECONDS": "20"})

    def test_the_queue_of_a_consumer_with_calls_has_the_timeout_of_its_function(self):
        resources = {
            "PaymentQueue4151694E": {"Type": "AWS::SQS::Queue", "Properties": {"RedrivePolicy": {}}},
            "PaymentFunction4F532DBF": function("payment", MAX_RECEIVE_COUNT="1000", PENDING_CALLS_TABLE="calls"),
        }
        body = as_sam({"Parameters": {"BootstrapVersion": {}}, "Rules": {}, "Resources": resources}, PARAMETERS, 3, 6)
        queue, consumer = (each["Properties"] for each in body["Resources"].values())
        self.assertEqual((queue["VisibilityTimeout"], consumer["Timeout"]), (6, 6))


if __name__ == "__main__":
    unittest.main()
