"""Remembers the last record of a handshake until its trigger changes, as a resume position.

So a trigger that is found unacknowledged after an interruption is known to have a record, or to have none.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from typing import Final

from gateway.core.batch import Batch
from gateway.core.contracts.resume import ServicePositions
from gateway.core.point import Value
from gateway.core.ports import Receipt
from gateway.features.records.fresh_read import Sample

_DIGEST_BYTES: Final = 6


def _digest(content: object) -> bytes:
    return hashlib.sha256(repr(content).encode()).digest()[:_DIGEST_BYTES]


def _position(level: Value, samples: Sequence[Sample | None]) -> bytes:
    return _digest(level) + _digest([sample and sample.value for sample in samples])


class LastRecord:
    """The level of the trigger that has a record, and that record's values if they are known."""

    def __init__(self, positions: ServicePositions, handshake: str) -> None:
        """`handshake` identifies the acknowledgement tag."""
        self._positions: Final = positions
        self._key: Final = _digest(handshake).hex()
        self._known = positions.get(self._key) or b""
        self._is_any_level = False  # the level that is observed next may have a record

    def follow(self, level: Value) -> None:
        """Forget the record if the trigger has left its level."""
        if self._is_any_level:
            self.assume(level)
        elif not self.has_level(level):
            self._known = b""
            if not level and self._positions.get(self._key):  # any other level gets a record, which saves it
                self._positions.put_later({self._key: b""})

    def assume(self, level: Value) -> None:
        """Assume that a level has a record with unknown values. None is the level that is observed next."""
        self._known, self._is_any_level = _digest(level), level is None

    def has_level(self, level: Value) -> bool:
        """Return whether the trigger may have a record for this level."""
        return self._known.startswith(_digest(level))

    def has_values(self, level: Value, samples: Sequence[Sample]) -> bool:
        """Return whether the journal has a record of this level with these values."""
        return self._known == _position(level, samples)

    def announce(self, level: Value) -> None:
        """Save that a level is about to get a record. No crash can keep the record without this."""
        self.assume(level)
        self._positions.put_all((), {self._key: self._known})

    def confirm(self, level: Value, samples: Sequence[Sample | None]) -> None:
        """Note the values of an announced record that is on disk."""
        self._known = _position(level, samples)

    def put(self, level: Value, batch: Batch, samples: Sequence[Sample]) -> Receipt:
        """Put a record into the journal with its position. It is not sent before it is on disk."""
        self._positions.put_later({self._key: _digest(level)})  # unless one commit has record and position
        self.confirm(level, samples)
        return self._positions.put_all([batch], {self._key: self._known})
