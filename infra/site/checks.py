"""Measures the built site: dead links, what rustdoc shows, and the length of the manual."""

import functools
import html
import os
import re
from pathlib import Path
from urllib.parse import unquote

# mdBook and rustdoc escape `<` in text and put every attribute in double quotes.
REFERENCE = re.compile(r'<(?:a|img|link|script|iframe)\b[^>]*?\s(?:href|src)="([^"]*)"')
ID = re.compile(r'<[^<>]*?\sid=(?:"([^"]*)"|([^\s>]+))')
EXTERNAL = re.compile(r"(?:https?|mailto|javascript):")
# The rest of an item's page lists the methods of traits and of other types.
BORROWED = re.compile(r'<h2 id="(?:deref-methods|trait-impl|synthetic-impl|blanket-impl|foreign-impls|implementors)')


def broken_links(site: Path) -> list[str]:
    """Returns each link within the site whose file or anchor does not exist."""

    @functools.cache
    def anchors(file: str) -> set[str]:
        return {html.unescape(quoted or bare) for quoted, bare in ID.findall(Path(file).read_text())}

    def works(page: Path, link: str) -> bool:
        address, _, anchor = link.partition("#")
        path = unquote(address.partition("?")[0])
        file = os.path.normpath(page.parent / path) if path else str(page)
        if os.path.isdir(file):
            file = os.path.join(file, "index.html")
        if not file.startswith(f"{site}{os.sep}") or not os.path.isfile(file):
            return False
        # Rustdoc's script resolves a range of source lines, such as 12-30.
        names = {anchor, unquote(anchor), re.sub(r"^\d+-(\d+)$", r"\1", anchor)}
        return not anchor or not names.isdisjoint(anchors(file))

    return [
        f"{page.relative_to(site)}: {link}"
        for page in sorted(site.rglob("*.html"))
        for link in sorted(set(map(html.unescape, REFERENCE.findall(page.read_text()))))
        if not EXTERNAL.match(link) and not works(page, link)
    ]


def _item_pages(api: Path) -> dict[Path, str]:
    pages = {page.relative_to(api): page.read_text() for page in sorted(api.glob("oncebox*/**/*.html"))}
    return {path: BORROWED.split(text)[0] for path, text in pages.items() if 'http-equiv="refresh"' not in text}


def deprecated_items(api: Path) -> list[str]:
    """Returns the page of each deprecated item that rustdoc shows."""
    return [str(path) for path, text in _item_pages(api).items() for _ in range(text.count('<div class="stab deprecated">'))]


def functions(api: Path) -> int:
    """Counts the functions and methods that rustdoc shows, without the implementations of traits."""
    pages = _item_pages(api)
    methods = sum(len(re.findall(r'<section id="(?:ty)?method\.', text)) for text in pages.values())
    return methods + sum(path.name.startswith("fn.") for path in pages)


def words_for_users(pages: dict[str, str]) -> int:
    """Counts the words of the pages, as `wc -w` does."""
    return sum(len(text.split()) for text in pages.values())
