"""The replays that must be finished, because stopping halfway leaves a receiver with earlier versions."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Final, Literal

import msgspec

from gateway.core.tasks import RunInThread
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import FileSystem
from gateway.disk.record import Position


class UnfinishedReplay(msgspec.Struct, frozen=True, kw_only=True):
    """The documents that a destination must get again, because earlier versions may have followed them."""

    destination: str
    ids: tuple[Position, ...]
    ignores_routes: bool


class _Saved(msgspec.Struct, frozen=True, kw_only=True):
    version: Literal[1] = 1
    replays: tuple[UnfinishedReplay, ...] = ()


class UnfinishedReplays:
    """A durable list. A replay is added before its first record, and removed after its last commit."""

    def __init__(self, path: Path, filesystem: FileSystem) -> None:
        self.replays: Final[list[UnfinishedReplay]] = []
        self.errors: Final[dict[UnfinishedReplay, str]] = {}  # why the last attempt to finish one failed
        self._file: Final = AtomicFile(filesystem, path)

    def load(self) -> None:
        """Read the list. Blocks. Raises `StorageError`."""
        self.replays[:] = self._file.read_json(_Saved, default=_Saved()).replays

    async def add(self, replay: UnfinishedReplay, run: RunInThread) -> None:
        """Add a replay, and wait until it is on disk. Raises `StorageError`."""
        self.replays.append(replay)
        await self._save(run)

    async def remove(self, replay: UnfinishedReplay, run: RunInThread) -> None:
        """Remove a replay. Raises `StorageError`, in which case a restart finishes it again."""
        if replay in self.replays:
            self.replays.remove(replay)
            self.errors.pop(replay, None)
            await self._save(run)

    def warnings(self) -> Iterator[str]:
        """Yield the warnings for the gateway's status."""
        for replay, error in self.errors.items():
            yield f"{replay.destination} may have earlier versions from an interrupted replay: {error}"

    async def _save(self, run: RunInThread) -> None:
        await run(partial(self._file.write, msgspec.json.encode(_Saved(replays=tuple(self.replays)))))
