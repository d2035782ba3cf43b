"""Copies the manual into a folder from which mdBook can build a site without dead links.

The pages link to files outside docs/, and the repository has no public address to send such links to. So each linked file becomes a
page of the site: Markdown under `pages/`, where the search finds it, and other files and folders under `source/`. A link to the root
file of a library leads to its rustdoc. So does a link to a Rust file that names a page of rustdoc as its anchor, such as
`write.rs#oncebox/dynamodb/struct.Write.html`.
"""

import posixpath
import re
import shutil
from pathlib import Path

SUMMARY = "docs/SUMMARY.md"
TROUBLESHOOTING = "troubleshooting.md"
# The root file of each library, and the page that rustdoc's front page later replaces.
LIBRARIES = {
    "shared/oncebox/src/lib.rs": "api/oncebox/index.md",
    "shared/oncebox-testing/src/lib.rs": "api/oncebox_testing/index.md",
}
PICTURES = (".png", ".svg")
LANGUAGES = {"rs": "rust", "py": "python", "ts": "typescript", "tf": "hcl"}
# Code is matched too, so that what looks like a link in it stays as it is.
CODE = r"^ *(?P<fence>`{3,}).*?^ *(?P=fence)|`[^`\n]*`"
LINK = r"\]\((?![a-z]+:)(?P<path>[^)#\s]+)(?P<anchor>#[^)\s]*)?\)"
CODE_OR_LINK = re.compile(f"{CODE}|{LINK}", re.MULTILINE | re.DOTALL)
RUSTDOC_LINK = re.compile(r"\]\([^)#\s]+\.rs#(?=oncebox)")


def linked(page: str, text: str) -> list[str]:
    """Returns the files that a page links to. All paths start at the root of the repository."""
    return [_resolve(page, link["path"]) for link in CODE_OR_LINK.finditer(text) if link["path"]]


def _resolve(page: str, path: str) -> str:
    return posixpath.normpath(posixpath.join(posixpath.dirname(page), path))


def add_error_index(out: Path) -> None:
    """Adds a page with a heading for each row of the troubleshooting tables, because the search ranks a word in a long table low."""
    page = f"# Errors by text\n\nThe entries of [Troubleshooting]({TROUBLESHOOTING}), each with a heading that you can link to.\n"
    for error, remedy in re.findall(r"^\| (`.*?) \| (.*) \|$", (out / TROUBLESHOOTING).read_text(), re.MULTILINE):
        page += f"\n### {error}\n\n{remedy}\n"
    (out / "errors.md").write_text(page)
    summary, entry = out / "SUMMARY.md", f"]({TROUBLESHOOTING})\n"
    summary.write_text(summary.read_text().replace(entry, f"{entry}  * [Errors by text](errors.md)\n"))


class Repository:
    """The files that may appear on the site."""

    def __init__(self, root: Path, files: list[str]) -> None:
        self.root, self.files = root, set(files)
        self.folders = {parent.as_posix() for file in files for parent in Path(file).parents}

    def pages(self) -> list[str]:
        return sorted(file for file in self.files if file.startswith("docs/") and file.endswith(".md") and file != SUMMARY)

    def read(self, file: str) -> str:
        return (self.root / file).read_text()

    def summary_mistakes(self) -> list[str]:
        listed = linked(SUMMARY, self.read(SUMMARY))
        missing = [f"{page} is missing from {SUMMARY}; add it there" for page in self.pages() if page not in listed]
        return missing + [f"{SUMMARY} lists {page}, which does not exist" for page in listed if page not in self.files]

    def stage(self, out: Path) -> None:
        """Writes the pages, and everything that they link to directly or through another file."""
        waiting, staged = [SUMMARY], {SUMMARY}
        while waiting:
            file = waiting.pop()
            target = out / self._address(file)
            target.parent.mkdir(parents=True, exist_ok=True)
            if file.endswith(PICTURES):
                shutil.copyfile(self.root / file, target)
                continue
            text = self._markdown(file)
            target.write_text(self._with_site_links(file, text))
            found = set(filter(self._exists, linked(file, text))) - staged
            waiting += found
            staged |= found
        # mdBook builds only what the summary lists.
        others = sorted(file for file in staged if self._address(file).startswith(("pages/", "source/")) and not file.endswith(PICTURES))
        entries = [f"[`{file}`]({self._address(file)})\n" for file in others]
        (out / "files.md").write_text("# Linked files\n\nThe manual links to these files of the repository.\n\n* " + "* ".join(entries))
        with (out / "SUMMARY.md").open("a") as summary:
            summary.write("  * ".join(["* [Linked files](files.md)\n", *entries]))

    def _exists(self, file: str) -> bool:
        return file in self.files or file in self.folders

    def _address(self, file: str) -> str:
        if file in LIBRARIES:
            return LIBRARIES[file]
        if file in ("docs", "docs/README.md"):
            return "index.md"
        if file.startswith("docs/") and file.endswith((".md", *PICTURES)):
            return file.removeprefix("docs/")
        # GitHub Pages leaves out names that begin with a dot, and names in the starter contain Liquid.
        name = re.sub(r"(?<![^/])\.|[^\w./-]", "_", file)
        return f"pages/{name}" if file.endswith((".md", *PICTURES)) else f"source/{name}.md"

    def _markdown(self, file: str) -> str:
        if file in LIBRARIES:
            return "# Rust API\n"
        if file in self.folders:
            inside = sorted(each for each in self.files if each.startswith(f"{file}/") and not each.endswith((".lock", "-lock.json")))
            names = (posixpath.relpath(each, posixpath.dirname(file) or ".") for each in inside)
            # A link cannot contain white space or brackets.
            lines = (f"* `{name}`\n" if re.search(r"[\s()#]", name) else f"* [`{name}`]({name})\n" for name in names)
            return f"# `{file}/`\n\n{''.join(lines)}"
        text = self.read(file)
        if file.endswith(".md"):
            site_root = "../" * self._address(file).count("/")
            return RUSTDOC_LINK.sub(f"]({site_root}api/", text)
        suffix = Path(file).suffix.removeprefix(".") or "text"
        fence = "`" * max([3, *(len(run) + 1 for run in re.findall("`+", text))])
        return f"# `{file}`\n\n{fence}{LANGUAGES.get(suffix, suffix)}\n{text.rstrip()}\n{fence}\n"

    def _with_site_links(self, file: str, text: str) -> str:
        def replace(link: re.Match[str]) -> str:
            # A dead link stays, so that the check of the built site reports it.
            if not link["path"] or not self._exists(target := _resolve(file, link["path"])):
                return link[0]
            return f"]({posixpath.relpath(self._address(target), posixpath.dirname(self._address(file)) or '.')}{link['anchor'] or ''})"

        return CODE_OR_LINK.sub(replace, text)
