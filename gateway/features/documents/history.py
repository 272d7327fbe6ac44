"""What happened to one document, from the audit: who sent it, who has it, who looked at it."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import msgspec

from gateway.aio.threads import Worker
from gateway.api.request import Answer, Refused, Request, answer
from gateway.api.route import Route
from gateway.core.role import Role
from gateway.disk.audit.reading import newest_contents

LINES_MAX: Final = 1000
_SERIES: Final = ("traffic", "documents")
_BEGIN: Final = b'"did":"received"'  # nothing about a document is older


class DocumentEvent(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One thing that happened."""

    time: str
    did: str  # received, delivered, refused, read, show, replay …
    by: str = ""  # a person, or the address of a system
    peer: str = ""  # the address of a browser or program
    place: str = ""  # source or destination
    outcome: str = ""  # of what people asked for: asked, done, failed
    reason: str = ""


class DocumentEvents(msgspec.Struct, frozen=True, kw_only=True):
    """Oldest first."""

    events: tuple[DocumentEvent, ...]


class DocumentHistory:
    """`/documents/{epoch}/{number}/history`."""

    def __init__(self, state: Path, worker: Worker) -> None:
        """`worker`: the thread that reads files."""
        self._directory: Final = state / "audit"
        self._worker: Final = worker

    def routes(self) -> tuple[Route, ...]:
        """Of it."""
        return (
            Route(
                method="GET",
                path="/documents/{epoch}/{number}/history",
                role=Role.ENGINEER,
                handle=self._show,
                summary="What happened to a document: from where it came, who has it, who looked at it.",
                gives=DocumentEvents,
            ),
        )

    async def _show(self, request: Request) -> Answer:
        identity = f"{request.variables['epoch']}/{request.variables['number']}"
        if not re.fullmatch(r"\d{1,20}/\d{1,20}", identity, re.ASCII):
            raise Refused(400, "found no id of a document", field="id", expected="1766512345/41")
        return answer(DocumentEvents(events=await self._worker.run(lambda: self.find(identity))))

    def find(self, identity: str) -> tuple[DocumentEvent, ...]:
        """The newest thousand. Blocks."""
        found = [event for series in _SERIES for event in self._events(series, identity)]
        return tuple(sorted(found, key=lambda event: event.time)[-LINES_MAX:])

    def _events(self, series: str, identity: str) -> Iterator[DocumentEvent]:
        """Files, newest first, are searched as a whole: most of them have nothing about it."""
        wanted = f'"{identity}"'.encode()
        for data in newest_contents(self._directory, series):
            if wanted not in data:
                continue
            lines = [line for line in data.split(b"\n") if wanted in line]
            for line in lines:
                try:
                    yield _event(msgspec.json.decode(line))
                except msgspec.MsgspecError:  # torn by a power cut
                    continue
            if any(_BEGIN in line for line in lines):
                return


def _event(said: dict[str, Any]) -> DocumentEvent:
    return DocumentEvent(
        time=str(said.get("time", "")),
        did=str(said.get("did", "")),
        by=str(said.get("by") or said.get("sender") or "").removeprefix("user:"),
        peer=str(said.get("peer", "")),
        place=str(said.get("destination") or said.get("source") or ""),
        outcome=str(said.get("outcome", "")),
        reason=str(said.get("reason") or said.get("why") or ""),
    )
