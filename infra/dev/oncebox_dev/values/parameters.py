"""Reads the values that the user gives to the template's parameters, and keeps them out of the output, because they can be secrets."""

import copy
import functools
import json
import re
from collections.abc import Iterable, Iterator
from contextlib import contextmanager

from botocore.exceptions import ClientError

from ..clients import Clients
from ..emulator import ARCHITECTURE
from ..permissions import OPERATOR_ROLE_ARN
from ..template import Template
from ..terminal import say
from .outside import SECRET, SECURE_PARAMETER, Need, Substitution
from .stand_ins import create_topic, deployed_value

WORD = r"\w+"  # the name of a parameter
ANY_NAME = r"[\w/][\w/.:@+-]*"  # also that of an export, a parameter of SSM, or a secret
NAME = rf"(?:ParameterKey=(?P<long>{ANY_NAME}),ParameterValue|(?P<short>{ANY_NAME}))="
# Without quotes, a value goes on to the next name, because a shell has removed the quotes of Name="a b".
VALUE = r"""(?:(?P<quote>["'])(?P<quoted>(?:\\.|[^\\])*?)(?P=quote)|(?P<bare>(?:\\ |.)*?))"""
COMMENT = re.compile(r"(?<!\\)\s#")
SEPARATORS = {",": "a comma", ";": "a semicolon"}
SEPARATOR_REMEDY = "replace it with a space, or quote the value"
MASK = "****"
OF_RUNNER = {"Architecture": ARCHITECTURE, "OperatorRoleArn": OPERATOR_ROLE_ARN}


class WithoutValues(RuntimeError):
    """An error that quotes no value. Masking would only hide a name that equals one."""


class Overrides:
    """The arguments of `--parameter-overrides`, in the two notations of `sam deploy`. They also give the values of `outside.py`."""

    def __init__(self, arguments: Iterable[str] = ()) -> None:
        self._arguments = list(arguments)
        self.values, self._bare = _pairs(self._arguments, ANY_NAME)
        self._looked_up: dict[str, str] = {}  # the parameters with a type of SSM
        self._secrets: set[str] = set()
        self._stand_ins: set[Need] = set()  # which were announced

    def check(self, template: Template, stack: str | None = None) -> None:
        """Refuses an unknown name, and warns of a value that is probably not meant as it is written."""
        # One value can be a part of another's name, as the imported ARN of a secret is.
        search = Substitution(lambda need: self.values.get(need.name, need))
        search.apply(copy.deepcopy(template), OF_RUNNER | self.values, stack)
        if not search.needs:  # then only a parameter's name can end a value, and Filter=info aws-config=warn is one value
            self.values, self._bare = _pairs(self._arguments, WORD)
        declared = [*template.parameters, *(need.name for need in search.needs)]
        if unknown := [name for name in self.values if name not in declared]:
            if not all(self.values[name].strip("=") for name in unknown):  # such as the token in Auth=Basic YQ==
                raise RuntimeError("""PARAMETERS has an unknown name, or a value that needs quotes, as in PARAMETERS='Name="a b="'""")
            raise RuntimeError(
                f"{template.path} has no parameter {', '.join(unknown)}; correct PARAMETERS (--parameter-overrides), "
                f"or add it to the template's Parameters: {self._without_secrets(', '.join(declared), template) or 'none'}"
            )
        say(*(warning for name, text in self._bare.items() for warning in _warnings(name, text, declared)))
        if not search.needs:  # or else `supply` names all missing values together
            self.of(template)

    def supply(self, template: Template, aws: Clients, stack: str) -> None:
        """Writes the values from outside of the stack into the template, and refuses it if any value is missing."""
        topics: dict[Need, str] = {}

        @functools.cache
        def available(need: Need) -> str | Need | None:
            value = self.values[need.name] if need.name in self.values else deployed_value(aws, need)
            if isinstance(value, Need) and need.parameter in self.values and not need.source.startswith("/"):
                value = need.source  # the user has given the parameter its value, and not the name of one in SSM
            if isinstance(value, str) and need.kind in (SECRET, SECURE_PARAMETER):
                self._secrets.add(value)
            return value

        substitution = Substitution(lambda need: topics.get(need) or available(need))
        looked_up = substitution.apply(template, OF_RUNNER | self.values, stack)
        missing = [need for need in substitution.needs if isinstance(available(need), Need)]
        self._refuse_missing(template, looked_up, [need.name for need in missing if need not in substitution.topics])

        for need in missing:
            topics[need] = create_topic(aws, need)
            if need not in self._stand_ins:
                say(self._without_secrets(f"The emulator has no {need.name}, so this topic stands in for it: {topics[need]}", template))
        self._stand_ins = set(topics)
        self._looked_up = looked_up | substitution.apply(template, OF_RUNNER | self.values | looked_up, stack)

    def of(self, template: Template) -> dict[str, str]:
        """Returns the values for a deployment. A parameter that an edit has removed is left out, so that the edit needs no restart."""
        self._refuse_missing(template, self._looked_up, [])
        return {name: value for name, value in (OF_RUNNER | self.values | self._looked_up).items() if name in template.parameters}

    def _refuse_missing(self, template: Template, looked_up: dict[str, str], outside: list[str]) -> None:
        given = OF_RUNNER | self.values | looked_up
        own = [name for name, each in template.parameters.items() if name not in given and "Default" not in each]
        if missing := list(dict.fromkeys(own + outside)):
            example = " ".join(f"{name}=VALUE" for name in missing)
            what = f"local value for {', '.join(missing)}" if outside else f"value for the parameter {', '.join(missing)}"
            default = "" if outside else f", or add a Default in {template.path}"
            text = f"there is no {what}; start with PARAMETERS='{example}' (--parameter-overrides){default}"
            raise RuntimeError(self._without_secrets(text, template))

    def secrets(self, template: Template) -> list[str]:
        """Returns the values of secrets, and of the parameters with `NoEcho`."""
        hidden = [name for name, each in template.parameters.items() if str(each.get("NoEcho")).lower() == "true"]
        given = self.values | self._looked_up
        return [*self._secrets, *(given[name] for name in hidden if name in given)]

    def _without_secrets(self, text: str, template: Template) -> str:
        """A name such as /dev/url can contain the value of a parameter, and the user has to type that name."""
        return masked(text, self.secrets(template))

    def masked(self, text: str) -> str:
        return masked(text, [*self.values.values(), *self._secrets])

    @contextmanager
    def masked_errors(self) -> Iterator[None]:
        """The emulator quotes a value that it refuses."""
        try:
            yield
        except WithoutValues:
            raise
        except (RuntimeError, ClientError) as error:
            raise RuntimeError(self.masked(str(error))) from None


