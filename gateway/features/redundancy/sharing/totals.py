"""Totals in a pair: the standby follows the active gateway, which also leaves checkpoints in the store."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final

import msgspec

from gateway.api.ports import Configuration
from gateway.cluster.wire.commands import VALUE_BYTES_MAX, Put
from gateway.core.clock import NS_PER_S
from gateway.core.errors import GatewayError, StorageError
from gateway.core.pair.duty import Duty
from gateway.features.redundancy.ports import Pair
from gateway.features.redundancy.sharing.origins import NEW, WINDOWS, Origin, Origins, Winner, decide
from gateway.features.redundancy.sharing.pair_clock import PairClock
from gateway.features.redundancy.state_file import PairFile
from gateway.pipeline.delivery.counters import CounterStore
from gateway.pipeline.flow.calculated.counters import FILE, SPANS, Count, CounterFile
from gateway.pipeline.flow.calculated.kept_counts import add_interim
from gateway.pipeline.flow.calculated.snapshot import Cause, StateSnapshot, Total, by_identity
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPoint
from gateway.pipeline.flow.hub import Hub

CHECKPOINT_NS: Final = 10 * NS_PER_S
_KEY: Final = b"state/1/totals"
_SAVE_NS: Final = 60 * NS_PER_S
_MARGIN_NS: Final = 5 * NS_PER_S  # a standby that has followed this recently has missed nothing
_LAG_NS: Final = 2 * NS_PER_S  # one round, so that the phase of the scans never explains a lasting lag
_POSTPONEMENTS: Final = 4


class Snapshot(msgspec.Struct, frozen=True):
    """The totals of the active gateway, or the established ones that the standby offers to it."""

    member: int
    wall_ns: int  # by its `PairClock`
    totals: list[Total]
    origins: dict[str, Origin] | None = None  # without the new ones; None in a checkpoint of 0.3.0
    is_behind: bool = False  # see `CounterStore.setback`

    def origin_of(self, tag: str) -> Origin:
        """Return the origin of a total."""
        return None if self.origins is None else self.origins.get(tag, NEW)


def _distance(first: Total, second: Total) -> float:
    values = first.count.value, second.count.value
    return 0.0 if isinstance(values[0], str) or isinstance(values[1], str) else abs(values[0] - values[1])


def _lags(partner: Total, own: Total) -> bool:
    """Return whether the partner lacks readings, as when it has lost a device without noticing it yet."""
    return partner.inputs != own.inputs and (partner.age_ns or 0) > (own.age_ns or 0) + _LAG_NS


def _up_to_span(partner: Count, own: Count) -> Count:
    """Let a larger total of spans replace an outdated one, although that has counted a later span.

    The two cannot be added, because the first `delta` after a start repeats what the partner has counted.
    """
    if isinstance(partner.value, str) or isinstance(own.value, str) or abs(partner.value) <= abs(own.value):
        return partner
    is_behind = (partner.span_ns or 0) < (own.span_ns or 0)
    return msgspec.structs.replace(partner, span_ns=own.span_ns, before=None) if is_behind else partner


def _read_saved(pair: Pair, name: str) -> tuple[Count, ...]:
    """Return what the previous run has counted. The hub gets it only after the parts are created."""
    try:
        return CounterFile(pair.ports.filesystem, pair.ports.state, name).read()
    except StorageError:  # the file's owner reports it, and starts empty
        return ()


class SharedTotals:
    """A `Follower` for the calculated tags that use `prev`."""

    def __init__(self, pair: Pair, on_follow: Callable[[], None]) -> None:
        self._on_follow: Final = on_follow
        self._pair: Final = pair
        self._hub: Final = pair.ports.host(Hub)
        self._counters: Final = pair.ports.host(CounterStore)
        self._clock: Final = pair.ports.clock
        self.file: Final = PairFile(pair, "totals", int)
        # when this gateway last had the pair's totals, by the clock of the gateway that was active
        self._current_ns = self._saved_ns = self.file.read()
        self._pair_clock: Final = PairClock(self._clock)
        self._pair_clock.advance_to(self._current_ns)
        self._checkpoint: bytes | None = None
        self._checkpoint_seen_ns = self._due_ns = self._clock.monotonic_ns()
        self._committed: list[tuple[Count, Origin, bool]] = []
        self._postponed: dict[str, int] = {}
        self._steps: dict[str, tuple[Total, float]] = {}  # the partner's totals, each with its last change
        counted = self._counted(_read_saved(pair, FILE))
        self._at_start: Final = counted
        self._started_ns: Final = self._clock.wall_ns()
        self._has_used_checkpoint = False
        has_spans = bool(_read_saved(pair, SPANS))
        self.origins: Final = Origins(
            pair, [*counted, WINDOWS] if has_spans else counted, was_paired=self.file.is_present
        )
        self._stopped_ns: int | None = self._current_ns  # None once this run has caught up
        self._agreed: set[str] = set()  # the totals whose origin the partner has too
        self._conflicts: dict[str, str] = {}
        pair.gate.has_current_totals = False

    def _own(self) -> Mapping[str, Total]:
        return self._hub.derived.snapshot(Cause.TAKEOVER).totals

    def _resume(self, totals: Iterable[Total]) -> None:
        self._hub.derived.resume(StateSnapshot(by_identity(totals)), Cause.TAKEOVER)

    def _points(self) -> dict[str, VirtualPoint]:
        points = self._pair.ports.host(Configuration).compiled().virtual.points
        return {point.key.identity: point for point in points if point.key and "prev" in point.names}

    def _counted(self, counts: Iterable[Count]) -> dict[str, Count]:
        """Return the totals that have left their start value, by identity."""
        points = self._points()
        return {
            each.tag: each for each in counts if each.tag in points and each.value != points[each.tag].start
        }

    def _with_this_run(self, totals: Iterable[Total]) -> Iterator[Total]:
        """Add what this gateway has counted since its start to each total that is a sum."""
        points, local = self._points(), self._own()
        for total in totals:
            tag = total.count.tag
            own, count = local[tag], None
            if own.inputs is not None:
                since = msgspec.structs.replace(own.count, merged=self._at_start.get(tag))
                count = add_interim(points[tag], total.count, since)
            yield total if count is None else msgspec.structs.replace(own, count=count)

    def _encode(self, totals: Collection[Total]) -> bytes:
        origins = {total.count.tag: self.origins.of(total.count.tag) for total in totals}
        origins = {tag: origin for tag, origin in origins.items() if origin != NEW}
        return msgspec.msgpack.encode(
            Snapshot(
                self._pair.spec.member,
                self._pair_clock.now_ns(),
                list(totals),
                origins,
                bool(self._counters.setback),
            )
        )

    def _winners(self, state: Snapshot, is_newer: Callable[[str], bool]) -> tuple[list[Total], list[Total]]:
        """Return the partner's totals that win as established, and those that win as newer."""
        own = self._own()
        established, newer, self._conflicts = list[Total](), list[Total](), {}
        for total in state.totals:
            if (tag := total.count.tag) not in own:
                continue
            count, local, origin = own[tag].count, self.origins.of(tag), state.origin_of(tag)
            if origin is None and local and not self.origins.has_met:
                origin = state.member  # it cannot be a copy of this gateway's
            winner = decide(local, origin, is_partner_newer=is_newer(tag))
            if winner is Winner.BOTH:
                self._conflicts[tag] = f"{tag} ({count.value} here, {total.count.value} there)"
            elif winner is Winner.PARTNER:
                (established if origin and local == NEW else newer).append(total)
                if count.of == total.count.of:
                    self.origins.adopt(tag, origin)
        return established, newer

    def _adopt_at_once(self, totals: Sequence[Total]) -> None:
        if totals:
            own = self._own()
            self._resume(
                msgspec.structs.replace(
                    total, count=_up_to_span(total.count, own[total.count.tag].count), age_ns=None
                )
                for total in totals
            )

    def _update_certainty(self) -> None:
        self._pair.gate.set_totals(are_current=self._stopped_ns is None and not self.origins.may_lack_totals)

    def warnings(self) -> Iterator[str]:
        """Yield the reason why totals are uncertain, and the question about two established ones."""
        gate, partner = self._pair.gate, self._pair.spec.partner
        if not gate.has_current_totals and gate.duty is not Duty.STANDBY and self._own():
            yield f"totals are uncertain: gateway {partner} may have counted more; start or reconnect it"
        if conflicts := list(self._conflicts.values()):
            more = f" and {len(conflicts) - 1} more" if conflicts[1:] else ""
            yield (
                f"this gateway and gateway {partner} both counted before they were a pair, so each keeps its "
                f"own total: {conflicts[0]}{more}; to choose, stop the gateway with the wrong totals, delete "
                f"its {self.origins.file.path}, and start it"
            )

    def query(self) -> bytes:
        """Offer the established totals that the active gateway may lack."""
        totals = self._own().items()
        return self._encode(
            [total for tag, total in totals if tag not in self._agreed and self.origins.of(tag)]
        )

    def snapshot(self, query: bytes) -> bytes:
        """Adopt the offered totals that win, and return all."""
        if query:
            offer = msgspec.msgpack.decode(query, type=Snapshot)
            self._pair_clock.advance_to(offer.wall_ns)
            self._adopt_at_once(self._winners(offer, lambda _: False)[0])
        self.origins.has_met = True
        self._update_certainty()
        return self._encode(self._own().values())

    def follow(self, snapshot: bytes) -> None:
        """Adopt the totals, except those that only this gateway can count at present.

        While the inputs differ, only one gateway has counted their last change. A total is then
        corrected only after a few rounds, and only if the times of the scans cannot explain the difference.
        """
        state = msgspec.msgpack.decode(snapshot, type=Snapshot)
        self._pair_clock.advance_to(state.wall_ns)
        is_current = state.wall_ns - self._current_ns <= _MARGIN_NS  # otherwise its own may be outdated
        counting = self._counting() if is_current or self._stopped_ns is None else {}
        established, newer = self._winners(state, lambda _: True)
        tags = [total.count.tag for total in state.totals]
        self._agreed = {tag for tag in tags if state.origin_of(tag) == self.origins.of(tag)}
        postponed, totals = {}, []
        steps, self._steps = self._steps, {}
        for total in newer:
            tag = total.count.tag
            before, step = steps.get(tag, (total, 0.0))
            self._steps[tag] = total, _distance(total, before) or step
            rounds = self._postponed.get(tag, 0)
            if tag not in counting:
                totals.append(total)
            elif _lags(total, counting[tag]):
                postponed[tag] = rounds + 1
            elif total.is_counting:
                if (
                    not is_current
                    or total.inputs == counting[tag].inputs
                    or (
                        rounds >= _POSTPONEMENTS and _distance(total, counting[tag]) > 2 * self._steps[tag][1]
                    )
                ):
                    totals.append(total)
                else:
                    postponed[tag] = rounds + 1
        # An outdated value must not wait for the next scan, because it is about to become good.
        self._adopt_at_once(established if self._stopped_ns is None else [*established, *totals])
        self._resume(totals)
        if state.is_behind or not self._conflicts:
            self._counters.set_behind(is_behind=state.is_behind)
        self._on_follow()
        self._postponed, self._stopped_ns = postponed, None
        self.origins.has_met |= not self._conflicts
        self._update_certainty()
        if state.totals:
            self._current_ns = state.wall_ns

    def catch_up(self) -> None:
        """Continue from the partner's checkpoint, unless that would lose more time than it gains."""
        self._committed = []
        self._watch_checkpoint()
        if self._checkpoint is not None:
            self._continue_from(msgspec.msgpack.decode(self._checkpoint, type=Snapshot))
        if not self._pair.role.is_forced:
            self._stopped_ns = None
        self._update_certainty()

    def _continue_from(self, state: Snapshot) -> None:
        spec, stopped_ns = self._pair.spec, self._stopped_ns
        self._pair_clock.advance_to(state.wall_ns)
        counted_ns = self._clock.monotonic_ns() - self._checkpoint_seen_ns
        missed_ns = 0 if state.member == spec.member else state.wall_ns - self._current_ns
        kept = self._counting() if missed_ns <= counted_ns + _MARGIN_NS else {}
        is_first = stopped_ns is not None and not self._has_used_checkpoint
        self._has_used_checkpoint = True
        # It is from the time in which this gateway was off, or which a restore has undone.
        off_ns = (stopped_ns or 0) + (_MARGIN_NS if state.member == spec.member else 0)
        is_missed = is_first and off_ns < state.wall_ns <= self._started_ns
        if is_first and state.wall_ns > self._clock.wall_ns() + _MARGIN_NS:
            kept = {}  # a clock that is behind cannot tell which of its own counts the checkpoint lacks

        def is_newer(tag: str) -> bool:
            is_empty = is_first and stopped_ns == self._current_ns and tag not in self._at_start
            return is_missed or is_empty or (missed_ns > 0 and tag not in kept)

        established, newer = self._winners(state, is_newer)
        self._adopt_at_once([*established, *(self._with_this_run(newer) if is_missed else newer)])
        if state.member != spec.member and state.is_behind and newer:
            self._counters.set_behind(is_behind=True)
        if state.member != spec.member and self.origins.may_lack_totals:
            self.origins.has_met = True
            for total in newer:  # the partner's copy must not win as established when it returns
                self.origins.adopt(total.count.tag, None)
        if missed_ns > 0:
            self._current_ns = state.wall_ns

    async def maintain(self) -> None:
        """Write what is due. Raises `GatewayError`."""
        self._watch_checkpoint()
        if self.origins.has_new_partner:
            self.origins.establish([*self._counted(total.count for total in self._own().values()), WINDOWS])
        await self.origins.save()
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
        own, is_behind = self._own(), bool(self._counters.setback)
        if counts := [(total.count, self.origins.of(tag), is_behind) for tag, total in own.items()]:
            self._current_ns = self._pair_clock.now_ns()
        if counts != self._committed and not self._pair.role.is_forced:
            if len(value := self._encode(own.values())) > VALUE_BYTES_MAX:
                raise GatewayError(
                    f"found a checkpoint of {len(value)} bytes, expected at most {VALUE_BYTES_MAX}"
                )
            await self._pair.role.commit([Put(_KEY, value)])
            self._committed = counts
        self._due_ns = self._clock.monotonic_ns() + CHECKPOINT_NS

    def _counting(self) -> dict[str, Total]:
        return {tag: total for tag, total in self._own().items() if total.is_counting}

    def _watch_checkpoint(self) -> None:
        if (item := self._pair.store.get(_KEY)) is not None and item.value != self._checkpoint:
            if self._checkpoint is not None:  # the first may be from before the start
                self._checkpoint_seen_ns = self._clock.monotonic_ns()
            self._checkpoint = item.value
