"""`GET /changes`: who wrote to a tag, substituted its value or let go of it, from the audit files."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Annotated, Any, Final

import msgspec

from gateway.aio.threads import Worker
from gateway.api.request import Answer, Request, answer
from gateway.api.route import Route
from gateway.core.role import Role
from gateway.disk.audit.reading import newest_lines
from gateway.pipeline.commands.audit import AuditLine, InterventionLine


class ChangesQuery(msgspec.Struct, frozen=True, kw_only=True):
    """Of one tag, or of all."""

    tag: str = ""  # device/tag
    limit: Annotated[int, msgspec.Meta(ge=1, le=1000)] = 20


class TagChange(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One thing that somebody did to a tag."""

    time: str
    by: str  # a person's name; `uplink:cloud`, `http:hmi` … for programs
    tag: str
    did: str  # wrote, substituted, out-of-service, inhibited, released from …
    value: Any = None
    outcome: str = ""  # of a command
    reason: str = ""
    until: str = ""


class TagChanges(msgspec.Struct, frozen=True, kw_only=True):
    """Newest first."""

    changes: list[TagChange]


class ChangeLog:
    """Reads what the audit has written."""

    def __init__(self, state: Path, worker: Worker) -> None:
        """`state`: of the gateway. `worker`: the thread that reads."""
        self._directory: Final = state / "audit"
        self._worker: Final = worker

    def routes(self) -> tuple[Route, ...]:
        """Of changes."""
        return (
            Route(
                method="GET",
                path="/changes",
                role=Role.VIEWER,
                handle=self._list,
                summary="Who wrote to tags, substituted or blocked them. Newest first.",
                query=ChangesQuery,
                gives=TagChanges,
            ),
        )

    async def _list(self, request: Request) -> Answer:
        query = request.fields(ChangesQuery)
        return answer(await self._worker.run(lambda: self.find(query.tag, query.limit)))

    def find(self, tag: str, limit: int) -> TagChanges:
        """Blocks."""
        found = [*self._commands(tag, limit), *self._interventions(tag, limit)]
        found.sort(key=lambda change: change.time, reverse=True)
        return TagChanges(changes=found[:limit])

    def _commands(self, tag: str, limit: int) -> Iterator[TagChange]:
        seen: set[tuple[str, str]] = set()  # the newest line of a command says what became of it
        for line in self._lines("commands", f'"target":{_quoted(tag)}' if tag else "", AuditLine):
            if line.step or (line.issuer, line.id) in seen:
                continue
            seen.add((line.issuer, line.id))
            yield TagChange(
                time=line.time,
                by=line.issuer.removeprefix("user:"),
                tag=line.target,
                did="wrote",
                value=line.value,
                outcome=line.outcome.value,
                reason=line.reason,
            )
            if len(seen) == limit:
                return

    def _interventions(self, tag: str, limit: int) -> Iterator[TagChange]:
        lines = self._lines("interventions", f'"tag":{_quoted(tag)}' if tag else "", InterventionLine)
        for line, _ in zip(lines, range(limit), strict=False):
            yield TagChange(
                time=line.time,
                by=line.by,
                tag=line.tag,
                did=line.did,
                value=line.value,
                reason=line.why,
                until=line.until or "",
            )

    def _lines(self, series: str, having: str, kind: Callable[..., Any]) -> Iterator[Any]:
        """Newest first."""
        for text in newest_lines(self._directory, series):
            if having.encode() in text:
                try:
                    yield msgspec.json.decode(text, type=kind)
                except msgspec.MsgspecError:  # `gateway` says so when it starts
                    continue


def _quoted(text: str) -> str:
    return msgspec.json.encode(text).decode()
