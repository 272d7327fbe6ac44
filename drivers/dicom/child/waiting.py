"""Makes pynetdicom's association threads block instead of polling.

The library runs two threads per association, each polling a thousand times a second. With these subclasses,
one blocks on the socket and the other on its checkpoint.
"""

from __future__ import annotations

import contextlib
import errno
import queue
import select
import socket
import ssl
import struct
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final, cast

from pynetdicom import AE
from pynetdicom.association import Association
from pynetdicom.dul import DULServiceProvider
from pynetdicom.pdu import P_DATA_TF
from pynetdicom.pdu_primitives import P_DATA
from pynetdicom.transport import AddressInformation, AssociationSocket

from drivers.dicom.child.connections import Connections
from drivers.dicom.child.incoming_file import RECEIVING, IncomingFiles
from drivers.dicom.child.messaging import WAIT_S, MessageExchange
from drivers.dicom.child.store_messages import COMMAND
from gateway.aio.transport.device_socket import Attempt, DeviceSocket

# Limit (DICOM): Size of one PDU from a peer.
# Beyond: The association is aborted.
PDU_BYTES_MAX: Final = 4 << 20  # far above the negotiated maximum
# Limit (DICOM): One response of an archive that is held in memory. Retrieved objects go to disk instead.
# Beyond: The association is aborted and the request fails.
RESPONSE_BYTES_MAX: Final = 16 << 20
QUEUED_BYTES_MAX: Final = 1 << 18  # per outgoing object; the library would read it all ahead
SLOWEST_BYTES_PER_S: Final = 1000
# Limit (DICOM): Time by which sending an object may fall behind 1,000 bytes per second.
# Beyond: The connection is closed. The object is retried as after any other timeout.
# Key: `timeout` of the destination
# Value: {} times `timeout`
BEHIND_TIMEOUTS_MAX: Final = 5
ESTABLISHED: Final = "Sta6"  # PS3.8, 9.2.1
_POLL_S: Final = 0.001  # the library's interval
_DATA_TYPE: Final = 4  # P-DATA-TF
_PDU_HEADER: Final = struct.Struct(">BxI")
_DATA_HEADER: Final = struct.Struct(">BxIIB")  # of a P-DATA-TF PDU with one fragment (PS3.8, 9.3.5)


class Upload:
    """The progress of one outgoing object. Each byte that the peer accepts extends its deadline."""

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
    """The event on which an association's thread waits for work, or pauses while another thread sends."""

    def __init__(self, association: Association) -> None:
        super().__init__()
        self._association: Final = association
        self._has_work: Final = threading.Event()

    def wake(self) -> None:
        """Wake the association's thread because there is work to do."""
        if not self._has_work.is_set():
            self._has_work.set()

    def set(self) -> None:
        """Let the association's thread continue."""
        super().set()
        self._has_work.set()

    def resume(self) -> None:
        """Like `set`, but leave the thread waiting unless a message has arrived for it."""
        super().set()
        if not self._association.dimse.msg_queue.empty():
            self.wake()

    def wait(self, timeout: float | None = None) -> bool:
        """Wait briefly for work, then wait for the event as usual."""
        self._has_work.wait(WAIT_S)
        self._has_work.clear()
        while timeout is None and not super().wait(WAIT_S):
            # The library's thread for an N-EVENT-REPORT resets this flag, and a sender would wait forever.
            self._association._is_paused = True  # noqa: SLF001
        return timeout is None or super().wait(timeout)


