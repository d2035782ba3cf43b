"""Reads the values that the user gives to the template's parameters, and keeps them out of the output, because they can be secrets."""

import json
import re
from collections.abc import Iterable, Iterator
from contextlib import contextmanager

from botocore.exceptions import ClientError

from .emulator import ARCHITECTURE
from .permissions import OPERATOR_ROLE_ARN
from .template import Template

NAME = r"(?:ParameterKey=(?P<long>\w+),ParameterValue|(?P<short>\w+))="
# Without quotes, a value goes on to the next name, because a shell has removed the quotes of Name="a b".
VALUE = r"""(?:(?P<quote>["'])(?P<quoted>(?:\\.|[^\\])*?)(?P=quote)|(?P<bare>(?:\\ |.)*?))"""
PAIR = re.compile(rf"{NAME}{VALUE}(?:\s+(?=\w+=)|\s*\Z)", re.DOTALL)
MASK = "****"
OF_RUNNER = {"Architecture": ARCHITECTURE, "OperatorRoleArn": OPERATOR_ROLE_ARN}


class Overrides:
    """The arguments of `--parameter-overrides`, in the two notations of `sam deploy`."""

    def __init__(self, arguments: Iterable[str] = ()) -> None:
        self.values: dict[str, str] = {}
        for argument in arguments:
            rest = argument.lstrip()
            while rest:
                pair = PAIR.match(rest)
                if not pair or pair["short"] in ("ParameterKey", "ParameterValue"):
                    raise RuntimeError("""the parameters cannot be read; write them like PARAMETERS='Name=value Other="two words"'""")
                quote, rest = pair["quote"], rest[pair.end() :]
                value = pair["quoted"].replace(f"\\{quote}", quote) if quote else pair["bare"].replace("\\ ", " ")
                self.values[pair["long"] or pair["short"]] = value

    def check(self, template: Template) -> None:
        """Refuses an unknown parameter, and a missing one."""
        declared = list(template.parameters)
        if unknown := [name for name in self.values if name not in declared]:
            raise RuntimeError(
                f"{template.path} has no parameter {', '.join(unknown)}; "
                f"correct PARAMETERS (--parameter-overrides), or add it to the template's Parameters: {', '.join(declared) or 'none'}"
            )
        self.of(template)

    def of(self, template: Template) -> dict[str, str]:
        """Returns the values for a deployment. A parameter that an edit has removed is left out, so that the edit needs no restart."""
        values = {name: value for name, value in (OF_RUNNER | self.values).items() if name in template.parameters}
        if missing := [name for name, each in template.parameters.items() if name not in values and "Default" not in each]:
            example = " ".join(f"{name}=VALUE" for name in missing)
            raise RuntimeError(
                f"there is no value for the parameter {', '.join(missing)}; "
                f"start with PARAMETERS='{example}' (--parameter-overrides), or add a Default in {template.path}"
            )
        return values

    def secrets(self, template: Template) -> list[str]:
        """Returns the values of the parameters with `NoEcho`."""
        return [value for name, value in self.values.items() if str(template.parameters.get(name, {}).get("NoEcho")).lower() == "true"]

    def masked(self, text: str) -> str:
        return masked(text, self.values.values())

    @contextmanager
    def masked_errors(self) -> Iterator[None]:
        """The emulator quotes a value that it refuses."""
        try:
            yield
        except (RuntimeError, ClientError) as error:
            raise RuntimeError(self.masked(str(error))) from None


def masked(text: str, values: Iterable[str]) -> str:
    """Replaces each value, also in the quotes of JSON or Python, but not as a part of a longer word."""
    forms = {form for value in values if value.strip() for form in (value, json.dumps(value)[1:-1], repr(value)[1:-1])}
    for form in sorted(forms, key=len, reverse=True):
        text = re.sub(rf"(?<![^\W_]){re.escape(form)}(?![^\W_])", MASK, text)
    return text
