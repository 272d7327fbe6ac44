"""Serves the associations whose sockets the gateway passes in, and hands received objects to the gateway."""

from __future__ import annotations

import contextlib
import socket
import ssl
import threading
from functools import partial
from pathlib import Path
from typing import Any, Final
from uuid import uuid4

from pydicom.dataset import Dataset
from pynetdicom import evt

from drivers.dicom.child.archive import FIND, Archive, ArchiveAE
from drivers.dicom.child.associating import tls_files
from drivers.dicom.child.callers import CallerAssociation, IdleAssociations, caller_of
from drivers.dicom.child.channel import Channel, Message
from drivers.dicom.child.commitment_reports import CommitmentReports
from drivers.dicom.child.commitments import read_report
from drivers.dicom.child.performed import PerformedSteps
from drivers.dicom.child.steps import write_step
from drivers.dicom.child.worklist import WorklistSearch
from drivers.dicom.rights import Rights
from drivers.dicom.wire.dataset import read_stream
from drivers.dicom.wire.terms import (
    COMMITMENT,
    DOES_NOT_MATCH_CLASS,
    NOT_AUTHORISED,
    OUT_OF_RESOURCES,
    SUCCESS,
    VERIFICATION,
    WORKLIST,
)
from drivers.dicom.worklist.store import Worklist
from gateway.aio.tls import server_context
from gateway.core.documents.document_envelope import CALLED_AE, CALLING_AE
from gateway.core.errors import StorageError

CHUNK_BYTES: Final = 64 << 10  # the SOP class and instance UIDs are near the start
SOP_CLASS, SOP_INSTANCE = 0x0008_0016, 0x0008_0018
CONNECT_TIMEOUT_S: Final = 10.0  # the caller of a C-MOVE must get its failure before it times out itself
PDU_BYTES: Final = 1 << 17  # dcmtk's maximum; the library's 16 KB costs more per image