class WaitingSocket(AssociationSocket):
    """An association socket that blocks instead of polling, and reads larger chunks than the library does."""

    def __init__(self, association: Association, **where: Any) -> None:
        """`where` is either the `client_socket` of an incoming connection or the local `address` of an
        outgoing one.
        """
        super().__init__(association, **where)
        self._waker, self._woken = socket.socketpair()
        for end in (self._waker, self._woken):
            end.setblocking(False)
        ae = cast("WaitingAE", association.ae)
        self.files: Final = IncomingFiles(ae.folder)
        self._connections: Final = ae.connections
        self._unread = bytearray()
        self.device_socket: DeviceSocket | None = None  # set when an outgoing connection opens

    def track(self) -> None:
        """Let the endpoint interrupt this connection. The caller must make sure that `end` is called."""
        self._connections.add(self)

    def interrupt(self) -> None:
        """Shut down the connection. The association's threads then end and close it."""
        if (connection := self.socket) is not None:
            with contextlib.suppress(OSError):  # not connected
                socket.socket.shutdown(connection, socket.SHUT_RDWR)  # `SSLSocket.shutdown` would drop TLS

    def wake(self) -> None:
        """Interrupt the wait in `ready` so that a queued PDU is sent."""
        with contextlib.suppress(OSError):  # closed, or a wake-up is already pending
            self._waker.send(b"w")

    @property
    def ready(self) -> bool:
        """Whether data can be read. Blocks for a short time or until `wake` is called."""
        connection = self.socket
        if connection is None or not self._is_connected:
            return False
        if isinstance(connection, ssl.SSLSocket) and connection.pending():
            return True
        wait_s = WAIT_S if self.event_queue.empty() else 0.0
        try:
            poll = select.poll()  # `select.select` fails for descriptors above 1023
            poll.register(connection, select.POLLIN)
            poll.register(self._woken, select.POLLIN)
            readable = dict(poll.poll(wait_s * 1000))
            if self._woken.fileno() in readable:
                self._woken.recv(64)
        except (OSError, ValueError):
            self.event_queue.put("Evt17")  # the connection was closed
            return False
        return connection.fileno() in readable

    def recv(self, nr_bytes: int) -> bytearray:
        """Read `nr_bytes` bytes, or fewer if the peer has disconnected. Raises `OSError`."""
        if nr_bytes > PDU_BYTES_MAX:
            raise ConnectionAbortedError(f"found a PDU of {nr_bytes} bytes, expected at most {PDU_BYTES_MAX}")
        data, size, connection = bytearray(nr_bytes), 0, cast("socket.socket", self.socket)
        if self._unread:
            size = min(nr_bytes, len(self._unread))
            data[:size], self._unread = self._unread[:size], self._unread[size:]
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)  # some peers wait for the ACK
        with memoryview(data) as view:
            while size < nr_bytes and (more := self._receive_into(connection, view[size:])):
                size += more
        del data[size:]
        return data

    def unread(self, data: bytearray) -> None:
        """Make `recv` return these bytes again."""
        self._unread = data

    def _receive_into(self, connection: socket.socket, view: memoryview) -> int:
        return connection.recv_into(view)

    def end(self) -> None:
        """Shut down and close all sockets, and close the files of unfinished objects."""
        self._connections.discard(self)
        self.files.close()
        if self.device_socket is not None:
            self.device_socket.close()
        for end in (self.socket, self._waker, self._woken):
            if end is not None:
                with contextlib.suppress(OSError):
                    end.shutdown(socket.SHUT_RDWR)
                end.close()


class _RequestorSocket(WaitingSocket):
    """The socket of an outgoing association, with size and time limits.

    The limits are enforced here because the library cannot abort an association while it reads a PDU.
    """

    _deadline_s: float | None = None
    upload: Upload | None = None
    has_timed_out = False  # also if the kernel gave up an `Attempt`, which it may do a little early

    def send(self, bytestream: bytes) -> None:
        """Send a PDU. As in the library, a failure closes the association instead of raising."""
        if self._connections.is_closed:  # the endpoint was stopped just before the socket connected
            self.interrupt()
        upload, connection = self.upload, self.socket
        if upload is None or connection is None:
            super().send(bytestream)
            return
        rest = memoryview(bytestream)
        try:
            while rest and not upload.is_late:
                size = connection.send(rest)
                rest = rest[size:]
                upload.count(size, now_s=time.monotonic())
        except (OSError, ValueError) as error:
            self.has_timed_out |= isinstance(error, TimeoutError)
            self.event_queue.put("Evt17")  # the connection was closed

    def recv(self, nr_bytes: int) -> bytearray:
        """Read within the network timeout, unless the unfinished message is too large. Raises `OSError`."""
        message, timeout_s = self.assoc.dimse.message, self.assoc.network_timeout
        parts = () if message is None else (message.encoded_command_set, message.data_set)
        if sum(part.tell() for part in parts if part is not None) > RESPONSE_BYTES_MAX:
            self.assoc.dimse.message = None  # the association is part of a reference cycle
            raise ConnectionAbortedError(f"found a response of more than {RESPONSE_BYTES_MAX} bytes")
        self._deadline_s = None if timeout_s is None else time.monotonic() + timeout_s
        try:
            return super().recv(nr_bytes)
        except TimeoutError:
            self.has_timed_out = True
            raise

    def _receive_into(self, connection: socket.socket, view: memoryview) -> int:
        if self._deadline_s is not None and time.monotonic() > self._deadline_s:
            raise TimeoutError("timed out reading a PDU")
        return super()._receive_into(connection, view)


