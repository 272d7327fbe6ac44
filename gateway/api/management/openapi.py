"""Generates the OpenAPI 3.1 description of the API from its route declarations."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterable, Mapping
from typing import Any, Final

import msgspec

from gateway.api.request import PROBLEM, Listener, ProblemDetails
from gateway.api.route import Route
from gateway.api.route_table import API

_TEMPLATE: Final = "#/components/schemas/{name}"
_VARIABLE: Final = re.compile(r"{(\w+)(\*?)}")
_REASONS: Final = {
    "400": "The request is invalid: `field`, `found` and `expected` give the details.",
    "401": "Authentication is required.",
    "403": "The role is insufficient, or a page sent no CSRF token.",
    "404": "Not found.",
    "409": "The resource was changed concurrently, or the action is not possible in the current state.",
    "429": "Too many attempts: `Retry-After` says when to retry.",
    "503": "The gateway is unavailable: retry later.",
    "default": "The request was rejected; the body gives the reason.",
}


def document(routes: Iterable[Route], *, version: str) -> dict[str, Any]:
    """Return the OpenAPI document for the routes, as plain data."""
    routes = [route for route in routes if Listener.API in route.served]
    types: dict[Any, None] = {ProblemDetails: None}
    for route in routes:
        for kind in (route.query, route.body, route.gives, route.refuses_with, *(route.messages or ())):
            if kind is not None:
                types[kind] = None
    schemas, components = _schemas(types)
    of_type = dict(zip(types, schemas, strict=True))
    paths: dict[str, dict[str, Any]] = {}
    for route in routes:
        path = API + _VARIABLE.sub(r"{\1}", route.path)
        paths.setdefault(path, {})[route.method.lower()] = _operation(route, of_type, components)
    return {
        "openapi": "3.1.0",
        "info": {
            "title": "Edge gateway",
            "version": version,
            "description": "The API behind the web console. Times are RFC 3339 in UTC, or ms since 1970.",
            "license": {"name": "Apache-2.0", "identifier": "Apache-2.0"},
        },
        "servers": [{"url": ".", "description": "This gateway"}],
        "security": [{"token": []}, {"session": []}],
        "paths": paths,
        "components": {
            "schemas": components,
            "securitySchemes": {
                "token": {"type": "http", "scheme": "bearer", "description": "API token, for programs."},
                "session": {
                    "type": "apiKey",
                    "in": "cookie",
                    "name": "gateway-session",
                    "description": "Session cookie, for browsers. Requests that change something also need "
                    "the header X-CSRF-Token.",
                },
            },
        },
    }


def merge_routes(body: bytes, routes: Iterable[Route]) -> bytes:
    """Add the routes that the console serves itself to the gateway's OpenAPI document."""
    combined = msgspec.json.decode(body)
    console_document = document(routes, version=combined["info"]["version"])
    for path, operations in console_document["paths"].items():
        combined["paths"].setdefault(path, {}).update(operations)
    combined["components"]["schemas"] |= console_document["components"]["schemas"]
    return msgspec.json.encode(combined)


def _schemas(types: Iterable[Any]) -> tuple[list[Any], dict[str, Any]]:
    """Return the schema of each type, and the models that they refer to.

    If two models have the same name, msgspec adds their modules. A model whose name is released pins it
    with the class variable `openapi_name`, so that it stays when a module moves or a feature is added.
    """
    schemas, components = msgspec.json.schema_components(types, ref_template=_TEMPLATE)
    text, names = msgspec.json.encode([schemas, list(components.values())]).decode(), []
    for name in components:
        module, _, class_name = name.rpartition(".")
        pinned = getattr(getattr(sys.modules.get(module), class_name, None), "openapi_name", name)
        if pinned != name:
            text = text.replace(f'"{_TEMPLATE.format(name=name)}"', f'"{_TEMPLATE.format(name=pinned)}"')
        names.append(pinned)
    renamed, models = msgspec.json.decode(text)
    return renamed, dict(zip(names, models, strict=True))


def _operation(route: Route, of_type: Mapping[Any, Any], components: Mapping[str, Any]) -> dict[str, Any]:
    role = route.role
    needs = (
        "No authentication is required."
        if role is None
        else f"Needs the role {role.name.lower()}, or one above it."
    )
    if route.reads_documents:
        needs += " Also needs the permission to view documents, which no role includes."
    error_content = {PROBLEM: {"schema": of_type[ProblemDetails]}}
    if route.refuses_with is not None:
        error_content[PROBLEM]["schema"] = {"anyOf": [of_type[ProblemDetails], of_type[route.refuses_with]]}
    operation: dict[str, Any] = {
        "summary": route.summary,
        "description": needs,
        "operationId": _operation_id(route),
        "tags": [route.path.split("/")[1]],
        "parameters": [
            {"name": name, "in": "path", "required": True, "schema": {"type": "string"}}
            for name, _ in _VARIABLE.findall(route.path)
        ],
        "responses": {
            **({"204": {"description": "Done."}} if route.gives is None else {}),
            "2XX": {
                "description": "Done, or still in progress if the status is 202.",
                **({} if route.gives is None else {"content": _json(of_type[route.gives])}),
            },
            **{code: {"description": text, "content": error_content} for code, text in _REASONS.items()},
        },
    }
    if role is None:
        operation["security"] = []
    if route.messages is not None:  # OpenAPI cannot describe WebSockets, so use an extension
        sent, received = (_json(of_type[kind]) for kind in route.messages)
        operation["responses"] = {
            "101": {"description": "Messages are JSON, as described in `x-websocket`."},
            "default": operation["responses"]["default"],
        }
        operation["x-websocket"] = {"client": sent, "server": received}
    if route.query is not None:
        schema = components[of_type[route.query]["$ref"].rpartition("/")[2]]
        required = schema.get("required", ())
        operation["parameters"] += [
            {"name": name, "in": "query", "required": name in required, "schema": described}
            for name, described in schema["properties"].items()
        ]
    if route.body is not None:
        operation["requestBody"] = {"required": True, "content": _json(of_type[route.body])}
    return operation


def _json(schema: Any) -> dict[str, Any]:
    return {"application/json": {"schema": schema}}


def _operation_id(route: Route) -> str:
    """Return a route's `operationId` for generated clients, such as `getConfigFilesName`."""
    segments = re.findall(r"\w+", route.path)
    return route.method.lower() + "".join(segment[:1].upper() + segment[1:] for segment in segments)
