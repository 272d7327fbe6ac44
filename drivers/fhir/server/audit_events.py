"""The audit of documents as FHIR AuditEvents: who sent, got, looked at and searched what."""

from __future__ import annotations

import hashlib
import uuid
from collections.abc import Iterator, Mapping
from itertools import islice
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.parse import parse_qsl, urlencode

import msgspec

from drivers.fhir.server.answers import bundle
from drivers.fhir.server.queries import COUNT, COUNT_MAX, IGNORED, PAGE, page_text, read_page_text
from drivers.fhir.server.search_parameters import time_range
from gateway.client.audit_files import audit_lines
from gateway.pipeline.translate.payload import rfc3339

DAY_NS: Final = 86_400 * 1_000_000_000
DICOM: Final = "http://dicom.nema.org/resources/ontology/DCM"
REST: Final = "http://terminology.hl7.org/CodeSystem/audit-event-type"
INTERACTION: Final = "http://hl7.org/fhir/restful-interaction"
_ACTIVITY: Final = (DICOM, "110100", "Application Activity")
_EXPORT: Final = (DICOM, "110106", "Export")
_IMPORT: Final = (DICOM, "110107", "Import")
_QUERY: Final = (DICOM, "110112", "Query")
_RECORD: Final = (DICOM, "110110", "Patient Record")
_TYPES: Final[Mapping[str, tuple[tuple[str, str, str], str]]] = {
    # what was done → its type and action
    "received": (_IMPORT, "C"),
    "delivered": (_EXPORT, "R"),
    "send": (_EXPORT, "R"),
    "refused": (_EXPORT, "R"),
    "read": (_EXPORT, "R"),
    "search": (_QUERY, "E"),
    "show": (_RECORD, "R"),
    "look": (_RECORD, "R"),
    "create": (_IMPORT, "C"),
    "update": (_IMPORT, "U"),
    "confirm": (_RECORD, "U"),
    "release": (_RECORD, "U"),
}
_INTERACTIONS: Final = frozenset({"read", "search", "create", "update"})


class AuditPage(NamedTuple):
    """`following`: the query of the next page; empty where there is none."""

    events: list[dict[str, Any]]
    query: str
    following: str


class Span(NamedTuple):
    """What somebody asks for: texts of times, as the lines have them."""

    since: str
    until: str
    page_size: int
    behind: int  # lines of `since` that were on the page before


def read_page(state: Path, text: str, now_ns: int) -> AuditPage:
    """Blocks. Raises ValueError, for people, and `GatewayError`. Without `date` it is the last day."""
    pairs = [pair for pair in parse_qsl(text, max_num_fields=50) if pair[0] not in IGNORED]
    if not any(name == "date" for name, _ in pairs):
        pairs.append(("date", f"ge{rfc3339(now_ns - DAY_NS)}"))
    span = _span(pairs)
    lines = _within(state, span)
    found = list(islice(lines, span.behind, span.behind + span.page_size + 1))
    shown = found[: span.page_size]
    following = ""
    if len(found) > len(shown) and shown:
        last = shown[-1][0]
        behind = sum(at == last for at, _ in shown) + (span.behind if last == span.since else 0)
        page = (PAGE, page_text([last, behind]))
        following = urlencode([*(pair for pair in pairs if pair[0] != PAGE), page])
    return AuditPage([audit_event(line) for _, line in shown], urlencode(pairs), following)


def _within(state: Path, span: Span) -> Iterator[tuple[str, bytes]]:
    for at, line in audit_lines(state, span.since):
        if at >= span.until:
            return
        if at >= span.since:
            yield at, line


def _span(pairs: list[tuple[str, str]]) -> Span:
    since, until, count, behind = "0", "9", COUNT, 0
    for name, value in pairs:
        if name == "_count" and value.isascii() and value.isdigit():
            count = min(int(value[:9]), COUNT_MAX)
        elif name == PAGE:
            since, behind = _page(value)
        elif name == "date":
            low, high = _times(value)
            since, until = max(since, low), min(until, high)
        else:
            raise ValueError(f"AuditEvent cannot be searched by {name}={value:.40}, expected date and _count")
    return Span(since, until, count, behind)


