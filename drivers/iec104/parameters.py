"""Parameters that control centres load for measured values: thresholds of what is reported to them.

Each group of clients has its own, so that none decides what another one is told. They last as long as the
server: after a restart every change is reported until a threshold is loaded again.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from types import MappingProxyType
from typing import Any, Final, TypeAlias

from drivers.iec104.information import FAMILY_OF, Family
from drivers.iec104.served import Send, ServedObject
from drivers.iec104.wire.elements import KPA_MASK, NOT_IN_OPERATION, Parameter
from drivers.iec104.wire.terms import TypeId

MEASURED: Final[Mapping[int, Family]] = MappingProxyType(
    {
        TypeId.P_ME_NA_1: FAMILY_OF[TypeId.M_ME_NA_1],
        TypeId.P_ME_NB_1: FAMILY_OF[TypeId.M_ME_NB_1],
        TypeId.P_ME_NC_1: FAMILY_OF[TypeId.M_ME_NC_1],
    }
)
"""Whose objects a type of parameter is for."""
_Key: TypeAlias = tuple[int, int]
"""(common address, address)"""


class Parameters:
    """Those of one group. At most one of each kind for an exposed object; numbers are those on the wire."""

    def __init__(self) -> None:
        self._loaded: Final[dict[tuple[_Key, Parameter], float]] = {}
        self._last: Final[dict[_Key, tuple[Any, ...]]] = {}  # reported under a threshold
        self.thresholds: Final[dict[_Key, float]] = {}  # in operation

    def load(self, served: ServedObject, value: float, qualifier: int) -> int | None:
        """Keep one: the qualifier that now holds, or None where it cannot be. Only thresholds operate."""
        kind, key = qualifier & KPA_MASK, (served.common_address, served.address)
        if kind not in _KINDS or not math.isfinite(value):
            return None
        is_threshold = kind == Parameter.THRESHOLD
        if is_threshold and (value < 0 or served.send not in _REPORTED):
            return None
        self._loaded[key, Parameter(kind)] = value
        if not is_threshold:
            return kind | NOT_IN_OPERATION
        self._operate(key, is_on=not qualifier & NOT_IN_OPERATION)
        return kind | qualifier & NOT_IN_OPERATION

    def activate(self, common_address: int, address: int, *, is_on: bool) -> bool:
        """Thresholds that were loaded, of one object or with 0 of the station; False where there are none."""
        keys = [
            key
            for key, kind in self._loaded
            if kind is Parameter.THRESHOLD and key[0] == common_address and address in (0, key[1])
        ]
        for key in keys:
            self._operate(key, is_on=is_on)
        return bool(keys)

    def is_news(self, served: ServedObject, fields: tuple[Any, ...], *, is_awaited: bool) -> bool:
        """Whether to report a value (`fields` without a time): further from the last one than the threshold,
        of another quality, or awaited."""
        key = (served.common_address, served.address)
        threshold = self.thresholds.get(key)
        if threshold is None:
            return True
        last = self._last.get(key)
        is_same = last is not None and last[1:] == fields[1:] and abs(fields[0] - last[0]) <= threshold
        if is_same and not is_awaited:  # never the same: NaN
            return False
        self._last[key] = fields
        return True

    def _operate(self, key: _Key, *, is_on: bool) -> None:
        self._last.pop(key, None)  # the next value is reported, whatever came before
        if is_on:
            self.thresholds[key] = self._loaded[key, Parameter.THRESHOLD]
        else:
            self.thresholds.pop(key, None)


_KINDS: Final = frozenset(Parameter)
_REPORTED: Final = frozenset({Send.SPONTANEOUS, Send.BACKGROUND})
