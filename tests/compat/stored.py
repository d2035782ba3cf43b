"""Lets today's library or a release write and open the scenarios of stored/.

`python3 tests/compat/stored.py 10` freezes what today's library writes as format 10. Run `make compat ONLY=stored` before it.
"""

import gzip
import json
import sys
import tempfile
from pathlib import Path
from typing import Any

from build import HERE, OUT, artifacts, compile_file, released, run, sources

# The rows of each table of each scenario, as DynamoDB's JSON.
Stored = dict[str, dict[str, list[dict[str, Any]]]]


def program_of_today() -> Path:
    return Path(next(each["executable"] for each in artifacts() if each["target"]["name"] == "stored"))


def program_of(commit: str) -> Path:
    """Compiles the scenarios that a release had with its own libraries, so that today's API does not matter to them.

    The program also has today's test of the hashes of requests.
    """
    files = sorted(sources(commit).glob("tests/compat/stored/since_*.rs"))
    names = ("aws-sdk-dynamodb", "axum", "oncebox", "oncebox-testing", "serde", "serde_dynamo", "serde_json", "tokio")
    crates = {name: released(commit)[name] for name in names}
    own = [HERE / "stored" / "scenarios.rs", HERE / "stored" / "hashes.rs"]
    modules = "".join(f'#[path = "{file}"] mod {file.stem};\n' for file in [*own, *files])
    main = OUT / "released" / commit / "stored.rs"
    main.write_text(f"#[macro_use] {modules}scenarios!({', '.join(file.stem for file in files)});\n")
    return compile_file(main, main.with_suffix(""), crates, "--test", "--cap-lints=allow")


def write(program: Path) -> Stored:
    with tempfile.NamedTemporaryFile() as file:
        run(program, "--ignored", "--exact", "write_file", STORED=file.name)
        stored: Stored = json.load(file)
    return stored


def open_with(program: Path, stored: Stored) -> str:
    with tempfile.NamedTemporaryFile("w") as file:
        json.dump(stored, file)
        file.flush()
        return run(program, "--ignored", "--exact", "open_file", STORED=file.name)


def freeze(name: str, stored: Stored) -> None:
    """Never replaces a file, because users have its rows."""
    with (HERE / "stored" / "frozen" / f"{name}.json.gz").open("xb") as file:
        file.write(gzip.compress(json.dumps(stored, indent=1, sort_keys=True).encode(), mtime=0))


if __name__ == "__main__":
    freeze(f"format-{int(sys.argv[1])}", write(program_of_today()))
