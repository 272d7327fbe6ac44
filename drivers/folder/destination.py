"""Writes documents to a folder atomically: each file is written under a hidden name and then renamed."""

from __future__ import annotations

import asyncio
import contextlib
import os
from pathlib import Path
from typing import Final

from drivers.folder.config import FolderDestination as FolderDestinationModel
from gateway.aio.tasks.detached_worker import DetachedWorker
from gateway.config.document_models import DestinationModel
from gateway.core.contracts.document_transport import OutgoingDocument
from gateway.core.errors import LinkError
from gateway.disk.durable import replacing

WRITE_TIMEOUT_S: Final = 300.0  # long enough for a large document on a slow share
NAME_BYTES_MAX: Final = 255  # maximum length of a file name on common file systems


class FolderDestination:
    """Destination that writes files.

    Implements `DocumentDestination`. A resent document gets the same file name.
    """

    def __init__(self, model: DestinationModel) -> None:
        assert isinstance(model, FolderDestinationModel)
        self._path: Final = Path(model.path)
        self._suffix: Final = model.suffix
        self._thread: Final = DetachedWorker("documents-folder")  # the folder may be on a server that hangs

    async def send(self, document: OutgoingDocument) -> str | None:
        """Write a document as a file. See `DocumentDestination.send`."""
        if self._thread.waiting:
            raise LinkError(f"{self._path}: not responding")
        try:
            async with asyncio.timeout(WRITE_TIMEOUT_S):
                await self._thread.run(lambda: self._write(document))
        except TimeoutError:
            raise LinkError(f"{self._path}: not responding") from None
        except OSError as error:  # omit the file name, which may be patient data
            raise LinkError(f"{self._path}: {error.strerror or type(error).__name__}") from error
        return None

    def close(self) -> None:
        """Stop the worker thread. A file that is being written appears either complete or not at all."""
        self._thread.close()

    def _write(self, document: OutgoingDocument) -> None:
        partial = self._path / f".{document.id}.part"
        with replacing(self._path / self._name(document), partial.open("wb")) as file:
            with contextlib.suppress(OSError):  # some file servers set the mode themselves
                os.fchmod(file.fileno(), self._path.stat().st_mode & 0o666)
            for chunk in document.chunks():
                file.write(chunk)

    def _name(self, document: OutgoingDocument) -> str:
        """Return a file name such as `ADT_0001-1766512345-41.hl7`, which is unique and stable for this
        document.
        """
        original = Path(document.file_name)
        suffix = self._suffix or original.suffix or f".{document.document.type}"
        end = f"-{document.id}{suffix}"
        start = (original.stem or document.document.type).encode()[: NAME_BYTES_MAX - len(end.encode())]
        return start.decode(errors="ignore") + end
