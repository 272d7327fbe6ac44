"""The counter freezes of one connection."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Final

from drivers.iec104.serving.responses import FrozenCounters
from drivers.iec104.serving.served import ServedObject
from gateway.core.clock import Clock
from gateway.core.tasks import Launch
from gateway.kit.polled_totals import PolledTotal, old_totals, renew_totals

if TYPE_CHECKING:
    from drivers.iec104.serving.requests import ServerState

_WAITING_MAX: Final = 64  # counter requests behind a freeze; further ones get a negative confirmation


class Freezer:
    """Freezes counters for a client. If a total is old, its device is read first, and later requests wait."""

    def __init__(
        self, state: ServerState, numbers: Counter[tuple[int, int]], *, launch: Launch, clock: Clock
    ) -> None:
        """`numbers` counts the freezes of the client's group, so that they continue after a reconnect."""
        self.frozen: Final[dict[tuple[int, int], FrozenCounters]] = {}  # by common address and counter group
        self._state: Final = state
        self._numbers: Final = numbers
        self._launch: Final = launch
        self._clock: Final = clock
        self._waiting: list[Callable[[], None]] | None = None  # None unless a freeze waits for its devices

    def in_turn(self, handle: Callable[[], None]) -> bool:
        """Handle a counter request once no freeze is in progress. Return False if too many are waiting."""
        if self._waiting is None:
            handle()
        elif len(self._waiting) < _WAITING_MAX:
            self._waiting.append(handle)
        else:
            return False
        return True

    def freeze(self, common_address: int, groups: Iterable[int], on_frozen: Callable[[], None]) -> None:
        """Freeze the counters of some groups of a station."""
        now_ns, groups = self._clock.monotonic_ns(), tuple(groups)
        old = old_totals(
            [obj.total for obj in self._counters(common_address, groups)], self._state.values, now_ns
        )

        def finish() -> None:
            self._store(common_address, groups, now_ns)
            on_frozen()

        if old:
            self._waiting = [finish]
            self._launch("iec104 freeze", self._renew(old, now_ns))
        else:
            finish()

    async def _renew(self, old: set[PolledTotal], frozen_ns: int) -> None:
        try:
            await renew_totals(old, self._state.devices, self._state.values, frozen_ns)
        finally:
            waiting, self._waiting = self._waiting or [], None
        for handle in waiting:
            self.in_turn(handle)

    def _counters(self, common_address: int, groups: Iterable[int]) -> list[ServedObject]:
        chunks = self._state.stations[common_address].counter_groups
        return [obj for group in groups for chunk in chunks.get(group, ()) for obj in chunk.served]

    def _store(self, common_address: int, groups: Iterable[int], frozen_ns: int) -> None:
        state, counters = self._state, self._counters(common_address, groups)
        moment = state.snapshot(state.stations[common_address].layouts, self._clock.monotonic_ns())
        old = old_totals([obj.total for obj in counters], state.values, frozen_ns)
        moment.mark_stale((obj.layout, obj.column) for obj in counters if obj.total in old)
        chunks = state.stations[common_address].counter_groups
        for group in groups:
            key = common_address, group
            self._numbers[key] += 1
            self.frozen[key] = FrozenCounters(moment, self._numbers[key], chunks.get(group, ()))
