"""Temporary files, with which objects and responses of any size need constant memory."""

from __future__ import annotations

import contextlib
import secrets
import shutil
from collections.abc import AsyncGenerator, Iterable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from gateway.aio.tasks.detached_worker import DetachedWorker

CHUNK_BYTES: Final = 1 << 18
_RUN: Final = secrets.token_hex(8)  # distinguishes the files of this process from those of a killed one


class Scratch:
    """The folder for temporary files, and the thread that reads and writes files."""

    def __init__(self, state: Path, thread: DetachedWorker) -> None:
        self.thread: Final = thread
        self.state: Final = state
        self.folder: Final = state / "dicomweb" / "temporary" / _RUN

    def prepare(self) -> None:
        """Create the folder, and delete those of earlier processes. Blocks. Raises `OSError`."""
        for folder in (*reversed(self.folder.parents[:2]), self.folder):
            folder.mkdir(parents=True, exist_ok=True, mode=0o700)
        for other in self.folder.parent.iterdir():
            if other != self.folder:
                shutil.rmtree(other, ignore_errors=True)

    @contextlib.contextmanager
    def path(self) -> Iterator[Path]:
        """Yield an unused name, and delete its file at the end."""
        path = self.folder / secrets.token_hex(12)
        try:
            yield path
        finally:
            with contextlib.suppress(OSError):  # otherwise the next start removes it
                path.unlink()

    async def read(self, chunks: Iterable[bytes]) -> AsyncGenerator[bytes]:
        """Iterate over blocking `chunks` on the thread."""
        remaining = iter(chunks)
        while (chunk := await self.thread.run(partial(next, remaining, None))) is not None:
            yield chunk


def file_chunks(path: Path, spans: Iterable[Sequence[int]] | None = None) -> Iterator[bytes]:
    """Yield a whole file, or the ranges with these offsets and lengths. Blocks. Raises `OSError`."""
    with path.open("rb") as file:
        for offset, length in [(0, path.stat().st_size)] if spans is None else spans:
            file.seek(offset)
            for start in range(0, length, CHUNK_BYTES):
                yield file.read(min(CHUNK_BYTES, length - start))
