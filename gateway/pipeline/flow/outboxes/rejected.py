"""The interface through which an uplink stores the messages that its receiver rejects."""

from __future__ import annotations

import enum
from collections.abc import Collection
from typing import Protocol

import msgspec

from gateway.core.health.accounting import DropReason
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry, Position


class RejectionScope(enum.Enum):
    """The scope of a rejection: one message or a whole topic."""

    MESSAGE = "message"  # its size or content; later messages of the topic are sent as usual
    TOPIC = "topic"  # every message of the topic; later ones queue behind it, in order
    UNKNOWN = "unknown"  # the message, or the topic after two consecutive rejections


class Rejection(msgspec.Struct, frozen=True):
    """The reason why a receiver rejected a message. It is logged, so it must not contain patient data."""

    reason: str
    scope: RejectionScope = RejectionScope.MESSAGE
    is_disruptive: bool = False  # a retry may cost the connection, so retries are rare


class RejectedMessage(msgspec.Struct, eq=False, gc=False):
    """A stored message. It is resent without the retain flag, so it never replaces a newer value."""

    id: int
    topic: bytes
    payload: bytes
    qos: int
    retain: bool  # the rule's retain flag; if set, current values are republished after delivery
    buffer: str  # the name of the rule's buffer that it counts against
    position: Position
    is_probe: bool = False  # sent to find out whether the receiver accepts the topic again
    is_disruptive: bool = False  # as in the last `Rejection` of its topic
    drop_reason: DropReason | None = None  # set before `accepted` if it was not delivered after all
    is_moved: bool = False  # set before `accepted` if its record was set aside in another place


class RejectedStore(Protocol):
    """The rejected messages of one uplink. No method blocks; `Uplink.wake` is called when a retry is due."""

    @property
    def topics(self) -> Collection[bytes]:
        """A live view of the topics that have stored messages."""
        ...

    @property
    def ready(self) -> Collection[RejectedMessage]:
        """A live view of the messages that `take` returns next."""
        ...

    @property
    def is_full(self) -> bool:
        """Whether the uplink should take no further records for now. They wait in the journal."""
        ...

    def keep(
        self,
        entry: DeliveryEntry,
        topic: bytes,
        payload: bytes,
        rejection: Rejection | None,
        *,
        qos: int = 1,
        retain: bool = False,
        in_flight: int = 1,
    ) -> None:
        """Store one message of `entry`; `rejection` is None if it was not sent because of `holds`.

        Once it is on disk, `entry.waiting` is decremented, and the entry ends as set aside if that gives 0.
        `in_flight` is the number of unacknowledged messages of the topic, including this one.
        """
        ...

    def holds(self, topic: bytes) -> bool:
        """Return whether new messages of a topic should be given to `keep` instead of being sent."""
        ...

    def count_sent(self, topic: bytes) -> None:
        """Count a new message that was sent. Needed only with `RejectionScope.UNKNOWN`."""
        ...

    def take(self) -> RejectedMessage | None:
        """Return the next message to resend. Report its outcome with `accepted` or `rejected`."""
        ...

    def accepted(self, message: RejectedMessage) -> None:
        """Delete a message that the receiver has acknowledged."""
        ...

    def rejected(self, message: RejectedMessage, rejection: Rejection | None) -> None:
        """Schedule another retry. `rejection` is None if the outcome is unknown."""
        ...
