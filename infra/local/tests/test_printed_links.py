"""The pages and headings that our programs name in their output and in their comments exist."""

import re
import unittest

from bootstrap import ROOT

PROGRAMS = (
    "shared/*/src/**/*.rs",
    "infra/cli/src/**/*.rs",
    "infra/cli/src/**/*.js",
    "infra/cdk/lib/**/*.ts",
    "infra/*/oncebox_*/**/*.py",
    "infra/terraform/modules/*/*.tf",
    "infra/terraform/internal/*/*.tf",
    "infra/*.yaml",
    "templates/starter/**/*.yaml",
)
# A heading is quoted before its page, or follows it as an anchor.
LINK = re.compile(r'(?:"([\w ]+)\\?" in )?((?:docs|infra)/[\w/-]+\.md|(?<![\w/])[A-Z]+\.md)(?:#([\w-]+))?')


def anchor(heading: str) -> str:
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")


def printed() -> set[tuple[str, str]]:
    """Returns the page and the anchor of each link. The anchor can be empty."""
    code = "\n".join(file.read_text() for pattern in PROGRAMS for file in ROOT.glob(pattern))
    return {(page, anchor(heading or fragment)) for heading, page, fragment in LINK.findall(code)}


class Links(unittest.TestCase):
    def test_each_printed_link_leads_to_its_page_and_heading(self) -> None:
        links = printed()
        self.assertIn(("docs/operations.md", "receive-the-alarms"), links)
        self.assertIn(("UPGRADING.md", "format-1"), links)
        for page, fragment in sorted(links):
            with self.subTest(page=page, anchor=fragment):
                headings = re.findall(r"^#+ (.*)", (ROOT / page).read_text(), re.MULTILINE)
                self.assertIn(fragment, ["", *map(anchor, headings)])
