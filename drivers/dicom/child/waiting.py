"""Threads of an association that wait for work.

pynetdicom has two for each association, which look for work a thousand times a second. Here one waits at
the socket, and the other one at its checkpoint.
"""

from __future__ import annotations

import contextlib
import queue
import select
import socket
import ssl
import threading
import time
from collections.abc import Iterator
from typing import Any, Final, cast

from pynetdicom import AE
from pynetdicom.association import Association
from pynetdicom.dimse import DIMSEServiceProvider
from pynetdicom.dul import DULServiceProvider
from pynetdicom.pdu_primitives import P_DATA
from pynetdicom.transport import AddressInformation, AssociationSocket

WAIT_S: Final = 0.1  # then a thread looks whether the association is over
# Limit (DICOM): One PDU of a peer.
# Beyond: The association is aborted.
PDU_BYTES_MAX: Final = 4 << 20  # much more than we ask for
# Limit (DICOM): One response of an archive that is held in memory. Retrieved objects go to disk instead.
# Beyond: The association is aborted and the request fails.
RESPONSE_BYTES_MAX: Final = 16 << 20
QUEUED_BYTES_MAX: Final = 1 << 20  # of an object that is sent; the library would read all of it ahead
SLOWEST_BYTES_PER_S: Final = 1000
# Limit (DICOM): Time by which sending an object may fall behind 1,000 bytes per second.
# Beyond: The connection is closed. The object is retried as after any other timeout.
# Key: `timeout` of the destination
# Value: {} times `timeout`
BEHIND_TIMEOUTS_MAX: Final = 5


class Upload:
    """The progress of one outgoing object. Each byte that the peer takes extends its deadline."""

    def __init__(self, timeout_s: float, *, now_s: float) -> None:
        self.sent_bytes = 0
        self.last_sent_s = now_s
        self.is_late = False
        self._start_due_s: Final = now_s + BEHIND_TIMEOUTS_MAX * timeout_s

    def count(self, size_bytes: int, *, now_s: float) -> None:
        """Record bytes that were sent. Raises `TimeoutError` after the deadline."""
        self.sent_bytes += size_bytes
        self.last_sent_s = now_s
        if now_s > self._start_due_s + self.sent_bytes / SLOWEST_BYTES_PER_S:
            self.is_late = True
            raise TimeoutError("the peer reads too slowly")


class Checkpoint(threading.Event):
    """Where the association's thread stops while another one sends, and waits for what is to be done."""

    def __init__(self) -> None:
        super().__init__()
        self._news: Final = threading.Event()

    def tell(self) -> None:
        """Something is to be done."""
        if not self._news.is_set():
            self._news.set()

    def set(self) -> None:
        """It may go on."""
        super().set()
        self._news.set()

    def wait(self, timeout: float | None = None) -> bool:
        """As of an event."""
        self._news.wait(WAIT_S)
        self._news.clear()
        return super().wait(timeout)


class WaitingSocket(AssociationSocket):
    """Waits for data instead of looking for it, and reads more at once than the library does."""

    def __init__(self, association: Association, **where: Any) -> None:
        """`where`: `client_socket` of a caller, or the `address` from which we call."""
        super().__init__(association, **where)
        self._waker, self._woken = socket.socketpair()
        for one in (self._waker, self._woken):
            one.setblocking(False)

    def wake(self) -> None:
        """We want to send something."""
        with contextlib.suppress(OSError):  # it is over, or has been told often enough
            self._waker.send(b"w")

    @property
    def ready(self) -> bool:
        """Whether there is something to read; waits for a while, or until `wake`."""
        near = self.socket
        if near is None or not self._is_connected:
            return False
        if isinstance(near, ssl.SSLSocket) and near.pending():
            return True
        wait_s = WAIT_S if self.event_queue.empty() else 0.0
        try:
            found, _, _ = select.select([near, self._woken], [], [], wait_s)
            if self._woken in found:
                self._woken.recv(64)
        except (OSError, ValueError):
            self.event_queue.put("Evt17")  # the connection was closed
            return False
        return near in found

    def recv(self, nr_bytes: int) -> bytearray:
        """As the library's: less than that if the peer has hung up. Raises `OSError`."""
        if nr_bytes > PDU_BYTES_MAX:
            raise ConnectionAbortedError(f"found a PDU of {nr_bytes} bytes, expected at most {PDU_BYTES_MAX}")
        found, size, near = bytearray(nr_bytes), 0, cast("socket.socket", self.socket)
        near.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)  # some send the rest only then
        with memoryview(found) as room:
            while size < nr_bytes and (more := self._receive_into(near, room[size:])):
                size += more
        del found[size:]
        return found

    def _receive_into(self, near: socket.socket, room: memoryview) -> int:
        return near.recv_into(room)

    def end(self) -> None:
        """Give everything back."""
        for one in (self.socket, self._waker, self._woken):
            if one is not None:
                with contextlib.suppress(OSError):
                    one.shutdown(socket.SHUT_RDWR)
                one.close()


