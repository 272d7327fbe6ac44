"""Incoming associations that use little CPU while active and no threads while idle.

An association's two threads exit after a period without data. A single thread then watches the sockets of all
idle associations.
"""

from __future__ import annotations

import selectors
import socket
import ssl
import threading
import time
from collections.abc import Callable
from copy import deepcopy
from typing import Any, Final, cast

from pynetdicom import AE, evt
from pynetdicom.association import Association
from pynetdicom.dimse_primitives import C_GET, C_MOVE
from pynetdicom.pdu_primitives import A_ASSOCIATE
from pynetdicom.transport import AddressInformation, AssociationSocket

from drivers.dicom.child.associating import set_no_delay
from drivers.dicom.child.waiting import ESTABLISHED, WaitingSocket, WaitingUpperLayer
from drivers.dicom.rights import Caller
from drivers.dicom.wire.association import Rejection

THREAD_IDLE_S: Final = 1.0  # idle time before an association's threads exit
POLL_S: Final = 1.0  # interval for checking idle timeouts
_RETRIEVALS: Final[dict[type, Any]] = {C_MOVE: evt.EVT_C_MOVE, C_GET: evt.EVT_C_GET}


class AssociationIdleError(Exception):
    """Raised in an association's thread when it is idle and may exit."""


def caller_of(event: evt.Event) -> Caller:
    """Return the identity of the caller that triggered an event."""
    association = cast("CallerAssociation", event.assoc)
    return Caller(association.requestor.ae_title, association.requestor.address, association.names)


def _names_in_certificate(caller: socket.socket) -> frozenset[str]:
    certificate: Any = caller.getpeercert() if isinstance(caller, ssl.SSLSocket) else None
    names = (certificate or {}).get("subjectAltName", ())
    return frozenset(name.lower() for kind, name in names if kind == "DNS")


class RestartableUpperLayer(WaitingUpperLayer):
    """An upper layer service provider whose thread can be stopped and restarted."""

    def __init__(self, association: Association) -> None:
        super().__init__(association)
        self._thread: threading.Thread | None = None

    def start(self) -> None:
        """Start a new thread. May be called again after `pause`."""
        self._kill_thread = False
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def _run(self) -> None:
        try:
            self.run_reactor()
        finally:
            if self.assoc.requestor.primitive is None:  # closed without a valid request: free its slot now
                self.to_user_queue.put(cast("Any", None))

    def is_alive(self) -> bool:
        """Return whether the current thread is running."""
        return self._thread is not None and self._thread.is_alive()

    def idle_timer_expired(self) -> bool:
        """Raise `AssociationIdleError` if the idle timer has expired.

        The association's thread calls this when it has no work.
        """
        if super().idle_timer_expired():
            raise AssociationIdleError
        return False

    def send_pdu(self, primitive: Any) -> None:
        """Queue a PDU, and resume the association if it is paused."""
        super().send_pdu(primitive)
        cast("CallerAssociation", self.assoc).wake()

    def pause(self) -> bool:
        """Stop the thread. Return False if there is still work to do or the association has ended."""
        if not self.to_provider_queue.empty() or not self.is_alive():
            return False
        self._kill_thread = True
        cast("threading.Thread", self._thread).join()
        transport = cast("AssociationSocket", self.socket)
        queues = (self.event_queue, self.to_provider_queue, self.to_user_queue, self.assoc.dimse.msg_queue)
        if self.state_machine.current_state != ESTABLISHED:
            return False  # the association has ended
        if transport.ready or not all(queue.empty() for queue in queues):
            self.start()
            return False
        return True


