"""Tells whether a message with the DUP flag was taken before, or only sent before.

The digests are saved as resume positions when the link stops. After a crash nothing is known: a message that
was not stored may have been published already.
"""

from __future__ import annotations

from array import array
from collections import deque
from collections.abc import Callable, Sequence
from typing import Final
from zlib import crc32

from gateway.core.contracts.resume import POSITION_BYTES_MAX, ResumePositions
from gateway.core.ports import Receipt
from gateway.kit.mqtt.subscriber import Delivery

# Limit (MQTT): Messages of one link that are remembered to recognise redeliveries.
# Beyond: The redelivery of an older message is passed on again, without a mark.
TAKEN_MAX: Final = 1024
_OFFSETS: Final = range(0, 8 * TAKEN_MAX, POSITION_BYTES_MAX)


def _digest(delivery: Delivery) -> int:
    """Return the identity of a message. A redelivery has the same packet identifier (MQTT 5, 4.4)."""
    return delivery.packet_id << 32 | crc32(delivery.payload, crc32(delivery.topic.encode()))


class TakenMessages:
    """The last messages with QoS 1 or 2 that the devices of one link have read."""

    def __init__(self, link: str) -> None:
        self.positions: ResumePositions | None = None
        self.is_complete = False  # the broker can repeat nothing that was taken and is not remembered
        self._keys: Final = [f"{link} taken {offset}" for offset in _OFFSETS]
        self._digests: Final[deque[int]] = deque(maxlen=TAKEN_MAX)
        self._uncommitted: Final[deque[Receipt]] = deque()

    def __contains__(self, delivery: Delivery) -> bool:
        return _digest(delivery) in self._digests

    def add(
        self, deliveries: Sequence[Delivery], receipt: Receipt, has_waiting_repeats: Callable[[], bool]
    ) -> Sequence[Receipt]:
        """Remember messages, and return what they must wait for: a repeat also waits for its original."""
        self._digests.extend(map(_digest, deliveries))
        if not self.is_complete:  # a broker sends the repeats first
            self.is_complete = not (deliveries[-1].is_duplicate or has_waiting_repeats())
        while self._uncommitted and self._uncommitted[0].is_committed():
            self._uncommitted.popleft()
        self._uncommitted.append(receipt)
        return self._uncommitted if deliveries[0].is_duplicate else [receipt]

    def restore(self) -> None:
        """Continue from an orderly stop. Its digests are removed, because a crash would outdate them."""
        if self.positions is None:
            return
        if saved := {key: data for key in self._keys if (data := self.positions.get(key))}:
            self._digests.extend(array("Q", b"".join(saved.values())))
            self.is_complete = True
            self.positions.put_all((), dict.fromkeys(saved, b""))

    def save(self) -> None:
        """Save the digests, once the link takes no more messages."""
        if self.positions is not None and self.is_complete:
            data = array("Q", self._digests).tobytes()
            parts = [data[offset : offset + POSITION_BYTES_MAX] for offset in _OFFSETS if offset < len(data)]
            self.positions.put_all((), dict(zip(self._keys, parts, strict=False)))