@contextlib.contextmanager
def uploading(association: Association, timeout_s: float) -> Iterator[Upload]:
    """Apply the deadline of an `Upload` to what an association of a `WaitingAE` sends within the block."""
    connection = cast("_RequestorSocket", association.dul.socket)
    upload = connection.upload = Upload(timeout_s, now_s=time.monotonic())
    try:
        yield upload
    finally:
        connection.upload = None


def has_timed_out(association: Association) -> bool:
    """Return whether the connection of an association of a `WaitingAE` has ended with a timeout."""
    return cast("_RequestorSocket", association.dul.socket).has_timed_out


def attempt_on(association: Association, timeout_s: float) -> Attempt:
    """Start an attempt to send a document over an association of a `WaitingAE`."""
    attempt = Attempt(timeout_s)
    attempt.start(cast("WaitingSocket", association.dul.socket).device_socket)
    return attempt


class _MessageService(MessageExchange):
    """A DIMSE provider that limits the PDU size and extends the response timeout during uploads."""

    def receive_primitive(self, primitive: P_DATA) -> None:
        """Decode a PDU. An incoming object is written to the folder of this association's endpoint."""
        RECEIVING.set(cast("WaitingSocket", self.dul.socket).files)
        super().receive_primitive(primitive)

    def get_msg(self, block: bool = False) -> Any:  # noqa: FBT001, FBT002 - library signature
        """Return the next message.

        The association's thread may reach its checkpoint late, so keep it from taking a sender's response.
        """
        is_sending = not self.assoc._reactor_checkpoint.is_set()  # noqa: SLF001
        if is_sending and not block:
            return None, None
        upload: Upload | None = getattr(self.dul.socket, "upload", None)
        if not block or upload is None or self.dimse_timeout is None:
            return super().get_msg(block)
        # The end of the object may still be queued, so the timeout counts from the last byte sent.
        left_s = self.dimse_timeout
        while left_s > 0:
            with contextlib.suppress(queue.Empty):
                return self.msg_queue.get(timeout=left_s)
            left_s = upload.last_sent_s + self.dimse_timeout - time.monotonic()
        return None, None

    @property
    def maximum_pdu_size(self) -> int:
        """The PDU size limit.

        If the peer sets none (0), the library would put the whole object in one PDU.
        """
        return min(super().maximum_pdu_size or QUEUED_BYTES_MAX, QUEUED_BYTES_MAX)


