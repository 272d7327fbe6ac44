"""Asks a running gateway about its documents, and words its answers."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final, TypeVar
from urllib.parse import quote

import msgspec

from gateway.core.errors import GatewayError
from gateway.core.figures import duration, size
from gateway.features.documents.api import (
    CONTENT,
    LIST,
    PATH,
    DocumentList,
    DocumentQueueView,
    DocumentsDone,
    DocumentSourceView,
    DocumentsView,
    DocumentView,
    OutcomeView,
)
from gateway.terminal.control_client import call
from gateway.terminal.text import table

T = TypeVar("T", bound=msgspec.Struct)

_MISSING: Final = "this gateway serves no documents: see `documents` in its configuration, and its log"


def queues(state: Path | None, *, as_json: bool) -> Iterator[str]:
    """Sources, destinations, and the room they take. Raises `GatewayError`."""
    found = _call("GET", PATH, state, {}, DocumentsView)
    if as_json:
        yield msgspec.json.encode(found).decode()
        return
    sources = [("SOURCE", "DRIVER", "ACCEPTED", "REFUSED", "TROUBLE"), *map(_source, found.sources)]
    yield from table(sources)
    yield ""
    head = ("DESTINATION", "STATE", "WAITING", "SIZE", "OLDEST", "REFUSED", "DELIVERED", "REASON")
    yield from table([head, *map(_queue, found.destinations)])
    yield ""
    unrouted = f"; {found.unrouted_total} were for nobody" if found.unrouted_total else ""
    yield f"{size(found.size_bytes)} of {size(found.limit_bytes)} on disk{unrouted}"


def _source(one: DocumentSourceView) -> tuple[str, ...]:
    trouble = "; ".join(filter(None, (one.trouble, one.warning)))
    return one.name, one.driver, str(one.accepted_total), str(one.refused_total), trouble


def _queue(one: DocumentQueueView) -> tuple[str, ...]:
    return (
        one.name,
        one.state,
        str(one.waiting),
        size(one.waiting_bytes) if one.waiting else "",
        "" if one.oldest_s is None else duration(one.oldest_s),
        str(one.refused),
        str(one.delivered_total),
        one.reason,
    )


def listed(state: Path | None, query: Mapping[str, Any], *, as_json: bool) -> Iterator[str]:
    """Documents that match, a line each. Raises `GatewayError`."""
    found = _call("GET", LIST, state, query, DocumentList)
    if as_json:
        yield from (msgspec.json.encode(one).decode() for one in found.documents)
        return
    if not found.documents:
        yield "no document matches"
        return
    head = ("RECEIVED", "ID", "SOURCE", "TYPE", "SIZE", "WHAT", "OUTCOME")
    yield from table([head, *map(_document, found.documents)])
    if found.left_out:
        yield f"and {found.left_out} older ones: see --limit, --from and --to"


def _maps(outcome: OutcomeView) -> str:
    """` by oru-r01-to-observation`: which maps write what is sent."""
    return f" by {', '.join(name or 'no map' for name in outcome.maps)}" if outcome.maps else ""


def _document(one: DocumentView) -> tuple[str, ...]:
    became = ", ".join(
        f"{name}: {outcome.state}{_maps(outcome)}{f' ({outcome.reason})' if outcome.reason else ''}"
        for name, outcome in one.outcomes.items()
    )
    return (
        one.received,
        one.id,
        one.source,
        one.type,
        size(one.size_bytes),
        one.label,
        became or "kept, for nobody",
    )


def content(state: Path | None, fields: Mapping[str, Any]) -> bytes:
    """One document itself. Raises `GatewayError`."""
    return _answer("GET", CONTENT, state, fields)


def as_text(document: bytes) -> str:
    """For a terminal: a line for each segment or line. Raises `GatewayError` for an image or the like."""
    if b"\0" in document:
        raise GatewayError(f"found {len(document)} bytes that are no text: save them with `> FILE`")
    return "\n".join(document.decode(errors="replace").splitlines())


def ask(action: str, destination: str, state: Path | None, fields: Mapping[str, Any]) -> str:
    """Have something done; what was. Raises `GatewayError`."""
    target = f"{PATH}/{quote(destination, safe='')}"
    return _call("PUT", target, state, {"do": action, **fields}, DocumentsDone).done


def _call(method: str, target: str, state: Path | None, fields: Mapping[str, Any], answer: type[T]) -> T:
    return msgspec.json.decode(_answer(method, target, state, fields), type=answer)


def _answer(method: str, target: str, state: Path | None, fields: Mapping[str, Any]) -> bytes:
    given = {name: value for name, value in fields.items() if value not in {None, "", ()}}
    return call(method, target, state, given, missing=_MISSING)
