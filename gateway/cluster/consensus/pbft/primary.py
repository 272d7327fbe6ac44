"""The PBFT primary role: proposing batches and validating proposals (sections 4.2 and 4.6)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from gateway.cluster.consensus.pbft.agreement import Agreement
from gateway.cluster.consensus.pbft.messages import ENCODER, Batch, Request, decode_batch
from gateway.cluster.consensus.pbft.requests import RequestKey, Requests, size_of
from gateway.cluster.consensus.pbft.settings import Settings
from gateway.cluster.consensus.pbft.slots import Slots
from gateway.core.encoding.decoding import DECODE_ERRORS

_BATCH_BYTES: Final = 64  # size of a batch excluding its requests


class Primary:
    """Proposes batches while this member is the primary, and validates those of other primaries."""

    def __init__(
        self, slots: Slots, requests: Requests, settings: Settings, wall_ms: Callable[[], int]
    ) -> None:
        """Initialise the role. `wall_ms` returns the local wall-clock time."""
        self.assigned: Final[set[RequestKey]] = set()  # requests that have a slot in this view
        self._slots: Final = slots
        self._requests: Final = requests
        self._settings: Final = settings
        self._wall_ms: Final = wall_ms

    def is_valid_batch(self, data: bytes) -> bool:
        """Return whether a batch is within the size limits, signed by its clients, and close enough to local
        time.
        """
        try:
            batch = decode_batch(data)
        except DECODE_ERRORS:
            return False
        settings = self._settings
        return (
            len(data) <= settings.batch_bytes + settings.request_bytes + _BATCH_BYTES
            and self._slots.bytes <= 2 * settings.memory_bytes  # an honest primary stops well before this
            and abs(batch.time_ms - self._wall_ms()) <= settings.skew_ms
            and all(map(self._requests.is_signed, batch.requests))
        )

    def propose_pending(self, agreement: Agreement, executed: int) -> None:
        """Assign slots to pending requests.

        While too many slots are in flight, requests accumulate into batches.
        """
        slots, settings = self._slots, self._settings
        if slots.last >= executed + settings.flight:
            return
        waiting = [
            (name, request) for name, request in self._requests.pending.items() if name not in self.assigned
        ]
        while (
            waiting
            and slots.last < executed + settings.flight
            and slots.is_within(slots.last + 1)
            and slots.proposed_bytes <= settings.memory_bytes
        ):
            requests: list[Request] = []
            size = 0
            while waiting and size <= settings.batch_bytes:
                name, request = waiting.pop(0)
                self.assigned.add(name)
                requests.append(request)
                size += size_of(request)
            batch = Batch(self._wall_ms(), tuple(requests))
            agreement.propose(slots.last + 1, ENCODER.encode(batch))