class CallerAssociation(Association):
    """An association that was requested by a remote caller."""

    dul: RestartableUpperLayer

    def __init__(
        self,
        ae: AE,
        caller: socket.socket,
        address: tuple[str, int],
        handlers: list[tuple[Any, Callable[..., Any]]],
        idle: IdleAssociations,
        ended: Callable[[], None],
    ) -> None:
        """`ended` is called exactly once when the association ends, for any reason."""
        super().__init__(ae, "acceptor")
        self._ended: Final = ended
        self._idle: Final = idle
        self._pausing: Final = threading.Lock()
        self.is_one_too_many = False  # if set, the request is rejected
        self.names: Final = _names_in_certificate(caller)
        self.dul = RestartableUpperLayer(self)
        self.network_timeout = THREAD_IDLE_S
        set_no_delay(caller)
        self.set_socket(WaitingSocket(self, client_socket=caller))
        acceptor = self.acceptor
        acceptor.ae_title = ae.ae_title
        acceptor.maximum_length = ae.maximum_pdu_size
        acceptor.implementation_class_uid = ae.implementation_class_uid
        acceptor.implementation_version_name = ae.implementation_version_name
        acceptor.supported_contexts = deepcopy(ae.supported_contexts)
        acceptor.address_info = AddressInformation("127.0.0.1", 0)  # never used
        self.requestor.address_info = AddressInformation.from_tuple(address)
        for event, handler in handlers:
            self.bind(event, handler)
        self._own_events: Final = {event for event, _ in handlers}

    def run_reactor(self) -> None:
        """Negotiate the association and then serve it. Runs in the association's first thread."""
        cast("WaitingSocket", self.dul.socket).track()
        try:
            self.dul.start()
            request: object = self.dul.receive_pdu(wait=True, timeout=self.acse_timeout)
            if isinstance(request, A_ASSOCIATE):
                self.requestor.primitive = request
                if self.is_one_too_many:
                    self.acse.send_reject(*Rejection.LIMIT.value)
                    self.kill()
                else:
                    self.acse.negotiate_association()
            else:
                self.kill()
        except BaseException:
            self._end()
            raise
        self._serve()

    def _serve_request(self, msg: Any, context_id: int) -> None:
        """Serve a request. The handlers of C-MOVE and C-GET replace the library's whole service."""
        event, context = _RETRIEVALS.get(type(msg)), self._accepted_cx.get(context_id)
        if event is None or event not in self._own_events or context is None or not msg.is_valid_request:
            super()._serve_request(msg, context_id)
            return
        attributes = {
            "request": msg,
            "context": context.as_tuple,
            "_is_cancelled": lambda message_id: message_id in self.dimse.cancel_req,
        }
        self._is_paused, self.dimse.cancel_req = True, {}  # as in the library; a sender waits for the flag
        try:
            evt.trigger(self, event, attributes)
        except BaseException:
            self.abort()
            raise
        finally:
            self._is_paused = False

    def resume(self) -> None:
        """Restart the threads of an idle association."""
        self.dul.start()
        threading.Thread(target=self._serve, daemon=True).start()

    def end(self) -> None:
        """Abort the association because it has been idle for too long."""
        self.dul.start()
        threading.Thread(target=self._abort, daemon=True).start()

    def wake(self) -> None:
        """Resume the association if it is idle, so that a PDU can be sent."""
        with self._pausing:
            if self._idle.remove(self):
                self.resume()

    def _abort(self) -> None:
        try:
            self.abort()
        finally:
            self._end()

    def _serve(self) -> None:
        is_idle = False
        try:
            while self.is_established and not is_idle:
                try:
                    self._run_reactor()
                except AssociationIdleError:
                    is_idle = self._pause()
        finally:
            if not is_idle:
                self._end()

    def _pause(self) -> bool:
        """Try to stop the threads, and return whether the association is now idle."""
        with self._pausing:
            if not self.dul.pause():
                return False
            self._is_paused = True  # senders wait for this flag
            self._idle.add(self)
            return True

    def _end(self) -> None:
        cast("WaitingSocket", self.dul.socket).end()
        self._ended()


class IdleAssociations:
    """Watches the sockets of idle associations, resuming them on data and ending them on timeout."""

    def __init__(self, timeout_s: float) -> None:
        self._timeout_s: Final = timeout_s
        self._selector: selectors.BaseSelector | None = None  # exists while the thread runs
        self._until: Final[dict[CallerAssociation, float]] = {}
        self._lock: Final = threading.Lock()

    def add(self, association: CallerAssociation) -> None:
        """Start watching an association whose threads have exited."""
        with self._lock:
            if self._selector is None:
                self._selector = selectors.DefaultSelector()
                threading.Thread(target=self._wait, args=(self._selector,), daemon=True).start()
            self._until[association] = time.monotonic() + self._timeout_s - THREAD_IDLE_S
            self._selector.register(_socket_of(association), selectors.EVENT_READ, association)

    def remove(self, association: CallerAssociation) -> bool:
        """Stop watching an association and return whether it was idle.

        If so, the caller must restart its threads.
        """
        with self._lock:
            if self._selector is None or self._until.pop(association, None) is None:
                return False
            self._selector.unregister(_socket_of(association))
            return True

    def _wait(self, selector: selectors.BaseSelector) -> None:
        """Watch the sockets until no association is idle."""
        while True:
            for key, _ in selector.select(POLL_S):
                if self.remove(key.data):
                    key.data.resume()
            now = time.monotonic()
            for association in [candidate for candidate, until in list(self._until.items()) if until <= now]:
                if self.remove(association):
                    association.end()
            with self._lock:
                if not self._until:
                    selector.close()
                    self._selector = None
                    return


def _socket_of(association: CallerAssociation) -> socket.socket:
    return cast("socket.socket", cast("AssociationSocket", association.dul.socket).socket)
