"""The history of one document from the audit log: its sender, its deliveries and who read it."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import msgspec

from gateway.aio.tasks.threads import Worker
from gateway.api.request import ApiError, Request, Response, json_response
from gateway.api.route import Route
from gateway.core.role import Role
from gateway.disk.audit.reading import newest_contents

LINES_MAX: Final = 1000
_SERIES: Final = ("traffic", "documents")
_RECEIVED_MARKER: Final = b'"did":"received"'  # a document's first audit record, where the search can stop


class DocumentEvent(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One event in a document's history."""

    time: str
    did: str  # the action: received, delivered, refused, read, show, replay …
    by: str = ""  # a user, or the address of a remote system
    peer: str = ""  # the client's address
    place: str = ""  # name of the source or destination
    outcome: str = ""  # for user requests: asked, done or failed
    reason: str = ""


class DocumentEvents(msgspec.Struct, frozen=True, kw_only=True):
    """A document's events, oldest first."""

    events: tuple[DocumentEvent, ...]


class DocumentHistory:
    """The handler of `/documents/{epoch}/{number}/history`."""

    def __init__(self, state: Path, worker: Worker) -> None:
        """`worker` is the thread that reads the audit files."""
        self._directory: Final = state / "audit"
        self._worker: Final = worker

    def routes(self) -> tuple[Route, ...]:
        """Return the history route."""
        return (
            Route(
                method="GET",
                path="/documents/{epoch}/{number}/history",
                role=Role.ENGINEER,
                handle=self._show,
                summary="Get a document's history: its sender, its deliveries and who read it.",
                gives=DocumentEvents,
            ),
        )

    async def _show(self, request: Request) -> Response:
        identity = f"{request.variables['epoch']}/{request.variables['number']}"
        if not re.fullmatch(r"\d{1,20}/\d{1,20}", identity, re.ASCII):
            raise ApiError(400, "invalid document ID", field="id", expected="1766512345/41")
        return json_response(DocumentEvents(events=await self._worker.run(lambda: self.find(identity))))

    def find(self, identity: str) -> tuple[DocumentEvent, ...]:
        """Return a document's newest `LINES_MAX` events, oldest first. Blocks."""
        events = [event for series in _SERIES for event in self._events(series, identity)]
        return tuple(sorted(events, key=lambda event: event.time)[-LINES_MAX:])

    def _events(self, series: str, identity: str) -> Iterator[DocumentEvent]:
        """Yield a document's events from one audit series, newest file first.

        Each file is searched as a whole before it is split into lines, because most do not mention the
        document.
        """
        needle = f'"{identity}"'.encode()
        for data in newest_contents(self._directory, series):
            if needle not in data:
                continue
            lines = [line for line in data.split(b"\n") if needle in line]
            for line in lines:
                try:
                    yield _event(msgspec.json.decode(line))
                except msgspec.MsgspecError:  # a line truncated by a power cut
                    continue
            if any(_RECEIVED_MARKER in line for line in lines):
                return


def _event(record: dict[str, Any]) -> DocumentEvent:
    return DocumentEvent(
        time=str(record.get("time", "")),
        did=str(record.get("did", "")),
        by=str(record.get("by") or record.get("sender") or "").removeprefix("user:"),
        peer=str(record.get("peer", "")),
        place=str(record.get("destination") or record.get("source") or ""),
        outcome=str(record.get("outcome", "")),
        reason=str(record.get("reason") or record.get("why") or ""),
    )
