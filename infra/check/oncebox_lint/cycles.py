"""The rule for resources that wait for each other.

cfn-lint's own rule, E3004, misses cycles in a SAM template, because SAM moves parts such as `Policies` into further resources. This rule
lets SAM do that first, and then searches cfn-lint's graph.
"""

import functools
import json
from collections.abc import Iterator
from typing import Any, NamedTuple

import networkx
from cfnlint.template import Template

from .dependencies import references
from .expansion import expanded_resources, is_sam
from .nested import as_text
from .rule import Problems, rule
from .system import System
from .values import Json, as_dict, as_list


class Wait(NamedTuple):
    """An edge of the graph. The path leads to the reference in the resource that waits."""

    waiter: str
    awaited: str
    path: list[Any]


@rule("E9138", "Resources must not wait for each other")
def circular_dependencies(system: System) -> Problems:
    for prefix, template, arguments in _templates(system):
        known = {name: system.value(arguments.get(name, _default(each))) for name, each in as_dict(template.get("Parameters")).items()}
        conditions = _with_values(template.get("Conditions") or {}, known)
        for cycle in _cycles(json.dumps(template | {"Conditions": conditions}, default=str)):
            resource, problem = _explained(template, cycle)
            yield (prefix + resource,), problem


def _templates(system: System) -> Iterator[tuple[str, Json, Json]]:
    """Each template with its arguments. Its parent waits for a nested stack as a whole, so no cycle spans two templates."""
    yield "", system.template, {}
    for stack in system.interfaces():
        yield f"{stack.prefix}{stack.name}/", stack.template, as_dict(stack.arguments)


def _default(parameter: Any) -> Any:
    return None if "SSM::Parameter::Value" in str(as_dict(parameter).get("Type")) else as_dict(parameter).get("Default")


def _with_values(condition: Any, known: Json) -> Any:
    match condition:
        case {"Ref": str(name)} if isinstance(known.get(name), str | int | float):
            return as_text(known[name])
        case dict():
            return {key: _with_values(each, known) for key, each in condition.items()}
        case list():
            return [_with_values(each, known) for each in condition]
    return condition


@functools.lru_cache(maxsize=64)  # consumers share their nested template
def _cycles(text: str) -> list[list[Wait]]:
    """Returns short cycles without a common member. The conditions of a cycle can all hold in one deployment."""
    template = json.loads(text)
    cfn = Template(None, {"Conditions": template["Conditions"], "Resources": expanded_resources(template)})
    # From version 1.65 on, cfn-lint has its own graph class, which networkx cannot search.
    graph = networkx.MultiDiGraph()
    graph.add_edges_from(cfn.graph.graph.edges(data=True) if cfn.graph else [])
    found: list[list[Wait]] = []
    for members in sorted(networkx.strongly_connected_components(graph), key=min):
        edges = [Wait(*each) for each in graph.edges(sorted(members), data="source_paths") if each[1] in members]
        needs = [_conditions(cfn, each) for each in edges]
        names = {name: {True, False} for each in needs for name in each}
        for scenario in cfn.conditions.build_scenarios(names) if names else [{}]:
            present = [edge for edge, need in zip(edges, needs, strict=True) if all({scenario[each]} == need[each] for each in need)]
            while cycle := _shortest(present, without={each.waiter for earlier in found for each in earlier}):
                found.append(cycle)
    return found


def _conditions(cfn: Template, wait: Wait) -> dict[str, set[bool]]:
    """The values that conditions must have for this reference to be deployed."""
    needed = cfn.get_conditions_from_path(cfn.template, ["Resources", wait.waiter, *wait.path, "Ref"])
    return {name: values for name, values in needed.items() if name in cfn.template["Conditions"]}


def _shortest(edges: list[Wait], without: set[str]) -> list[Wait]:
    waits = {(each.waiter, each.awaited): each for each in edges if without.isdisjoint(each[:2])}
    paths = dict(networkx.all_pairs_shortest_path(networkx.DiGraph(list(waits))))
    members = min(([waiter, *paths[awaited][waiter]] for waiter, awaited in waits if waiter in paths[awaited]), key=len, default=[])
    return [waits[pair] for pair in zip(members, members[1:], strict=False)]


def _explained(template: Json, cycle: list[Wait]) -> tuple[str, str]:
    """Returns the resource to edit, and the message."""
    steps, remedies = [], []
    for wait in cycle:
        owner, place = _owner(template, wait.waiter), _place(template, wait)
        waiter, awaited = _written(template, wait.waiter), _written(template, wait.awaited)
        if waiter != awaited or place:
            steps.append(f"{waiter} waits for {awaited}" + (f" ({place})" if place else ""))
        if place == "Policies" and wait.waiter == f"{owner}Role" and is_sam(template["Resources"][owner]):
            remedy = f"move the statement that names {awaited} from the Policies of {owner} to an AWS::IAM::Policy with Roles: "
            remedies.append((0, owner, f"{remedy}[!Ref {wait.waiter}]"))
        elif place == "Globals":
            remedies.append((1, owner, f"move the reference to {awaited} from Globals to the other functions that need it"))
        elif place == "DependsOn":
            remedies.append((2, owner, f"remove {awaited} from the DependsOn of {owner}"))
        elif place:
            remedies.append((3, owner, "remove one of these references, or give its resource a name and write that name with !Sub"))

    best = min(remedies, default=(3, _owner(template, cycle[0].waiter), "remove one of these references"))
    advice = ", or ".join(dict.fromkeys(remedy for rank, _, remedy in remedies if rank == best[0])) or best[2]
    return best[1], f"the deployment would fail with a circular dependency: {', '.join(steps)}; {advice}"


def _owner(template: Json, name: str) -> str:
    """The resource that SAM has made this one from. An API that SAM adds for events belongs to the first function with events."""
    resources = template["Resources"]
    sources = [each for each in resources if is_sam(resources[each])]
    if name in resources:
        return name
    with_events = (each for each in sources if "Events" in as_dict(resources[each].get("Properties")))
    return str(max((each for each in sources if name.startswith(each)), key=len, default=None) or next(with_events, sources[0]))


def _written(template: Json, name: str) -> str:
    """The logical id that the user knows: that of a generated resource only if the template uses it."""
    is_used = name in references(template["Resources"]) | references(template.get("Globals"))
    owner = _owner(template, name)
    return name if is_used or not name.startswith(owner) else owner


def _place(template: Json, wait: Wait) -> str:
    """Where the user has written the reference. It is empty if SAM has added the reference."""
    resource = template["Resources"][_owner(template, wait.waiter)]
    names = {wait.awaited, _written(template, wait.awaited)}
    if wait.path == ["DependsOn"]:
        return "DependsOn" if names & set(map(str, as_list(resource.get("DependsOn")))) else ""
    properties = as_dict(resource.get("Properties"))
    keys = [key for key, each in properties.items() if names & references(each)]
    key = next((each for each in wait.path[1:2] if each in keys), keys[0] if keys else "")
    common = as_dict(as_dict(template.get("Globals")).get(resource["Type"].removeprefix("AWS::Serverless::")))
    if names & references(common.get(key)):
        return "Globals"
    return f"Parameters.{wait.path[2]}" if key == "Parameters" and len(wait.path) > 2 else str(key)
