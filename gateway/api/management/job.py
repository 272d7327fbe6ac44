"""One job: a process that takes longer than a request, and what people are told of it."""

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
    """What is in a backup, after all of it was read and found sound."""

    gateway: str
    version: str
    created_ms: int
    files: int
    size: int
    missing: tuple[str, ...]  # secrets that are not in it
    lacks_documents: bool
    warnings: tuple[
        str, ...
    ] = ()  # about access that a restore would give back, and a fleet that is not in it


class JobView(msgspec.Struct, frozen=True, kw_only=True):
    """One job."""

    id: str
    what: str  # backup, check (of an uploaded one), restore, scan, import
    about: str  # of which link, which file
    by: str
    state: Literal["running", "done", "failed", "cancelled"]
    begun_ms: int
    ended_ms: int | None
    lines: tuple[str, ...]  # what it said
    result: str  # name of the file to load; empty: none
    size: int  # of it so far
    has_draft: bool  # it found something for the configuration
    backup: BackupContents | None  # what is in the one that it has read


class EndedJob(msgspec.Struct, frozen=True, kw_only=True):
    """One that went on while the gateway began again."""

    id: str
    what: str
    about: str
    by: str
    state: Literal["done", "failed"]
    begun_ms: int
    ended_ms: int
    lines: tuple[str, ...]


class Job:
    """A process."""

    def __init__(
        self, what: str, by: str, *, about: str, role: Role, begun_ms: int, result: Path | None, folder: Path
    ) -> None:
        self.id: Final = folder.name
        self.what: Final = what
        self.by: Final = by
        self.about: Final = about
        self.role: Final = role  # who may stop it
        self.begun_ms: Final = begun_ms
        self.ended_ms: int | None = None
        self.result: Final = result
        self.folder: Final = folder  # for what it reads and writes; it goes with the job
        self.lines: Final[deque[str]] = deque(maxlen=LINES_MAX)
        self.state: Literal["running", "done", "failed", "cancelled"] = "running"
        self.process: asyncio.subprocess.Process | None = None
        self.backup: BackupContents | None = None
        self.is_final = False  # nobody can stop it any more; the next start of the gateway ends it

    @property
    def draft(self) -> Path:
        """Directory of a configuration that it writes."""
        return self.folder / DRAFT

    def view(self) -> JobView:
        """For people."""
        result = self.result
        is_there = result is not None and self.state == "done" and result.exists()
        return JobView(
            id=self.id,
            what=self.what,
            about=self.about,
            by=self.by,
            state=self.state,
            begun_ms=self.begun_ms,
            ended_ms=self.ended_ms,
            lines=tuple(self.lines),
            result=result.name if is_there and result is not None else "",
            size=0 if result is None else _size(result),
            has_draft=self.state == "done" and self.draft.is_dir(),
            backup=self.backup,
        )


def _size(path: Path) -> int:
    for one in (path, path.with_name(f"{path.name}.partial")):
        with contextlib.suppress(OSError):
            return one.stat().st_size
    return 0
