"""The document audit log as FHIR AuditEvents: who sent, received, viewed or searched for what."""

from __future__ import annotations

import hashlib
import uuid
from collections.abc import Iterator, Mapping
from itertools import islice
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.parse import parse_qsl, urlencode

import msgspec

from drivers.fhir.server.queries import (
    DEFAULT_PAGE_SIZE,
    IGNORED,
    PAGE,
    PAGE_SIZE_MAX,
    decode_cursor,
    encode_cursor,
)
from drivers.fhir.server.responses import bundle
from drivers.fhir.server.search_parameters import time_range
from gateway.kit.audit_files import audit_lines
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
    # Audit action → AuditEvent type and action code
    "received": (_IMPORT, "C"),
    "delivered": (_EXPORT, "R"),
    "send": (_EXPORT, "R"),
    "refused": (_EXPORT, "R"),
    "missed": (_EXPORT, "R"),
    "read": (_EXPORT, "R"),
    "retrieve": (_EXPORT, "R"),
    "search": (_QUERY, "E"),
    "show": (_RECORD, "R"),
    "responses": (_RECORD, "R"),
    "rejections": (_RECORD, "R"),
    "correct": (_RECORD, "C"),
    "look": (_RECORD, "R"),
    "create": (_IMPORT, "C"),
    "update": (_IMPORT, "U"),
    "confirm": (_RECORD, "U"),
    "release": (_RECORD, "U"),
}
_INTERACTIONS: Final = frozenset({"read", "search", "create", "update"})


class AuditPage(NamedTuple):
    """One page of AuditEvents. `following` is the query for the next page, or empty on the last page."""

    events: list[dict[str, Any]]
    query: str
    following: str


class AuditQuery(NamedTuple):
    """The requested time range and page. The times are strings in the format of the audit records."""

    since: str
    until: str
    page_size: int
    behind: int  # records with the time `since` that earlier pages already returned


def read_page(state: Path, text: str, now_ns: int) -> AuditPage:
    """Read one page of an AuditEvent search. Without `date`, the search covers the last 24 hours.

    This blocks. Raises ValueError with a message for the client, or `GatewayError`.
    """
    pairs = [pair for pair in parse_qsl(text, max_num_fields=50) if pair[0] not in IGNORED]
    if not any(name == "date" for name, _ in pairs):
        pairs.append(("date", f"ge{rfc3339(now_ns - DAY_NS)}"))
    span = _span(pairs)
    lines = _within(state, span)
    records = list(islice(lines, span.behind, span.behind + span.page_size + 1))
    page_records = records[: span.page_size]
    following = ""
    if len(records) > len(page_records) and page_records:
        last = page_records[-1][0]
        skip = sum(at == last for at, _ in page_records) + (span.behind if last == span.since else 0)
        page = (PAGE, encode_cursor([last, skip]))
        following = urlencode([*(pair for pair in pairs if pair[0] != PAGE), page])
    return AuditPage([audit_event(line) for _, line in page_records], urlencode(pairs), following)


def _within(state: Path, span: AuditQuery) -> Iterator[tuple[str, bytes]]:
    for at, line in audit_lines(state, span.since):
        if at >= span.until:
            return
        if at >= span.since:
            yield at, line


def _span(pairs: list[tuple[str, str]]) -> AuditQuery:
    since, until, count, skip = "0", "9", DEFAULT_PAGE_SIZE, 0
    for name, value in pairs:
        if name == "_count" and value.isascii() and value.isdigit():
            count = min(int(value[:9]), PAGE_SIZE_MAX)
        elif name == PAGE:
            since, skip = _page(value)
        elif name == "date":
            low, high = _times(value)
            since, until = max(since, low), min(until, high)
        else:
            raise ValueError(f"AuditEvent cannot be searched by {name}={value:.40}, expected date and _count")
    return AuditQuery(since, until, count, skip)


