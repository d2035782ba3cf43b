"""Adapts rustdoc's pages to the site.

Rustdoc generates links to hidden items, and to files that it does not write. Those are removed here. A dead link in one of our
comments stays, so that the check reports it.
"""

import os
import re
from pathlib import Path

# Every type has these, and their texts come from other crates, with links that lead nowhere here.
BLANKET = re.compile(r'<h2 id="blanket-implementations".*?(?=</section></div></main>)', re.DOTALL)
BLANKET_IN_SIDEBAR = re.compile(r'<h3><a href="#blanket-implementations">.*?</ul>')
LINK = re.compile(r'<a (?P<attributes>[^>]*?href="(?P<path>[^"#:]+)[^"]*"[^>]*)>(?P<text>.*?)</a>', re.DOTALL)
IMPLEMENTORS = re.compile(r'<script src="(?P<path>[./]*(?:trait|type)\.impl/[^"]+)"[^>]*></script>')
REDIRECT = re.compile(r'<meta http-equiv="refresh" content="0;URL=([^"]+)">')
SIDEBAR = '<div class="sidebar-elems">'


def fit_into_site(api: Path) -> None:
    for page in api.glob("oncebox*/**/*.html"):
        page.write_text(_adapted(page, api.parent / "index.html"))
    # The pages for help and settings link to it.
    (api / "index.html").write_text('<!DOCTYPE html><meta http-equiv="refresh" content="0;URL=oncebox/index.html">')


def _adapted(page: Path, manual: Path) -> str:
    text = BLANKET_IN_SIDEBAR.sub("", BLANKET.sub("", page.read_text()))
    is_of_another_crate = '<span class="sub-heading"><a' not in text and not page.name.endswith(("index.html", "all.html"))

    def link(found: re.Match[str]) -> str:
        target = page.parent / found["path"]
        if not target.exists():
            # Only the links that rustdoc generates have a class.
            return found["text"] if 'class="' in found["attributes"] or is_of_another_crate else found[0]
        # The kit links to an item by its private path, where a page without anchors redirects.
        if target.stat().st_size < 1000 and (redirect := REDIRECT.search(target.read_text())):
            return found[0].replace(found["path"], os.path.relpath(target.parent / redirect[1], page.parent), 1)
        return found[0]

    text = LINK.sub(link, text)
    text = IMPLEMENTORS.sub(lambda script: script[0] if (page.parent / script["path"]).exists() else "", text)
    return text.replace(SIDEBAR, f'{SIDEBAR}<h3><a href="{os.path.relpath(manual, page.parent)}">Manual</a></h3>')
