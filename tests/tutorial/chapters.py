"""Changes a project as the chapters of docs/tutorial tell their reader to.

The last sentence before a listing names its file. A listing of changes has parts between lines of `@@`, and the old lines of each
part must occur once in the file. Any other listing is a new file after "Create", and otherwise an addition.
"""

import re
from pathlib import Path

TUTORIAL = Path(__file__).resolve().parents[2] / "docs" / "tutorial"
CHAPTERS = ("add-a-route.md", "add-a-consumer.md", "add-a-timeout.md", "call-another-service.md")
LISTING = re.compile(r"^([^\n]*)\n\n```(\w+)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
INSTRUCTION = re.compile(r"(Add|Change|Create) [^.]*`([\w/.-]+)`:$")


def replace_once(text: str, old: str, new: str) -> str:
    if (count := f"\n{text}".count(f"\n{old}")) != 1:
        raise AssertionError(f"the reader finds these lines {count} times:\n{old}")
    return f"\n{text}".replace(f"\n{old}", f"\n{new}")[1:]


def changed(text: str, listing: str) -> str:
    for part in listing.split("@@\n"):
        lines = part.splitlines(keepends=True)
        old, new = ("".join(line[1:] for line in lines if line[0] != left_out) for left_out in "+-")
        text = replace_once(text, old, new)
    return text


def follow(chapter: str, project: Path) -> None:
    for paragraph, language, listing in LISTING.findall((TUTORIAL / chapter).read_text()):
        if language in ("sh", "text", "mermaid"):
            continue
        if not (instruction := INSTRUCTION.search(paragraph)):
            raise AssertionError(f"{chapter} does not say where this belongs:\n{listing}")
        verb, file = instruction[1], project / instruction[2]
        if verb == "Create":
            file.write_text(listing)
        elif verb == "Change":
            file.write_text(changed(file.read_text(), listing))
        elif language == "yaml":
            file.write_text(replace_once(file.read_text(), "Resources:\n", f"Resources:\n{listing}"))
        else:
            file.write_text(f"{file.read_text()}\n{listing}")


def commands(chapter: str) -> list[str]:
    """Returns the shell listings of the section "Try it"."""
    section = (TUTORIAL / chapter).read_text().partition("\n## Try it\n")[2].partition("\n## ")[0]
    return re.findall(r"^```sh\n(.*?)^```", section, re.MULTILINE | re.DOTALL)