def _times(value: str) -> tuple[str, str]:
    prefix = value[:2] if value[:2].isalpha() else "eq"
    range_ = time_range(value.removeprefix(prefix))
    if range_ is None or prefix not in {"eq", "ge", "gt", "le", "lt", "sa", "eb"}:
        raise ValueError("date: found an invalid time, expected one such as ge2026-05-01")
    low, high = (rfc3339(time_ns) or "" for time_ns in range_)
    return {"eq": (low, high), "ge": (low, "9"), "gt": (high, "9"), "sa": (high, "9")}.get(
        prefix, ("0", high if prefix == "le" else low)
    )


def _page(value: str) -> tuple[str, int]:
    last, skip = decode_cursor(value, 2)
    if not isinstance(last, str) or type(skip) is not int or skip < 0:
        raise ValueError("_page: found an invalid value, expected the next link of the previous page")
    return last, skip


def audit_page(page: AuditPage, base: str) -> bytes:
    """Return a page as a Bundle.

    It has no total, because the audit log can be long, and its events have no URLs.
    """
    links = [{"relation": "self", "url": f"{base}/AuditEvent?{page.query}"}]
    if page.following:
        links.append({"relation": "next", "url": f"{base}/AuditEvent?{page.following}"})
    entries = [
        {"fullUrl": f"urn:uuid:{event['id']}", "resource": event, "search": {"mode": "match"}}
        for event in page.events
    ]
    return bundle("searchset", None, links, entries)


def audit_event(line: bytes) -> dict[str, Any]:
    """Convert one audit record to an AuditEvent."""
    record: dict[str, Any] = msgspec.json.decode(line)
    audit_action = str(record.get("did", ""))
    (system, code, display), action = _TYPES.get(audit_action, (_ACTIVITY, "E"))
    event: dict[str, Any] = {
        "resourceType": "AuditEvent",
        "id": str(uuid.UUID(bytes=hashlib.sha256(line).digest()[:16])),
        "type": {"system": system, "code": code, "display": display},
    }
    if "resources" in record and audit_action in _INTERACTIONS:
        event["type"] = {"system": REST, "code": "rest", "display": "RESTful Operation"}
        event["subtype"] = [{"system": INTERACTION, "code": audit_action}]
    event |= {"action": action, "recorded": record["time"], "outcome": "0"}
    if audit_action in {"refused", "missed", "denied"} or record.get("outcome") == "failed":
        event["outcome"] = "4"
    if reason := record.get("reason") or record.get("why"):
        event["outcomeDesc"] = reason
    event["agent"] = list(_agents(record))
    event["source"] = {"observer": {"display": "Edge Gateway"}}
    if entities := list(_entities(record)):
        event["entity"] = entities
    return event


def _agents(record: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
    """Yield the agents of an audit record: the requestor and the other system."""
    requestor = record.get("by") or record.get("sender")
    name, _, address = str(requestor or "").rpartition(" at ")
    if requestor:
        agent: dict[str, Any] = {"name": name or str(requestor), "requestor": True}
        if address and name:
            agent["network"] = {"address": address, "type": "2"}  # an IP address
        yield agent
    system = record.get("destination") or record.get("source") or record.get("device")
    if system or not requestor:
        yield {"name": str(system or "Edge Gateway"), "requestor": not requestor}


def _entities(record: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
    for name in record.get("resources", ()):
        yield {"what": {"reference": name}} if "/" in name else {"name": name}
    for id_ in filter(None, (record.get("id"), *record.get("ids", ()))):
        identifier = {"system": "urn:edge-gateway:documents", "value": id_}
        entity: dict[str, Any] = {"what": {"identifier": identifier}}
        if label := record.get("label"):
            entity["description"] = label
        yield entity
    if search_fields := record.get("places"):
        verb = "fields" if record["did"] in {"correct", "show"} else "searched by"
        yield {"description": f"{verb} {', '.join(search_fields)}"}
