"""Puts documents into a folder, as whole files: under a hidden name first, then renamed."""

from __future__ import annotations

import asyncio
import contextlib
import os
from pathlib import Path
from typing import Final

from drivers.folder.config import FolderDestination as FolderDestinationModel
from gateway.aio.patient_thread import PatientThread
from gateway.config.document_models import DestinationModel
from gateway.core.document_transport import OutgoingDocument
from gateway.core.errors import LinkError
from gateway.disk.durable import replacing

ANSWER_S: Final = 300.0  # for a large document on a slow share
NAME_BYTES_MAX: Final = 255  # of a file, on any usual file system


class FolderDestination:
    """Implements `DocumentDestination`. A document that is sent again gets the same name."""

    def __init__(self, model: DestinationModel) -> None:
        assert isinstance(model, FolderDestinationModel)
        self._path: Final = Path(model.path)
        self._suffix: Final = model.suffix
        self._thread: Final = PatientThread("documents-folder")  # the folder may be on a server that hangs

    async def send(self, document: OutgoingDocument) -> str | None:
        """As `DocumentDestination.send`."""
        if self._thread.waiting:
            raise LinkError(f"{self._path}: does not answer")
        try:
            async with asyncio.timeout(ANSWER_S):
                await self._thread.run(lambda: self._write(document))
        except TimeoutError:
            raise LinkError(f"{self._path}: does not answer") from None
        except OSError as error:  # without the name of the file, which may be a patient's
            raise LinkError(f"{self._path}: {error.strerror or type(error).__name__}") from error
        return None

    def close(self) -> None:
        """As `DocumentDestination.close`: a file that is being written appears whole, or not."""
        self._thread.close()

    def _write(self, document: OutgoingDocument) -> None:
        partial = self._path / f".{document.id}.part"
        with replacing(self._path / self._name(document), partial.open("wb")) as file:
            with contextlib.suppress(OSError):  # some servers decide that themselves
                os.fchmod(file.fileno(), self._path.stat().st_mode & 0o666)
            for chunk in document.chunks():
                file.write(chunk)

    def _name(self, document: OutgoingDocument) -> str:
        """`ADT_0001-1766512345-41.hl7`: unique, and the same each time this document is sent."""
        came_as = Path(document.file_name)
        suffix = self._suffix or came_as.suffix or f".{document.document.type}"
        end = f"-{document.id}{suffix}"
        start = (came_as.stem or document.document.type).encode()[: NAME_BYTES_MAX - len(end.encode())]
        return start.decode(errors="ignore") + end
