"""Edits steps.patch, which applies the changelog's steps to the programs of the newest release.

`edit` replaces .local/steps with the files of that release and applies the patch. `save` writes the patch from that folder.
"""

import argparse
import hashlib
import shutil
import tempfile
from pathlib import Path

from build import HERE, OUT, ROOT, run, sources
from releases import NEWEST

PATCH = HERE / "steps.patch"
EDITED = ROOT / ".local" / "steps"


def copy_with_steps(folder: Path) -> None:
    shutil.rmtree(folder, ignore_errors=True)
    shutil.copytree(sources(NEWEST), folder, symlinks=True)
    run("git", "apply", "--allow-empty", "--whitespace=nowarn", f"--directory={folder.relative_to(ROOT)}", PATCH)


def with_steps() -> Path:
    """Returns a folder with the patched release. Its name changes with the patch, because `build` compiles its files only once."""
    folder = OUT / "sources" / f"{NEWEST}-{hashlib.sha256(PATCH.read_bytes()).hexdigest()[:8]}"
    if not folder.exists():
        copy_with_steps(unfinished := OUT / "steps")
        unfinished.rename(folder)
    return folder


def edit() -> None:
    copy_with_steps(EDITED)
    print(f"Take your step in {EDITED}, and then run this command with `save`.")


def save() -> None:
    with tempfile.TemporaryDirectory() as folder:
        index = f"{folder}/index"
        run("git", "read-tree", NEWEST, GIT_INDEX_FILE=index)
        run("git", f"--work-tree={EDITED}", "add", "--all", GIT_INDEX_FILE=index)
        PATCH.write_text(run("git", "diff-index", "--cached", "--patch", NEWEST, GIT_INDEX_FILE=index))


if __name__ == "__main__":
    actions = {"edit": edit, "save": save}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("action", choices=actions)
    actions[parser.parse_args().action]()