def _pairs(arguments: list[str], next_name: str) -> tuple[dict[str, str], dict[str, str]]:
    """Returns the values by their names, and what each has outside of quotes."""
    pattern = re.compile(rf"{NAME}{VALUE}(?:\s+(?={next_name}=)|\s*\Z)", re.DOTALL)
    values, bare = {}, {}
    for argument in arguments:
        rest = argument.lstrip()
        if rest.startswith("#"):
            raise RuntimeError("PARAMETERS has no comments, but it begins with #; remove the comment")
        while rest:
            pair = pattern.match(rest)
            if not pair or pair["short"] in ("ParameterKey", "ParameterValue"):
                raise RuntimeError("""the parameters cannot be read; write them like PARAMETERS='Name=value Other="two words"'""")
            name, quote, rest = pair["long"] or pair["short"], pair["quote"], rest[pair.end() :]
            values[name] = pair["quoted"].replace(f"\\{quote}", quote) if quote else pair["bare"].replace("\\ ", " ")
            # In A="x", B="y", the last quote ends the value of A. What follows the second quote is not meant to be in it.
            bare[name] = "".join(re.split(rf"(?<!\\){quote}", pair["quoted"])[1::2]) if quote else pair["bare"]
    return values, bare


def _warnings(name: str, text: str, declared: list[str]) -> Iterator[str]:
    """Checks the text outside of quotes. The value stays as it is, because a list or a secret can have each of these characters."""
    if COMMENT.search(text):
        yield f"warning: PARAMETERS has no comments, so the value of {name} includes # and what follows; remove that, or quote the value"
    elif found := re.search(rf"([,;])\s*(?:\Z|(?:{'|'.join(map(re.escape, declared))})=)", text):
        yield f"warning: only spaces separate PARAMETERS, so the value of {name} includes {SEPARATORS[found[1]]}; {SEPARATOR_REMEDY}"


def masked(text: str, values: Iterable[str]) -> str:
    """Replaces each value, also in the quotes of JSON or Python, but not as a part of a longer word."""
    forms = {form for value in values if value.strip() for form in (value, json.dumps(value)[1:-1], repr(value)[1:-1])}
    for form in sorted(forms, key=len, reverse=True):
        text = re.sub(rf"(?<![^\W_]){re.escape(form)}(?![^\W_])", MASK, text)
    return text
