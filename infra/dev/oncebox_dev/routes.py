"""Finds the URLs at which the emulator serves HTTP APIs, REST APIs and function URLs."""

from collections.abc import Iterator
from typing import NamedTuple

import boto3

from .clients import Clients
from .emulator import ACCESS_KEY_ID, REGION, SECRET_ACCESS_KEY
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
        return f"{self.method} {self.base}{self.path}{host}" + (f"  # {self.name}" if self.name else "")


def routes(aws: Clients, names: Names) -> Iterator[Route]:
    endpoint = aws["lambda"].meta.endpoint_url
    session = boto3.session.Session(ACCESS_KEY_ID, SECRET_ACCESS_KEY, region_name=REGION)
    for _, resource in resources(aws, names.stack):
        name = resource["PhysicalResourceId"]
        base = f"{endpoint}/_aws/execute-api/{name}"
        if name == MISSING:
            continue
        if resource["ResourceType"] == "AWS::ApiGatewayV2::Api":
            client = session.client("apigatewayv2", endpoint_url=endpoint, config=aws["lambda"].meta.config)
            for stage in (each["StageName"] for each in client.get_stages(ApiId=name)["Items"]):
                for route in client.get_routes(ApiId=name)["Items"]:
                    method, _, path = route["RouteKey"].replace("$default", "ANY /").partition(" ")
                    yield Route(method, base if stage == "$default" else f"{base}/{stage}", path)
        elif resource["ResourceType"] == "AWS::ApiGateway::RestApi":
            client = session.client("apigateway", endpoint_url=endpoint, config=aws["lambda"].meta.config)
            # SAM adds a stage with the name Stage to every API.
            for stage in sorted({each["stageName"] for each in client.get_stages(restApiId=name)["item"]} - {"Stage"}):
                for each in client.get_resources(restApiId=name, limit=500)["items"]:
                    yield from (Route(method, f"{base}/{stage}", each["path"]) for method in each.get("resourceMethods", {}))
    for name, function in names.functions.items():
        for each in function_urls(aws, function):
            yield Route("ANY", f"{endpoint}/_aws/lambda-url/{each}", "/", function=function, name=name)


def function_urls(aws: Clients, function: str) -> list[str]:
    """Returns the id of each URL, which is the first part of its host."""
    found = aws["lambda"].list_function_url_configs(FunctionName=function)["FunctionUrlConfigs"]
    return [each["FunctionUrl"].partition("//")[2].partition(".")[0] for each in found]
