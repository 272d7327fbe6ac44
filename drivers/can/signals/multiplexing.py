"""Determines which signals of a multiplexed message are in a frame.

Supports nested and parallel multiplexers in either byte order.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property
from typing import Final

import msgspec

from drivers.can.database.model import Message, Signal

_VALUES_INDEXED_MAX: Final = 64  # per range; signals with wider ranges are checked for every frame layout
_KEYS_MAX: Final = 4096  # size limit of the cache of results by multiplexer values


class PresentSignals(msgspec.Struct, frozen=True):
    """The columns of the signals in a frame.

    `is_unknown` is set if a multiplexer value is not in the database.
    """

    columns: tuple[int, ...]
    is_unknown: bool


def multiplexers_above(message: Message, signal: Signal) -> Iterator[Signal]:
    """Yield the multiplexers that select a signal, innermost first."""
    while signal.selection is not None:
        signal = message.by_name[signal.selection.multiplexer]
        yield signal


def raw_number(signal: Signal, data: bytes) -> int:
    """Return the raw value of an integer signal. `data` must be long enough."""
    if signal.is_big_endian:
        raw = int.from_bytes(data, "big") >> 8 * len(data) - signal.first_bit - signal.length
    else:
        raw = int.from_bytes(data, "little") >> signal.start
    raw &= (1 << signal.length) - 1
    return raw - (1 << signal.length) if signal.is_signed and raw >> signal.length - 1 else raw


class _PageIndex:
    """An index of signals by multiplexer value, so that a new value does not require a scan
    of all signals.
    """

    def __init__(self, signals: Sequence[Signal]) -> None:
        self._unindexed: Final[list[int]] = []
        self._by_value: Final[dict[str, dict[int, list[int]]]] = {}
        for column, signal in enumerate(signals):
            selection = signal.selection
            if selection is None or any(
                span.stop - span.start > _VALUES_INDEXED_MAX for span in selection.ranges
            ):
                self._unindexed.append(column)
                continue
            pages = self._by_value.setdefault(selection.multiplexer, {})
            for value in {value for span in selection.ranges for value in span}:
                pages.setdefault(value, []).append(column)

    def candidates(self, multiplexers: Iterable[Signal], data: bytes) -> list[int]:
        """Return the sorted indexes of the signals that these multiplexers may select in this frame."""
        indexes = set(self._unindexed)
        for multiplexer in multiplexers:
            pages = self._by_value.get(multiplexer.name, {})
            if multiplexer.end > len(data):
                indexes.update(*pages.values())
            else:
                indexes.update(pages.get(raw_number(multiplexer, data), ()))
        return sorted(indexes)


class Multiplexing:
    """Finds which of a given list of signals are present in each frame of a message, and
    caches the results.
    """

    def __init__(self, message: Message, signals: Sequence[Signal]) -> None:
        self._message: Final = message
        self._signals: Final = tuple(signals)
        names = dict.fromkeys(
            multiplexer.name for signal in signals for multiplexer in multiplexers_above(message, signal)
        )
        self._multiplexers: Final = tuple(message.by_name[name] for name in names)
        self._size: Final = max([multiplexer.end for multiplexer in self._multiplexers], default=0)
        self._index: Final = _PageIndex(self._signals)
        self._cache: dict[object, PresentSignals] = {}

    def present(self, data: bytes) -> PresentSignals:
        """Return the signals in this frame.

        A signal counts as present if the frame is too short for its multiplexer.
        """
        key = self.key(data)
        result = self._cache.get(key)
        if result is None:
            if len(self._cache) >= _KEYS_MAX:
                self._cache.clear()
            result = self._cache[key] = self._compute_present(data)
        return result

    def key(self, data: bytes) -> object:
        """Return a cache key. Frames with equal keys contain the same signals."""
        if len(data) < self._size:
            return data
        if len(self._multiplexers) == 1:
            return raw_number(self._multiplexers[0], data)
        return tuple([raw_number(multiplexer, data) for multiplexer in self._multiplexers])

    def _compute_present(self, data: bytes) -> PresentSignals:
        candidates = self._index.candidates(self._multiplexers, data)
        columns = [column for column in candidates if self._is_present(self._signals[column], data)]
        return PresentSignals(
            tuple(columns), any(self._is_unknown(multiplexer, data) for multiplexer in self._multiplexers)
        )

    def _is_present(self, signal: Signal, data: bytes) -> bool:
        below = signal
        for multiplexer in multiplexers_above(self._message, signal):
            assert below.selection is not None  # a signal with a multiplexer has a selection
            if multiplexer.end <= len(data) and raw_number(multiplexer, data) not in below.selection:
                return False
            below = multiplexer
        return True

    def _is_unknown(self, multiplexer: Signal, data: bytes) -> bool:
        if multiplexer.end > len(data) or not self._is_present(multiplexer, data):
            return False
        signals = (self._message.signals[column] for column in self._all.candidates([multiplexer], data))
        return not selects_any(signals, multiplexer, raw_number(multiplexer, data))

    @cached_property
    def _all(self) -> _PageIndex:
        return _PageIndex(self._message.signals)


def selects_any(signals: Iterable[Signal], multiplexer: Signal, value: int) -> bool:
    """Return whether this multiplexer value selects any of the signals."""
    return any(
        signal.selection is not None
        and signal.selection.multiplexer == multiplexer.name
        and value in signal.selection
        for signal in signals
    )
