"""Fails if modules of the library, the test kit, the CLI or the CDK constructs import each other.

Every `use` and every path in the code counts as an import of the file that defines the name, whatever re-exports it. Within each
folder, the files and subfolders must then import each other in one direction only. Comments and unit tests do not count.
"""

import re
import sys
from collections import defaultdict
from collections.abc import Iterator
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
SOURCES = ("shared/oncebox/src", "shared/oncebox-testing/src", "infra/cli/src", "infra/cdk/lib")
# A command of the CLI has its options in `mod.rs`, which the other files of its folder can import.
ALLOWS_PARENTS = "infra/cli/src"

# The names of a path from the crate's root, such as ("outbox", "commit").
Names = tuple[str, ...]

NOT_CODE = re.compile(r"""pub\(in [\w:]+\) |//[^\n]*|/\*.*?\*/|\bb?r(#*)".*?"\1|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])'""", re.DOTALL)
UNIT_TESTS = re.compile(r"^#\[cfg\(test\)\]\n(?:pub\S* )?mod \w+ \{$.*?^\}$", re.DOTALL | re.MULTILINE)
INLINE_MODULE = re.compile(r"^(?:pub\S* )?mod \w+ \{$.*?^\}$", re.DOTALL | re.MULTILINE)
USE = re.compile(r"\buse\s+([^;<]+);")
PATH = re.compile(r"(?<![\w:])\w+(?:::\w+)+")


def code_of(file: Path) -> str:
    """Returns the code of a file, in which `super` always means the file's parent."""
    code = UNIT_TESTS.sub("", NOT_CODE.sub("", file.read_text()))
    return INLINE_MODULE.sub(lambda module: re.sub(r"(?<!::)\bsuper::", "self::", module[0]), code)


def used_names(tree: str) -> Iterator[tuple[str, Names]]:
    """Returns each name that the tree of a `use` brings into scope, with its path."""
    prefixes: list[Names] = [()]
    for text, separator in re.findall(r"([^{},]*)([{},]|$)", tree):
        written, _, alias = text.strip().partition(" as ")
        path = prefixes[-1] + tuple(name for name in written.split("::") if name and not (name == "self" and prefixes[-1]))
        if separator == "{":
            prefixes.append(path)
        elif written:
            yield alias or path[-1], path
        if separator == "}":
            prefixes.pop()


class Crate:
    def __init__(self, source: Path) -> None:
        self.paths: dict[Names, list[Names]] = {}
        self.scopes: dict[Names, dict[str, Names]] = {}
        for file in sorted(source.rglob("*.rs")):
            module = tuple(name for name in file.relative_to(source).with_suffix("").parts if name not in ("lib", "main", "mod"))
            code = code_of(file)
            used = [entry for tree in USE.findall(code) for entry in used_names(tree)]
            self.scopes[module] = {name: path for name, path in used if name != "*" and path != ("self", name)}
            self.paths[module] = [path for _, path in used] + [tuple(path.split("::")) for path in PATH.findall(USE.sub("", code))]

    def home(self, module: Names, path: Names) -> Names:
        """Returns the module that defines what `path` means in `module`. For a name of another crate, that is `module`."""
        for name in path:
            used = self.scopes[module].get(name)
            if name in ("crate", "super", "self"):
                module = {"crate": (), "super": module[:-1], "self": module}[name]
            elif (*module, name) in self.scopes:
                module = (*module, name)
            elif used and used[0] != name:
                module = self.home(module, used)
                if module[-1:] != used[-1:]:
                    break
            else:
                break
        return module

    def imports(self) -> Iterator[tuple[Names, Names, Names]]:
        """Returns the importing module, the imported one and the path of each import."""
        for module, paths in self.paths.items():
            for path in paths:
                home = self.home(module, path)
                if home != module and "tests" not in module:
                    yield module, home, path


def typescript_imports(source: Path) -> Iterator[tuple[Names, Names, Names]]:
    """Returns the same as `Crate.imports`, for a flat folder. An import of a type counts too."""
    for file in source.glob("*.ts"):
        for name in re.findall(r"from '\./([\w-]+)'", file.read_text()):
            yield (file.stem,), (name,), (name,)


def circles(source: Path, *, allows_parents: bool = False) -> Iterator[list[str]]:
    """Returns circles as one line for each import, until the imports that remain have none."""
    # The reasons for which a file or folder imports a sibling. A folder's own `mod.rs` is a sibling of its files.
    reasons: dict[Names, dict[Names, set[str]]] = defaultdict(lambda: defaultdict(set))
    for module, home, path in (*Crate(source).imports(), *typescript_imports(source)):
        if allows_parents and module[: len(home)] == home:
            continue
        depth = next(depth for depth in range(1, len(module + home) + 1) if module[:depth] != home[:depth])
        reasons[module[:depth]][home[:depth]].add(f"{shown(module)} uses {'::'.join(path)}")
    while True:
        try:
            TopologicalSorter(reasons).prepare()
            return
        except CycleError as error:
            circle: list[Names] = error.args[1][::-1]
        steps = list(zip(circle, circle[1:], strict=False))
        yield [f"{shown(one)} -> {shown(other)}: {min(reasons[one][other])}" for one, other in steps]
        one, other = min(steps, key=lambda step: len(reasons[step[0]][step[1]]))
        del reasons[one][other]


def shown(module: Names) -> str:
    return "::".join(module) or "crate"


def main() -> int:
    found = [(source, circle) for source in SOURCES for circle in circles(ROOT / source, allows_parents=source == ALLOWS_PARENTS)]
    for source, circle in found:
        print(f"These modules of {source} import each other. Move what they share to a module below them.", *circle, sep="\n  ")
    return int(bool(found))


if __name__ == "__main__":
    sys.exit(main())
