"""Finds the URLs at which the emulator serves HTTP APIs, REST APIs and function URLs."""

import functools
from collections.abc import Iterator
from typing import Any, NamedTuple

import boto3

from .clients import Clients
from .emulator import ACCESS_KEY_ID, SECRET_ACCESS_KEY
from .stack import MISSING, Names, resources


class Route(NamedTuple):
    method: str
    base: str
    path: str  # which can have variables, such as {id} or {proxy+}
    host: str = ""  # the header by which the emulator finds the route, if the URL is not enough
    function: str = ""  # only that of a function URL is known
    name: str = ""  # the short name of that function

    def __str__(self) -> str:
        host = f" -H 'host: {self.host}'" if self.host else ""
        name = f"{self.name}: " if self.name else ""
        return f"{name}{self.method} {self.base}{self.path}{host}"


def routes(aws: Clients, names: Names) -> Iterator[Route]:
    """Yields the routes of a stack."""
    for _, resource in resources(aws, names.stack):
        if (api := resource["PhysicalResourceId"]) == MISSING:
            continue
        if resource["ResourceType"] == "AWS::ApiGatewayV2::Api":
            yield from _of_http_api(_client(aws["lambda"], "apigatewayv2"), api)
        elif resource["ResourceType"] == "AWS::ApiGateway::RestApi":
            yield from _of_rest_api(_client(aws["lambda"], "apigateway"), api)
    yield from _of_functions(aws, names.functions)


def all_routes(aws: Clients, functions: dict[str, str]) -> Iterator[Route]:
    """Yields the routes of the whole emulator, each with the name of its API or function."""
    http, rest = (_client(aws["lambda"], service) for service in ("apigatewayv2", "apigateway"))
    for api in http.get_apis()["Items"]:
        if api["ProtocolType"] == "HTTP":
            yield from (route._replace(name=api["Name"]) for route in _of_http_api(http, api["ApiId"]))
    for api in rest.get_rest_apis(limit=500)["items"]:
        yield from (route._replace(name=api["name"]) for route in _of_rest_api(rest, api["id"]))
    yield from _of_functions(aws, functions)


@functools.cache
def _client(like: Any, service: str) -> Any:
    session = boto3.session.Session(ACCESS_KEY_ID, SECRET_ACCESS_KEY, region_name=like.meta.region_name)
    return session.client(service, endpoint_url=like.meta.endpoint_url, config=like.meta.config)


def _of_http_api(client: Any, api: str) -> Iterator[Route]:
    base = f"{client.meta.endpoint_url}/_aws/execute-api/{api}"
    for stage in (each["StageName"] for each in client.get_stages(ApiId=api)["Items"]):
        for route in client.get_routes(ApiId=api)["Items"]:
            method, _, path = route["RouteKey"].replace("$default", "ANY /").partition(" ")
            yield Route(method, base if stage == "$default" else f"{base}/{stage}", path)


def _of_rest_api(client: Any, api: str) -> Iterator[Route]:
    base = f"{client.meta.endpoint_url}/_aws/execute-api/{api}"
    # SAM adds a stage with the name Stage to every API.
    for stage in sorted({each["stageName"] for each in client.get_stages(restApiId=api)["item"]} - {"Stage"}):
        for each in client.get_resources(restApiId=api, limit=500)["items"]:
            yield from (Route(method, f"{base}/{stage}", each["path"]) for method in each.get("resourceMethods", {}))


def _of_functions(aws: Clients, functions: dict[str, str]) -> Iterator[Route]:
    for name, function in functions.items():
        for each in function_urls(aws, function):
            yield Route("ANY", f"{aws['lambda'].meta.endpoint_url}/_aws/lambda-url/{each}", "/", function=function, name=name)


def function_urls(aws: Clients, function: str) -> list[str]:
    """Returns the id of each URL, which is the first part of its host."""
    found = aws["lambda"].list_function_url_configs(FunctionName=function)["FunctionUrlConfigs"]
    return [each["FunctionUrl"].partition("//")[2].partition(".")[0] for each in found]
