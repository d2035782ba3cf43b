"""Links, samples, make targets and Python examples in the documentation exist."""

import re
import unittest

import sources
from bootstrap import ROOT

PAGES = [ROOT / name for name in sources.listed(ROOT, "*.md")]
SHELLS = ("", "sh", "bash", "zsh", "shell", "console")


def anchors(text: str) -> set[str]:
    """Returns the anchors of all headings, as GitHub creates them."""
    titles = re.findall(r"^#+ (.*)$", text, re.MULTILINE)
    return {re.sub(r"[^\w -]", "", title.lower()).strip().replace(" ", "-") for title in titles}


def pasted(text):
    """Returns what a reader pastes: shell samples that are no scripts, and commands in a sentence."""
    blocks = re.findall(r"^[ >]*```(\w*).*?\n(.*?)^[ >]*```", text, re.MULTILINE | re.DOTALL)
    samples = [code for language, code in blocks if language in SHELLS and not code.lstrip().startswith("#!")]
    return samples + re.findall(r"`((?:aws|cargo|make|npx|oncebox|sam|terraform) [^`\n]*)`", text)


def shell_comments(text):
    quoted_or_comment = r"""\\.|'[^']*'|"(?:\\.|[^"\\])*"|(?<![^\s;&|])(#[^\n]*)"""
    return [comment for code in pasted(text) for comment in re.findall(quoted_or_comment, code, re.DOTALL) if comment]


class Docs(unittest.TestCase):
    def test_links_lead_somewhere(self):
        for page in PAGES:
            for target in re.findall(r"\]\((?!https?:)([^)\s]+)\)", page.read_text()):
                path, _, anchor = target.partition("#")
                file = (page.parent / path) if path else page
                self.assertTrue(file.exists(), f"{page.name}: {target}")
                # The anchor of a Rust file is a page of rustdoc, which `make site` checks.
                if anchor and file.suffix != ".rs":
                    self.assertIn(anchor, anchors(file.read_text()), f"{page.name}: {target}")

    def test_samples_and_targets_exist(self):
        makefiles = [ROOT / "Makefile", ROOT / "templates" / "starter" / "Makefile", ROOT / "examples" / "catalog" / "Makefile"]
        targets = re.findall(r"^([a-z0-9-]+):", "".join(each.read_text() for each in makefiles), re.MULTILINE)
        for page in PAGES:
            text = page.read_text()
            for name in re.findall(r"events/samples/([\w-]+\.json)", text):
                self.assertTrue((ROOT / "events" / "samples" / name).exists(), f"{page.name}: {name}")
            for target in re.findall(r"(?:^|`)(?:[A-Z-]+=\S+ )*make ([a-z0-9-]+)", text, re.MULTILINE):
                self.assertIn(target, targets, page.name)

    def test_no_shell_sample_has_a_comment(self):
        pages = sources.listed(ROOT, "*.md")
        self.assertIn("templates/starter/README.md", pages)
        found = [f"{page}: {comment}" for page in pages for comment in shell_comments((ROOT / page).read_text())]
        self.assertEqual(found, [], "an interactive zsh knows no comments; explain the command before or after its block")

    def test_no_shell_sample_means_something_else_in_zsh(self):
        samples = "\n".join(code for page in sources.listed(ROOT, "*.md") for code in pasted((ROOT / page).read_text()))
        self.assertEqual(re.findall(r"\$\w+(?::[a-zA-Z]|\[)", samples), [], "zsh reads a modifier or an index; write ${name}")
        self.assertEqual(re.findall(r"\brm .*[ /]\*\s", samples), [], "zsh asks first, and takes the next pasted line as the answer")

    def test_a_comment_differs_from_other_hash_signs(self):
        for code in ("make demo   # it's one", "# it's one\nmake demo", "url='a'\t# it's one", "ls;# it's one"):
            self.assertEqual(shell_comments(f"1. Run:\n\n   ```sh\n   {code}\n   ```\n"), ["# it's one"])
        for code in ("oncebox trace /tills#s4", "echo 'SET #a' \"b #c\" \\#d $#", "#!/bin/sh\n# a script"):
            self.assertEqual(shell_comments(f"```sh\n{code}\n```\n\n# Title\n\n```yaml\n# YAML\n```\n"), [])

    def test_each_sam_deploy_has_its_stack_as_s3_prefix(self):
        text = "".join(page.read_text() for page in PAGES).replace("\\\n", " ")
        commands = re.findall(r"sam deploy [^`\n]*--stack-name [^`\n]*", text)
        self.assertTrue(commands)
        for command in commands:
            self.assertEqual(re.findall(r"--s3-prefix (\S+)", command), re.findall(r"--stack-name (\S+)", command), command)

    def test_python_in_the_pages_is_part_of_an_example(self):
        examples = "".join(file.read_text() for file in (ROOT / "examples" / "python").glob("*.py"))
        for page in PAGES:
            for code in re.findall(r"^```python\n(.*?)^```", page.read_text(), re.MULTILINE | re.DOTALL):
                self.assertIn(code, examples, page.name)

    def test_each_alarm_has_its_row_in_operations(self):
        rows = re.findall(r"^\| `([\w-]+)`", (ROOT / "docs" / "operations.md").read_text(), re.MULTILINE)
        templates = [*(ROOT / "infra").glob("*.yaml"), *(ROOT / "templates").rglob("*.yaml")]
        alarms = re.findall(r"Namespace: .*?MetricName: ([\w-]+)", "".join(each.read_text() for each in templates))
        self.assertIn("Quarantined", alarms)
        self.assertLessEqual(set(alarms), set(rows))

    def test_troubleshooting_quotes_errors_of_the_library(self) -> None:
        files = (ROOT / "shared" / "oncebox" / "src").rglob("*.rs")
        code = "".join(file.read_text().partition("#[cfg(test)]\nmod tests {")[0] for file in files if file.stem != "tests")
        code = re.sub(r"^\s*//.*$|\\\n\s*", "", code, flags=re.MULTILINE)  # comments, and line breaks in strings
        quotes = re.findall(r"^\| `([^`]+)` \|", (ROOT / "docs" / "troubleshooting.md").read_text(), re.MULTILINE)
        self.assertGreater(len(quotes), 40)
        self.assertEqual([part for quote in quotes for part in quote.split(" … ") if part not in code], [])

    def test_delivery_is_never_called_exactly_once(self):
        for page in PAGES:
            self.assertNotRegex(page.read_text(), r"(?i)exactly[- ]once[- ]deliver", page.name)


if __name__ == "__main__":
    unittest.main()
