"""Matches the state from before a reload or a restart to the current window tags."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from typing import Final

import msgspec

from gateway.core.aggregates.time_functions import TAG_FUNCTIONS, end_input, upgrade_state
from gateway.core.batch import Batch
from gateway.core.point import Layout
from gateway.core.quality import SPAN_START
from gateway.pipeline.windows.calendar_group import CalendarGroup
from gateway.pipeline.windows.group import Group
from gateway.pipeline.windows.kept import KeptSpans
from gateway.pipeline.windows.plan import WindowGroup, WindowPlan
from gateway.pipeline.windows.reloading import PreviousSources, can_continue
from gateway.pipeline.windows.saved import (
    SavedSpans,
    SavedTag,
    republish_batch,
)
from gateway.pipeline.windows.scans import Source
from gateway.pipeline.windows.snapshot import Resumption, SharedTag, StoredSnapshots, saved_tags
from gateway.pipeline.windows.span_group import SpanGroup
from gateway.pipeline.windows.unit_changes import scale_state, span_factor


class Continuation:
    """Gives new groups and sources their earlier state, and keeps the spans that fit no tag."""

    def __init__(
        self, plan: WindowPlan, groups: Sequence[Group], sources: Mapping[Layout, Source], kept: KeptSpans
    ) -> None:
        self.plan: Final = plan
        self._groups: Final = groups
        self._sources: Final = sources
        self.kept = kept
        self.rewound: Final[set[tuple[Layout, int]]] = set()  # their history has a scaling that was undone
        # The inputs of new counters. Without a saved reading, a dropout across a crash would count.
        self.unread_counters: set[Layout] = set()

    def adopt(self, before: Continuation, at: Resumption) -> None:
        """Carry over the state of unchanged tags after a reload."""
        self.kept, monotonic_ns = before.kept, at.monotonic_ns
        self.unread_counters = before.unread_counters
        previous = {
            (group.plan.identity, key.identity): (group, column, key)
            for group in before._groups
            for column, key in enumerate(group.plan.state_keys())
        }
        origins: dict[Group, tuple[Group, dict[int, int]]] = {}
        for group in self._groups:
            plan = group.plan
            for column, key in enumerate(plan.state_keys()):
                if (origin := previous.get((plan.identity, key.identity))) is None:
                    continue
                old, old_column, old_key = origin
                if can_continue(old_key, key) and origins.setdefault(group, (old, {}))[0] is old:
                    origins[group][1][column] = old_column
                    del previous[plan.identity, key.identity]
                    if (old.plan.layout, old_column) in before.rewound:  # its backfill may still be due
                        self.rewound.add((plan.layout, column))
        for held in before._sources.values():
            held.aggregate_until(monotonic_ns)
        for group, (old, columns) in origins.items():
            keys, old_keys = group.plan.state_keys(), old.plan.state_keys()
            if any(keys[new].is_input_changed(old_keys[was]) for new, was in columns.items()):
                tags = saved_tags(old.plan, old.snapshot(monotonic_ns))
                saved = {new: tags[was] for new, was in columns.items() if was in tags}
                for column in self._rewind(group.plan, saved):
                    del columns[column]
        self._adopt_sources(before)
        for old in dict.fromkeys(group for group, _, _ in previous.values()):
            device, tags = old.plan.identity, saved_tags(old.plan, old.snapshot(monotonic_ns))
            self.kept.add(device, [tag for tag in tags.values() if (device, tag.tag) in previous])
        for group in self._groups:
            self._adopt_group(group, origins.get(group), at)
            self.unread_counters |= _counter_inputs(group.plan, origins[group][1] if group in origins else ())

    def _rewind(self, plan: WindowGroup, saved: Mapping[int, SavedTag]) -> list[int]:
        """Return the columns that return to an earlier scaling. See `KeptSpans.rescale`."""
        keys = plan.state_keys()
        changes = {at: (tag, keys[at]) for at, tag in saved.items() if keys[at].is_input_changed(tag.key)}
        rewound = self.kept.rescale(plan.identity, changes.values()) if changes else set()
        columns = [column for column in changes if keys[column].identity in rewound]
        self.rewound.update((plan.layout, column) for column in columns)
        return columns

    def _adopt_group(self, group: Group, origin: tuple[Group, dict[int, int]] | None, at: Resumption) -> None:
        """Continue from a previous group, given with its column for each column, and from kept spans."""
        old, columns = origin or (None, {})
        returned = self._take_kept(group, None if old is None else old.start_ns, columns)
        group.resume({column: SharedTag(tag) for column, tag in returned.items()}, at)
        if isinstance(group, SpanGroup):
            group.start_from_held_values()
        if isinstance(old, type(group)):
            group.adopt(old, columns)
        for column in returned:
            group.mark_partial(column)
        if old is not None:
            keys, old_keys = group.plan.state_keys(), old.plan.state_keys()
            changed = [new for new, was in columns.items() if keys[new].is_input_changed(old_keys[was])]
            if changed:
                group.change_inputs(changed, at.wall_ns)
            old.pack()
        group.pack()

    def _take_kept(self, group: Group, start_ns: int | None, running: Container[int]) -> dict[int, SavedTag]:
        """Return the kept tags that fit a group, whose `running` columns have a span from `start_ns`."""
        if start_ns is None and group.plan.condition is None:
            start_ns = group.start_ns
        tags = self.kept.take(group.plan, start_ns, running)
        upgraded = {column: _upgraded(group.plan, column, tag) for column, tag in tags.items()}
        return _for_current_inputs(group.plan, upgraded)

    def _adopt_sources(self, before: Continuation) -> None:
        """Continue from the values read so far. Otherwise the next scan would count as the first one."""
        unchanged = {
            layout
            for layout, source in self._sources.items()
            if layout in before._sources
            and all(self.plan.origin(point) == before.plan.origin(point) for point in source.used_points())
        }
        replaced = [source for layout, source in before._sources.items() if layout not in unchanged]
        previous = PreviousSources(replaced, before.plan)
        for layout, source in self._sources.items():
            if layout in unchanged:
                source.adopt(before._sources[layout])
            else:
                source.adopt_columns(previous.origins(layout, self.plan))

    def restore(
        self,
        saved: SavedSpans,
        stored: StoredSnapshots,
        at: Resumption,
        committed: Container[Group],
        on_crash: Callable[[Group, Mapping[int, SavedTag], Resumption], None],
    ) -> Iterator[Batch]:
        """Resume the groups after a restart, and yield their last results.

        `on_crash` gets each group of which the history has more than was saved, with its saved tags.
        """
        last_groups = {group.plan.identity: group for group in self._groups}
        for device in saved.devices():
            if device not in last_groups:
                self.kept.add(device, saved.of_device(device).values())
        unused: dict[str, dict[str, SavedTag]] = {}  # by device, until its last group
        for group in self._groups:
            plan = group.plan
            if plan.identity not in unused:
                unused[plan.identity] = saved.of_device(plan.identity)
            by_identity = unused[plan.identity]
            saved_by_column = {
                column: _upgraded(plan, column, by_identity.pop(key.identity))
                for column, key in enumerate(plan.state_keys())
                if key.identity in by_identity and span_factor(by_identity[key.identity].key, key)
            }
            if last_groups[plan.identity] is group:
                self.kept.add(plan.identity, unused.pop(plan.identity).values())
            start_ns = next((tag.start_ns for tag in saved_by_column.values()), None)
            for column in self._rewind(plan, saved_by_column):
                del saved_by_column[column]
            returned = self._take_kept(group, start_ns, saved_by_column)
            saved_by_column = _for_current_inputs(plan, saved_by_column) | returned
            recorded = []
            has_crashed = at.stopped_ns > max([tag.until_ns for tag in saved_by_column.values()], default=0)
            if has_crashed:
                recorded = [
                    column
                    for column, tag in enumerate(plan.tags)
                    if tag.column in self.plan.recorded.get(plan.sources[tag.source], ())
                ]
            if recorded:
                on_crash(group, saved_by_column, at)
            tags = stored.of_group(plan, saved_by_column)
            is_behind = has_crashed and group not in committed
            group.resume(tags, at._replace(from_history=recorded, is_behind=is_behind))
            self.unread_counters |= _counter_inputs(plan, [at for at in tags if tags[at].saved.state])
            # After the clock was set back, a backfill finds no gap.
            is_set_back = at.stopped_ns > at.wall_ns and isinstance(group, SpanGroup)
            for column in range(len(plan.tags)) if is_set_back else returned:
                group.mark_partial(column)
            # A value that is sent again ends the backfill early, which only a `delta` makes up for.
            if has_crashed and isinstance(group, CalendarGroup) and at.stopped_ns > group.start_ns:
                for column, tag in enumerate(plan.tags):
                    if tag.function != "delta" and plan.sources[tag.source] not in self.plan.of_spans:
                        group.mark_partial(column)
            group.pack()
            last = republish_batch(plan.layout, group.results.inherited, at.wall_ns, at.monotonic_ns)
            if last is not None and not plan.so_far:
                last.time_quality = SPAN_START
                yield last


def _counter_inputs(plan: WindowGroup, without: Container[int]) -> set[Layout]:
    """Return the inputs of the `delta` tags of a group, except for some columns."""
    tags = enumerate(plan.tags)
    return {plan.sources[tag.source] for at, tag in tags if tag.function == "delta" and at not in without}


def _for_current_inputs(plan: WindowGroup, tags: Mapping[int, SavedTag]) -> dict[int, SavedTag]:
    """Return saved tags, by column, in the current units and without the step to a changed input."""
    keys, current = plan.state_keys() if tags else (), dict(tags)
    for column, tag in tags.items():
        if keys[column].is_input_changed(tag.key):
            function, factor = plan.tags[column].function, span_factor(tag.key, keys[column])
            assert factor is not None
            state = end_input(TAG_FUNCTIONS[function], scale_state(function, tag.state, factor))
            current[column] = msgspec.structs.replace(
                tag, state=state, told=tag.told if factor == 1 else None
            )
    return current


def _upgraded(plan: WindowGroup, column: int, tag: SavedTag) -> SavedTag:
    return msgspec.structs.replace(
        tag, state=upgrade_state(TAG_FUNCTIONS[plan.tags[column].function], tag.state)
    )
