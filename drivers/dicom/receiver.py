"""The DICOM listener: accepts connections, checks the caller, and passes the socket to a DICOM
child process.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import shutil
import socket
import tempfile
import time
from collections.abc import Iterable, Iterator, Mapping
from itertools import count
from pathlib import Path
from typing import Final

import msgspec

from drivers.dicom.archive_requests import ARCHIVE_MESSAGES, ArchiveRequests
from drivers.dicom.associations import Associations
from drivers.dicom.child.channel import Message
from drivers.dicom.config import DicomSource
from drivers.dicom.index_updater import IndexUpdater
from drivers.dicom.process import (
    COMMITTING,
    RECEIVERS,
    REPORT_LISTENERS,
    STEP_LISTENERS,
    DicomProcess,
    Placement,
    tls_settings,
)
from drivers.dicom.rights import Caller, Rights
from drivers.dicom.wire.association import REQUEST_HEAD_BYTES, Rejection, read_request, reject
from drivers.dicom.wire.terms import DOES_NOT_MATCH_CLASS, OUT_OF_RESOURCES, SUCCESS
from gateway.aio.server.listener import Medium, RejectionReason, bound_socket, is_in_networks, unmap_ipv4
from gateway.aio.tasks.detached_worker import DetachedWorker
from gateway.aio.tls import TlsFileError, server_context
from gateway.aio.transport.error_text import explain
from gateway.config.document_models import SourceModel
from gateway.config.keys.networks import Network
from gateway.core.contracts.document_transport import DocumentArchive, DocumentIntake, RandomAccessArchive
from gateway.core.documents.document_envelope import NO_ENVELOPE
from gateway.core.errors import LinkError, StorageError
from gateway.core.health.client_log import ClientLog
from gateway.core.health.components import Component, ListenerLoad
from gateway.core.health.peer_log import PeerLog
from gateway.kit.link_keys import named_files

_log = logging.getLogger("gateway.documents")

REQUEST_TIMEOUT_S: Final = 10.0  # time allowed for a caller's association request
IDLE_S: Final = 60.0  # idle time before a process without callers is stopped
RETRY_S: Final = 5.0
_WARNINGS_SHOWN: Final = 20  # keep the newest warnings about incomplete worklist responses
CHUNK_BYTES: Final = 1 << 17
WHOLE_BYTES_MAX: Final = 1 << 20  # such a file is read as one chunk, which is stored without a copy
REJECTING_MAX: Final = 50  # concurrent rejections with a reason; further callers are just disconnected


class DicomReceiver:
    """A `DocumentSource` that receives DICOM objects."""

    def __init__(self, model: SourceModel) -> None:
        assert isinstance(model, DicomSource)
        self.last_error = ""
        self.title: Final = model.title
        self._intake: DocumentIntake | None = None
        self.bound: tuple[str, int] | None = None  # current listening address
        self._model: Final = model
        self._rights: Final = Rights(model.callers, model.query, model.worklist)
        self._folder = Path(tempfile.gettempdir()) / "edge-gateway-dicom"
        self._index_path = self._folder.with_suffix(".index")
        self._state = self._folder
        self._process: DicomProcess | None = None
        self._placement: Final = Placement(f"source on {model.listen}")
        self._starting: Final = asyncio.Lock()
        self._numbers: Final = count(1)
        self._associations: Final = Associations(model.associations, per_caller=model.per_caller)
        self._clients: Final = ClientLog(
            model.listen.host, model.listen.port, medium=model.transport, allow=model.allow
        )
        self._rejected: Final[set[int]] = set()  # rejected callers that are still connected
        self._reports = 0  # pending commitment reports for modalities
        self._incomplete: Final[dict[str, str]] = {}  # warnings about worklist responses, by caller
        self._peer_log: Final = PeerLog()
        self._thread: Final = DetachedWorker("documents-dicom")  # for the index and for retrieving objects
        self._index: Final = IndexUpdater(self._thread)
        self._archive: Final = ArchiveRequests(self._index, self._thread)

    def set_state_dir(self, state: Path) -> None:
        """Set the directory that buffers incoming objects on disk rather than in memory."""
        self._state = state
        self._folder = state / "dicom" / str(self._model.listen.port)
        self._index_path = self._folder.with_suffix(".index")

    async def run(self, intake: DocumentIntake) -> None:
        """Listen for callers and pass their objects to `intake` until cancelled."""
        shutil.rmtree(self._folder, ignore_errors=True)  # left behind by a killed process
        self._folder.mkdir(parents=True, mode=0o700)
        loop = asyncio.get_running_loop()
        listener_socket = await self._bind()
        self.bound = listener_socket.getsockname()[:2]
        self._intake = intake
        RECEIVERS.add(self)
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._end_idle_process())
                if self._model.query and isinstance(intake, DocumentArchive):
                    tasks.create_task(self._index.run(self._index_path, intake))
                while True:
                    caller, address = await loop.sock_accept(listener_socket)
                    tasks.create_task(
                        self._serve_connection(caller, unmap_ipv4(address[0]), address[1], intake)
                    )
        finally:
            listener_socket.close()
            RECEIVERS.discard(self)
            self.bound = self._intake = None
            self._abandon_reports()
            if self._process is not None:
                self._process.stop("the gateway is stopping")

    def load(self) -> ListenerLoad:
        """Return the number of open associations and the recent callers, for the health model."""
        entrance = self._clients.entrance({}, time.monotonic_ns())
        return msgspec.structs.replace(self._associations.load(), entrance=entrance)

    def close(self) -> None:
        """Stop the worker thread and delete the temporary files."""
        self._thread.close()
        shutil.rmtree(self._folder, ignore_errors=True)

    def components(self, source: str) -> Iterator[Component]:
        """Yield the health component of the query index, if there is one."""
        if self._model.query:
            yield self._index.component(source)

    def warnings(self) -> tuple[str, ...]:
        """Return a warning for each modality whose last worklist response was incomplete.

        A crash of the DICOM process is included until the next caller has restarted it.
        """
        failure = "" if self._process is None else self._process.failure
        return (*self._incomplete.values(), *([failure] if failure else []))

    def _record_skipped(self, caller: str, skipped: int, reason: str) -> None:
        previous = self._incomplete.pop(caller, "")
        if not skipped:
            return
        entries = "1 entry" if skipped == 1 else f"{skipped} entries"
        self._incomplete[caller] = warning = (
            f"the last worklist response to {caller} omitted {entries}: {reason}"
        )
        if len(self._incomplete) > _WARNINGS_SHOWN:
            del self._incomplete[next(iter(self._incomplete))]
        if warning != previous:
            _log.error("entry omitted from a worklist response", extra={"to": caller, "reason": reason})

    async def _bind(self) -> socket.socket:
        listen = self._model.listen
        while True:
            try:
                if self._model.transport == "tls":
                    server_context(named_files(self._model))  # check here: the process could only exit
                listener_socket = bound_socket(listen.host, listen.port, Medium.TCP)
            except (OSError, TlsFileError) as error:
                reason = explain(error) if isinstance(error, OSError) else f"TLS: {error}"
                self.last_error = f"cannot listen on {listen}: {reason}"
                await asyncio.sleep(RETRY_S)
            else:
                self.last_error = ""
                return listener_socket

    # Handling one connection

    async def _serve_connection(
        self, caller: socket.socket, host: str, port: int, intake: DocumentIntake
    ) -> None:
        model = self._model
        with contextlib.ExitStack() as closing:
            closing.callback(caller.close)
            if model.allow and not is_in_networks(host, model.allow):
                self._log_rejection(host, RejectionReason.NOT_ALLOWED.value)
                self._clients.record_rejection(host, RejectionReason.NOT_ALLOWED.value)
                return
            is_unencrypted = model.transport == "tcp"
            number = next(self._numbers)
            is_over_limit = not self._associations.admit(number, caller, host, time.monotonic_ns())
            if is_over_limit and len(self._rejected) >= REJECTING_MAX:
                return
            if is_over_limit and is_unencrypted:
                await self._reject(caller, host, "", Rejection.LIMIT)
                return
            with self._associations.handshake(number):
                calling = ""
                try:
                    head = await _peek(caller, REQUEST_HEAD_BYTES if is_unencrypted else 1)
                    request = read_request(head) if is_unencrypted else None
                except (OSError, ValueError, TimeoutError) as error:
                    reason = str(error) or f"sent no request within {REQUEST_TIMEOUT_S:g} s"
                    if not is_over_limit and number not in self._associations:
                        reason = "sent no request and was evicted for another caller"
                    self._log_rejection(host, reason, type(error).__name__)
                    return
                if not is_over_limit and not self._associations.request_received(number, time.monotonic_ns()):
                    return
                if request is not None:  # with TLS, the process checks the titles
                    calling = request.calling
                    if model.title is not None and request.called != model.title:
                        await self._reject(caller, host, calling, Rejection.CALLED_TITLE)
                        return
                if calling and not self._rights.may_call(Caller(calling, host)):
                    await self._reject(caller, host, calling, Rejection.CALLING_TITLE)
                    return
                try:
                    process = await self._ensure_process(intake)
                    if is_over_limit:  # with TLS, only the process can send the rejection
                        self._rejected.add(number)
                        self._log_rejection(host, self._rejection_text("", Rejection.LIMIT))
                    else:
                        self._associations.hand_over(number)
                        self._clients.record_served(
                            host, unmap_ipv4(caller.getsockname()[0]), time.monotonic_ns()
                        )
                    message: Message = {
                        "caller": number,
                        "host": host,
                        "port": port,
                        "handshake_s": REQUEST_TIMEOUT_S,
                        "is_one_too_many": is_over_limit,
                        "has_committing_archive": bool(COMMITTING),  # a reload may change this
                    }
                    closing.pop_all()  # the process now owns the socket
                    process.hand_over(caller, message)
                except LinkError as error:
                    self._log_rejection(host, str(error))

    async def _reject(self, caller: socket.socket, host: str, calling: str, rejection: Rejection) -> None:
        """Send a rejection and wait for the caller to disconnect (PS3.8, 9.2.3).

        Closing the connection first could cause the rejection to be lost.
        """
        self._log_rejection(host, self._rejection_text(calling, rejection))
        self._clients.record_rejection(host, "association rejected")
        number, loop = next(self._numbers), asyncio.get_running_loop()
        self._rejected.add(number)
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT_S):
                # callers ignore a response that precedes their request
                await loop.sock_recv(caller, CHUNK_BYTES)
                await loop.sock_sendall(caller, reject(rejection))
                while await loop.sock_recv(caller, CHUNK_BYTES):
                    """Discard the rest of the request."""
        except (OSError, TimeoutError):
            """Nothing more can be sent to this caller."""
        finally:
            self._rejected.discard(number)

    def _rejection_text(self, calling: str, rejection: Rejection) -> str:
        text = f"{calling or 'a caller'} was rejected: {rejection.name.lower().replace('_', ' ')}"
        if rejection is not Rejection.LIMIT:
            return text
        text += f" {self._associations.limit_advice}"
        if COMMITTING:
            text += ". If this was an archive's commitment report, its objects wait for `commit_within`"
        return text

    def _log_rejection(self, host: str, reason: str, topic: str = "") -> None:
        if self._peer_log.is_due(host, topic or reason, time.monotonic_ns()):
            _log.warning(
                "DICOM association rejected (repeats are not logged)", extra={"peer": host, "reason": reason}
            )

    def _log_unreported(self, title: str, reason: str) -> None:
        if self._peer_log.is_due(title, reason, time.monotonic_ns()):
            _log.warning(
                "a storage commitment report was not delivered (repeats are not logged)",
                extra={"to": title, "reason": reason},
            )

    # The child process

    async def _ensure_process(self, intake: DocumentIntake) -> DicomProcess:
        async with self._starting:
            process = self._process
            if process is None or process.lost.done():
                self._release_callers()
                model = self._model
                settings: Message = {
                    "role": "receive",
                    "folder": str(self._folder),
                    "title": model.title or "",
                    "callers": _texts(model.callers),
                    "query": _texts(model.query),
                    "worklist": _texts(model.worklist),
                    "state": str(self._state),
                    "timeout_s": model.timeout_ns / 1e9,
                    "commit_within_s": model.commit_within_ns / 1e9,
                    "report_to": [
                        (title, address.host, address.port) for title, address in model.report_to.items()
                    ],
                    "associations_max": model.associations,
                    "tls": tls_settings(model),
                    "index": str(self._index_path) if model.query else "",
                    "destinations": [
                        (title, address.host, address.port) for title, address in model.move_to.items()
                    ],
                }
                process = DicomProcess(
                    settings, lambda message: self._handle(message, intake), self._placement
                )
                await process.start()
                self._process = process
                process.lost.add_done_callback(lambda _lost: self._release_callers())
            return process

    def _release_callers(self) -> None:
        self._associations.end_all()
        self._rejected.clear()
        self._abandon_reports()

    def _abandon_reports(self) -> None:
        if self._reports:
            _log.warning(
                "pending storage commitment requests get no report; modalities must repeat them",
                extra={"listen": str(self._model.listen), "requests": self._reports},
            )
        self._reports = 0

    async def _end_idle_process(self) -> None:
        idle = 0
        while True:
            await asyncio.sleep(IDLE_S / 4)
            idle = 0 if len(self._associations) or self._reports else idle + 1
            if idle >= 4 and self._process is not None and not self._process.lost.done():
                self._process.stop("idle")

    async def _handle(self, message: Message, intake: DocumentIntake) -> Message | None:
        """Handle a message from the DICOM process. An object is stored before its sender gets a response."""
        if message.get("tell") == "gone":
            self._associations.end(message["caller"])
            self._rejected.discard(message["caller"])
            if message["reason"]:
                self._log_rejection("", message["reason"])
            return None
        if message.get("tell") == "unwritable":
            if message["reason"] != self.last_error:
                _log.warning("cannot receive DICOM objects", extra={"reason": message["reason"]})
            self.last_error = message["reason"]
            return None
        if message.get("tell") == "unreported":
            self._log_unreported(message["to"], message["reason"])
            return None
        if message.get("tell") == "skipped":
            self._record_skipped(message["by"], message["count"], message["reason"])
            return None
        if message.get("tell") == "pending":
            self._reports = message["count"]
            return None
        if message.get("tell") == "report":
            for listener in REPORT_LISTENERS:
                listener(message)
            return None
        if (message.get("tell") or message["ask"]) in ARCHIVE_MESSAGES:
            assert isinstance(intake, RandomAccessArchive)
            return await self._archive.handle(message, intake, self._folder)
        if message["ask"] == "step" and not STEP_LISTENERS:
            return {"status": SUCCESS}
        return {
            "status": await self.store_file(
                Path(message["path"]), by=message["by"], envelope=message["envelope"]
            )
        }

    async def store_file(self, path: Path, *, by: str, envelope: Mapping[str, str] = NO_ENVELOPE) -> int:
        """Store a received file and return the DICOM status for its sender."""
        if self._intake is None:
            return OUT_OF_RESOURCES
        try:
            await self._intake.accept(
                _FileChunks(path), sender=by, is_repetition_possible=True, envelope=envelope
            )
        except ValueError as error:
            _log.warning("DICOM object rejected", extra={"from": by, "reason": str(error)})
            return DOES_NOT_MATCH_CLASS
        except (StorageError, OSError) as error:
            self.last_error = str(error)
            if self._peer_log.is_due("", type(error).__name__, time.monotonic_ns()):
                _log.warning(
                    "cannot store a DICOM object (repeats are not logged)",
                    extra={"from": by, "reason": self.last_error},
                )
            return OUT_OF_RESOURCES
        self.last_error = ""
        self._index.wake()
        return SUCCESS


def _texts(callers: Mapping[str, Iterable[Network]]) -> dict[str, list[str]]:
    return {title: [str(network) for network in networks] for title, networks in callers.items()}


class _FileChunks:
    """The `SizedChunks` of a file."""

    def __init__(self, path: Path) -> None:
        self._path: Final = path

    def __iter__(self) -> Iterator[bytes]:
        with self._path.open("rb", buffering=0) as file:
            size = self.size_bytes()
            while chunk := file.read(size if 0 < size <= WHOLE_BYTES_MAX else CHUNK_BYTES):
                yield chunk

    def size_bytes(self) -> int:
        return self._path.stat().st_size


async def _peek(caller: socket.socket, size: int) -> bytes:
    """Return the first bytes without removing them from the socket. Raises TimeoutError or `OSError`."""
    loop, ready = asyncio.get_running_loop(), asyncio.Event()
    caller.setblocking(False)
    caller.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, size)  # avoid a wake-up for each byte
    loop.add_reader(caller.fileno(), ready.set)
    try:
        async with asyncio.timeout(REQUEST_TIMEOUT_S):
            await ready.wait()
    finally:
        loop.remove_reader(caller.fileno())
        caller.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, 1)
    return caller.recv(size, socket.MSG_PEEK)