def _times(value: str) -> tuple[str, str]:
    prefix = value[:2] if value[:2].isalpha() else "eq"
    range_ = time_range(value.removeprefix(prefix))
    if range_ is None or prefix not in {"eq", "ge", "gt", "le", "lt", "sa", "eb"}:
        raise ValueError("date: found no time, expected one such as ge2026-05-01")
    low, high = (rfc3339(one) or "" for one in range_)
    return {"eq": (low, high), "ge": (low, "9"), "gt": (high, "9"), "sa": (high, "9")}.get(
        prefix, ("0", high if prefix == "le" else low)
    )


def _page(value: str) -> tuple[str, int]:
    last, behind = read_page_text(value, 2)
    if not isinstance(last, str) or type(behind) is not int or behind < 0:
        raise ValueError("_page: found no page, expected the link of the page before it")
    return last, behind


def audit_page(page: AuditPage, base: str) -> bytes:
    """A Bundle. How many there are is not counted: the audit can be long. A single one has no address."""
    links = [{"relation": "self", "url": f"{base}/AuditEvent?{page.query}"}]
    if page.following:
        links.append({"relation": "next", "url": f"{base}/AuditEvent?{page.following}"})
    entries = [
        {"fullUrl": f"urn:uuid:{one['id']}", "resource": one, "search": {"mode": "match"}}
        for one in page.events
    ]
    return bundle("searchset", None, links, entries)


def audit_event(line: bytes) -> dict[str, Any]:
    """One line as a resource."""
    said: dict[str, Any] = msgspec.json.decode(line)
    did = str(said.get("did", ""))
    (system, code, display), action = _TYPES.get(did, (_ACTIVITY, "E"))
    event: dict[str, Any] = {
        "resourceType": "AuditEvent",
        "id": str(uuid.UUID(bytes=hashlib.sha256(line).digest()[:16])),
        "type": {"system": system, "code": code, "display": display},
    }
    if "resources" in said and did in _INTERACTIONS:
        event["type"] = {"system": REST, "code": "rest", "display": "RESTful Operation"}
        event["subtype"] = [{"system": INTERACTION, "code": did}]
    event |= {"action": action, "recorded": said["time"], "outcome": "0"}
    if did == "refused" or said.get("outcome") == "failed":
        event["outcome"] = "4"
    if reason := said.get("reason") or said.get("why"):
        event["outcomeDesc"] = reason
    event["agent"] = list(_agents(said))
    event["source"] = {"observer": {"display": "Edge Gateway"}}
    if entities := list(_entities(said)):
        event["entity"] = entities
    return event


def _agents(said: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
    """Who asked for it, and the other system."""
    who = said.get("by") or said.get("sender")
    name, _, address = str(who or "").rpartition(" at ")
    if who:
        agent: dict[str, Any] = {"name": name or str(who), "requestor": True}
        if address and name:
            agent["network"] = {"address": address, "type": "2"}  # an IP address
        yield agent
    place = said.get("destination") or said.get("source") or said.get("device")
    if place or not who:
        yield {"name": str(place or "Edge Gateway"), "requestor": not who}


def _entities(said: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
    for name in said.get("resources", ()):
        yield {"what": {"reference": name}} if "/" in name else {"name": name}
    for id_ in filter(None, (said.get("id"), *said.get("ids", ()))):
        identifier = {"system": "urn:edge-gateway:documents", "value": id_}
        entity: dict[str, Any] = {"what": {"identifier": identifier}}
        if label := said.get("label"):
            entity["description"] = label
        yield entity
    if places := said.get("places"):
        yield {"description": f"searched by {', '.join(places)}"}
