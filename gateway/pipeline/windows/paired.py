"""The time windows of a gateway in a redundant pair."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from functools import cached_property

from msgspec.structs import replace

from gateway.core.aggregates.time_functions import TAG_FUNCTIONS, end_input
from gateway.core.batch import Batch
from gateway.pipeline.flow.calculated.snapshot import Cause
from gateway.pipeline.flow.calculated.virtual_plan import AT_PLACE, StateKey
from gateway.pipeline.windows.condition_group import ConditionGroup
from gateway.pipeline.windows.engine import TimeWindows
from gateway.pipeline.windows.group import Group
from gateway.pipeline.windows.held_results import HeldResults
from gateway.pipeline.windows.partner_state import Provenance, adoption
from gateway.pipeline.windows.past_state import Past
from gateway.pipeline.windows.plan import ValuePosition
from gateway.pipeline.windows.reloading import can_continue, moved_results
from gateway.pipeline.windows.snapshot import Resumption, SharedTag


class PairedWindows(TimeWindows):
    """Exports its open spans, and continues from those of the partner."""

    held: HeldResults  # set by the owner; it outlasts reloads
    has_local_addresses = False  # the partner may reach the same device at another address

    @cached_property
    def devices(self) -> Mapping[str, list[Group]]:
        """The groups that have a saved form, by the identity of their device."""
        devices: dict[str, list[Group]] = {}
        for group in self._groups:
            if not group.plan.over_ns:
                devices.setdefault(group.plan.identity, []).append(group)
        return devices

    @cached_property
    def counters(self) -> Mapping[str, set[str]]:
        """The identities of the tags with `delta`, by device."""
        counters: dict[str, set[str]] = {}
        for plan in self.plan.groups:
            for tag, key in zip(plan.tags, plan.state_keys(), strict=True):
                if tag.function == "delta" and not plan.over_ns:
                    counters.setdefault(plan.identity, set()).add(key.identity)
        return counters

    @cached_property
    def with_past(self) -> Mapping[str, tuple[Group, int, StateKey]]:
        """The group, column and key of each tag with `over` or `late`, by its identity."""
        return {
            f"{group.plan.identity}/{key.identity}": (group, column, key)
            for group in self._groups
            if group.plan.over_ns or group.plan.late_ns
            for column, key in enumerate(group.plan.state_keys())
        }

    def lacks_past(self, tag: str) -> bool:
        """Return whether the partner may have more of a tag's past."""
        group, column, _ = self.with_past[tag]
        return group.lacks_past(column)

    def export_past(self, tags: Iterable[str], monotonic_ns: int) -> dict[str, Past]:
        """Return the past of those tags that this configuration has."""
        return {tag: group.past(column, key) for tag, group, column, key in self._updated(tags, monotonic_ns)}

    def follow_past(self, tags: Mapping[str, Past], monotonic_ns: int) -> None:
        """Fill gaps with the partner's past, if that is of the same calculation and input."""
        for tag, group, column, key in self._updated(tags, monotonic_ns):
            if can_continue(tags[tag].key, key) and self._input_of(tags[tag].key) == self._input_of(key):
                group.follow_past(column, tags[tag])

    def _updated(self, tags: Iterable[str], monotonic_ns: int) -> list[tuple[str, Group, int, StateKey]]:
        """Look tags up in `with_past`, and bring their groups up to date."""
        entries = [(tag, *self.with_past[tag]) for tag in tags if tag in self.with_past]
        for group in dict.fromkeys(entry[1] for entry in entries):
            self._update(group, monotonic_ns)
            group.pack()
        return entries

    def waiting_devices(self) -> list[str]:
        """Return the devices that have held results."""
        groups = self._groups if self.held.batches else ()
        return list({group.plan.identity: None for group in groups if group.plan.layout in self.held.batches})

    def adopt(self, before: TimeWindows, monotonic_ns: int) -> None:
        """As `TimeWindows.adopt`."""
        super().adopt(before, monotonic_ns)
        held = self.held.reload({group.layout for group in self.plan.groups})
        self._ready.extend(moved_results(held, self.plan, before.plan))
        self._due_ns = monotonic_ns

    def after(self, batch: Batch) -> Iterator[Batch]:
        """As `TimeWindows.after`."""
        results = super().after(batch)
        return self._screened(results) if batch.layout in self._conditions else results

    def due(self, wall_ns: int, monotonic_ns: int, *, is_synchronised: bool = True) -> Iterator[Batch]:
        """As `TimeWindows.due`."""
        yield from self.held.release(monotonic_ns)
        yield from self._screened(super().due(wall_ns, monotonic_ns, is_synchronised=is_synchronised))

    def make_due(self) -> None:
        """Move the deadline to the past, so that the hub fetches released results."""
        self._due_ns = 0

    def _screened(self, results: Iterable[Batch]) -> Iterator[Batch]:
        for batch in results:
            if not batch.layout.is_of_spans:
                yield batch
                continue
            yield from self.held.screen(batch)
            if batch.layout in self.held.batches:  # an outer span may end before the result is released
                yield from self.after(batch)

    def _completed_batches(self, wall_ns: int, monotonic_ns: int) -> Iterator[Batch]:
        """Leave out the interrupted spans that the partner has finished."""
        for completed in list(self._completed):
            group, _, results = completed
            partner_ns = self.held.partner_ns.get(group.plan.layout, -1)
            if all(result.start_ns <= partner_ns for result in results.values()):
                self._completed.remove(completed)
        return super()._completed_batches(wall_ns, monotonic_ns)

    def _advance(self, groups: Iterable[Group], wall_ns: int, monotonic_ns: int) -> Iterator[Batch]:
        for group in groups:
            is_at_end = group.end_ns <= wall_ns
            self._mark_held_inputs(group, is_at_end=is_at_end)
            yield from super()._advance((group,), wall_ns, monotonic_ns)
            self._mark_held_inputs(group, is_at_end=is_at_end)

    def _mark_held_inputs(self, group: Group, *, is_at_end: bool) -> None:
        """Mark spans as partial if a value that is calculated from a held result may reach the wrong one."""
        for column, tag in enumerate(group.plan.tags) if is_at_end and self.held.batches else ():
            source = group.plan.sources[tag.source]
            if source in self.plan.of_spans and source in self.plan.calculated:
                group.mark_partial(column)

    def export(self, device: str, monotonic_ns: int) -> list[SharedTag]:
        """Return the state of a device's tags."""
        tags: list[SharedTag] = []
        for group in self.devices.get(device, ()):
            published = self.held.current(group.plan.layout)
            for column, tag in group.snapshot(self._update(group, monotonic_ns)).items():
                # A result that is held here, as during a handover, must not look published.
                until_ns = 0 if group.plan.layout in self.held.batches else tag.saved.until_ns
                told = tag.saved.told  # only this has the proven value
                if column in published and (told is None or not told.is_same(published[column])):
                    told = published[column]
                total = self._sums.sums.get(ValuePosition(group.plan.layout, column))
                meters = () if total is None else tuple(self._sums.meters.states(total))
                tags.append(
                    replace(tag, saved=replace(tag.saved, told=told, until_ns=until_ns), meters=meters)
                )
            group.pack()
        return tags

    def _update(self, group: Group, monotonic_ns: int) -> int:
        """Like `_aggregate`, but also mark the gaps that the group would otherwise learn of at its end."""
        until_ns = self._aggregate(group, monotonic_ns)
        self._gaps.mark(group)
        self._sums.mark(group)
        return until_ns

    def follow(
        self, device: str, tags: Iterable[SharedTag], provenance: Provenance, monotonic_ns: int
    ) -> Iterator[Batch]:
        """Continue from the partner's tags, and yield its results. Process each before fetching the next."""
        by_identity, wall_ns = {tag.saved.tag: tag for tag in tags}, monotonic_ns + self._clock_offset_ns
        for group in self.devices.get(device, ()):
            plan = group.plan
            matching = {
                column: tag
                for column, key in enumerate(plan.state_keys())
                if (tag := by_identity.get(key.identity)) is not None and can_continue(tag.saved.key, key)
            }
            if not matching:
                continue
            if provenance is not Provenance.OUTRANKED:
                self._continue(group, matching, provenance, monotonic_ns)
            if plan.layout.is_of_spans:
                saved = {column: tag.saved for column, tag in matching.items()}
                is_fresh = provenance is Provenance.SNAPSHOT
                copy = self.held.replace(plan.layout, saved, wall_ns, monotonic_ns, is_fresh=is_fresh)
                if plan.layout not in self.held.batches:
                    group.results.correct(self.held.current(plan.layout))
                if copy is not None:
                    self._capture(group, monotonic_ns)
                    yield copy

    def _input_of(self, key: StateKey) -> str:
        return key.origin.partition(AT_PLACE)[0] if self.has_local_addresses else key.origin

    def _continue(
        self, group: Group, tags: Mapping[int, SharedTag], provenance: Provenance, monotonic_ns: int
    ) -> None:
        plan, wall_ns = group.plan, monotonic_ns + self._clock_offset_ns
        if isinstance(group, ConditionGroup):
            group.follow_condition(next(iter(tags.values())).saved.start_ns, wall_ns)
            self._due_ns = min(self._due_ns, group.next_ns - self._clock_offset_ns)
        own, adoptions = group.snapshot(self._update(group, monotonic_ns)), {}
        for column, tag in tags.items():
            name, told = plan.tags[column].function, own[column].saved.told
            is_same_input = self._input_of(tag.saved.key) == self._input_of(own[column].saved.key)
            if own[column].is_reading and not is_same_input:
                continue  # only one gateway has an edit so far
            is_counted = told is not None and told.value is not None and tag.saved.start_ns <= told.start_ns
            has_level = own[column].is_reading or own[column].saved.state is not None
            if is_counted and provenance is not Provenance.SNAPSHOT and has_level:
                continue  # a local result already has the rise since then
            if plan.late_ns and own[column].is_whole:
                continue  # its own samples let it place late values
            if (new := adoption(name, own[column], tag, provenance)) is not None:
                state = new.saved.state if is_same_input else end_input(TAG_FUNCTIONS[name], new.saved.state)
                adoptions[column] = replace(new, saved=replace(new.saved, state=state, until_ns=wall_ns))
                total = self._sums.sums.get(ValuePosition(plan.layout, column))
                if total is not None and not own[column].is_reading:  # the state has their corrections
                    self._sums.meters.restore(tag.meters if is_same_input else (), total)
        group.resume(adoptions, Resumption(Cause.TAKEOVER, wall_ns, monotonic_ns))
        group.pack()
