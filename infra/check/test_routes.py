"""No template publishes an event before its consumers have subscribed, and the rules find one that does."""

import functools
import unittest

import test_nested
from oncebox_lint.dependencies import waits_for
from test_nested import SEPARATE, STARTER
from test_shared import TICKETS, system_of
from test_timers import of_consumer, starter

check = functools.partial(test_nested.check, all_rules=True)
INFRA = STARTER.parent.parent / "infra"
SECOND = """
  ShipOrderFunction:
    Type: AWS::Serverless::Function
    Properties: { Environment: { Variables: { CONSUMER_NAME: ship-order } } }
  ShipOrder:
    Type: AWS::Serverless::Application
    Properties:
      Location: oncebox/consumer.yaml
      Parameters:
        Name: ship-order
        EventTypes: OrderCharged
        Function: !Ref ShipOrderFunction
        Role: !Ref ShipOrderFunctionRole
        Shared: !GetAtt Outbox.Outputs.Shared
"""
EMITS_LATER = """  ShipOrderEmits:
    Type: AWS::Serverless::Application
    DependsOn: Publishing
    Properties:
      Location: oncebox/producer.yaml
      Parameters:
        Emits: Order
        LogGroup: existing
        Function: !Ref ShipOrderFunction
        Role: !Ref ShipOrderFunctionRole
        Shared: !GetAtt Outbox.Outputs.Shared
"""
SHIPS = ("\nResources:\n", f"\nResources:{SECOND}")
LISTED = ("DependsOn: [ChargeOrder]", "DependsOn: [ChargeOrder, ShipOrder]")
NO_EXPORT = ("\n  Topic: { Value:", "\n  # Topic: { Value:")
BOTH_EMIT = ("consumer.yaml\n      Parameters:\n", "consumer.yaml\n      Parameters:\n        Emits: Order\n")
CHARGE_WAITS = ("  ChargeOrderFunction:\n", "  ChargeOrderFunction:\n    DependsOn: ShipOrder\n")


class Order(unittest.TestCase):
    def test_producers_and_publishers_wait_for_every_subscription(self) -> None:
        for file, count, waiting in (
            (STARTER / "template.yaml", 1, ["PlaceOrderFunction", "Publishing/Policy"]),
            (TICKETS, 2, ["ReserveFunction", "PaymentsFunction", "Publishing/Policy"]),
            (INFRA / "template.yaml", 5, ["OrderApiFunction", "InventoryFunction", "PaymentFunction", "OutboxRelayFunction"]),
            (INFRA / "fifo.yaml", 1, ["OutboxRelayFunction", "OutboxSweeperFunction"]),
        ):
            self.assertNotIn("W9131", [rule for rule, _, _ in check(file)], file)
            system = system_of(file)
            needed = {name for name, each in system.of("AWS::SNS::Subscription") if each["Protocol"] == "sqs"}
            self.assertEqual(len(needed), count, file)
            for name in waiting:
                awaited = waits_for(system, name)
                self.assertEqual(needed - awaited, set(), name)
                self.assertTrue(any(system.is_a(each, "QueuePolicy") for each in awaited), name)
                self.assertNotIn(name, awaited)

    def test_the_starter_of_an_earlier_release_is_told_what_to_add(self) -> None:
        (file := starter(self)).write_text(SEPARATE.read_text())
        expected = {("W9131", "PlaceOrderFunction"), ("W9131", "Outbox"), ("W9133", "PlaceOrderFunction")}
        self.assertEqual({each[:2] for each in check(file)}, expected)

    def test_a_consumer_that_is_not_listed_is_found(self) -> None:
        found = {resource: message for rule, resource, message in check(starter(self, SHIPS)) if rule == "W9131"}
        self.assertIn("add ShipOrder to the DependsOn of publishing.yaml", found["Outbox"])
        self.assertIn("add ShipOrder to the DependsOn of PlaceOrderFunction", found["PlaceOrderFunction"])
        self.assertEqual(check(starter(self, SHIPS, LISTED)), [])

    def test_both_halves_of_separate_publishing_are_needed(self) -> None:
        for change, expected in (
            (("Publishing: separate", "Publishing: here"), "E9127"),
            (("Publishers: !GetAtt Outbox.Outputs.Publishers", "Publishers: a, b, c"), "E9125"),
        ):
            self.assertIn((expected, "Outbox"), [each[:2] for each in check(starter(self, change))])

    def test_two_consumers_that_emit_to_each_other_need_no_cycle(self) -> None:
        self.assertIn("ChargeOrderFunction", [resource for _, resource, _ in check(starter(self, SHIPS, LISTED, BOTH_EMIT))])
        file = starter(self, SHIPS, LISTED, BOTH_EMIT, CHARGE_WAITS)
        self.assertEqual(check(file), [])
        system = system_of(file)
        self.assertEqual([name for name in system.resources if name in waits_for(system, name)], [])
        self.assertLessEqual({"ChargeOrder/Subscription", "ShipOrder/Subscription"}, waits_for(system, "Publishing/Policy"))

    def test_the_one_that_cannot_wait_can_get_its_permission_to_emit_later(self) -> None:
        later = ("  ShipOrder:\n", f"{EMITS_LATER}  ShipOrder:\n")
        file = starter(self, BOTH_EMIT, SHIPS, later, LISTED, CHARGE_WAITS)
        self.assertEqual(check(file), [])
        system = system_of(file)
        self.assertEqual([name for name in system.resources if name in waits_for(system, name)], [])
        for writer in ("ChargeOrder/Policy", "ShipOrderEmits/Policy"):
            self.assertIn("ShipOrder/Subscription", waits_for(system, writer))
        self.assertIn("ChargeOrder/Subscription", waits_for(system, "ShipOrderEmits/Policy"))

    def test_a_consumer_that_publishes_directly_needs_a_permission_that_waits(self) -> None:
        publishes = "[{ Effect: Allow, Action: sns:Publish, Resource: !GetAtt Outbox.Outputs.Topic }, { Effect: Allow, Action: [dyn"
        [(rule, resource, message)] = check(starter(self, BOTH_EMIT, ("[{ Effect: Allow, Action: [dyn", publishes)))
        self.assertEqual((rule, resource), ("W9131", "ChargeOrderFunction"))
        self.assertIn("only in an AWS::IAM::Policy", message)


class Routes(unittest.TestCase):
    def test_a_topic_without_a_subscription_is_found_unless_an_output_names_it(self) -> None:
        alone = of_consumer("Topic: none")
        self.assertEqual([each[:2] for each in check(starter(self, alone, NO_EXPORT))], [("W9130", "Outbox")])
        self.assertEqual(check(starter(self, alone)), [])
        output = ("\nOutputs:\n", "\nOutputs:\n  Shared: { Value: !GetAtt Outbox.Outputs.Shared }\n")
        self.assertEqual(check(starter(self, alone, NO_EXPORT, output)), [])

    def test_a_route_for_an_event_type_that_every_filter_drops_is_found(self) -> None:
        for event_type, expected in (("OrderPlaced", []), ("OrderShipped", [("W9130", "Outbox")])):
            outbox = (file := starter(self, NO_EXPORT, of_consumer("EventTypes: OrderPlaced"))).parent / "oncebox" / "outbox.yaml"
            outbox.write_text(outbox.read_text().replace('{"*":', f'{{"Order/{event_type}":'))
            self.assertEqual([each[:2] for each in check(file)], expected)
