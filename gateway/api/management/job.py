"""A job: a process that outlasts a request, and its status as shown to users."""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from pathlib import Path
from typing import Final, Literal

import msgspec

from gateway.core.role import Role

LINES_MAX: Final = 200
DRAFT: Final = "draft"


class BackupContents(msgspec.Struct, frozen=True, kw_only=True):
    """The contents of a backup that has been read completely and verified."""

    gateway: str
    version: str
    created_ms: int
    files: int
    size: int
    missing: tuple[str, ...]  # secrets that the backup does not contain
    lacks_documents: bool
    warnings: tuple[str, ...] = ()  # about access that a restore would re-enable, and missing fleet data
    kept: tuple[str, ...] = ()  # this gateway's operating data that a full restore leaves as it is
    set_aside: tuple[str, ...] = ()  # what a full restore replaces
    is_from_another_machine: bool = False  # or from this one before a factory reset


class JobView(msgspec.Struct, frozen=True, kw_only=True):
    """The status of one job."""

    id: str
    what: str  # backup, check (of an uploaded backup), restore, scan, import
    about: str  # the link or file that the job concerns
    by: str
    state: Literal["running", "done", "failed", "cancelled"]
    begun_ms: int
    ended_ms: int | None
    lines: tuple[str, ...]  # the job's output
    result: str  # name of the file to download; empty if there is none
    size: int  # size of the result so far
    has_draft: bool  # the job produced a draft for the configuration
    backup: BackupContents | None  # contents of the backup that the job has read


class EndedJob(msgspec.Struct, frozen=True, kw_only=True):
    """The stored result of a job that continued across a restart of the gateway."""

    id: str
    what: str
    about: str
    by: str
    state: Literal["done", "failed"]
    begun_ms: int
    ended_ms: int
    lines: tuple[str, ...]


class Job:
    """A background job that runs as a child process."""

    def __init__(
        self, kind: str, by: str, *, about: str, role: Role, begun_ms: int, result: Path | None, folder: Path
    ) -> None:
        self.id: Final = folder.name
        self.kind: Final = kind
        self.by: Final = by
        self.about: Final = about
        self.role: Final = role  # minimum role that may stop the job
        self.begun_ms: Final = begun_ms
        self.ended_ms: int | None = None
        self.result: Final = result
        self.folder: Final = folder  # working folder, which is deleted with the job
        self.lines: Final[deque[str]] = deque(maxlen=LINES_MAX)
        self.state: Literal["running", "done", "failed", "cancelled"] = "running"
        self.process: asyncio.subprocess.Process | None = None
        self.backup: BackupContents | None = None
        self.is_final = False  # the job can no longer be stopped; the gateway's next start completes it

    @property
    def draft(self) -> Path:
        """The directory in which the job writes a draft configuration."""
        return self.folder / DRAFT

    def view(self) -> JobView:
        """Return the job's status for the API."""
        result = self.result
        has_result = result is not None and self.state == "done" and result.exists()
        return JobView(
            id=self.id,
            what=self.kind,
            about=self.about,
            by=self.by,
            state=self.state,
            begun_ms=self.begun_ms,
            ended_ms=self.ended_ms,
            lines=tuple(self.lines),
            result=result.name if has_result and result is not None else "",
            size=0 if result is None else _size(result),
            has_draft=self.state == "done" and self.draft.is_dir(),
            backup=self.backup,
        )


def _size(path: Path) -> int:
    for candidate in (path, path.with_name(f"{path.name}.partial")):
        with contextlib.suppress(OSError):
            return candidate.stat().st_size
    return 0
