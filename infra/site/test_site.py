"""The staging of pages, and the checks of the built site."""

import tempfile
import unittest
from pathlib import Path

import api_pages
import checks
from staging import Repository, add_error_index

DEPRECATED = '<div class="stab deprecated">'


class Site(unittest.TestCase):
    def write(self, files):
        root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name, text in files.items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_text(text)
        return root

    def test_a_link_needs_its_file_and_its_anchor(self):
        good = ["b/index.html#x", "b/", "#top", "b/index.html#3-7", "b/index.html?search=a", "https://example.com/gone"]
        bad = ["#x", "../a.html", "/b/index.html", "b/index.html#3-8", "b/index.html#y", "gone.html"]
        page = '<h1 id="top"><img alt="" src="gone.png">' + "".join(f'<a class="c" href="{link}">' for link in good + bad)
        site = self.write({"site/a.html": page, "site/b/index.html": '<h2 id="x"><a href=#7 id=7>', "a.html": ""}) / "site"
        self.assertEqual(checks.broken_links(site), [f"a.html: {link}" for link in [*bad, "gone.png"]])

    def test_only_the_own_items_of_the_libraries_count(self):
        method = '<section id="method.a">'
        api = self.write({
            "oncebox/struct.A.html": f'{method}{DEPRECATED}{method}<h2 id="trait-implementations">{method}{DEPRECATED}',
            "oncebox/private/fn.run.html": '<meta http-equiv="refresh">',
            "oncebox_testing/fn.run.html": DEPRECATED,
        })
        self.assertEqual(checks.deprecated_items(api), ["oncebox/struct.A.html", "oncebox_testing/fn.run.html"])
        self.assertEqual(checks.functions(api), 3)

    def test_only_the_dead_links_that_rustdoc_generates_are_removed(self):
        own = '<span class="sub-heading"><a href="#">Source</a>'
        generated, written = '<a class="trait" href="trait.Hidden.html">Hidden</a>', '<a href="trait.Hidden.html">see</a>'
        site = self.write({
            "api/oncebox/struct.A.html": f'{own}{generated}{written}<a href="private/struct.B.html#method.b">b</a>',
            "api/oncebox/private/struct.B.html": '<meta http-equiv="refresh" content="0;URL=../struct.B.html">',
            "api/oncebox/struct.B.html": '<section id="method.b">',
        })
        api_pages.fit_into_site(site / "api")
        self.assertEqual((site / "api/oncebox/struct.A.html").read_text(), f'{own}Hidden{written}<a href="struct.B.html#method.b">b</a>')
        self.assertEqual(checks.broken_links(site), ["api/oncebox/struct.A.html: trait.Hidden.html"])

    def test_the_words_of_all_pages_count(self):
        pages = {"docs/a.md": "# One\n| two |", "docs/how-to/b.md": "six"}
        self.assertEqual(checks.words_for_users(pages), 6)

    def test_the_summary_lists_exactly_the_pages(self):
        files = {"docs/SUMMARY.md": "* [A](a.md)\n* [Gone](gone.md)\n", "docs/a.md": "", "docs/how-to/b.md": ""}
        missing, gone = Repository(self.write(files), list(files)).summary_mistakes()
        self.assertIn("docs/how-to/b.md is missing", missing)
        self.assertIn("docs/gone.md, which does not exist", gone)

    def test_each_error_gets_a_heading_for_the_search(self):
        table = "| Error | Remedy |\n|---|---|\n| `is not set` | Set it. |\n"
        out = self.write({"SUMMARY.md": "* [Help](troubleshooting.md)\n", "troubleshooting.md": table})
        add_error_index(out)
        self.assertEqual((out / "errors.md").read_text().split("###")[1:], [" `is not set`\n\nSet it.\n"])
        self.assertIn("](errors.md)", (out / "SUMMARY.md").read_text())

    def test_linked_files_outside_the_manual_become_pages(self):
        files = {
            "docs/SUMMARY.md": "* [Start](README.md)\n* [API](../shared/oncebox/src/lib.rs)\n",
            "docs/README.md": "[`a`](../SECURITY.md#report) [b](../.ci) `[c](../.ci)` [d](../untracked)",
            "SECURITY.md": "[back](docs/README.md)",
            ".ci/run": "```\n[e](../SECURITY.md)\n",
            "shared/oncebox/src/lib.rs": "",
        }
        root = self.write(files | {"untracked": ""})
        Repository(root, list(files)).stage(root / "out")
        staged = {str(file.relative_to(root / "out")): file.read_text() for file in (root / "out").rglob("*.md")}
        self.assertEqual(staged["index.md"], "[`a`](pages/SECURITY.md#report) [b](source/_ci.md) `[c](../.ci)` [d](../untracked)")
        self.assertEqual(staged["pages/SECURITY.md"], "[back](../index.md)")
        self.assertIn("````text\n```\n[e](../SECURITY.md)\n````", staged["source/_ci/run.md"])
        for page in ("api/oncebox/index.md", "pages/SECURITY.md", "source/_ci.md", "source/_ci/run.md"):
            self.assertIn(f"]({page})", staged["SUMMARY.md"])

    def test_a_link_to_an_item_leads_to_its_rustdoc_instead_of_its_source(self):
        files = {
            "docs/SUMMARY.md": "* [A](how-to/a.md)\n",
            "docs/how-to/a.md": "[`set`](../../src/write.rs#oncebox/struct.Write.html#method.set)",
            "src/write.rs": "",
        }
        root = self.write(files)
        Repository(root, list(files)).stage(root / "out")
        self.assertEqual((root / "out/how-to/a.md").read_text(), "[`set`](../api/oncebox/struct.Write.html#method.set)")
        self.assertFalse((root / "out/source").exists())
