"""Writes the commands that call a project's functions with the examples of its template."""

import json
import re
import shlex
from collections.abc import Iterator

from .clients import Json
from .routes import Route
from .stack import Names


def invocation_url(endpoint: str, function: str) -> str:
    return f"{endpoint}/2015-03-31/functions/{function}/invocations"


def commands(examples: dict[str, Json], endpoint: str, names: Names, routes: list[Route]) -> Iterator[str]:
    """Yields the lines of one `curl` for each example."""
    for function, example in examples.items():
        if function not in names.functions:
            continue  # its condition is false
        body, path = example.get("Body", {}), example.get("Path")
        if path is None:
            yield f"  curl {invocation_url(endpoint, names.functions[function])} \\"
        elif route := _route_of(path, [each for each in routes if each.function in ("", names.functions[function])]):
            host = f" -H 'host: {route.host}'" if route.host else ""
            yield f"  curl {shlex.quote(route.base + path)}{host} \\"
            yield "    -H 'content-type: application/json' -H 'idempotency-key: first' \\"
        else:
            yield f"No route takes POST {path}, the example of {function}."
            continue
        yield from f"    -d {shlex.quote(body if isinstance(body, str) else json.dumps(body))}".split("\n")


def _route_of(path: str, routes: list[Route]) -> Route | None:
    """Prefers a route that names the path to one that takes every path."""
    posts = [route for route in routes if route.method in ("POST", "ANY")]
    named = (route for route in posts if re.fullmatch(_pattern(route.path), path.partition("?")[0]))
    return next(named, None) or next((route for route in posts if route.path == "/"), None)


def _pattern(path: str) -> str:
    return "/".join(".+" if part.endswith("+}") else "[^/]+" if part.startswith("{") else re.escape(part) for part in path.split("/"))
