"""Run a folder source and record the documents that it accepts."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from drivers.folder.config import FolderSource as FolderSourceModel
from drivers.folder.source import FolderSource
from tests.support.timeouts import scaled_timeout


class Intake:
    """A fake intake that records documents and raises the scripted errors."""

    def __init__(self, *answers: Exception | None) -> None:
        self.answers = list(answers)
        self.got: list[tuple[str, bytes, bool]] = []
        self.on_disk: Callable[[], list[str]] = list
        self.seen: list[list[str]] = []

    async def accept(self, chunks, *, file_name, is_repetition_possible, may_be_several) -> None:
        assert not may_be_several
        self.got.append((file_name, b"".join(chunks), is_repetition_possible))
        self.seen.append(self.on_disk())
        if self.answers and (error := self.answers.pop(0)) is not None:
            raise error


def write(path: Path, text: str, *, at: int) -> None:
    path.write_text(text)
    os.utime(path, (at, at))


async def run_until(folder: Path, intake: Intake, true: Callable[[FolderSource], bool], **more) -> None:
    """Run a folder source until the predicate `true` holds."""
    config = {"driver": "folder", "path": str(folder), "settled": "100ms", **more}
    source = FolderSource(FolderSourceModel.model_validate(config))
    task = asyncio.create_task(source.run(intake))
    try:
        async with asyncio.timeout(scaled_timeout(10)):
            while not true(source):
                assert not task.done(), task.exception()
                await asyncio.sleep(0.001)
    finally:
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task
