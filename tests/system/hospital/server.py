"""A base class for FHIR R4 servers that another system also writes to, and an in-memory server.

The latter follows the "RESTful API" and "Search" pages of the standard.
"""

from __future__ import annotations

import json
from abc import ABC, abstractmethod
from collections.abc import Callable
from copy import deepcopy
from itertools import count
from typing import Any, Final
from urllib.parse import parse_qsl, urlencode

from tests.drivers.fhir.rest.fhir_servers import BASE, CUT, ReceivedRequest, StubResponse, outcome

Resource = dict[str, Any]
PAGE: Final = 3  # A server may return fewer resources than `_count` asks for.
ORDER: Final = ("DELETE", "POST", "PUT", "GET")  # "Transaction Processing Rules"
REFERENCES: Final = {
    "subject": "subject",
    "patient": "subject",
    "result": "result",
    "based-on": "basedOn",
    "encounter": "encounter",
}


class RequestError(Exception):
    def __init__(self, status: int, text: str) -> None:
        super().__init__(text)
        self.status = status


class Server(ABC):
    """A FHIR server with hooks for concurrent writes and lost responses.

    Pass `respond` to `fhir_servers.serving`.
    """

    def __init__(self) -> None:
        self.before_write: list[Callable[[], None]] = []  # each is called once, when the next write arrives
        self.loses_response = False  # drop the response to the next write
        self.errors: list[str] = []

    def respond(self, request: ReceivedRequest) -> StubResponse:
        is_write = any(entry["request"]["method"] != "GET" for entry in _entries(request))
        while is_write and self.before_write:
            self.before_write.pop(0)()
        response = self.process(request)
        if response.status >= 400:
            self.errors.append(f"{response.status} {response.body}")
        elif is_write and self.loses_response:
            self.loses_response = False
            return CUT
        return response

    @abstractmethod
    def process(self, request: ReceivedRequest) -> StubResponse:
        """Execute a request from the gateway."""

    @abstractmethod
    def store(self, resource: Resource, path: str) -> None:
        """Write the next version of the resource at `path`, which is Type/id."""

    @abstractmethod
    def read(self) -> dict[str, Resource]:
        """Return the resources written since `start_history`, by Type/id."""

    @abstractmethod
    def start_history(self) -> None:
        """Start a new history, hiding the resources of earlier ones."""


def _entries(http_request: ReceivedRequest) -> list[Resource]:
    """Return the entries of a Bundle, or any other request as one entry."""
    request = {
        "method": http_request.method,
        "url": http_request.target.removeprefix(BASE).lstrip("/"),
        "ifMatch": http_request.headers.get("if-match"),
        "ifNoneExist": http_request.headers.get("if-none-exist"),
    }
    resource = json.loads(http_request.body) if http_request.body else None
    return [{"request": request, "resource": resource}] if request["url"] else resource["entry"]


