"""Goes through the recorded changes of inputs in order, and finds the results that were not published."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from itertools import groupby
from typing import Final, NamedTuple

from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.point import Layout
from gateway.core.quality import BAD, GOOD, Quality, worst
from gateway.pipeline.flow.calculated.evaluator import IN_TRANSIT_NS
from gateway.pipeline.flow.calculated.formulas import UNKNOWN, Known
from gateway.pipeline.flow.calculated.replay.graph import Graph, Leaf, Node, Result, users_of, with_inputs
from gateway.pipeline.flow.calculated.replay.tracks import Change
from gateway.pipeline.flow.conversion.expressions import ValueAndQuality


class Moment(NamedTuple):
    """Events with one time, and the late results that they give."""

    time_ns: int | None
    events: Mapping[Leaf, Change]
    results: Mapping[Result, ValueAndQuality]

    @property
    def time_quality(self) -> Quality:
        """The quality of the time."""
        quality = GOOD
        for event in self.events.values():
            quality = worst(quality, event.time_quality)
        return quality

    def batches(self, wall_ns: int, now_ns: int) -> Iterator[Batch]:
        """Yield the results as older events."""
        by_layout: dict[Layout, list[Result]] = {}
        for result in self.results:
            by_layout.setdefault(result.layout, []).append(result)
        for layout, results in by_layout.items():
            yield Batch(
                layout=layout,
                columns=tuple([result.column for result in results]),
                values=tuple([self.results[result][0] for result in results]),
                quality=tuple([self.results[result][1] for result in results]),
                kind=BatchKind.EVENT,
                cause=BatchCause.HISTORY,
                is_late=True,
                source_time_ns=self.time_ns,
                time_quality=self.time_quality,
                received_ns=wall_ns,
                monotonic_ns=now_ns,
            )


class Review:
    """One pass over the changes. The caller publishes each moment before it takes the next."""

    def __init__(
        self,
        graph: Graph,
        since_ns: Mapping[Result, int],
        replayed: set[int],
        aware: Collection[str],
        pending: Mapping[Result, Collection[int]],
    ) -> None:
        """`replayed` has the times of the new events, and `aware` is `VirtualPlan.quality_aware`.

        `pending` has the times of the events whose live results are still to come.
        """
        self._graph: Final = graph
        self._since_ns: Final = since_ns
        self._replayed: Final = replayed
        self._aware: Final = aware
        self._pending: Final = pending
        self._results: Final = dict.fromkeys(with_inputs(since_ns))
        self._states: Final[dict[Node, Known]] = {}

    def moments(self) -> Iterator[Moment]:
        """Yield the missing results, oldest first."""
        start_ns, steps = min(self._since_ns.values()), list[tuple[int, Leaf, int]]()
        for leaf in {leaf for result in self._since_ns for leaf in result.leaves}:
            track, first = leaf.track, leaf.track.index_at(start_ns - 1)
            self._states[leaf] = track.state_after(first)
            steps += [(track.changes[n].time_ns, leaf, n) for n in range(first + 1, len(track.changes))]
        self._graph.evaluate(self._results, self._states)
        steps.sort(key=lambda step: (step[0], step[1].order, step[2]))
        for time_ns, group in groupby(steps, key=lambda step: step[0]):
            indexes: dict[Leaf, list[int]] = {}
            for _, leaf, index in group:
                indexes.setdefault(leaf, []).append(index)
            yield from self._at(time_ns, indexes)

    def _at(self, time_ns: int, indexes: Mapping[Leaf, list[int]]) -> Iterator[Moment]:
        """Apply the changes of one time. A tag has several if its clock is too coarse for a pulse."""
        states, rounds = self._states, max(map(len, indexes.values()))
        users = [user for user in users_of(indexes) if user in self._results]
        sent = {user: [each.state for each in user.track.exactly_at(time_ns)] for user in users if rounds > 1}
        for number in range(rounds):
            changes = {
                leaf: leaf.track.changes[at[number]] for leaf, at in indexes.items() if number < len(at)
            }
            events = {leaf: change for leaf, change in changes.items() if change.is_event}
            before = [states[user] for user in users]
            states.update({leaf: event.state for leaf, event in events.items()})
            self._graph.evaluate(users if events else (), states)
            results = {}
            for user, old in zip(users, before, strict=True):
                is_due = (
                    self._since_ns.get(user, time_ns + 1) <= time_ns and time_ns not in self._pending[user]
                )
                if is_due and not user.leaves.isdisjoint(events):
                    new = states[user]
                    if new is not None and new in sent.get(user, ()):
                        sent[user].remove(new)
                    elif new is None:
                        if self._would_seem_to_last(user.track.at(time_ns), time_ns):
                            results[user] = UNKNOWN
                    elif self._is_uncounted(user, time_ns, events) or (
                        new != old if rounds > 1 else self._is_missing(user, time_ns, old, new)
                    ):
                        results[user] = new
            if results:
                yield Moment(time_ns, events, results)
        following: dict[Node, Known] = {leaf: leaf.track.state_after(at[-1]) for leaf, at in indexes.items()}
        if any(states[leaf] != state for leaf, state in following.items()):
            states.update(following)
            self._graph.evaluate(users, states)

    def _is_uncounted(self, result: Result, time_ns: int, events: Mapping[Leaf, Change]) -> bool:
        """Return whether a new older event has no result yet, although a window counts each."""
        if not result.point.reports_repeats:
            return False
        is_older = any(event.is_late for leaf, event in events.items() if leaf in result.leaves)
        return is_older and time_ns in self._replayed and not result.track.exactly_at(time_ns)

    def _would_seem_to_last(self, shown: Change | None, time_ns: int) -> bool:
        """Return whether the result of an earlier replayed event needs an end."""
        if shown is None or shown.state[1] & BAD:
            return False
        return shown.is_late or (shown.time_ns < time_ns and {shown.time_ns, time_ns} <= self._replayed)

    def _is_missing(self, result: Result, time_ns: int, old: Known, new: ValueAndQuality) -> bool:
        track, shown = result.track, result.track.at(time_ns)
        if shown is not None and shown.state == new:
            return shown is track.first_state and shown.time_ns == time_ns and new != old
        if time_ns not in self._replayed:
            soon = track.at(time_ns + IN_TRANSIT_NS)  # a live result may have the time of its arrival
            is_live = soon is not None and not soon.is_event and soon.state == new
            if time_ns < track.complete_ns or (is_live and not track.was_out_at(time_ns)):
                return False
        if new != old:
            return True
        # Without a change, only a wrong record is corrected. That of an outage is right.
        if shown is None or (result.name in self._aware and not shown.is_late):
            return False
        return shown.is_late or not shown.state[1] & BAD