class _RequestorSocket(WaitingSocket):
    """Bounds what a called peer sends. The library cannot abort an association while it reads a PDU."""

    _deadline_s: float | None = None
    upload: Upload | None = None

    def send(self, bytestream: bytes) -> None:
        """Send a PDU. As in the library, a failure closes the association instead of raising."""
        upload, near = self.upload, self.socket
        if upload is None or near is None:
            super().send(bytestream)
            return
        rest = memoryview(bytestream)
        try:
            while rest and not upload.is_late:
                size = near.send(rest)
                rest = rest[size:]
                upload.count(size, now_s=time.monotonic())
        except (OSError, ValueError):
            self.event_queue.put("Evt17")  # the connection was closed

    def recv(self, nr_bytes: int) -> bytearray:
        """Read within the network timeout, unless the unfinished message is too large. Raises `OSError`."""
        message, timeout_s = self.assoc.dimse.message, self.assoc.network_timeout
        parts = () if message is None else (message.encoded_command_set, message.data_set)
        if sum(part.tell() for part in parts if part is not None) > RESPONSE_BYTES_MAX:
            self.assoc.dimse.message = None  # the association is part of a reference cycle
            raise ConnectionAbortedError(f"found a response of more than {RESPONSE_BYTES_MAX} bytes")
        self._deadline_s = None if timeout_s is None else time.monotonic() + timeout_s
        return super().recv(nr_bytes)

    def _receive_into(self, near: socket.socket, room: memoryview) -> int:
        if self._deadline_s is not None and time.monotonic() > self._deadline_s:
            raise TimeoutError("the PDU is still incomplete")
        return super()._receive_into(near, room)


@contextlib.contextmanager
def uploading(association: Association, timeout_s: float) -> Iterator[Upload]:
    """Apply the deadline of an `Upload` to what an association of a `WaitingAE` sends within the block."""
    near = cast("_RequestorSocket", association.dul.socket)
    upload = near.upload = Upload(timeout_s, now_s=time.monotonic())
    try:
        yield upload
    finally:
        near.upload = None


class _MessageService(DIMSEServiceProvider):
    """Makes PDUs of messages, and hands out those that came."""

    def get_msg(self, block: bool = False) -> Any:  # noqa: FBT001, FBT002 - as the library's
        """The association's thread may pass its checkpoint late: it must not take a sender's answer."""
        is_sending = not self.assoc._reactor_checkpoint.is_set()  # noqa: SLF001
        if is_sending and not block:
            return None, None
        upload: Upload | None = getattr(self.dul.socket, "upload", None)
        if not block or upload is None or self.dimse_timeout is None:
            return super().get_msg(block)
        # The end of the object is still queued, so the timeout starts only when no more bytes leave.
        left_s = self.dimse_timeout
        while left_s > 0:
            with contextlib.suppress(queue.Empty):
                return self.msg_queue.get(timeout=left_s)
            left_s = upload.last_sent_s + self.dimse_timeout - time.monotonic()
        return None, None

    @property
    def maximum_pdu_size(self) -> int:
        """For a peer that takes any length (0), the library would make one of the whole object."""
        return min(super().maximum_pdu_size or QUEUED_BYTES_MAX, QUEUED_BYTES_MAX)


class WaitingUpperLayer(DULServiceProvider):
    """Reads and writes the PDUs of an association, and wakes whoever has something to do then."""

    def __init__(self, association: Association) -> None:
        """It takes the place of the library's."""
        super().__init__(association)
        self._checkpoint: Final = Checkpoint()
        self._checkpoint.set()
        association.dul, association._reactor_checkpoint = self, self._checkpoint  # noqa: SLF001
        association.dimse = _MessageService(association)
        association.acse_timeout = association.ae.acse_timeout  # these set its timers
        association.network_timeout = association.ae.network_timeout

    def send_pdu(self, primitive: Any) -> None:
        """As the library's. Data waits until the peer has taken what went before."""
        if isinstance(primitive, P_DATA):
            size = sum(len(value) for _, value in primitive.presentation_data_value_list)
            waiting = self.to_provider_queue
            with waiting.not_full:
                while len(waiting.queue) * size > QUEUED_BYTES_MAX:
                    if not self.is_alive():
                        return  # the association is lost, which the sender hears instead of an answer
                    waiting.not_full.wait(WAIT_S)
        super().send_pdu(primitive)
        cast("WaitingSocket", self.socket).wake()

    def kill_dul(self) -> None:
        """The association is over."""
        super().kill_dul()
        self._checkpoint.tell()

    def _is_transport_event(self) -> bool:
        if not (self.to_user_queue.empty() and self.assoc.dimse.msg_queue.empty()):
            self._checkpoint.tell()
        return super()._is_transport_event()


class _RequestorUpperLayer(WaitingUpperLayer):
    def run_reactor(self) -> None:
        try:
            super().run_reactor()
        finally:
            cast("WaitingSocket", self.socket).end()


class WaitingAE(AE):
    """Associations that it asks for cost little while nothing is sent."""

    def _create_socket(
        self, assoc: Association, address: AddressInformation, tls_args: tuple[ssl.SSLContext, str] | None
    ) -> AssociationSocket:
        _RequestorUpperLayer(assoc)  # `associate` has just made the association, and started nothing yet
        near = _RequestorSocket(assoc, address=address)
        near.tls_args = tls_args
        return near
