"""Totals in a pair: the standby follows the active gateway, which also leaves checkpoints in the store."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import msgspec

from gateway.cluster.wire.commands import VALUE_BYTES_MAX, Put
from gateway.core.clock import NS_PER_S
from gateway.core.errors import GatewayError
from gateway.core.pair.duty import Duty
from gateway.features.redundancy.ports import Pair
from gateway.features.redundancy.state_file import PairFile
from gateway.pipeline.flow.calculated.counters import Count
from gateway.pipeline.flow.calculated.shared_totals import Total
from gateway.pipeline.flow.hub import Hub

CHECKPOINT_NS: Final = 10 * NS_PER_S
_KEY: Final = b"state/1/totals"
_SAVE_NS: Final = 60 * NS_PER_S
_MARGIN_NS: Final = 5 * NS_PER_S  # a standby that has followed this recently has missed nothing
_POSTPONEMENTS: Final = 4


class Snapshot(msgspec.Struct, frozen=True):
    """The totals of the active gateway."""

    member: int
    wall_ns: int
    totals: list[Total]


def _distance(first: Total, second: Total) -> float:
    values = first.count.value, second.count.value
    return 0.0 if isinstance(values[0], str) or isinstance(values[1], str) else abs(values[0] - values[1])


class SharedTotals:
    """A `Follower` for the calculated tags that use `prev`."""

    def __init__(self, pair: Pair, on_follow: Callable[[], None]) -> None:
        self._on_follow: Final = on_follow
        self._pair: Final = pair
        self._hub: Final = pair.ports.host(Hub)
        self._clock: Final = pair.ports.clock
        self.file: Final = PairFile(pair, "totals", int)
        # when this gateway last had the pair's totals, by the clock of the gateway that was active
        self._current_ns = self._saved_ns = self.file.read()
        self._checkpoint: bytes | None = None
        self._checkpoint_seen_ns = self._due_ns = self._clock.monotonic_ns()
        self._committed: list[Count] = []
        self._postponed: dict[str, int] = {}
        self._steps: dict[str, tuple[Total, float]] = {}  # the partner's totals, each with its last change

    def query(self) -> bytes:
        """As `Follower.query`."""
        return b""

    def snapshot(self, query: bytes) -> bytes:  # noqa: ARG002 - it always has all totals
        """As `Follower.snapshot`."""
        totals = self._hub.totals()
        return msgspec.msgpack.encode(Snapshot(self._pair.spec.member, self._clock.wall_ns(), totals))

    def follow(self, snapshot: bytes) -> None:
        """Adopt the totals, except those that only this gateway can count at present.

        While the inputs differ, only one gateway has counted their last change. A total is then
        corrected only after a few rounds, and only if the times of the scans cannot explain the difference.
        """
        state = msgspec.msgpack.decode(snapshot, type=Snapshot)
        is_current = state.wall_ns - self._current_ns <= _MARGIN_NS  # otherwise its own totals are outdated
        counting = self._counting() if is_current else {}
        postponed, totals = {}, []
        steps, self._steps = self._steps, {}
        for total in state.totals:
            tag = total.count.tag
            before, step = steps.get(tag, (total, 0.0))
            self._steps[tag] = total, _distance(total, before) or step
            rounds = self._postponed.get(tag, 0)
            if tag not in counting:
                totals.append(total)
            elif total.is_counting:
                if total.inputs == counting[tag].inputs or (
                    rounds >= _POSTPONEMENTS and _distance(total, counting[tag]) > 2 * self._steps[tag][1]
                ):
                    totals.append(total)
                else:
                    postponed[tag] = rounds + 1
        self._on_follow()
        self._hub.adopt_totals(totals)
        self._postponed = postponed
        if state.totals:
            self._current_ns = state.wall_ns

    def catch_up(self) -> None:
        """Continue from the partner's checkpoint, unless that would lose more time than it gains."""
        self._committed = []
        self._watch_checkpoint()
        if self._checkpoint is None:
            return
        state = msgspec.msgpack.decode(self._checkpoint, type=Snapshot)
        missed_ns = state.wall_ns - self._current_ns
        if state.member == self._pair.spec.member or missed_ns <= 0:
            return
        counted_ns = self._clock.monotonic_ns() - self._checkpoint_seen_ns
        kept = self._counting() if missed_ns <= counted_ns + _MARGIN_NS else {}
        self._hub.adopt_totals(
            [
                msgspec.structs.replace(total, age_ns=None)
                for total in state.totals
                if total.count.tag not in kept
            ]
        )
        self._current_ns = state.wall_ns

    async def maintain(self) -> None:
        """Write what is due. Raises `GatewayError`."""
        self._watch_checkpoint()
        if abs(self._current_ns - self._saved_ns) >= _SAVE_NS:
            await self.save()
        if self._pair.gate.duty is Duty.ACTIVE and self._clock.monotonic_ns() >= self._due_ns:
            await self.commit()

    async def save(self) -> None:
        """Record when the totals were last current."""
        if (current_ns := self._current_ns) != self._saved_ns and await self.file.write(current_ns):
            self._saved_ns = current_ns

    async def commit(self) -> None:
        """Write a checkpoint if a total has changed. Raises `GatewayError`."""
        if counts := [total.count for total in self._hub.totals()]:
            self._current_ns = self._clock.wall_ns()
        if counts != self._committed and not self._pair.role.is_forced:
            if len(value := self.snapshot(b"")) > VALUE_BYTES_MAX:
                raise GatewayError(
                    f"found a checkpoint of {len(value)} bytes, expected at most {VALUE_BYTES_MAX}"
                )
            await self._pair.role.commit([Put(_KEY, value)])
            self._committed = counts
        self._due_ns = self._clock.monotonic_ns() + CHECKPOINT_NS

    def _counting(self) -> dict[str, Total]:
        return {total.count.tag: total for total in self._hub.totals() if total.is_counting}

    def _watch_checkpoint(self) -> None:
        if (item := self._pair.store.get(_KEY)) is not None and item.value != self._checkpoint:
            if self._checkpoint is not None:  # the first may be from before the start
                self._checkpoint_seen_ns = self._clock.monotonic_ns()
            self._checkpoint = item.value