class WaitingUpperLayer(DULServiceProvider):
    """An upper layer service provider that wakes the association's threads when there is work for them."""

    def __init__(self, association: Association) -> None:
        """Install this provider in the association, replacing the library's."""
        super().__init__(association)
        self._checkpoint: Final = Checkpoint(association)
        self._checkpoint.set()
        association.dul, association._reactor_checkpoint = self, self._checkpoint  # noqa: SLF001
        association.dimse = _MessageService(association)
        association.acse_timeout = association.ae.acse_timeout  # the setters start its timers
        association.network_timeout = association.ae.network_timeout

    def send_pdu(self, primitive: Any) -> None:
        """Queue a PDU. Data PDUs block while too much earlier data is still unsent."""
        if isinstance(primitive, P_DATA):
            size = sum(len(value) for _, value in primitive.presentation_data_value_list)
            waiting = self.to_provider_queue
            with waiting.not_full:
                while len(waiting.queue) * size > QUEUED_BYTES_MAX:
                    if not self.is_alive():
                        return  # association lost: the sender gets no response
                    waiting.not_full.wait(WAIT_S)
        super().send_pdu(primitive)
        cast("WaitingSocket", self.socket).wake()

    def kill_dul(self) -> None:
        """Stop the provider and wake the association's thread."""
        super().kill_dul()
        self._checkpoint.wake()

    def _is_transport_event(self) -> bool:
        # The library sleeps after a turn without an event, which is needless while `ready` blocks.
        self._run_loop_delay = 0.0 if self.state_machine.current_state == ESTABLISHED else _POLL_S
        has_message = not self.assoc.dimse.msg_queue.empty() and self._checkpoint.is_set()  # else a sender's
        if has_message or not self.to_user_queue.empty():
            self._checkpoint.wake()
        if super()._is_transport_event():
            return True
        if self._is_undisturbed():
            self._process_recv_primitive()  # after `wake`, send without the library's sleep
        return False

    def _is_undisturbed(self) -> bool:
        return self.state_machine.current_state == ESTABLISHED and self.event_queue.empty()

    def _read_pdu_data(self) -> None:
        """Read a PDU, or as many PDUs of an image as arrive while there is nothing else to do."""
        connection, dimse = cast("WaitingSocket", self.socket), cast("MessageExchange", self.assoc.dimse)
        if not (self._is_undisturbed() and dimse.is_within_data_set()):
            super()._read_pdu_data()
            return
        while self._read_fragment(connection, dimse):
            self._idle_timer.restart()
            if not dimse.is_within_data_set():
                self._checkpoint.wake()
                return
            if self._kill_thread or not self.to_provider_queue.empty() or not connection.ready:
                return

    def _read_fragment(self, connection: WaitingSocket, dimse: MessageExchange) -> bool:
        """Read a PDU, and return whether it was a single fragment of the data set.

        Such a fragment goes straight to its file, without the library's four copies.
        """
        try:
            header = connection.recv(_PDU_HEADER.size)
            kind, length = _PDU_HEADER.unpack(header)
            body = connection.recv(length) if kind == _DATA_TYPE else bytearray()
        except (OSError, struct.error):
            self.event_queue.put("Evt17")  # the connection was closed
            return False
        if len(body) == length > 5 and int.from_bytes(body[:4]) == length - 4 and not body[5] & COMMAND:
            dimse.add_to_data_set(memoryview(body)[5:])
            return True
        connection.unread(header + body)
        super()._read_pdu_data()
        return False

    def _send(self, pdu: Any) -> None:
        """Send a PDU. A batch of fragments becomes one PDU for each, in a single write."""
        if not isinstance(pdu, P_DATA_TF) or self.socket is None:
            super()._send(pdu)
            return
        parts: list[bytes] = []
        for item in pdu.presentation_data_value_items:
            fragment = cast("bytes", item.data)
            parts += (
                _DATA_HEADER.pack(pdu.pdu_type, len(fragment) + 5, len(fragment) + 1, item.context_id),
                fragment,
            )
        self.socket.send(b"".join(parts))


class _RequestorUpperLayer(WaitingUpperLayer):
    def run_reactor(self) -> None:
        connection = cast("WaitingSocket", self.socket)
        connection.track()
        try:
            super().run_reactor()
        finally:
            connection.end()


class WaitingAE(AE):
    """An AE whose outgoing associations use little CPU while idle."""

    def __init__(self, ae_title: str = "PYNETDICOM", *, folder: Path | None = None) -> None:
        """`folder` is where `IncomingFile` writes the objects that this AE receives."""
        super().__init__(ae_title)
        self.folder = folder
        self.connections: Final = Connections()

    def _create_socket(
        self, assoc: Association, address: AddressInformation, tls_args: tuple[ssl.SSLContext, str] | None
    ) -> AssociationSocket:
        if self.connections.is_closed:
            raise ConnectionAbortedError(errno.ECONNABORTED, "the endpoint was stopped")
        _RequestorUpperLayer(assoc)  # `associate` has created the association but not yet started it
        connection = _RequestorSocket(assoc, address=address)
        connection.tls_args = tls_args
        return connection
