"""Checks that the entries of a transaction or batch fit their requests. FHIR R4, "RESTful API"."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import unquote

from drivers.fhir.resource_types import RESOURCE_TYPES
from drivers.fhir.validation.examination import Examination, format_value
from drivers.fhir.validation.locations import ElementPath

_RULE: Final = "definition of Bundle.entry.request"


def check_request(entry: Mapping[str, Any], path: ElementPath, examination: Examination) -> None:
    """Check that a create, update or patch has a resource, with the type and id that its URL names."""
    request = entry.get("request")
    if not isinstance(request, dict):
        return
    method, url = request.get("method"), request.get("url")
    if method not in ("POST", "PUT", "PATCH") or not isinstance(url, str):
        return
    address, _, search = url.partition("?")
    segments = unquote(address).strip("/").split("/")
    if segments[-1].startswith("$") or segments[-1] == "_search":
        return  # an operation or a search takes any resource, or none
    resource, at = entry.get("resource"), (path, "resource")
    if resource is None:
        examination.report(at, "nothing", f"the resource to {method}", rule=_RULE)
    if method == "PATCH" or not isinstance(resource, dict):
        return  # a patch is a Binary or Parameters
    name, id_ = resource.get("resourceType"), resource.get("id")
    url_type, url_id = _target(segments)
    if not isinstance(name, str) or name not in RESOURCE_TYPES:
        return
    at_url = ((path, "request"), "url")
    if not url_type and (":" in address or name == "Bundle"):  # a Bundle may be posted to the base URL
        examination.cannot_check(at_url, "the target of a request", "its URL does not name a resource type")
    elif url_type != name:
        found = f"a URL for {url_type}" if url_type else format_value(url)
        examination.report(at_url, found, f"a URL for {name}, the type of the resource", rule=_RULE)
    elif method == "PUT" and not url_id and not search:
        examination.report(at_url, format_value(url), f"{name}/id or {name}?search", rule=_RULE)
    elif method == "PUT" and url_id and id_ != url_id:
        found = "nothing" if id_ is None else format_value(id_)
        examination.report((at, "id"), found, f"{format_value(url_id)}, the id in request.url", rule=_RULE)


def _target(segments: list[str]) -> tuple[str, str]:
    """Return the resource type and id at the end of a URL's path. Each is empty if it is absent."""
    if segments[-2:-1] == ["_history"]:
        segments = segments[:-2]
    if len(segments) > 1 and segments[-2] in RESOURCE_TYPES:
        return segments[-2], segments[-1]
    return (segments[-1], "") if segments and segments[-1] in RESOURCE_TYPES else ("", "")