class Receiving:
    """Serves all incoming associations of one source."""

    def __init__(self, channel: Channel, settings: Message) -> None:
        self._channel: Final = channel
        self._folder: Final = Path(settings["folder"])
        self._callers: Final[dict[tuple[str, int], int]] = {}
        tls = settings["tls"]
        self._tls: Final = None if tls is None else server_context(tls_files(tls))
        ae = ArchiveAE(settings["title"] or "ANY-SCP", settings["tls"], self._folder)
        self.connections: Final = ae.connections
        ae.require_called_aet = bool(settings["title"])
        self._rights: Final = Rights(settings["callers"], settings["query"], settings["worklist"])
        if settings["callers"]:
            ae.require_calling_aet = [*settings["callers"], *settings["query"], *settings["worklist"]]
        ae.network_timeout = ae.dimse_timeout = ae.acse_timeout = settings["timeout_s"]
        ae.connection_timeout = min(settings["timeout_s"], CONNECT_TIMEOUT_S)
        ae.maximum_associations = settings["associations_max"]
        ae.maximum_pdu_size = PDU_BYTES
        ae.add_supported_context(VERIFICATION)
        handlers: list[Any] = [(evt.EVT_C_STORE, self._store)]
        ae.add_supported_context(COMMITMENT, scu_role=True, scp_role=True)  # for reports from archives
        handlers.append((evt.EVT_N_EVENT_REPORT, self._on_commitment_report))
        self._reports: Final = CommitmentReports(ae, self._rights, settings, self._notify_of_reports)
        handlers.append((evt.EVT_N_ACTION, self._reports.handle_request))
        searches: dict[str, Any] = {}  # C-FIND handler by SOP class
        if settings["index"]:
            archive = Archive(channel, settings, self._rights)
            handlers += archive.serve(ae)
            searches |= dict.fromkeys(FIND, archive.find)
        if settings["worklist"]:
            worklist = Worklist(Path(settings["state"]))
            handlers += PerformedSteps(worklist, self._rights, self._forward_step).serve(ae)
            ae.add_supported_context(WORKLIST)
            searches[WORKLIST] = WorklistSearch(worklist, self._rights, channel).find
        if searches:
            handlers.append((evt.EVT_C_FIND, lambda event: searches[event.context.abstract_syntax](event)))
        self._ae: Final = ae
        self._handlers: Final = handlers
        self._timeout_s: Final[float] = settings["timeout_s"]
        self._idle: Final = IdleAssociations(self._timeout_s)

    def serve_connection(self, caller: socket.socket, message: Message) -> None:
        """Start serving a connection that the gateway has accepted."""
        address = (message["host"], message["port"])
        self._callers[address] = message["caller"]
        self._reports.has_archive = message["has_committing_archive"]
        if self._tls is None:
            self._serve(caller, address)
        else:  # a slow TLS handshake must not block other callers
            arguments = self._tls, caller, address, message["handshake_s"], message["is_one_too_many"]
            threading.Thread(target=self._encrypt, args=arguments, daemon=True).start()

    def _encrypt(
        self,
        tls: ssl.SSLContext,
        caller: socket.socket,
        address: tuple[str, int],
        within_s: float,
        is_one_too_many: bool,  # noqa: FBT001 - thread arguments are positional
    ) -> None:
        caller.settimeout(within_s)
        try:
            encrypted = tls.wrap_socket(caller, server_side=True)
        except OSError as error:
            caller.close()
            self._on_disconnected(address, f"TLS: {error}")
        else:
            self._serve(encrypted, address, is_one_too_many=is_one_too_many)

    def _serve(
        self, caller: socket.socket, address: tuple[str, int], *, is_one_too_many: bool = False
    ) -> None:
        caller.settimeout(self._timeout_s)  # applies within a PDU
        ended = partial(self._on_disconnected, address, "")
        association = CallerAssociation(self._ae, caller, address, self._handlers, self._idle, ended)
        association.is_one_too_many = is_one_too_many
        association.start()

    def _store(self, event: evt.Event) -> int:
        """Handle a C-STORE request.

        The status is success only once the gateway has stored the object on disk.
        """
        path = event.dataset_path  # the library deletes the file when this returns
        if not self._rights.may_send(caller_of(event)):
            return NOT_AUTHORISED
        request: Any = event.request
        if failure := request._dataset_file.failure:  # noqa: SLF001 - our `IncomingFile`
            self._channel.notify({"tell": "unwritable", "reason": failure})
            return OUT_OF_RESOURCES
        stated = str(request.AffectedSOPClassUID), str(request.AffectedSOPInstanceUID)
        if _identity(path) != stated:
            path.unlink(missing_ok=True)
            return DOES_NOT_MATCH_CLASS
        try:
            self._reports.record_received(path, stated[1], caller_of(event).title.strip())
        except (StorageError, OSError) as error:
            self._channel.notify({"tell": "unwritable", "reason": str(error)})
            path.unlink(missing_ok=True)
            return OUT_OF_RESOURCES
        return self._submit("store", path, event)

    def _submit(self, operation: str, path: Path, event: evt.Event) -> int:
        """Pass a file to the gateway for storage and return the resulting status."""
        caller, request = caller_of(event), event.assoc.requestor.primitive
        assert request is not None
        envelope = {CALLING_AE: caller.title.strip(), CALLED_AE: request.called_ae_title.strip()}
        try:
            response = self._channel.request(
                {"ask": operation, "path": str(path), "by": str(caller), "envelope": envelope}
            )
        except OSError:
            return OUT_OF_RESOURCES
        finally:
            path.unlink(missing_ok=True)
        return int(response["status"])

    def _forward_step(self, event: evt.Event, instance: str, attributes: Dataset) -> bool:
        """Pass a performed procedure step to the gateway for its destinations.

        Return whether that succeeded.
        """
        path = self._folder / f"{uuid4().hex}.step"
        try:
            write_step(path, instance, attributes, is_new=event.event == evt.EVT_N_CREATE)
        except OSError:
            path.unlink(missing_ok=True)
            return False
        return self._submit("step", path, event) == SUCCESS

    def _on_commitment_report(self, event: evt.Event) -> tuple[int, None]:
        """Forward an archive's storage commitment report to the gateway."""
        self._channel.notify({"tell": "report", **read_report(event)})
        return 0, None

    def _notify_of_reports(self, message: Message) -> None:
        with contextlib.suppress(ConnectionError):  # the source was stopped
            self._channel.notify(message)

    def _on_disconnected(self, address: tuple[str, int], reason: str) -> None:
        if self.connections.is_closed:  # the folder may already belong to this source's successor
            return
        caller = self._callers.pop(address, None)
        if not self._callers:  # with no callers, remaining files are from aborted transfers
            with contextlib.suppress(OSError):  # the next C-STORE reports what is wrong with the folder
                for path in self._folder.iterdir():
                    path.unlink(missing_ok=True)
        if caller is not None:
            with contextlib.suppress(OSError):
                self._channel.notify({"tell": "gone", "caller": caller, "reason": reason})


def _identity(path: Path) -> tuple[str, str] | None:
    """Return the SOP class and instance UIDs in the object itself, or None if they are unreadable.

    Some senders put wrong ones in the request.
    """
    with path.open("rb") as file:
        try:
            data_set = read_stream(lambda: iter(partial(file.read, CHUNK_BYTES), b""), below=SOP_INSTANCE + 1)
            return data_set.text(SOP_CLASS), data_set.text(SOP_INSTANCE)
        except ValueError:
            return None
