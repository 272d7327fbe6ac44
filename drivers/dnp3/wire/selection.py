"""Select-before-operate state: a selection lasts until the matching OPERATE, another request or a timeout."""

from __future__ import annotations

from typing import NamedTuple

from drivers.dnp3.wire.fragment import SEQUENCE_MODULUS
from drivers.dnp3.wire.terms import Status


class _Selected(NamedTuple):
    number: int
    sequence: int
    octets: bytes
    until_ns: int


class Selection:
    """The active SELECT, if any. Its `number` is the one by which the owner knows the request."""

    def __init__(self) -> None:
        self._selected: _Selected | None = None
        # expiry was reported; the selection is kept so that a late OPERATE gets TIMEOUT
        self._is_expired = False

    def select(self, number: int, *, sequence: int, octets: bytes, until_ns: int) -> None:
        """Record a SELECT for which all points were accepted."""
        self._selected = _Selected(number, sequence, octets, until_ns)
        self._is_expired = False

    def deadline_ns(self) -> int | None:
        """Return the deadline for the OPERATE, or None if no selection is active."""
        return None if self._selected is None or self._is_expired else self._selected.until_ns

    def expire(self, now_ns: int) -> int:
        """Expire the selection if it has timed out and return its number; otherwise return 0."""
        if self._selected is None or self._is_expired or now_ns < self._selected.until_ns:
            return 0
        self._is_expired = True
        return self._selected.number

    def drop(self) -> int:
        """Drop the selection.

        Return its number, or 0 if there was none or its expiry was already reported.
        """
        selected, self._selected = self._selected, None
        return 0 if selected is None or self._is_expired else selected.number

    def operate(self, sequence: int, octets: bytes, now_ns: int) -> tuple[Status, int]:
        """Check that an OPERATE matches its SELECT: next sequence number, same octets, and in time.

        Return the status and the number of the SELECT (0 if none). The selection is consumed on SUCCESS and
        dropped otherwise.
        """
        selected = self._selected
        if selected is None:
            return Status.NO_SELECT, 0
        late = self._is_expired or now_ns >= selected.until_ns
        number = self.drop()
        if sequence != (selected.sequence + 1) % SEQUENCE_MODULUS or octets != selected.octets:
            return Status.NO_SELECT, number
        return (Status.TIMEOUT if late else Status.SUCCESS), number
