"""Routes for searching the recent log lines and the audit log."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Annotated, Any, Final, Literal
from zoneinfo import ZoneInfo

import msgspec

from gateway.aio.tasks.threads import Worker
from gateway.api.request import Request, Response, json_response
from gateway.api.route import Route
from gateway.core.formatting import zoned_time
from gateway.core.role import Role
from gateway.disk.audit.reading import newest_lines, series_files
from gateway.pipeline.plan.tables.spreadsheet import csv_table
from gateway.pipeline.status.recent_logs import LogLine, RecentLogs

_LEVELS: Final = ("debug", "info", "warning", "error", "critical")
# audit series that do not record user actions
_DISCARDS: Final = ("delete", "dismiss", "forget")  # these have an entry for each document
_EXCLUDED_SERIES: Final = frozenset({"bridges", "alarm-history", "traffic"})


class LogQuery(msgspec.Struct, frozen=True, kw_only=True):
    """A filter for log lines."""

    level: Literal["debug", "info", "warning", "error", "critical"] = "info"  # minimum level
    find: str = ""  # words that the line must contain
    after: int = 0  # return only lines with a higher number


class LogLines(msgspec.Struct, frozen=True, kw_only=True):
    """The matching lines among the last thousand, newest first."""

    lines: list[LogLine]


class AuditQuery(msgspec.Struct, frozen=True, kw_only=True):
    """A filter for audit entries."""

    find: str = ""  # words that an entry must contain, such as a user or a tag
    limit: Annotated[int, msgspec.Meta(ge=1, le=10_000)] = 200


class AuditEntry(msgspec.Struct, frozen=True, kw_only=True):
    """One entry of the audit log."""

    time: str
    series: str  # commands, refused, interventions, alarms, users …
    by: str
    did: str
    about: str  # the tag, alarm or user
    value: str = ""
    why: str = ""


class AuditEntries(msgspec.Struct, frozen=True, kw_only=True):
    """The matching audit entries, newest first."""

    deeds: list[AuditEntry]


class Records:
    """The routes `/logs` and `/audit`."""

    def __init__(self, logs: RecentLogs, state: Path, worker: Worker, *, zone: Callable[[], str]) -> None:
        """`worker` reads the files. `zone` returns the time zone for times in CSV exports."""
        self._zone: Final = zone
        self._logs: Final = logs
        self._directory: Final = state / "audit"
        self._worker: Final = worker

    def routes(self) -> tuple[Route, ...]:
        """Return the log and audit routes."""
        return (
            Route(
                method="GET",
                path="/logs",
                role=Role.ENGINEER,
                handle=self._log,
                summary="Get the newest log lines.",
                query=LogQuery,
                gives=LogLines,
            ),
            Route(
                method="GET",
                path="/audit",
                role=Role.ENGINEER,
                handle=self._audit,
                summary="Search the audit log of actions on tags, alarms and users.",
                query=AuditQuery,
                gives=AuditEntries,
            ),
            Route(
                method="GET",
                path="/audit.csv",
                role=Role.ENGINEER,
                handle=self._table,
                summary="Export the audit log as CSV.",
                query=AuditQuery,
            ),
        )

    async def _log(self, request: Request) -> Response:
        query = request.fields(LogQuery)
        levels, terms = _LEVELS[_LEVELS.index(query.level) :], query.find.lower().split()
        lines = [
            line
            for line in self._logs.after(query.after)
            if line.level in levels and all(term in f"{line.part} {line.text}".lower() for term in terms)
        ]
        return json_response(LogLines(lines=lines))

    async def _audit(self, request: Request) -> Response:
        query = request.fields(AuditQuery)
        return json_response(
            AuditEntries(deeds=await self._worker.run(lambda: self.find(query.find, query.limit)))
        )

    async def _table(self, request: Request) -> Response:
        query = request.fields(AuditQuery)
        entries = await self._worker.run(lambda: self.find(query.find, query.limit))
        heads = [field.name for field in msgspec.structs.fields(AuditEntry)]
        zone = ZoneInfo(self._zone())
        rows = [
            [_local(entry.time, zone), *(getattr(entry, head) for head in heads[1:])] for entry in entries
        ]
        table = csv_table(heads, rows)
        named = (("Content-Disposition", 'attachment; filename="audit.csv"'),)
        return Response(200, table, "text/csv; charset=utf-8", named)

    def find(self, text: str, limit: int) -> list[AuditEntry]:
        """Return the audit entries that contain all words of `text`, newest first. Blocks."""
        terms = text.lower().split()
        matches: list[AuditEntry] = []
        for series in self._series():
            count = 0
            for entry in self._entries(series):
                line = (
                    f"{entry.series} {entry.by} {entry.did} {entry.about} {entry.value} {entry.why}".lower()
                )
                if all(term in line for term in terms):
                    matches.append(entry)
                    count += 1
                    if count == limit:
                        break
        matches.sort(key=lambda entry: entry.time, reverse=True)
        return matches[:limit]

    def _series(self) -> list[str]:
        try:
            return sorted(series_files(self._directory).keys() - _EXCLUDED_SERIES)
        except FileNotFoundError:
            return []

    def _entries(self, series: str) -> Iterator[AuditEntry]:
        for line in newest_lines(self._directory, series):
            try:
                record = msgspec.json.decode(line)
            except msgspec.MsgspecError:  # torn by a power cut; the gateway reports that at startup
                continue
            if record.get("did") in _DISCARDS and record.get("outcome") == "done" and record.get("ids"):
                yield from (_entry(series, {**record, "ids": [id_]}) for id_ in reversed(record["ids"]))
            else:
                yield _entry(series, record)


def _local(time: str, zone: ZoneInfo) -> str:
    """Format a timestamp in the given zone, with its UTC offset."""
    try:
        return zoned_time(time, zone)
    except ValueError:  # the line was edited by hand
        return time


def _entry(series: str, record: dict[str, Any]) -> AuditEntry:
    """Convert a raw audit record to an `AuditEntry`. Each series uses its own field names."""
    action, outcome = record.get("did"), record.get("outcome", "")
    if not action:
        action = outcome
    elif outcome in {"asked", "failed"}:
        action = f"{action} ({outcome})"
    documents = " ".join(
        [record.get("destination", ""), *record.get("ids", ())[:5], *record.get("places", ())]
    ).strip()
    step = f"{record['step']} " if record.get("step") else ""
    value, peer = record.get("value"), record.get("peer")
    return AuditEntry(
        time=str(record.get("time", "")),
        series=series,
        by=str(record.get("by") or record.get("issuer", "")).removeprefix("user:")
        + (f" from {peer}" if peer else ""),
        did=f"{step}{action}",
        about=str(
            record.get("tag")
            or record.get("target")
            or record.get("alarm")
            or record.get("whom")
            or documents
            or " ".join([record.get("uplink", ""), *record.get("topics", ())[:5]])
        ),
        value="" if value is None else str(value),
        why=str(
            record.get("why") or record.get("reason") or record.get("comment") or record.get("why_not") or ""
        ),
    )
