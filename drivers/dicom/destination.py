"""Sends objects to an archive, one at a time, through a DICOM child process."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import secrets
import sqlite3
import tempfile
from collections.abc import Callable, Mapping
from functools import partial
from itertools import count
from pathlib import Path
from typing import Final

from drivers.dicom.child.channel import Message
from drivers.dicom.commitments import AwaitedCommitments
from drivers.dicom.committed import CommittedObjects, update
from drivers.dicom.config import DicomDestination as DicomDestinationModel
from drivers.dicom.out_of_resources import Action, OutOfResources
from drivers.dicom.process import (
    COMMITTING,
    STEP_LISTENERS,
    DicomProcess,
    Placement,
    ProcessDiedError,
    connection_settings,
)
from drivers.dicom.versions import OpenVersions, Version, read_identity
from drivers.dicom.wire.terms import is_accepted
from gateway.aio.tasks.detached_worker import DetachedWorker
from gateway.config.document_models import DestinationModel
from gateway.core.contracts.document_transport import (
    ConfirmationFollows,
    OutgoingDocument,
    WaitsForEarlierVersion,
)
from gateway.core.errors import LinkError
from gateway.core.poison import PoisonInputError

_log = logging.getLogger("gateway.documents")

IDLE_S: Final = 5.0  # idle time before the association is released
# Marks this process's temporary files. Their times cannot: all hard links to a file share them.
_RUN: Final = secrets.token_hex(8)
_NUMBERS: Final = count(1)
_TEMPORARY_SUFFIXES: Final = ("out", "clean", "even", "converted", "inflated", "decompressed")
LOST_MAX: Final = 5
OUT_OF_RESOURCES: Final = 0xA7
NO_RESOURCES: Final = 0x0213
STATUS_DESCRIPTIONS: Final = {
    0x0106: "invalid attribute value",
    0x0110: "processing failure",
    0x0111: "duplicate SOP instance",
    0x0112: "no such SOP instance",
    0x0117: "invalid object instance",
    0x0120: "missing attribute",
    0x0122: "object class not supported",
    0x0124: "not authorised",
    0xA900: "data set does not match its class",
    0xC000: "cannot understand",
}
"""Descriptions of the status codes in PS3.7, annex C, and PS3.4, B.2.3."""


class DicomDestination:
    """A `DocumentDestination` that stores objects in a DICOM archive."""

    def __init__(self, model: DestinationModel) -> None:
        assert isinstance(model, DicomDestinationModel)
        self._model: Final = model
        self._folder = Path(tempfile.gettempdir())
        self._commitments: Final = AwaitedCommitments(model.commit_within_ns / 1e9) if model.commit else None
        if model.commit:
            COMMITTING.add(self)
        if model.procedure_steps:
            STEP_LISTENERS.add(self)
        self._process: DicomProcess | None = None
        self._placement: Final = Placement(f"destination {model.title} at {model.host}")
        self._lost: tuple[object, int] = (None, 0)  # (document ID, associations lost while sending it)
        self._may_abort_everything = False  # aborts dead-lettered an object; none stored since
        self._out_of_resources: Final = OutOfResources()
        self._last_failure = ""
        self._on_progress: Callable[[], None] = lambda: None
        self._versions: Final = OpenVersions()
        self._thread: Final = DetachedWorker("documents-dicom")

    def set_state_dir(self, state: Path) -> None:
        """Set the directory for temporary files and delete stale ones. See `KeepsFiles.set_state_dir`."""
        self._folder = state / "dicom"
        for path in (stale for end in _TEMPORARY_SUFFIXES for stale in self._folder.glob(f"*.{end}")):
            if _RUN not in path.name:  # left behind by a killed gateway process
                with contextlib.suppress(OSError):
                    path.unlink()

    @property
    def reports_commitments(self) -> bool:
        """Whether modalities are answered from this archive's commitments."""
        return self._model.commit and not self._model.deidentify and not self._model.procedure_steps

    def require_commitment(self, fields: Mapping[str, str], *, after: tuple[int, int]) -> None:
        """Invalidate earlier commitments to an object. See `CommittingDestination.require_commitment`."""
        update(self._folder, lambda objects: objects.require(fields["SOPInstanceUID"], after=after))

    async def send(self, document: OutgoingDocument) -> str | None:
        """Send an object to the archive. See `DocumentDestination.send`."""
        # The UIDs only matter while an object is unresolved. Reading them costs a thread switch.
        if self._commitments is None and self._versions.is_empty and self._out_of_resources.is_empty:
            response = await self._request(document)
            if _is_success(response):
                self._record_success(document)
                return None
            return await self._send_in_order(document, response)
        return await self._send_in_order(document, None)

    async def _send_in_order(self, document: OutgoingDocument, response: Message | None) -> str | None:
        """Send an object unless it must wait for others. `response` is given if it was already sent."""
        instance, series = await self._thread.run(lambda: read_identity(document))
        try:
            if response is None:
                if self._versions.must_wait(instance, document):
                    raise _postpone_error(WaitsForEarlierVersion())
                if self._out_of_resources.should_skip(document.id, series):
                    raise _postpone_error(LinkError(self._last_failure))
                response = await self._request(document)
            rejection = self._judge(document, series, response)
        except ConfirmationFollows as later:
            version = self._versions.keep(instance, document)
            version.is_awaited = True
            later.answer = confirmation = asyncio.ensure_future(later.answer)
            confirmation.add_done_callback(partial(self._end_wait, instance, document.id, version))
            raise
        self._versions.mark_finished(instance, document.id)
        return rejection

    def _end_wait(
        self, instance: str, document_id: str, version: Version, confirmation: asyncio.Future[str | None]
    ) -> None:
        version.is_awaited = False
        if confirmation.cancelled() or confirmation.exception() is not None:
            return
        if confirmation.result() is None or self._model.refused != "hold":  # a held object is resent
            self._versions.mark_finished(instance, document_id)

    async def _request(self, document: OutgoingDocument) -> Message:
        """Make one attempt and return its result. Raises `ConfirmationFollows` if a commitment is awaited."""
        process = await self._ensure_process()
        path = await self._thread.run(lambda: self._write(document))
        transaction = self._commitments.register() if self._commitments is not None else ""
        response: Message = {}
        self._on_progress = document.on_progress
        try:
            response = await process.request(
                {
                    "path": str(path),
                    "transaction": transaction,
                    "may_be_repeated": document.may_be_repeated,
                }
            )
        except ProcessDiedError:  # the queue retries it a few times, then dead-letters it
            raise PoisonInputError("the DICOM process crashed while sending this object") from None
        finally:
            path.unlink(missing_ok=True)
            if self._commitments is not None and "asked" not in response:
                self._commitments.cancel(transaction)
        for text in response.get("responses", ()):
            document.on_response(text)
        if self._commitments is not None and "asked" in response:
            self._record_success(document)
            digest = document.original_digest or document.document.digest
            record_committed = partial(self._record_committed, response, digest, document.id)
            raise ConfirmationFollows(
                self._commitments.wait_for_report(
                    transaction, document.id, record_committed, document.on_response
                )
            )
        return response

    def _judge(self, document: OutgoingDocument, series: str, response: Message) -> str | None:
        """Turn the result of an attempt into that of `DocumentDestination.send`."""
        if _is_success(response):
            self._record_success(document)
            return None
        if "refused" in response:
            return str(response["refused"])
        if "poison" in response:
            raise PoisonInputError(str(response["poison"]))
        if "timeout" in response:
            return self._retry_or_reject(document, series, response, response["timeout"])
        if "aborted" in response and self._may_abort_everything:
            return self._retry_or_reject(document, series, response, response["aborted"])
        if reason := response.get("lost") or response.get("aborted"):
            self._lost = (document.id, self._lost[1] + 1 if self._lost[0] == document.id else 1)
            if self._lost[1] >= LOST_MAX:  # stop blocking the following objects
                self._may_abort_everything |= "aborted" in response
                return f"{LOST_MAX} times in a row: {reason}"
            raise LinkError(f"{self._model.host}: {reason}")
        if "unprepared" in response:
            raise LinkError(str(response["unprepared"]))
        if "error" in response:
            raise LinkError(f"{self._model.host}: {response['error']}")
        status = int(response["status"])
        if status >> 8 == OUT_OF_RESOURCES or status == NO_RESOURCES:
            return self._retry_or_reject(
                document, series, response, f"the archive is out of resources ({status:04X})"
            )
        description = STATUS_DESCRIPTIONS.get(min(49152, status), "failure")
        return f"the archive responded with status {status:04X}: {description}"

    def _record_success(self, document: OutgoingDocument) -> None:
        self._may_abort_everything = False
        self._out_of_resources.record_success(document.id)

    def _retry_or_reject(
        self, document: OutgoingDocument, series: str, response: Message, reason: str
    ) -> str:
        """Raise the exception that makes the queue retry an object, or return the reason to
        dead-letter it.
        """
        error = LinkError(f"{self._model.host}: {reason}")
        if response.get("is_step") or self._model.refused == "hold":  # procedure steps must stay in order
            raise error
        self._last_failure = str(error)
        action = self._out_of_resources.record_failure(document.id, series)
        if action is Action.REFUSE:
            return f"this object keeps failing while others are stored: {reason}"
        if action is Action.RETRY:
            raise error
        raise _postpone_error(error)

    def close(self) -> None:
        """Disconnect from the archive and stop the worker thread."""
        if self._commitments is not None:
            self._commitments.close()
        COMMITTING.discard(self)
        STEP_LISTENERS.discard(self)
        self._thread.close()
        if self._process is not None:
            self._process.stop("the gateway is closing the connection")

    async def _record_committed(self, response: Message, digest: str, document_id: str) -> None:
        """Record a commitment for modalities to query.

        De-identified copies are different objects and are not recorded.
        """
        if not self._model.deidentify:
            await self._thread.run(lambda: self._write_committed(response, digest, document_id))

    def _write_committed(self, response: Message, digest: str, document_id: str) -> None:
        """Write a commitment to the database.

        On failure, modalities get no confirmation and keep their objects.
        """
        try:
            with contextlib.closing(CommittedObjects(self._folder)) as committed:
                archive = f"{self._model.title} at {self._model.host}"
                committed.add(
                    response["asked"],
                    sop_class=response["sop_class"],
                    digest=digest,
                    archive=archive,
                    document_id=document_id,
                )
        except (sqlite3.Error, OSError) as error:
            _log.warning("cannot record a storage commitment", extra={"reason": str(error)})

    async def _handle(self, message: Message) -> None:
        """Handle a progress notice or a storage commitment report from the DICOM process."""
        if message.get("tell") == "progress":
            self._on_progress()
        elif self._commitments is not None:
            self._commitments.report(message)

    def _write(self, document: OutgoingDocument) -> Path:
        """Write the object to a file that the DICOM process can read in chunks, and return its path."""
        path = self._folder / f"{document.id}-{_RUN}-{next(_NUMBERS)}.out"  # others may send it too
        try:
            if not self._folder.is_dir():
                self._folder.mkdir(parents=True, exist_ok=True, mode=0o700)
            if document.file is None or not _try_hard_link(document, path):
                with path.open("xb") as file:  # an existing file could be a link to the stored object
                    file.writelines(document.chunks())
        except BaseException as error:
            with contextlib.suppress(OSError):
                path.unlink()
            if isinstance(error, OSError):
                raise LinkError(f"{self._folder}: {error.strerror}") from error
            raise
        return path

    async def _ensure_process(self) -> DicomProcess:
        process = self._process
        if process is None or process.lost.done():
            model = self._model
            settings: Message = {
                **connection_settings(model),
                "role": "send",
                # some archives report only on the same association
                "idle_s": model.timeout_ns / 1e9 if model.commit else IDLE_S,
                "commit": model.commit,
                "deidentify": model.deidentify,
                "decompress": model.decompress,
            }
            process = DicomProcess(settings, self._handle, self._placement)
            await process.start()
            self._process = process
        return process


def _is_success(response: Message) -> bool:
    """Return whether the archive has accepted the object."""
    status = response.get("status")
    return status is not None and is_accepted(status, is_storage=not response.get("is_step"))


def _postpone_error(error: LinkError) -> ConfirmationFollows:
    """Return the exception that makes the queue retry an object later and send the next ones meanwhile."""
    outcome: asyncio.Future[str | None] = asyncio.get_running_loop().create_future()
    outcome.set_exception(error)
    outcome.exception()  # avoids a warning if it is never awaited
    return ConfirmationFollows(outcome)


def _try_hard_link(document: OutgoingDocument, path: Path) -> bool:
    """Try to hard-link the stored file to `path`, which needs no free space, and return whether that worked.

    Raises `StorageError` if the file is corrupt.
    """
    assert document.file is not None
    try:
        path.hardlink_to(document.file)
    except OSError:  # not all file systems support hard links
        return False
    for _ in document.chunks():
        """Reading all chunks verifies the file against what was stored."""
    return True
