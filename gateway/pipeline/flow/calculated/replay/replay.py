"""Passes replayed and older events to the calculated tags. tags.md states the rules.

A device may replay its events point by point, before or after its current values, and another device may
return later. So the events are recorded, and combined in the order of their times once the devices are quiet.
Only the results that the live calculation has not published become late results.

A past event must not be combined with the current state of other inputs, or a bridge would write the result.
So it is withheld from the live calculation, even if it is its tag's current value for the moment.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import Final

from gateway.core import quality as q
from gateway.core.batch import Batch, BatchCause, BatchKind, Recurrence, columns_of
from gateway.core.clock import NS_PER_S
from gateway.core.point import Layout
from gateway.pipeline.flow.calculated.engine import Calculator
from gateway.pipeline.flow.calculated.evaluator import IN_TRANSIT_NS
from gateway.pipeline.flow.calculated.formulas import UNKNOWN, Known
from gateway.pipeline.flow.calculated.instants import event_at
from gateway.pipeline.flow.calculated.replay.backlog import date_by_arrival
from gateway.pipeline.flow.calculated.replay.counting import take_uncounted
from gateway.pipeline.flow.calculated.replay.dating import date_results
from gateway.pipeline.flow.calculated.replay.graph import Graph, Leaf, Node, Result, users_of
from gateway.pipeline.flow.calculated.replay.memories import for_memories, past_states
from gateway.pipeline.flow.calculated.replay.recall import PastStates, expect_rise, recall
from gateway.pipeline.flow.calculated.replay.review import Moment, Review
from gateway.pipeline.flow.calculated.replay.tracks import CHANGES_KEPT, OUTAGE, Change, change_at
from gateway.pipeline.flow.calculated.replay.waiting import WaitingLog
from gateway.pipeline.flow.reporting.batch_rows import item_at, select_rows
from gateway.pipeline.flow.values.image import Image

QUIET_NS: Final = 3 * NS_PER_S // 2  # without a replayed event: the replay has ended
WAIT_NS_MAX: Final = 60 * NS_PER_S  # for devices that never become quiet
_WITHHOLD_NS_MAX: Final = 10 * NS_PER_S  # after a return; later, an old event means a slow clock
_CHANGES_KEPT_ALONE: Final = 10  # of a tag that is combined with no other
_EVENT: Final = BatchCause.EVENT  # looking up an enum member is slow in Python 3.11


class Replay:
    """Follows the calculated tags that have inputs with device times. It does no I/O."""

    def __init__(self, calculated: Calculator, image: Image) -> None:
        self.graph: Final = Graph(calculated.plan)
        self._calculated: Final = calculated
        self._image: Final = image
        self._due: Final[dict[Result, tuple[int, int]]] = {}  # the oldest new event, and when waiting began
        self._open: Final[dict[Result, int]] = {}  # the oldest event that lacks an input which is still out
        self._replayed: Final[set[int]] = set()  # the times of the new events
        self._withheld: Final[set[Leaf]] = set()  # the live calculation lacks their current values
        self._uncounted: Final[set[Result]] = set()  # group signals whose counters may lack late results
        self._unsettled: set[str] = set()  # the totals that may lack events which wait here
        self._log = WaitingLog()
        self._dated: Batch | None = None  # the last result of an instant that has waited
        self._touched: Final[set[Leaf | Result]] = set()  # since `take_positions`, while a result is due
        origins = self.graph.origins
        calculated.network.evaluator.replays = lambda layout: layout in origins and origins[layout].replays
        calculated.pending.date = self._date_instant

    # Configuration

    def follow(self, layouts: Collection[Layout], *, replays: bool, arriving: Batch | None = None) -> None:
        """Follow the tags that depend on these layouts. The image already has the batch `arriving`."""
        columns: dict[Layout, list[int]] = {}
        for node in self.graph.follow(layouts):
            columns.setdefault(node.layout, []).append(node.column)
        for layout in layouts:
            self.graph.origins[layout].replays |= replays
        if arriving is not None and arriving.layout in columns and not arriving.is_late:
            columns[arriving.layout] = sorted(set(columns[arriving.layout]).difference(columns_of(arriving)))
        for layout, new in columns.items():
            for batch in self._image.snapshot(layout).current_batches(new):
                self._record_results(batch)
                for row, leaf in self._leaves_of(batch):
                    leaf.track.add_current(batch, row, leaf.column)
                    leaf.track.lose(batch.received_ns)  # its earlier changes were not recorded
        for layout in columns if arriving is not None else ():
            for result in self.graph.results.get(layout, {}).values():
                if result.column in columns[layout] and len(result.leaves) == 1 and result.track.live:
                    result.track.complete_ns = result.track.live.time_ns

    def resume_outages(self, lost_ns: Callable[[str], int]) -> None:
        """Record the bad results with which the previous run ended, so that a valid one follows them."""
        for result in (result for results in self.graph.results.values() for result in results.values()):
            if at_ns := max([lost_ns(leaf.layout.device) for leaf in result.leaves], default=0):
                result.track.insert(Change(at_ns, UNKNOWN))

    def expect_backlog_first(self, layout: Layout) -> None:
        """Take the events that precede the current values of a followed layout for past ones."""
        self.graph.origins[layout].sends_backlog_first = True

    def adopt(self, before: Replay) -> None:
        """Keep the tracks of unchanged tags over a reload, and the events that wait to be combined."""
        timed = [layout for layout in self._calculated.plan.read if before.is_timed(layout)]
        self.follow(timed, replays=False)
        for layout in timed:
            self.graph.origins[layout].replays |= before.graph.origins[layout].replays
        for name, node in self.graph.nodes.items():
            old = before.graph.nodes.get(name)
            if isinstance(node, Leaf) and isinstance(old, Leaf) and node.layout is old.layout:
                node.track.origin.busy_ns = old.track.origin.busy_ns
                old.track.origin, node.track = node.track.origin, old.track
                if old in before._withheld:
                    self._withheld.add(node)
            elif isinstance(node, Result) and isinstance(old, Result) and _is_same(node, old):
                node.track = old.track
                if old in before._due:
                    self._due[node] = before._due[old]
                if old in before._open:
                    self._open[node] = before._open[old]
                if old in before._uncounted:
                    self._uncounted.add(node)
        self._replayed.update(before._replayed)
        self._log = before._log

    def resume(self, positions: Mapping[str, bytes], now_ns: int) -> None:
        """Wait again for the results that the previous run has left in the journal's positions."""
        self.follow(self._log.read(positions, self._calculated.plan.read), replays=False)
        for result, oldest_ns in self._log.restore(self.graph, self._replayed).items():
            self._make_due(result, oldest_ns, now_ns)
            for leaf in result.leaves:
                leaf.track.origin.busy_ns = now_ns

    def take_positions(self) -> dict[str, bytes]:
        """Return the positions for `resume` that have changed. They must be committed with the events."""
        if not (self._due or self._log.pages):
            return {}
        waiting = {result: oldest_ns for result, (oldest_ns, _) in self._due.items() if result.is_combined}
        positions = self._log.positions(waiting, self._touched, self._replayed)
        self._touched.clear()
        return positions

    def withhold_again(self) -> None:
        """After a reload, treat the withheld inputs as lost until their next values."""
        slots = self._calculated.network.slots
        for leaf in self._withheld:
            slots.set(slots.of[leaf.name], None, q.BAD | q.COMM_LOST)

    def mark_unsettled(self) -> None:
        """Bring `CalculatedTag.is_unsettled` up to date."""
        groups = {*self._due, *self._open, *self._uncounted}
        names = {counter.name for group in groups for counter in group.counters if counter.point.is_total}
        for name in sorted(names ^ self._unsettled):
            tag = self._calculated.network.named[name]
            tag.is_unsettled = name in names
            self._calculated.network.evaluator.note_unsaved(tag)
        self._unsettled = names

    def follows(self, layout: Layout) -> bool:
        """Return whether `after` must see the batches of a layout."""
        return layout in self.graph.leaves or layout in self.graph.results

    def is_timed(self, layout: Layout) -> bool:
        """Return whether `follow` was called for a layout."""
        return (origin := self.graph.origins.get(layout)) is not None and origin.is_timed

    def lose(self, device: str, tags: Collection[str] | None, wall_ns: int) -> None:
        """Record that events of some or all tags of a device may be missing, up to now."""
        for layout, leaves in self.graph.leaves.items():
            for column, leaf in leaves.items() if layout.device == device else ():
                if tags is None or layout.points[column].tag in tags:
                    leaf.track.lose(wall_ns)
                    self._touched.add(leaf)

    # Current values

    def add_repeats(self, events: Batch, rows: Collection[int]) -> None:
        """Record events that a device has sent before. A tag without its current value is withheld."""
        for row, leaf in self._leaves_of(events):
            if row in rows and self._lacks_current_value(leaf):
                leaf.track.add_repeat(change_at(events, row, leaf.column), events.received_ns)
                self._on_return(leaf, events.monotonic_ns)
                self._withheld.add(leaf)

    def after(self, batch: Batch, calculate: Callable[[Batch], Iterable[Batch]]) -> Iterator[Batch]:
        """Pass the live readings of an instant to `calculate`, and give each result its event's time."""
        self._record_results(batch)
        events, past, is_replay = dict[Leaf, Change](), dict[int, tuple[Leaf, Change]](), False
        for row, leaf in self._leaves_of(batch):
            track, was_out = leaf.track, leaf.track.is_out
            is_backlog = track.origin.sends_backlog_first and self._lacks_current_value(leaf)
            event = track.add_current(batch, row, leaf.column)
            self._withheld.discard(leaf)
            if was_out and not track.is_out:
                self._on_return(leaf, batch.monotonic_ns)
            if event is not None:
                if track.origin.replays and (was_out or is_backlog or event.time_ns < track.returned_ns):
                    self._await_review(leaf, event, batch.monotonic_ns)
                    is_replay = True
                    is_past = is_backlog or batch.received_ns - event.time_ns > IN_TRANSIT_NS
                    if is_past and _can_withhold(batch, row, leaf):
                        past[row] = leaf, event
                elif track.origin.replays:
                    self._await_return(leaf, event)
                if not event.time_quality and row not in past:
                    events[leaf] = event
            if len(track.changes) > 2 * _CHANGES_KEPT_ALONE:
                self._trim(leaf)
        if past:
            self._withheld.update(leaf for leaf, _ in past.values())
            yield from self._publish_alone(past.values(), batch, is_message=False)
            if len(past) == len(batch.values):
                return
        live = select_rows(batch, [n for n in range(len(batch.values)) if n not in past]) if past else batch
        for result in calculate(live):
            if events and result is not self._dated:
                aware = self._calculated.plan.quality_aware
                date_results(result, events, self.graph, aware, is_replay=is_replay)
            yield result

    def _date_instant(self, result: Batch, read: Mapping[int, int], later: Collection[int]) -> None:
        """Like `after`, for the results of an instant that has waited. See `PendingInstants.date`."""
        names, nodes, events = self._calculated.network.slots.names, self.graph.nodes, dict[Leaf, Change]()
        for slot, time_ns in read.items():
            if isinstance(leaf := nodes.get(names[slot]), Leaf):
                for event in leaf.track.exactly_at(time_ns)[-1:]:
                    if event.is_event and not event.time_quality:
                        events[leaf] = event
        self._dated = result
        if events:
            is_replay = any(event.time_ns in self._replayed for event in events.values())
            aware, rewound = self._calculated.plan.quality_aware, {names[slot] for slot in later}
            date_results(result, events, self.graph, aware, is_replay=is_replay, rewound=rewound)

    def _lacks_current_value(self, leaf: Leaf) -> bool:
        return leaf.track.is_out or leaf in self._withheld

    def date_backlog(self, batch: Batch) -> Batch:
        """Give a time to the events without one that `after` will withhold."""
        origin = self.graph.origins.get(batch.layout)
        is_event = batch.kind is BatchKind.EVENT and batch.cause is _EVENT
        if origin is None or not (origin.sends_backlog_first and is_event):
            return batch
        rows = {
            row: leaf
            for row, leaf in self._leaves_of(batch)
            if self._lacks_current_value(leaf)
            and item_at(batch.source_time_ns, row) is None
            and item_at(batch.recurrence, row) is Recurrence.NEW
            and not item_at(batch.quality, row) & OUTAGE
            and _can_withhold(batch, row, leaf)
        }
        return date_by_arrival(batch, rows, origin) if rows else batch

    def _release(self, leaves: Iterable[Leaf], wall_ns: int, now_ns: int) -> Iterator[Batch]:
        """Pass withheld values to the live calculation, like a response that the device did not send."""
        columns: dict[Layout, list[int]] = {}
        for leaf in sorted(leaves, key=lambda leaf: leaf.order):
            self._withheld.remove(leaf)
            columns.setdefault(leaf.layout, []).append(leaf.column)
        for layout, released in columns.items():
            for batch in self._image.snapshot(layout).current_batches(sorted(released)):
                batch.kind, batch.cause, batch.time_quality = BatchKind.EVENT, BatchCause.INTEGRITY, q.GOOD
                batch.source_time_ns, batch.received_ns, batch.monotonic_ns = None, wall_ns, now_ns
                yield from self._calculated.read(batch)

    def _leaves_of(self, batch: Batch) -> list[tuple[int, Leaf]]:
        leaves = self.graph.leaves.get(batch.layout)
        if leaves is None:
            return []
        rows = [(row, leaves[column]) for row, column in enumerate(columns_of(batch)) if column in leaves]
        if self._due:
            self._touched.update(leaf for _, leaf in rows)
        return rows

    def _record_results(self, batch: Batch) -> None:
        if (results := self.graph.results.get(batch.layout)) is not None:
            for row, column in enumerate(columns_of(batch)):
                if (result := results.get(column)) is not None:
                    result.track.add(change := change_at(batch, row, column))
                    if result in self._due:
                        self._touched.add(result)
                    if batch.cause is BatchCause.INTEGRITY and result.track.changes == [change]:
                        result.track.first_state = result.track.changes[0]
                    if len(result.track.changes) > 2 * _CHANGES_KEPT_ALONE:
                        self._trim(result)

    def _on_return(self, leaf: Leaf, now_ns: int) -> None:
        if leaf.track.origin.replays:
            leaf.track.origin.busy_ns = now_ns
            for user in leaf.users if self._open else ():
                if user in self._open:
                    self._make_due(user, self._open.pop(user), now_ns)

    def _await_review(self, leaf: Leaf, event: Change, now_ns: int) -> None:
        leaf.track.origin.busy_ns = now_ns
        self._replayed.add(event.time_ns)
        if leaf.feeds_memory and event.is_event and event.state[0] is True and leaf.track.changes == [event]:
            expect_rise(self._calculated.network, leaf.name)
        for user in leaf.users:
            self._make_due(user, event.time_ns, now_ns)

    def _await_return(self, leaf: Leaf, event: Change) -> None:
        """Keep a live event for the results that are bad until another device has replayed its events."""
        for user in leaf.users:
            if user.lacks_input and user.is_combined:
                if user in self._due:
                    self._make_due(user, event.time_ns, 0)
                elif user not in self._open and any(
                    other.track.is_out and other.track.origin.replays for other in user.leaves
                ):
                    self._open[user] = event.time_ns

    def _make_due(self, result: Result, time_ns: int, now_ns: int) -> None:
        oldest_ns, began_ns = self._due.get(result, (time_ns, now_ns))
        self._due[result] = min(oldest_ns, time_ns), began_ns

    def _trim(self, node: Leaf | Result) -> None:
        users = node.users if isinstance(node, Leaf) else [node]
        count = CHANGES_KEPT if any(len(user.leaves) > 1 for user in users) else _CHANGES_KEPT_ALONE
        if len(node.track.changes) > 2 * count and not any(user in self._due for user in users):
            node.track.trim(count)

    # Older events

    def after_late(self, late: Batch, *, is_message: bool) -> Iterator[Batch]:
        """Record older events, and yield the results that need no other input.

        With `is_message`, that includes the tags whose inputs are all in the batch, for the message's record.
        """
        events = []
        for row, leaf in self._leaves_of(late):
            event = change_at(late, row, leaf.column)
            if event.is_event:
                leaf.track.origin.replays = True
                leaf.track.add_event(event, late.received_ns)
            self._await_review(leaf, event, late.monotonic_ns)
            events.append((leaf, event))
        yield from self._publish_alone(events, late, is_message=is_message)

    def results_of_history(self, past: Batch) -> Iterator[Batch]:
        """Yield the results that need no other input, for values that a driver has read from a history."""
        for row, leaf in self._leaves_of(past):
            moment = self._moment_of({leaf: change_at(past, row, leaf.column)}, is_message=True)
            yield from moment.batches(past.received_ns, past.monotonic_ns)

    def _publish_alone(
        self, events: Iterable[tuple[Leaf, Change]], batch: Batch, *, is_message: bool
    ) -> Iterator[Batch]:
        groups: list[dict[Leaf, Change]] = []
        for leaf, event in events:
            is_same_time = groups and next(iter(groups[-1].values())).time_ns == event.time_ns
            if not groups or leaf in groups[-1] or not (is_same_time or is_message):
                groups.append({})
            groups[-1][leaf] = event
        moments = (self._moment_of(group, is_message=is_message) for group in groups)
        yield from self._publish(moments, batch.received_ns, batch.monotonic_ns, counts_events=True)

    def _moment_of(self, events: Mapping[Leaf, Change], *, is_message: bool) -> Moment:
        newest = max(events.values(), key=lambda event: event.time_ns)
        users = [
            u for u in users_of(events) if len(u.leaves) == 1 or (is_message and u.leaves <= events.keys())
        ]
        states: dict[Node, Known] = {leaf: event.state for leaf, event in events.items()}
        self.graph.evaluate(users, states)
        results = {
            user: state
            for user in users
            if (state := states[user]) is not None
            and (is_message or user.point.reports_repeats or not user.track.had(state, newest.time_ns))
        }
        return Moment(newest.time_ns if newest.is_event else None, events, results)

    def skipped(self, late: Batch) -> list[int]:
        """Return the columns of older events that tags with a memory do not use."""
        return [leaf.column for row, leaf in self._leaves_of(late) if not leaf.is_countable(late.values[row])]

    # Late results

    def due(self, wall_ns: int, now_ns: int) -> Iterator[Batch]:
        """Yield the late results of the replays that have ended. Call it about once a second."""
        ready = {
            result: oldest_ns
            for result, (oldest_ns, began_ns) in self._due.items()
            if now_ns - began_ns >= WAIT_NS_MAX
            or all(now_ns - leaf.track.origin.busy_ns >= QUIET_NS for leaf in result.leaves)
        }
        ended = [
            leaf
            for leaf in self._withheld
            if now_ns - leaf.track.origin.busy_ns >= QUIET_NS
            or not 0 <= wall_ns - leaf.track.returned_ns < _WITHHOLD_NS_MAX
            or not ready.keys().isdisjoint(leaf.users)
        ]
        yield from self._release(ended, wall_ns, now_ns)
        pending = {result: self._calculated.pending.times_of(result.name) for result in ready}
        # The live results of the released values come first.
        ready = {r: at_ns for r, at_ns in ready.items() if not pending[r] or r.leaves.isdisjoint(ended)}
        combined = {result: at_ns for result, at_ns in ready.items() if result.is_combined}
        if combined:
            review = Review(
                self.graph, combined, self._replayed, self._calculated.plan.quality_aware, pending
            )
            yield from self._publish(review.moments(), wall_ns, now_ns, counts_events=False)
        for result, oldest_ns in ready.items():
            del self._due[result]
            if result in combined and any(leaf.track.is_out for leaf in result.leaves):
                self._open[result] = min(oldest_ns, self._open.get(result, oldest_ns))
            if result.counters:
                result.track.uncounted_ns = min(oldest_ns, result.track.uncounted_ns or oldest_ns)
                self._uncounted.add(result)
        # While a group signal is bad, so are its counters, and its late results are provisional.
        complete = [r for r in self._uncounted if r.track.live and not r.lacks_input]
        yield from self._count([result for result in complete if result not in self._due], wall_ns, now_ns)
        for result in ready:
            yield from self._repeat_current(result, wall_ns, now_ns)
            self._trim(result)
        for leaf in {leaf for result in ready for leaf in result.leaves}:
            self._trim(leaf)
        if not self._due:
            self._replayed.clear()
        elif ready:
            oldest_ns = min(oldest_ns for oldest_ns, _ in self._due.values())
            self._replayed.difference_update([at_ns for at_ns in self._replayed if at_ns < oldest_ns])

    def finish(self, wall_ns: int, now_ns: int) -> Iterator[Batch]:
        """Yield the waiting results before a stop. A device that is not quiet may have further events."""
        for result, oldest_ns in self._open.items():
            self._make_due(result, oldest_ns, now_ns)
        for leaf in {leaf for result in self._due for leaf in result.leaves}:
            if now_ns - leaf.track.origin.busy_ns < QUIET_NS:
                leaf.track.lose(wall_ns)
        self._due.update({result: (at_ns, now_ns - WAIT_NS_MAX) for result, (at_ns, _) in self._due.items()})
        yield from self.due(wall_ns, now_ns)
        yield from self._count(self._uncounted, wall_ns, now_ns)

    def _count(self, groups: Iterable[Result], wall_ns: int, now_ns: int) -> Iterator[Batch]:
        """Pass the pulses of group signals that the live calculation has missed to the tags with a memory."""
        for group in sorted(groups, key=lambda group: group.order):
            self._uncounted.remove(group)
            since_ns, group.track.uncounted_ns = group.track.uncounted_ns, None
            assert since_ns is not None
            changes, is_exact = take_uncounted(self.graph, group, since_ns)
            past = [
                past_states(
                    self.graph, each.time_ns, each.time_quality, {group.name: each.state}, group.counters
                )
                for each in changes
            ]
            partial = () if is_exact else {counter.name for counter in group.counters}
            yield from self._recall(past, wall_ns, now_ns, partial)

    def _publish(
        self, moments: Iterable[Moment], wall_ns: int, now_ns: int, *, counts_events: bool
    ) -> Iterator[Batch]:
        """Yield the results of each moment as older events, then the lasting changes, such as a count."""
        past: list[PastStates] = []
        for moment in moments:
            for batch in moment.batches(wall_ns, now_ns):
                self._record_results(batch)
                yield batch
            if states := for_memories(self.graph, moment, counts_events=counts_events):
                past.append(states)
        yield from self._recall(past, wall_ns, now_ns)

    def _recall(
        self, past: list[PastStates], wall_ns: int, now_ns: int, partial: Collection[str] = ()
    ) -> Iterator[Batch]:
        if not (past or partial):
            return
        calculated = self._calculated
        for batch in recall(calculated.network, calculated.pending, past, event_at(wall_ns, now_ns), partial):
            if batch.is_late:
                self._record_results(batch)
            yield batch

    def _repeat_current(self, result: Result, wall_ns: int, now_ns: int) -> Iterator[Batch]:
        """Repeat the current result if receivers or the history would otherwise end with a late one."""
        track = result.track
        if track.live is None or track.live.state == track.sent == track.changes[-1].state:
            return
        for batch in self._image.snapshot(result.layout).current_batches([result.column]):
            batch.kind, batch.is_repeated, batch.recurrence = BatchKind.EVENT, True, Recurrence.STATE
            if track.changes[-1].state != track.live.state:
                batch.source_time_ns, batch.received_ns, batch.monotonic_ns = None, wall_ns, now_ns
                self._calculated.pending.overtake(result.name, event_at(wall_ns, now_ns))
            yield batch


def _can_withhold(batch: Batch, row: int, leaf: Leaf) -> bool:
    """Return whether a past event is kept from being combined with the current state of other inputs."""
    return (
        (leaf.track.is_out or 0 <= batch.received_ns - leaf.track.returned_ns < _WITHHOLD_NS_MAX)
        and not (batch.is_message or batch.part)
        and leaf.is_countable(batch.values[row])
        and any(len(user.leaves) > 1 for user in leaf.users)
    )


def _is_same(new: Result, old: Result) -> bool:
    return new.point.reload_key == old.point.reload_key
