"""Runs mypy on the Python files that ruff checks, except for tests."""

import subprocess
import sys
from collections import defaultdict
from pathlib import Path


def is_source(file: Path) -> bool:
    is_among_tests = any(folder in file.as_posix() for folder in ("infra/local/tests/", "infra/terraform/tests/", "tests/system/"))
    supports_tests = is_among_tests and not file.stem.endswith("_check")
    is_test = file.stem.startswith("test_") or file.stem.endswith("_test") or supports_tests
    return file.suffix == ".py" and not is_test


def main() -> int:
    listed = subprocess.check_output([sys.executable, "-m", "ruff", "check", "--show-files"], text=True)
    # Scripts in different folders can have the same name, which one run of mypy refuses.
    folders: dict[Path, list[Path]] = defaultdict(list)
    for file in filter(is_source, map(Path, listed.splitlines())):
        folders[file.parent].append(file)
    statuses = [subprocess.call([sys.executable, "-m", "mypy", *files]) for files in folders.values()]
    return int(any(statuses))


if __name__ == "__main__":
    sys.exit(main())
