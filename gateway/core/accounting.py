"""The account of a receiver: accepted = delivered + waiting + set aside + dropped.

The unit is the record, which is one batch for one receiver. No term is derived from the other four, so a
record that disappears without an outcome leaves the account unbalanced.
"""

from __future__ import annotations

import enum
from typing import Final

import msgspec


class ReceiverKind(enum.Enum):
    """The kind of a receiver of records."""

    RULE = "rule"
    SERVER = "server"
    HISTORY = "history"


class DropReason(enum.Enum):
    """The reason why an accepted record will never reach its receiver."""

    BUFFER_FULL = "buffer_full"
    TOO_OLD = "too_old"
    EXPIRED = "expired"
    THINNED = "thinned"
    DAMAGED = "damaged"
    UNSTORED = "unstored"
    DISK_FULL = "disk_full"
    NOT_CONFIGURED = "not_configured"
    UNENCODABLE = "unencodable"
    REJECTED = "rejected"
    DISCARDED = "discarded"

    @property
    def description(self) -> str:
        """The text for logs, alarms and the manual."""
        return _DESCRIPTIONS[self]

    @property
    def is_configured(self) -> bool:
        """Whether the user's configuration asks for such drops, so that they raise no alarm."""
        return self in (DropReason.EXPIRED, DropReason.THINNED)


_DESCRIPTIONS: Final = {
    DropReason.BUFFER_FULL: "the buffer reached its size limit",
    DropReason.TOO_OLD: "the buffer's default age limit was reached",
    DropReason.EXPIRED: "the configured age limit was reached",
    DropReason.THINNED: "the backlog was thinned as configured",
    DropReason.DAMAGED: "a stored file is damaged or missing",
    DropReason.UNSTORED: "the disk could not be written",
    DropReason.DISK_FULL: "history was deleted early to free disk space",
    DropReason.NOT_CONFIGURED: "the configuration no longer sends these tags to this receiver",
    DropReason.UNENCODABLE: "the values do not fit the receiver's format",
    DropReason.REJECTED: "the receiver rejected messages that could not be kept",
    DropReason.DISCARDED: "an operator discarded the data",
}


class Account(msgspec.Struct, frozen=True, kw_only=True):
    """The records of one receiver since the gateway started. A backlog from earlier runs counts as accepted.

    `dropped_by` splits `dropped` by reason.
    """

    kind: ReceiverKind
    name: str
    accepted: int
    delivered: int
    waiting: int
    set_aside: int
    dropped: int
    dropped_by: dict[str, int]

    @property
    def unaccounted(self) -> int:
        """The number of accepted records that no other term counts. Anything but 0 is a bug."""
        return self.accepted - self.delivered - self.waiting - self.set_aside - self.dropped
