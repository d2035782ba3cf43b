"""Builds the manual with mdBook into target/site, with rustdoc under api/, and checks the result. The last line is JSON."""

import json
import os
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path += [str(HERE.parent / "local"), str(HERE.parents[1] / "tests" / "compat")]

import api_pages  # noqa: E402
import checks  # noqa: E402
import sources  # noqa: E402
from bootstrap import LOCAL, locked  # noqa: E402
from build import ROOT, Package, today  # noqa: E402
from staging import Repository, add_error_index  # noqa: E402

MDBOOK_VERSION = "0.5.2"  # the newest build of conda-forge
BOOK = ROOT / "target" / "book"
SITE = ROOT / "target" / "site"
API = SITE / "api"


def mdbook() -> Path:
    """Installs mdBook under .local/, from conda-forge, or without micromamba from its source."""
    folder = LOCAL / "mdbook"
    stamp = folder / "pin"
    with locked(LOCAL / "micromamba.lock"):
        if not stamp.exists() or stamp.read_text() != MDBOOK_VERSION:
            print(f"installing mdBook {MDBOOK_VERSION} into .local/mdbook", file=sys.stderr, flush=True)
            shutil.rmtree(folder, ignore_errors=True)
            if shutil.which("micromamba"):
                command = ["micromamba", "create", "--yes", "--quiet", "--override-channels", "--channel", "conda-forge"]
                command += ["--root-prefix", str(LOCAL / "mamba"), "--prefix", str(folder), f"mdbook={MDBOOK_VERSION}"]
            else:
                command = ["cargo", "install", "--locked", "mdbook", f"--version={MDBOOK_VERSION}", f"--root={folder}"]
            # `.ci/run` makes clippy the compiler, and its warnings errors.
            variables = {name: value for name, value in os.environ.items() if name != "RUSTC_WORKSPACE_WRAPPER"}
            subprocess.run(command, env=variables, stdout=sys.stderr, check=True)
            stamp.write_text(MDBOOK_VERSION)
    return folder / "bin" / "mdbook"


def build_book(repository: Repository) -> None:
    shutil.rmtree(BOOK, ignore_errors=True)
    repository.stage(BOOK / "src")
    add_error_index(BOOK / "src")
    for name in ("book.toml", "site.css", "site.js"):
        shutil.copy(HERE / name, BOOK)
    shutil.copy(HERE / "node_modules/@mermaid-js/tiny/dist/mermaid.tiny.js", BOOK / "src" / "mermaid.js")
    subprocess.run([mdbook(), "build", BOOK, "--dest-dir", SITE], env=os.environ | {"MDBOOK_LOG": "warn"}, check=True)


def build_rustdoc() -> None:
    """Documents both libraries with the features that docs.rs uses."""
    shutil.rmtree(API, ignore_errors=True)
    for name in ("oncebox", "oncebox-testing"):
        folder = ROOT / "shared" / name
        metadata = tomllib.loads((folder / "Cargo.toml").read_text())["package"].get("metadata")
        package = Package(folder, *(metadata["docs"]["rs"]["features"] if metadata else ()))
        package.compile(package.root, API, today(), f"--crate-name={name.replace('-', '_')}", "-Dwarnings", tool="rustdoc")
    API.with_suffix(".inputs").unlink()
    api_pages.fit_into_site(API)


def main() -> int:
    repository = Repository(ROOT, [file for file in sources.listed(ROOT) if (ROOT / file).is_file()])
    if mistakes := repository.summary_mistakes():
        sys.exit("\n".join(mistakes))
    build_book(repository)
    build_rustdoc()

    broken, deprecated = checks.broken_links(SITE), checks.deprecated_items(API)
    words = checks.words_for_users({page: repository.read(page) for page in repository.pages()})
    failures = [f"broken link in {link}" for link in broken]
    failures += [f"api/{page} shows a deprecated item; add #[doc(hidden)] to the item" for page in deprecated]
    print(*failures, f"The site is in {(SITE / 'index.html').relative_to(ROOT)}.", sep="\n")
    figures = {"broken_links": len(broken), "deprecated_items_shown": len(deprecated), "functions_shown": checks.functions(API)}
    print(json.dumps(figures | {"words_for_users": words}))
    return int(bool(failures))


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (AssertionError, subprocess.CalledProcessError) as failure:
        sys.exit(str(failure))