class MemoryServer(Server):
    """A strict in-memory server. It responds with 400 to anything that is not implemented."""

    def __init__(self) -> None:
        super().__init__()
        self.resources: dict[str, Resource] = {}  # by Type/id; a stored resource is never changed in place
        self._ids = count(1)
        self._base = ""

    def process(self, request: ReceivedRequest) -> StubResponse:
        self._base = f"http://{request.headers['host']}{BASE}"
        if request.target == f"{BASE}/metadata":
            rest = {"mode": "server", "interaction": [{"code": "transaction"}, {"code": "batch"}]}
            return StubResponse(200, {"resourceType": "CapabilityStatement", "rest": [rest]})
        try:
            responses = self._transaction(_entries(request))
        except RequestError as error:
            return StubResponse(
                error.status, outcome("conflict" if error.status == 412 else "processing", str(error))
            )
        if request.target.rstrip("/") == BASE:
            type_ = f"{request.resource['type']}-response"
            return StubResponse(200, {"resourceType": "Bundle", "type": type_, "entry": responses})
        return StubResponse(int(responses[0]["response"]["status"]), responses[0].get("resource"))

    def read(self) -> dict[str, Resource]:
        return self.resources

    def start_history(self) -> None:
        self.resources = {}

    def store(self, resource: Resource, path: str) -> None:
        version = int(self.resources[path]["meta"]["versionId"]) + 1 if path in self.resources else 1
        meta = {**resource.get("meta", {}), "versionId": str(version)}
        self.resources[path] = {**resource, "id": path.partition("/")[2], "meta": meta}

    def _transaction(self, entries: list[Resource]) -> list[Resource]:
        """Check every entry before the first one is applied."""
        targets = [self._target(entry) for entry in entries]
        changed = [path for path, changes in targets if changes]
        if len(set(changed)) < len(changed):
            raise RequestError(400, "a transaction changes a resource twice")
        names = {entry.get("fullUrl"): path for entry, (path, _) in zip(entries, targets, strict=True)}
        writes = [
            (path, self._resolve_references(entry.get("resource"), names))
            for entry, (path, changes) in zip(entries, targets, strict=True)
            if changes
        ]
        existed = set(self.resources)
        for path, resource in writes:
            if resource is None:
                self.resources.pop(path, None)
            else:
                self.store(resource, path)
        responses = []
        for entry, (path, _) in zip(entries, targets, strict=True):
            is_search = entry["request"]["method"] == "GET" and not path
            result = self._page(entry["request"]["url"]) if is_search else self.resources.get(path)
            response = {"status": "201" if path in self.resources and path not in existed else "200"}
            if path in self.resources:
                version = result["meta"]["versionId"]
                response |= {"location": f"{path}/_history/{version}", "etag": f'W/"{version}"'}
            responses.append({"response": response, **({"resource": result} if result else {})})
        return responses

    def _target(self, entry: Resource) -> tuple[str, bool]:
        """Return the resource that a request is about, and whether the request changes it."""
        request = entry["request"]
        method, (path, _, query) = request["method"], request["url"].partition("?")
        if method not in ORDER:
            raise RequestError(400, f"{method} is not implemented")
        if method == "GET":
            if "/" in path and path not in self.resources:
                raise RequestError(404, f"no {path}")
            return path if "/" in path else "", False
        if "/" not in path:
            condition = request.get("ifNoneExist") if method == "POST" else query
            matches = self._search(path, parse_qsl(condition)) if condition else []
            if len(matches) > 1:
                raise RequestError(412, f"several resources match {path}?{condition}")
            if matches and method == "POST":
                return matches[0], False
            path = matches[0] if matches else f"{path}/{next(self._ids)}"
        elif method == "PUT" and entry["resource"].get("id") != path.partition("/")[2]:
            raise RequestError(400, f"the id in the body is not that of {path}")
        version = self.resources.get(path, {}).get("meta", {}).get("versionId")
        if request.get("ifMatch") not in {None, f'W/"{version}"'}:
            raise RequestError(412, f"{path} has another version")
        return path, True

    def _resolve_references(self, node: Any, names: dict[str, str]) -> Any:
        """Replace references to other entries, and conditional references, with Type/id."""
        if isinstance(node, list):
            return [self._resolve_references(child, names) for child in node]
        if not isinstance(node, dict):
            return node
        node = {key: self._resolve_references(child, names) for key, child in node.items()}
        if any(child in (None, "", [], {}) for child in node.values()):
            raise RequestError(400, f"an element is empty: {node}")
        reference = node.get("reference")
        if isinstance(reference, str):
            type_, _, query = reference.partition("?")
            matches = self._search(type_, parse_qsl(query)) if query else [names.get(reference, reference)]
            if len(matches) != 1 or not (matches[0] in self.resources or matches[0] in names.values()):
                raise RequestError(400, f"{reference} cannot be resolved")
            node["reference"] = matches[0]
        return node

    def _page(self, url: str) -> Resource:
        type_, _, query = url.partition("?")
        parameters = [
            parameter for parameter in parse_qsl(query) if parameter[0] not in {"_count", "_offset"}
        ]
        offset = int(dict(parse_qsl(query)).get("_offset", 0))
        matches = self._search(type_, parameters)
        page = {"resourceType": "Bundle", "type": "searchset", "total": len(matches)}
        if matches:
            page["entry"] = [
                {"fullUrl": f"{self._base}/{path}", "resource": deepcopy(self.resources[path])}
                for path in matches[offset : offset + PAGE]
            ]
        if offset + PAGE < len(matches):
            rest = urlencode([*parameters, ("_offset", offset + PAGE)])
            page["link"] = [{"relation": "next", "url": f"{self._base}/{type_}?{rest}"}]
        return page

    def _search(self, type_: str, parameters: list[tuple[str, str]]) -> list[str]:
        return [
            path
            for path, resource in self.resources.items()
            if resource["resourceType"] == type_
            and all(_index(resource, name) & _alternatives(name, values) for name, values in parameters)
        ]


def _alternatives(name: str, values: str) -> set[str]:
    return {values} if name == "date" else set(values.split(","))  # HAPI FHIR takes no list of dates


def _index(resource: Resource, name: str) -> set[str]:
    """Return the search values that match a resource."""
    if name == "identifier":
        pairs = [
            (identifier.get("system", ""), identifier.get("value", ""))
            for identifier in resource.get("identifier", ())
        ]
        return {text for system, value in pairs for text in (f"{system}|{value}", f"{system}|", value)}
    if name == "code":
        return {coding.get("code") for coding in resource.get("code", {}).get("coding", ())}
    if name == "date" and resource["resourceType"] == "Observation":
        return {resource.get("effectiveDateTime")}
    if name in {"_id", "status"}:
        return {resource.get(name.lstrip("_"))}
    if name in REFERENCES:
        element = resource.get(REFERENCES[name], [])
        if name == "patient":
            actors = [participant.get("actor", {}) for participant in resource.get("participant", ())]
            element = element or resource.get("patient") or resource.get("beneficiary") or actors
        paths = [
            reference.get("reference", "")
            for reference in (element if isinstance(element, list) else [element])
        ]
        return {text for path in paths for text in (path, path.partition("/")[2])}
    raise RequestError(400, f"the search parameter {name} is not implemented")
