"""Parameters that control centres load for measured values, in particular reporting thresholds.

Each client group has its own parameters, so that one group cannot affect what another receives. They are not
persisted: after a restart, every change is reported until a threshold is loaded again.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from types import MappingProxyType
from typing import Any, Final, TypeAlias

from drivers.iec104.information import FAMILY_OF, Family
from drivers.iec104.serving.served import Send, ServedObject
from drivers.iec104.wire.elements import KPA_MASK, NOT_IN_OPERATION, Parameter
from drivers.iec104.wire.terms import TypeId

MEASURED: Final[Mapping[int, Family]] = MappingProxyType(
    {
        TypeId.P_ME_NA_1: FAMILY_OF[TypeId.M_ME_NA_1],
        TypeId.P_ME_NB_1: FAMILY_OF[TypeId.M_ME_NB_1],
        TypeId.P_ME_NC_1: FAMILY_OF[TypeId.M_ME_NC_1],
    }
)
"""The family of measured values to which each parameter type applies."""
_Key: TypeAlias = tuple[int, int]
"""(common address, address)"""


class Parameters:
    """The parameters of one client group: at most one of each kind per exposed object, in wire units."""

    def __init__(self) -> None:
        self._loaded: Final[dict[tuple[_Key, Parameter], float]] = {}
        # last reported fields of each object that has a threshold
        self._last: Final[dict[_Key, tuple[Any, ...]]] = {}
        self.thresholds: Final[dict[_Key, float]] = {}  # the active thresholds

    def load(self, served: ServedObject, value: float, qualifier: int) -> int | None:
        """Store a parameter and return the resulting qualifier, or None if it is rejected.

        Only thresholds take effect.
        """
        kind, key = qualifier & KPA_MASK, (served.common_address, served.address)
        if kind not in _KINDS or not math.isfinite(value):
            return None
        is_threshold = kind == Parameter.THRESHOLD
        if is_threshold and (value < 0 or served.send not in _REPORTED):
            return None
        self._loaded[key, Parameter(kind)] = value
        if not is_threshold:
            return kind | NOT_IN_OPERATION
        self._set_active(key, is_on=not qualifier & NOT_IN_OPERATION)
        return kind | qualifier & NOT_IN_OPERATION

    def activate(self, common_address: int, address: int, *, is_on: bool) -> bool:
        """Activate or deactivate the loaded threshold of one object, or of the whole station for address 0.

        Return False if there is none.
        """
        keys = [
            key
            for key, kind in self._loaded
            if kind is Parameter.THRESHOLD and key[0] == common_address and address in (0, key[1])
        ]
        for key in keys:
            self._set_active(key, is_on=is_on)
        return bool(keys)

    def should_report(self, served: ServedObject, fields: tuple[Any, ...], *, is_awaited: bool) -> bool:
        """Return whether to report a value: it differs from the last one by more than the threshold, its
        quality changed, or `is_awaited` is set. `fields` excludes the timestamp.
        """
        key = (served.common_address, served.address)
        threshold = self.thresholds.get(key)
        if threshold is None:
            return True
        last = self._last.get(key)
        is_same = last is not None and last[1:] == fields[1:] and abs(fields[0] - last[0]) <= threshold
        if is_same and not is_awaited:  # NaN never counts as unchanged
            return False
        self._last[key] = fields
        return True

    def forget_reports(self) -> None:
        """Report the next value of each object, whatever its threshold."""
        self._last.clear()

    def _set_active(self, key: _Key, *, is_on: bool) -> None:
        self._last.pop(key, None)  # the next value is always reported
        if is_on:
            self.thresholds[key] = self._loaded[key, Parameter.THRESHOLD]
        else:
            self.thresholds.pop(key, None)


_KINDS: Final = frozenset(Parameter)
_REPORTED: Final = frozenset({Send.SPONTANEOUS, Send.BACKGROUND})
