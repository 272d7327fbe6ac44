"""Tracks an outstation's internal indications (IIN), and distinguishes new conditions from stuck bits."""

from __future__ import annotations

from collections.abc import Collection
from types import MappingProxyType
from typing import Final

from drivers.dnp3.wire.events import IndicationsChanged
from drivers.dnp3.wire.master import MasterSession
from drivers.dnp3.wire.terms import Indications

_WITHOUT_TIME: Final = Indications.DEVICE_RESTART | Indications.NEED_TIME
_WAITING: Final = MappingProxyType(
    {1: Indications.CLASS_1_EVENTS, 2: Indications.CLASS_2_EVENTS, 3: Indications.CLASS_3_EVENTS}
)


class IndicationTracker:
    """The state derived from one outstation's internal indications."""

    def __init__(self, session: MasterSession) -> None:
        self.dated_from_ns = 0  # when its clock was set; earlier timestamps are unreliable
        self._session: Final = session
        self._stuck = Indications(0)  # bits that stay set despite being handled
        self._was_without_time = False  # it restarted and its clock has not been set since

    @property
    def has_time(self) -> bool:
        """Whether the outstation's clock is valid, that is, NEED_TIME is not set."""
        return not self._session.indications & Indications.NEED_TIME

    def should_handle(self, indication: Indications) -> bool:
        """Return False if an indication has stayed set twice despite being handled, so that it is stuck.

        The first repeat may be real: the outstation can restart again before the cleared bit was ever seen.
        """
        is_still_set = not self._session.cleared & indication
        is_news = not (is_still_set and self._stuck & indication)
        self._stuck = self._stuck | indication if is_still_set else self._stuck & ~indication
        return is_news

    def track_clock(self, event: IndicationsChanged, set_ns: int) -> None:
        """Track when the outstation's clock became valid.

        `set_ns` is the wall-clock time at which it was set, or 0 if the gateway's clock is not synchronised.
        """
        if event.indications & _WITHOUT_TIME == _WITHOUT_TIME:
            self._was_without_time = True
        elif self._was_without_time and not event.indications & Indications.NEED_TIME:
            self._was_without_time = False
            self.dated_from_ns = set_ns

    def waiting(self, classes: Collection[int]) -> set[int]:
        """Return those of the classes for which the outstation indicates pending events."""
        return {number for number in classes if self._session.indications & _WAITING[number]}
