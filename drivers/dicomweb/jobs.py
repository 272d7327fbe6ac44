"""Runs jobs on stored objects in the DICOM process, which starts when needed. See `child/web_parts.py`."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncGenerator
from pathlib import Path
from typing import Final

from drivers.dicom.child.channel import Message
from drivers.dicom.process import DicomProcess, Placement
from drivers.dicomweb.scratch import Scratch
from gateway.core.contracts.document_transport import ArchivedContent

IDLE_S: Final = 60.0  # idle time before the DICOM process is released
CONCURRENT_MAX: Final = 2


class Jobs:
    """The jobs of one source or destination."""

    def __init__(self, scratch: Scratch, endpoint: str) -> None:
        """`endpoint` describes the source or destination in the log."""
        self._scratch: Final = scratch
        self._placement: Final = Placement(endpoint)
        self._process: DicomProcess | None = None
        self._starting: Final = asyncio.Lock()
        self._turns: Final = asyncio.Semaphore(CONCURRENT_MAX)
        self._idle: asyncio.TimerHandle | None = None

    @contextlib.asynccontextmanager
    async def run(self, content: ArchivedContent, job: Message) -> AsyncGenerator[tuple[Message, Path]]:
        """Yield a job's result and its file `out`. The files are deleted afterwards.

        Raises `LinkError`, `StorageError` and `OSError`.
        """
        scratch = self._scratch
        with scratch.path() as original, scratch.path() as out, scratch.path() as copy:

            def write_original() -> None:
                with original.open("wb") as file:
                    file.writelines(content.chunks())

            if content.file is None:
                await scratch.thread.run(write_original)
            paths = {"path": str(content.file or original), "out": str(out), "copy": str(copy)}
            async with self._turns:
                result = await (await self._ensure_process()).request({**job, **paths})
            yield result, out

    def close(self) -> None:
        """Release the DICOM process."""
        if self._idle is not None:
            self._idle.cancel()
        if self._process is not None:
            self._process.stop("it is no longer needed")

    async def _ensure_process(self) -> DicomProcess:
        async with self._starting:
            if self._process is None or self._process.lost.done():
                process = DicomProcess({"role": "web"}, _ignore, self._placement)
                await process.start()
                self._process = process
            self._release_later()
            return self._process

    def _release_later(self) -> None:
        def release() -> None:
            if self._process is not None and self._process.is_busy:
                self._release_later()
            else:
                self.close()

        if self._idle is not None:
            self._idle.cancel()
        self._idle = asyncio.get_running_loop().call_later(IDLE_S, release)


async def _ignore(_message: Message) -> None:
    """Do nothing: in this role, the process sends only responses."""
