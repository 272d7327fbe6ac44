"""Keeps DIMSE messages apart when both ends of an association send requests.

With storage commitment, a report and its response can cross a C-STORE on the same association. The library
would mix their fragments, and take whichever message arrives next as the response to its request.
"""

from __future__ import annotations

import contextlib
import queue
import threading
import time
from collections.abc import Callable
from typing import Any, Final

from pynetdicom.association import Association
from pynetdicom.dimse import DIMSEServiceProvider
from pynetdicom.dimse_primitives import N_EVENT_REPORT

WAIT_S: Final = 0.1  # maximum wait before checking whether the association has ended


class _FilteredQueue(queue.Queue[Any]):
    """A queue of (context ID, message) that drops the messages for which `keep` returns False."""

    def __init__(self, keep: Callable[[Any], bool]) -> None:
        super().__init__()
        self._keep: Final = keep

    def put(self, item: Any, block: bool = True, timeout: float | None = None) -> None:  # noqa: FBT001, FBT002 - library signature
        if self._keep(item[1]):
            super().put(item, block, timeout)


class MessageExchange(DIMSEServiceProvider):
    """A DIMSE provider that sends whole messages and matches each response to the kind of its request."""

    def __init__(self, association: Association) -> None:
        super().__init__(association)
        self.msg_queue = _FilteredQueue(self._dispatch)
        self._sending: Final = threading.Lock()
        self._reporting: Final = threading.Lock()
        self._report_responses: queue.SimpleQueue[N_EVENT_REPORT] | None = None
        self._request_type: type | None = None  # of the last request that was sent through the library

    def send_msg(self, primitive: Any, context_id: int) -> None:
        """Send a message. All its fragments precede those of the next one (PS3.8, annex E)."""
        with self._sending:
            if primitive.MessageIDBeingRespondedTo is None:
                self._request_type = type(primitive)
            super().send_msg(primitive, context_id)

    def send_report(self, report: N_EVENT_REPORT, context_id: int) -> bool:
        """Send a report and return whether the peer responded. Aborts the association after a timeout.

        Unlike `Association.send_n_event_report`, this keeps serving the peer's requests while it waits.
        """
        with self._reporting:
            responses = self._report_responses = queue.SimpleQueue()
            try:
                if self.assoc.is_established:
                    with self._sending:
                        super().send_msg(report, context_id)
                return self._wait_for_response(responses)
            finally:
                self._report_responses = None

    def _wait_for_response(self, responses: queue.SimpleQueue[N_EVENT_REPORT]) -> bool:
        deadline_s = time.monotonic() + (self.dimse_timeout or float("inf"))
        while self.assoc.is_established and time.monotonic() < deadline_s:
            with contextlib.suppress(queue.Empty):
                responses.get(timeout=WAIT_S)
                return True
        if not responses.empty():
            return True
        if self.assoc.is_established:
            self.assoc.abort()
        return False

    def _dispatch(self, message: Any) -> bool:
        """Pass a response to a waiting `send_report`. Return whether the library gets the message."""
        if not getattr(message, "is_valid_response", False):
            return True
        if isinstance(message, N_EVENT_REPORT) and (responses := self._report_responses) is not None:
            responses.put(message)
            return False
        return type(message) is self._request_type
