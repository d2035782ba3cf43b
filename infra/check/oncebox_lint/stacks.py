"""Rules for nested stacks."""

from .rule import Problems, rule
from .system import System


@rule("W9121", "The template of a nested stack must be readable")
def nested_templates(system: System) -> Problems:
    for name, reason in system.unreadable.items():
        yield (name, "Properties"), f"{reason}, so the rules of oncebox cannot check its resources; correct the path or the file"


@rule("E9127", "A nested stack must have the parameters and outputs that its parent uses")
def nested_names(system: System) -> Problems:
    for name, problem in system.mismatches():
        yield (name, "Properties"), f"the deployment would fail, because {problem}"
