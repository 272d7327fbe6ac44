"""What the FHIR server answers: resources, search results, and an OperationOutcome for each fault."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from email.utils import formatdate
from typing import Any, Final

import msgspec

from drivers.fhir.definitions.resource import write_json
from drivers.fhir.rest.outcomes import outcome
from drivers.fhir.server.formats import JSON, XML, in_xml
from drivers.fhir.server.http_session import Request, Response
from drivers.fhir.server.queries import Query
from drivers.fhir.server.store import Page, StoredResource

BASE: Final = "fhir"
TYPE: Final = "Content-Type"
_HOST: Final = re.compile(r"[\w.-]{1,253}(?::\d{1,5})?|\[[0-9A-Fa-f:.]{2,45}\](?::\d{1,5})?", re.ASCII)
_ISSUES: Final = {
    400: "invalid", 401: "login", 403: "forbidden", 404: "not-found", 405: "not-supported",
    406: "not-supported", 408: "timeout", 409: "conflict", 410: "deleted", 412: "conflict", 413: "too-long",
    415: "not-supported", 422: "processing", 500: "exception", 501: "not-supported", 503: "transient",
}  # fmt: skip


class Refused(Exception):
    """Why a request is not done, for its caller."""

    def __init__(
        self,
        status: int,
        text: str,
        *,
        place: str = "",
        headers: Sequence[tuple[str, str]] = (),
        details: Mapping[str, Any] | None = None,
    ) -> None:
        """`details`: the whole OperationOutcome, where there is more to say than `text`."""
        super().__init__(text)
        self.status: Final = status
        self.headers: Final = headers
        self.outcome: Final = details or outcome(_ISSUES.get(status, "processing"), text, place=place)


def refusal(refused: Refused) -> Response:
    """The answer."""
    return content(write_json(refused.outcome), status=refused.status, headers=refused.headers)


def content(body: bytes, *, status: int = 200, headers: Sequence[tuple[str, str]] = ()) -> Response:
    """`body`: JSON."""
    return Response(status=status, body=body, headers=[(TYPE, f"{JSON}; charset=utf-8"), *headers])


def as_xml(response: Response) -> Response:
    """The same in XML. Blocks: a large one takes a second."""
    from drivers.fhir.xml.writing import UnwritableResource

    try:
        body = in_xml(response.body)
    except UnwritableResource:  # its text may have a patient's data
        why = f"found something that XML cannot have, expected a request for {JSON}"
        return as_xml(refusal(Refused(406, why)))
    headers = [(name, one) for name, one in response.headers if name != TYPE]
    fields = [(TYPE, f"{XML}; charset=utf-8"), *headers]
    return msgspec.structs.replace(response, body=body, headers=fields)


def base_of(request: Request, bound: tuple[str, int]) -> str:
    """Address of the server as its caller wrote it."""
    host = request.headers.get("host", "")
    if not _HOST.fullmatch(host):
        name, port = bound
        host = f"[{name}]:{port}" if ":" in name else f"{name}:{port}"
    return f"https://{host}/{BASE}"


def resource(held: StoredResource, *, status: int = 200, headers: Sequence[tuple[str, str]] = ()) -> Response:
    """One, with its version."""
    return content(held.content, status=status, headers=[*version_fields(held), *headers])


def version_fields(held: StoredResource) -> list[tuple[str, str]]:
    """ETag and Last-Modified."""
    modified = formatdate(held.updated_ns // 1_000_000_000, usegmt=True)
    return [("ETag", f'W/"{held.version}"'), ("Last-Modified", modified)]


def search_set(page: Page, query: Query, base: str) -> bytes:
    """A Bundle. Resources go into it as they are stored."""
    links = [{"relation": "self", "url": f"{base}/{query.link()}"}]
    if page.following is not None:
        links.append({"relation": "next", "url": f"{base}/{query.link(page.following)}"})
    entries: list[dict[str, Any]] = [
        {"fullUrl": f"{base}/{one.name}", "resource": msgspec.Raw(one.content), "search": {"mode": "match"}}
        for one in page.resources
    ]
    if query.ignored:
        said = outcome("not-supported", f"ignored: {', '.join(query.ignored)}", severity="warning")
        entries.append({"resource": said, "search": {"mode": "outcome"}})
    return bundle("searchset", page.total, links, entries)


def bundle(
    type_: str, total: int | None, links: Sequence[Mapping[str, str]], entries: Iterable[Mapping[str, Any]]
) -> bytes:
    """FHIR allows no empty list."""
    found: dict[str, Any] = {"resourceType": "Bundle", "type": type_}
    if total is not None:
        found["total"] = total
    listed = list(entries)
    return msgspec.json.encode({**found, "link": links, **({"entry": listed} if listed else {})})
