"""The account of a receiver: accepted = delivered + waiting + set aside + dropped.

The unit is the record, which is one batch for one receiver. No term is derived from the other four, so a
record that disappears without an outcome leaves the account unbalanced.
"""

from __future__ import annotations

import enum
from collections import Counter
from collections.abc import Callable
from typing import Final, TypeAlias

import msgspec

from gateway.core.formatting import format_count


class ReceiverKind(enum.Enum):
    """The kind of a receiver of records."""

    RULE = "rule"
    SERVER = "server"
    HISTORY = "history"
    UPLINK = "uplink"  # for its responses to commands
    DESTINATION = "destination"  # of documents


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
    INTERRUPTED = "interrupted"
    ROLLED_BACK = "rolled_back"
    UNRETAINED = "unretained"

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
    DropReason.THINNED: "values were thinned out as configured",
    DropReason.DAMAGED: "a stored file is damaged or missing",
    DropReason.UNSTORED: "the disk could not be written",
    DropReason.DISK_FULL: "history was deleted early to free disk space",
    DropReason.NOT_CONFIGURED: "the configuration no longer sends these tags to this receiver",
    DropReason.UNENCODABLE: "the values do not fit the receiver's format",
    DropReason.REJECTED: "the receiver rejected messages that could not be kept",
    DropReason.DISCARDED: "an operator discarded the data",
    DropReason.INTERRUPTED: "a crash or a takeover came before the data was stored or sent",
    DropReason.ROLLED_BACK: "the data went to another receiver, under a change that was rolled back",
    DropReason.UNRETAINED: "the broker has lost its retained messages, and not all can be restored",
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


class RecordCounts:
    """The running counts of one receiver. Its queues know how many records are waiting."""

    __slots__ = ("_on_drop", "accepted", "deferred", "delivered", "dropped", "has_copies", "set_aside")

    def __init__(self, on_drop: Callable[[DropReason, int], None] = lambda _reason, _records: None) -> None:
        """`on_drop(reason, records)` is called for every drop."""
        self.accepted = 0
        self.delivered = 0
        self.set_aside = 0
        self.dropped: Final[Counter[DropReason]] = Counter()
        # The set-aside records in an uplink's own file, by position. They are listed here so that an uplink
        # that restarts and reads its file again does not count them twice.
        self.deferred: Final[Counter[tuple[int, int]]] = Counter()
        self.has_copies = False  # that file may have records, even delivered ones, which a restart would send
        self._on_drop: Final = on_drop

    def drop(self, reason: DropReason, records: int = 1) -> None:
        """Count dropped records and report them. With 0, report a loss of unknown size."""
        self.dropped[reason] += records
        self._on_drop(reason, records)

    def adopt(self, records: int = 1) -> None:
        """Count set-aside records that were not waiting in this run, such as those of an earlier run."""
        self.accepted += records
        self.set_aside += records

    def resolve(self, reason: DropReason | None, records: int = 1) -> None:
        """Count set-aside records as dropped, or as delivered if there is no reason."""
        self.set_aside -= records
        if reason is None:
            self.delivered += records
        else:
            self.drop(reason, records)

    def hand_over(self, records: int = 1) -> None:
        """Stop counting set-aside records, because another store has adopted them."""
        self.adopt(-records)

    def account(self, kind: ReceiverKind, name: str, *, waiting: int) -> Account:
        """Return a snapshot of the counts."""
        return Account(
            kind=kind,
            name=name,
            accepted=self.accepted,
            delivered=self.delivered,
            waiting=waiting,
            set_aside=self.set_aside,
            dropped=self.dropped.total(),
            dropped_by={reason.value: records for reason, records in self.dropped.items() if records},
        )


OnLoss: TypeAlias = Callable[[str, DropReason, int], None]
"""A function that lists a data loss, given the receiver's name, the reason and the number of records."""


def ignore_loss(_name: str, _reason: DropReason, _records: int) -> None:
    """The `OnLoss` of a part that runs outside a gateway."""


class DataLoss(msgspec.Struct, frozen=True, kw_only=True):
    """The drops of one receiver for one reason that no operator has acknowledged yet."""

    kind: ReceiverKind
    name: str
    reason: DropReason
    records: int  # 0 if the number is unknown
    first: str  # time of the first drop
    last: str

    @property
    def sentence(self) -> str:
        """The text for the health warning and the alarm."""
        receiver = "the history" if self.kind is ReceiverKind.HISTORY else f"{self.kind.value} {self.name}"
        amount = format_count(self.records, "record") if self.records else "an unknown number of records"
        return f"{receiver} lost {amount}: {self.reason.description}"


class DataLosses(msgspec.Struct, frozen=True):
    """A list of data losses."""

    losses: tuple[DataLoss, ...] = ()
