"""Control ids of sent messages for which a further acknowledgement may still arrive."""

from __future__ import annotations

from collections import OrderedDict
from dataclasses import dataclass, field
from typing import Final, Generic, TypeVar

from drivers.hl7.wire.header import MessageHeader

T = TypeVar("T")
IDS_MAX: Final = 10_000
EARLIER_MAX: Final = 100


class SentIds(Generic[T]):
    """The most recent `IDS_MAX` control ids, each with a value."""

    def __init__(self) -> None:
        self._ids: Final[OrderedDict[str, T]] = OrderedDict()

    def add(self, control_id: str, value: T) -> None:
        """Remember an id, and forget the oldest if there are too many."""
        self._ids[control_id] = value
        self._ids.move_to_end(control_id)
        if len(self._ids) > IDS_MAX:
            self._ids.popitem(last=False)

    def get(self, control_id: str) -> T | None:
        """Return the value of an id, or None."""
        return self._ids.get(control_id)

    def discard(self, control_id: str) -> None:
        """Forget an id, if it is known."""
        self._ids.pop(control_id, None)

    def clear(self) -> None:
        """Forget all ids."""
        self._ids.clear()


@dataclass(slots=True)
class IdUses:
    """The written messages with one control id that may be acknowledged at a source."""

    application: str = ""  # MSH-3 of the latest message
    is_due: bool = False  # the latest message requested AA and has no application acknowledgement yet
    # MSH-3 of earlier messages whose acknowledgement is still due
    earlier: list[str] = field(default_factory=list)

    def add(self, header: MessageHeader) -> None:
        """Record a further message."""
        if self.is_due:
            self.earlier = [*self.earlier[1 - EARLIER_MAX :], self.application]
        self.application = header.application.partition(header.delimiters.component)[0]
        self.is_due = header.application_answer in {"AL", "SU"}

    def earlier_index(self, acknowledgement: MessageHeader) -> int | None:
        """Return the index of the oldest earlier message that this acknowledgement may refer to."""
        return next(
            (
                i
                for i, application in enumerate(self.earlier)
                if is_addressed_to(acknowledgement, application)
            ),
            None,
        )


def is_addressed_to(acknowledgement: MessageHeader, application: str) -> bool:
    """Return whether MSH-5 names this sending application. An empty name on either side matches."""
    named = acknowledgement.receiving_application.partition(acknowledgement.delimiters.component)[0]
    return not named or not application or named.casefold() == application.casefold()
