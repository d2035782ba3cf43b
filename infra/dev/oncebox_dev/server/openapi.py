"""Creates the routes of an HTTP API from its OpenAPI `Body`, which SAM writes for `Events`.

MiniStack ignores that property. Of the authorizers, only IAM is applied, because the others need a token from another server.
"""

import hashlib
from typing import Any

from ministack.services import apigateway
from ministack.services.cloudformation import provisioners

Json = dict[str, Any]
INTEGRATION, ANY_METHOD = "x-amazon-apigateway-integration", "x-amazon-apigateway-any-method"


def install() -> None:
    handlers = provisioners._RESOURCE_HANDLERS["AWS::ApiGatewayV2::Api"]
    create, update = handlers["create"], handlers["update"]
    handlers["create"] = lambda name, properties, stack: _with_routes(create(name, properties, stack), {}, properties)
    handlers["update"] = lambda api, old, new, *more: _with_routes(update(api, old, new, *more), old, new)


def _with_routes(created: tuple[str, Json], old: Json, new: Json) -> tuple[str, Json]:
    routes, integrations = apigateway._routes[created[0]], apigateway._integrations[created[0]]
    before, now = _operations(old), _operations(new)
    for name in map(_id, before.keys() - now.keys()):
        routes.pop(name, None)
        integrations.pop(name, None)
    schemes = (new.get("Body") or {}).get("components", {}).get("securitySchemes", {})
    signed = {name for name, each in schemes.items() if each.get("x-amazon-apigateway-authtype") == "awsSigv4"}
    for key, operation in now.items():
        name, target = _id(key), operation[INTEGRATION]
        integration = {"IntegrationType": target["type"].upper(), "IntegrationUri": target.get("uri", "")}
        integrations[name] = {"integrationId": name, **provisioners._apigw_v2_integration_props(integration)}
        is_signed = any(signed & each.keys() for each in operation.get("security", []))
        route = {"RouteKey": key, "Target": f"integrations/{name}", "AuthorizationType": "AWS_IAM" if is_signed else "NONE"}
        routes[name] = {"routeId": name, **provisioners._apigw_v2_route_props(route)}
    return created


def _operations(api: Json) -> dict[str, Json]:
    """Returns the operations by their route keys, such as `POST /orders`."""
    return {
        "$default" if path.lstrip("/") == "$default" else f"{'ANY' if method == ANY_METHOD else method.upper()} {path}": operation
        for path, methods in (api.get("Body") or {}).get("paths", {}).items()
        for method, operation in methods.items()
        if isinstance(operation, dict) and INTEGRATION in operation
    }


def _id(route_key: str) -> str:
    return hashlib.sha256(route_key.encode()).hexdigest()[:8]
