"""Reads steps and samples from the manual, so that the check cannot drift away from it."""

import re
import shlex
import textwrap

from bootstrap import ROOT

NAMES = ("changes.md", "options.md", "ordered-events.md", "../cli.md", "../operations.md")
NAMES += ("../../UPGRADING.md",)
PAGES = "\n".join((ROOT / "docs" / "how-to" / page).read_text() for page in NAMES)
EXAMPLE_TIME = "2027-01-15T03:00:00Z"


def section(heading):
    [text] = re.findall(rf"(?ms)^#+ {heading}\n(.*?)(?=^#+ |\Z)", PAGES)
    return text


def samples(heading, language):
    return [textwrap.dedent(code) for code in re.findall(rf"(?s)```{language}\n(.*?)```", section(heading))]


def sample(heading, language):
    [code] = samples(heading, language)
    return code


def command(heading, time=""):
    """Returns the arguments of a section's command, with another time."""
    return shlex.split(sample(heading, "sh").replace("\\\n", "").replace(EXAMPLE_TIME, time))[1:]


def follow(heading, actions, without=()):
    """Runs a section's numbered steps in the page's order. Each step must contain the words of exactly one action."""
    unused = dict(actions)
    for number, step in re.findall(r"(?m)^(\d+)\. (.*)", section(heading)):
        found = [words for words in unused if words in step]
        assert len(found) == 1, f"step {number} of {heading!r} has the actions {found}; change the check with the page"
        action = unused.pop(found[0])
        if found[0] not in without:
            print(f"{heading}, step {number}: {found[0]}", flush=True)
            action()
    assert not unused, f"{heading!r} has no step for {list(unused)}"


def columns_of_an_empty_consumer():
    """Returns them with their names in the JSON of `status`."""
    return [name.lower().replace(" ", "_") for name in re.findall(r"(?m)^\| `([A-Z ]+)`", section("Wait until a consumer is empty"))]
