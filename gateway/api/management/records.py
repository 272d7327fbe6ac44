"""What was logged, and who did what: for people who look into something."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Annotated, Any, Final, Literal
from zoneinfo import ZoneInfo

import msgspec

from gateway.aio.threads import Worker
from gateway.api.request import Answer, Request, answer
from gateway.api.route import Route
from gateway.core.figures import zoned_time
from gateway.core.role import Role
from gateway.disk.audit.reading import newest_lines, series_files
from gateway.pipeline.plan.spreadsheet import csv_table
from gateway.pipeline.status.recent_logs import LogLine, RecentLogs

_LEVELS: Final = ("debug", "info", "warning", "error", "critical")
_LEFT_OUT: Final = frozenset({"bridges", "alarm-history", "traffic"})  # nobody did these


class LogQuery(msgspec.Struct, frozen=True, kw_only=True):
    """Which lines."""

    level: Literal["debug", "info", "warning", "error", "critical"] = "info"  # and those above it
    find: str = ""  # words that are in the line
    after: int = 0  # number of the newest line that is known already


class LogLines(msgspec.Struct, frozen=True, kw_only=True):
    """Newest first, of the last thousand."""

    lines: list[LogLine]


class AuditQuery(msgspec.Struct, frozen=True, kw_only=True):
    """Which lines of the audit."""

    find: str = ""  # words that are in a line: a person, a tag, a text
    limit: Annotated[int, msgspec.Meta(ge=1, le=10_000)] = 200


class AuditEntry(msgspec.Struct, frozen=True, kw_only=True):
    """One line of the audit."""

    time: str
    series: str  # commands, refused, interventions, alarms, users …
    by: str
    did: str
    about: str  # the tag, alarm or user
    value: str = ""
    why: str = ""


class AuditEntries(msgspec.Struct, frozen=True, kw_only=True):
    """Newest first."""

    deeds: list[AuditEntry]


class Records:
    """`/logs` and `/audit`."""

    def __init__(self, logs: RecentLogs, state: Path, worker: Worker, *, zone: Callable[[], str]) -> None:
        """`worker`: the thread that reads files. `zone`: of times in spreadsheets."""
        self._zone: Final = zone
        self._logs: Final = logs
        self._directory: Final = state / "audit"
        self._worker: Final = worker

    def routes(self) -> tuple[Route, ...]:
        """Of both."""
        return (
            Route(
                method="GET",
                path="/logs",
                role=Role.ENGINEER,
                handle=self._log,
                summary="The newest log lines.",
                query=LogQuery,
                gives=LogLines,
            ),
            Route(
                method="GET",
                path="/audit",
                role=Role.ENGINEER,
                handle=self._audit,
                summary="Who did what to tags, alarms and users.",
                query=AuditQuery,
                gives=AuditEntries,
            ),
            Route(
                method="GET",
                path="/audit.csv",
                role=Role.ENGINEER,
                handle=self._table,
                summary="The same for spreadsheets.",
                query=AuditQuery,
            ),
        )

    async def _log(self, request: Request) -> Answer:
        query = request.fields(LogQuery)
        levels, wanted = _LEVELS[_LEVELS.index(query.level) :], query.find.lower().split()
        lines = [
            line
            for line in self._logs.after(query.after)
            if line.level in levels and all(word in f"{line.part} {line.text}".lower() for word in wanted)
        ]
        return answer(LogLines(lines=lines))

    async def _audit(self, request: Request) -> Answer:
        query = request.fields(AuditQuery)
        return answer(AuditEntries(deeds=await self._worker.run(lambda: self.find(query.find, query.limit))))

    async def _table(self, request: Request) -> Answer:
        query = request.fields(AuditQuery)
        deeds = await self._worker.run(lambda: self.find(query.find, query.limit))
        heads = [field.name for field in msgspec.structs.fields(AuditEntry)]
        zone = ZoneInfo(self._zone())
        rows = [[_local(entry.time, zone), *(getattr(entry, head) for head in heads[1:])] for entry in deeds]
        table = csv_table(heads, rows)
        named = (("Content-Disposition", 'attachment; filename="audit.csv"'),)
        return Answer(200, table, "text/csv; charset=utf-8", named)

    def find(self, text: str, limit: int) -> list[AuditEntry]:
        """Newest first. Blocks."""
        wanted = text.lower().split()
        found: list[AuditEntry] = []
        for series in self._series():
            count = 0
            for entry in self._entries(series):
                line = (
                    f"{entry.series} {entry.by} {entry.did} {entry.about} {entry.value} {entry.why}".lower()
                )
                if all(word in line for word in wanted):
                    found.append(entry)
                    count += 1
                    if count == limit:
                        break
        found.sort(key=lambda entry: entry.time, reverse=True)
        return found[:limit]

    def _series(self) -> list[str]:
        try:
            return sorted(series_files(self._directory).keys() - _LEFT_OUT)
        except FileNotFoundError:
            return []

    def _entries(self, series: str) -> Iterator[AuditEntry]:
        for line in newest_lines(self._directory, series):
            try:
                yield _entry(series, msgspec.json.decode(line))
            except msgspec.MsgspecError:  # torn by a power cut; the gateway says so at its start
                continue


def _local(time: str, zone: ZoneInfo) -> str:
    """In that zone, with its offset."""
    try:
        return zoned_time(time, zone)
    except ValueError:  # a line that was written by hand
        return time


def _entry(series: str, said: dict[str, Any]) -> AuditEntry:
    """Each series has words of its own."""
    did, outcome = said.get("did"), said.get("outcome", "")
    if not did:
        did = outcome
    elif outcome in {"asked", "failed"}:
        did = f"{did} ({outcome})"
    documents = " ".join(
        [said.get("destination", ""), *said.get("ids", ())[:5], *said.get("places", ())]
    ).strip()
    step = f"{said['step']} " if said.get("step") else ""
    value, peer = said.get("value"), said.get("peer")
    return AuditEntry(
        time=str(said.get("time", "")),
        series=series,
        by=str(said.get("by") or said.get("issuer", "")).removeprefix("user:")
        + (f" from {peer}" if peer else ""),
        did=f"{step}{did}",
        about=str(
            said.get("tag") or said.get("target") or said.get("alarm") or said.get("whom") or documents
        ),
        value="" if value is None else str(value),
        why=str(said.get("why") or said.get("reason") or said.get("comment") or said.get("why_not") or ""),
    )
