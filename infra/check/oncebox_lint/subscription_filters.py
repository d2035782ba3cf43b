"""Rules for the filters of consumers. SNS and EventBridge drop an event that a filter refuses, and report no failure."""

from collections.abc import Iterator
from typing import Any, NamedTuple

from .dependencies import references
from .filter_keys import ATTRIBUTES, BUS, PLACES, is_unknown, refusals, wrong_keys
from .nested import as_text
from .policies import includes, statements
from .publishers import routes_of
from .rule import Problems, rule
from .system import System
from .values import Json, alternatives, as_dict, as_list, as_object


class Filter(NamedTuple):
    path: tuple[str, ...]
    policy: Json
    scope: str  # or empty, if only the deployment knows it
    source: str  # the topic or event bus
    consumer: str
    is_fixed: bool  # whether no parameter or condition can replace it


@rule("E9140", "A filter must not refuse every event of its outbox")
def closed_filters(system: System) -> Problems:
    yield from _wrong_keys(system, are_losses=True)


@rule("W9141", "A filter must test keys that an outbox sends")
def unsent_keys(system: System) -> Problems:
    yield from _wrong_keys(system, are_losses=False)


@rule("W9142", "SNS must accept a filter policy")
def invalid_filters(system: System) -> Problems:
    """Only a warning, because the deployment fails, and so loses no event."""
    found = {(each.consumer, why): each.path for each in _filters(system) if each.scope != BUS for why in refusals(each.policy, each.scope)}
    for (_, why), path in found.items():
        yield path, f"SNS refuses this filter policy, because {why}"


def _wrong_keys(system: System, are_losses: bool) -> Problems:
    """A template does not show who publishes to an imported topic, so the doctor checks such a subscription."""
    routed = {name for relay in system.relays() for name in references({"Fn::Sub": routes_of(system, relay.function)})}
    for each in _filters(system):
        if each.scope and each.source in routed:
            is_certain = each.is_fixed and _has_only_outbox_events(system, each)
            for key in wrong_keys(each.policy, each.scope):
                if (key.refuses_all and is_certain) == are_losses:
                    loss = "gets none of the outbox's events" if key.refuses_all else "can miss events"
                    yield each.path, f"this {key.problem}, so the consumer {loss}; {key.fix}"


def _has_only_outbox_events(system: System, subscription: Filter) -> bool:
    """If the topic's policy does not keep other publishers out, the filter can be meant for their messages."""
    policies = [each for _, each in system.of("AWS::SNS::TopicPolicy") if subscription.source in references(each.get("Topics"))]
    denials = [each for each in statements(policies) if each["Effect"] == "Deny" and includes(each, "sns:Publish")]
    return "aws:PrincipalArn" in str(denials) and "CONSUMED_SOURCES" not in system.settings(subscription.consumer)


def _filters(system: System) -> Iterator[Filter]:
    """The filters of the subscriptions and rules that send to a consumer's queue."""
    consumers = {queue: mapping.function for mapping, queue, _ in system.queues()}
    for name, properties in system.of("AWS::SNS::Subscription", "AWS::Events::Rule"):
        field = "FilterPolicy" if "TopicArn" in properties else "EventPattern"
        written, scopes = properties.get(field), properties.get("FilterPolicyScope", ATTRIBUTES if "TopicArn" in properties else BUS)
        is_fixed = not as_dict(written).keys() & {"Ref", "Fn::If"} and isinstance(scopes, str)
        source = system.name(properties.get("TopicArn", properties.get("EventBusName")))

        targets = [properties.get("Endpoint"), *(as_dict(each).get("Arn") for each in as_list(properties.get("Targets")))]
        if consumer := next(filter(None, (consumers.get(system.name(each)) for each in targets)), None):
            for policy, scope in _branches(written, scopes):
                known = text if (text := as_text(system.value(scope))) in PLACES else ""
                yield Filter((name, "Properties", field), _read(system, policy), known, source, consumer, is_fixed)


def _branches(policy: Any, scope: Any) -> list[tuple[Any, Any]]:
    """Pairs each branch of an undecided `!If` with its scope, which the same condition can choose."""
    match policy, scope:
        case {"Fn::If": [condition, yes, no]}, {"Fn::If": [same, scope_if_yes, scope_if_no]} if condition == same:
            return _branches(yes, scope_if_yes) + _branches(no, scope_if_no)
        case {"Fn::If": ["HasFilterPolicy", only]}, {"Fn::If": ["HasFilterPolicy", chosen, _]}:  # of consumer.yaml
            return _branches(only, chosen)
    return [(each, scope) for each in alternatives(policy)]


def _read(system: System, policy: Any) -> Json:
    """A filter can also be JSON text, whose variables then stay in its strings."""
    value = system.value(policy)
    return as_object(as_text(value) if is_unknown(value) else value)
