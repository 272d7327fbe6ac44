"""`GET /changes`: who wrote to a tag, substituted its value or released it, read from the audit logs."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Annotated, Any, Final

import msgspec

from gateway.aio.tasks.threads import Worker
from gateway.api.request import Request, Response, json_response
from gateway.api.route import Route
from gateway.core.role import Role
from gateway.disk.audit.reading import newest_lines
from gateway.pipeline.commands.audit import AuditRecord, InterventionRecord


class ChangesQuery(msgspec.Struct, frozen=True, kw_only=True):
    """Query parameters that select the changes of one tag or of all tags."""

    tag: str = ""  # device/tag; empty for all tags
    limit: Annotated[int, msgspec.Meta(ge=1, le=1000)] = 20


class TagChange(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A write to a tag, or a manual intervention on it."""

    time: str
    by: str  # user name, or `uplink:cloud`, `http:hmi` … for programs
    tag: str
    did: str  # the action: wrote, substituted, out-of-service, inhibited, released from …
    value: Any = None
    operation: str = ""  # raise, lower or a pulse; empty if the value was set
    outcome: str = ""  # result of the command, for writes
    reason: str = ""
    until: str = ""


class TagChanges(msgspec.Struct, frozen=True, kw_only=True):
    """A list of tag changes, newest first."""

    changes: list[TagChange]


class ChangeLog:
    """Reads tag changes from the audit logs."""

    def __init__(self, state: Path, worker: Worker) -> None:
        """`state` is the gateway's state directory. `worker` is the thread that reads the files."""
        self._directory: Final = state / "audit"
        self._worker: Final = worker

    def routes(self) -> tuple[Route, ...]:
        """Return the `/changes` route."""
        return (
            Route(
                method="GET",
                path="/changes",
                role=Role.VIEWER,
                handle=self._list,
                summary="List who wrote to, substituted or blocked tags, newest first.",
                query=ChangesQuery,
                gives=TagChanges,
            ),
        )

    async def _list(self, request: Request) -> Response:
        query = request.fields(ChangesQuery)
        return json_response(await self._worker.run(lambda: self.find(query.tag, query.limit)))

    def find(self, tag: str, limit: int) -> TagChanges:
        """Return the newest `limit` changes of `tag`, or of all tags if it is empty. Blocks."""
        changes = [*self._commands(tag, limit), *self._interventions(tag, limit)]
        changes.sort(key=lambda change: change.time, reverse=True)
        return TagChanges(changes=changes[:limit])

    def _commands(self, tag: str, limit: int) -> Iterator[TagChange]:
        seen: set[tuple[str, str]] = set()  # the newest record of a command has its outcome
        for line in self._lines("commands", f'"target":{_quote(tag)}' if tag else "", AuditRecord):
            if line.step or line.values or (line.issuer, line.id) in seen:
                continue
            seen.add((line.issuer, line.id))
            yield TagChange(
                time=line.time,
                by=line.issuer.removeprefix("user:"),
                tag=line.target,
                did="wrote",
                value=line.value,
                operation=line.operation,
                outcome=line.outcome.value,
                reason=line.reason,
            )
            if len(seen) == limit:
                return

    def _interventions(self, tag: str, limit: int) -> Iterator[TagChange]:
        lines = self._lines("interventions", f'"tag":{_quote(tag)}' if tag else "", InterventionRecord)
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

    def _lines(self, series: str, substring: str, kind: Callable[..., Any]) -> Iterator[Any]:
        """Yield the records of an audit log that contain the text `substring`, newest first."""
        for text in newest_lines(self._directory, series):
            if substring.encode() in text:
                try:
                    yield msgspec.json.decode(text, type=kind)
                except msgspec.MsgspecError:  # `gateway` reports damaged records at startup
                    continue


def _quote(text: str) -> str:
    return msgspec.json.encode(text).decode()
