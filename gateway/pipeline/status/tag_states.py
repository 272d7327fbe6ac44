"""Judges each tag as good, neutral or faulty. This happens on request, and costs nothing for each value."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import starmap
from typing import Final, TypeAlias

from gateway.config.site import Site
from gateway.core import quality as q
from gateway.core.clock import Clock
from gateway.core.health.attention import TagState
from gateway.core.health.components import STALL_NS, ComponentState
from gateway.core.point import Layout
from gateway.core.snapshot import View, reading_of
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.reporting.batch_rows import item_at
from gateway.pipeline.flow.values.image import stale_after_ns
from gateway.pipeline.status.point_board import current_quality
from gateway.pipeline.status.tag_inputs import TagInputs
from gateway.pipeline.status.verdicts import Verdict

TagStates: TypeAlias = dict[Layout, list[TagState]]
"""The state of each column. Layouts whose tags are all good may be absent."""

_UNREAD: Final = q.BAD | q.NOT_YET_READ
_UNREPORTED: Final = frozenset({q.NOT_YET_READ, q.STALE, q.NOT_YET_READ | q.STALE})
_INVALID: Final = q.BAD | q.INVALID
_NO_ADDRESS: Final = q.BAD | q.NO_SUCH_ADDRESS
_NOT_CURRENT: Final = q.COMM_LOST | q.NOT_YET_READ | q.STALE
_INPUT_MISSING: Final = _NOT_CURRENT | q.BLOCKED | q.SUBSTITUTED
# These describe the time, the interval or the delivery of a value, not the value.
_ABOUT_TIME: Final = q.CLOCK_NOT_SYNCHRONISED | q.DATED_LATER | q.SPAN_START | q.PARTIAL | q.POSSIBLE_REPEAT


class TagAssessor:
    """Derives the states of all tags from the image, the configuration and the verdicts on the links."""

    def __init__(self, hub: Hub, site: Site, inputs: TagInputs, *, clock: Clock) -> None:
        self._hub: Final = hub
        self._clock: Final = clock
        self._expected_ns: dict[Layout, int] = {}  # since when its first reading has been expected
        self.set_site(site, inputs)

    def set_site(self, site: Site, inputs: TagInputs) -> None:
        """Switch to a configuration whose layouts the hub already has."""
        self._site, self.inputs = site, inputs
        now_ns = self._clock.monotonic_ns()
        layouts = (snapshot.layout for snapshot in self._hub.image.snapshots())
        self._expected_ns = {layout: self._expected_ns.get(layout, now_ns) for layout in layouts}

    def states(self, views: Sequence[View], links: Mapping[str, Verdict]) -> TagStates:
        """Return the current states of the tags in `views`, which must cover the image."""
        now_ns = self._clock.monotonic_ns()
        states = {view.layout: row for view in views if (row := self._layout_states(view, links, now_ns))}
        for link in links.values():
            for layout, column in filter(None, map(self._position, link.facts.overdue_tags)):
                if state_at(states, layout, column) is TagState.NOT_READ_YET:
                    states[layout][column] = TagState.FAULT
        for layout, column in filter(None, starmap(self._hub.image.place, self.inputs.write_only)):
            quality = reading_of(self._hub.image.snapshot(layout), column).quality
            if layout in states and quality & ~q.LEVEL_MASK in _UNREPORTED:
                states[layout][column] = TagState.WRITE_ONLY
        for name, (_value, quality) in self._hub.manual_values.items():
            if (position := self._position(name)) is not None and position[0] in states:
                state = TagState.BLOCKED if q.is_bad(quality) else TagState.SUBSTITUTED
                states[position[0]][position[1]] = state
        derived = [view for view in views if view.layout in states and view.layout in self.inputs.layouts]
        for view in derived:
            if view.layout.is_of_spans and TagState.FAULT in states[view.layout]:
                self._await_next_span(view, states[view.layout])
        if derived and any(state.is_neutral for row in states.values() for state in set(row)):
            for view in derived:
                self._inherit_neutral_states(view, states)
        return states

    def has_faulty_origin(self, states: TagStates, name: str) -> bool:
        """Return whether `device/tag` is derived from a faulty tag that a device provides."""
        return any(self._state_of(source, states) is TagState.FAULT for source in self.inputs.origins(name))

    def _await_next_span(self, view: View, row: list[TagState]) -> None:
        """Make the results of finished spans neutral if the inputs that they lacked are good again."""
        for tag, column in view.layout.index.items():
            if row[column] is TagState.FAULT and item_at(view.quality, column) & _INPUT_MISSING:
                origins = self.inputs.origins(f"{view.layout.device}/{tag}")
                if all(map(self._is_usable_now, origins)):
                    row[column] = TagState.NOT_READ_YET

    def _is_usable_now(self, name: str) -> bool:
        if (position := self._position(name)) is None:
            return False
        layout, column = position
        return _is_usable(item_at(self._hub.image.snapshot(layout).quality, column))

    def _inherit_neutral_states(self, view: View, states: TagStates) -> None:
        row = states[view.layout]
        for tag, column in view.layout.index.items():
            if not row[column].is_neutral and not q.is_good(q.of_value(item_at(view.quality, column))):
                state = self._inherited_state(f"{view.layout.device}/{tag}", states)
                if state.is_neutral:
                    row[column] = state

    def _layout_states(self, view: View, links: Mapping[str, Verdict], now_ns: int) -> list[TagState]:
        """Return the state of each column, or nothing if all are good."""
        layout = view.layout
        scan = self._site.scans.get(layout.scan)
        every_ns = None if scan is None else scan.every_ns
        qualities = _current_qualities(view, every_ns, now_ns)
        if not any(qualities):
            return []
        device = self._site.devices.get(layout.device)
        is_derived = layout in self.inputs.layouts
        link = None if device is None or is_derived else links.get(device.link)
        is_disabled = device is not None and not device.is_enabled
        by_quality = {}
        for quality in set(qualities):
            if _is_usable(quality) or (is_derived and _is_usable_result(quality, layout)):
                state = TagState.GOOD
            elif is_disabled:
                state = TagState.DISABLED
            elif self._is_awaited(layout, quality, link, every_ns, now_ns):
                state = TagState.NOT_READ_YET
            else:
                is_asleep = link is not None and layout.device in link.facts.sleeping
                state = TagState.NOT_MEASURED_NOW if is_asleep and quality & _NOT_CURRENT else TagState.FAULT
            by_quality[quality] = state
        row = [by_quality[quality] for quality in qualities]
        if by_quality.get(_INVALID) is TagState.FAULT:
            for column, state in self._expected_invalid_columns(layout, qualities):
                row[column] = state
        if device is not None and by_quality.get(_NO_ADDRESS) is TagState.FAULT:
            for tag, column in layout.index.items():
                spec = device.tags.get(tag) if qualities[column] == _NO_ADDRESS else None
                if spec is not None and spec.model.may_be_write_only():
                    row[column] = TagState.WRITE_ONLY
        if view.native and by_quality.get(_UNREAD) is TagState.NOT_READ_YET:
            for column, quality in enumerate(qualities):
                if quality == _UNREAD and item_at(view.native, column):  # a station's restart flag
                    row[column] = TagState.FAULT
        return row

    def _is_awaited(
        self, layout: Layout, quality: q.Quality, link: Verdict | None, every_ns: int | None, now_ns: int
    ) -> bool:
        """Return whether a quality only means that no reading is due yet."""
        if link is not None and link.state is ComponentState.STANDBY:
            return bool(quality & _NOT_CURRENT)
        if quality & ~_ABOUT_TIME != _UNREAD:
            return False
        if link is None:
            return True
        if link.has_lost(layout.device):
            return False
        if every_ns is None:  # its driver decides when a message is overdue
            return True
        since_ns = max(self._expected_ns.get(layout, now_ns), link.standby_ns)
        return now_ns - since_ns < max(STALL_NS, stale_after_ns(every_ns))

    def _expected_invalid_columns(
        self, layout: Layout, qualities: Sequence[q.Quality]
    ) -> Iterator[tuple[int, TagState]]:
        """Yield the columns whose `bad/invalid` is normal for the device, each with its state."""
        device, snapshot = self._site.devices.get(layout.device), self._hub.image.snapshot(layout)
        for tag, column in layout.index.items():
            spec = device.tags.get(tag) if device is not None and qualities[column] == _INVALID else None
            if spec is None:
                continue
            if spec.model.may_be_unmeasured():
                yield column, TagState.NOT_MEASURED_NOW
            elif spec.model.may_be_unimplemented() and snapshot.last_good(column) is None:
                yield column, TagState.NOT_IMPLEMENTED

    def _inherited_state(self, name: str, states: TagStates) -> TagState:
        """Return the state of a derived tag that is not good: neutral if only neutral inputs explain it."""
        result, seen, pending = TagState.FAULT, {name}, [name]
        while pending:
            inputs = {source: self._state_of(source, states) for source in self.inputs.of(pending.pop())}
            if all(state is TagState.GOOD for state in inputs.values()):
                return TagState.FAULT
            for source, state in inputs.items():
                if state.is_neutral:
                    result = state
                elif state is TagState.FAULT and source not in seen:
                    seen.add(source)
                    pending.append(source)
        return result

    def _state_of(self, name: str, states: TagStates) -> TagState:
        position = self._position(name)
        return TagState.GOOD if position is None else state_at(states, *position)

    def _position(self, name: str) -> tuple[Layout, int] | None:
        device, _, tag = name.partition("/")
        return self._hub.image.place(device, tag)


def state_at(states: TagStates, layout: Layout, column: int) -> TagState:
    """Return the state of one tag."""
    return states[layout][column] if layout in states else TagState.GOOD


def neutral_reasons(states: TagStates) -> dict[str, str]:
    """Return the reason of each neutral tag, by `device/tag`. May be called from any thread."""
    return {
        f"{layout.device}/{tag}": row[column].value
        for layout, row in states.items()
        for tag, column in layout.index.items()
        if row[column].is_neutral
    }


def _is_usable(quality: q.Quality) -> bool:
    return q.is_good(quality) or (quality != q.UNCERTAIN and quality & ~_ABOUT_TIME == q.UNCERTAIN)


def _is_usable_result(quality: q.Quality, layout: Layout) -> bool:
    """Return whether a derived tag is only as uncertain as its inputs are, or were during its interval."""
    return not q.is_bad(quality) and (layout.is_of_spans or not quality & (q.OUT_OF_RANGE | q.DISAGREE))


def _current_qualities(view: View, every_ns: int | None, now_ns: int) -> Sequence[q.Quality]:
    """Return the quality of each column. The result may be empty if all are good."""
    if not len(view.layout):
        return ()
    if isinstance(view.quality, int) and isinstance(view.monotonic_ns, int):
        quality = current_quality(reading_of(view, 0), every_ns, now_ns)
        return (quality,) * len(view.layout) if quality else ()
    oldest_ns = view.monotonic_ns if isinstance(view.monotonic_ns, int) else min(view.monotonic_ns)
    is_fresh = every_ns is None or now_ns - oldest_ns <= stale_after_ns(every_ns)
    if is_fresh and isinstance(view.quality, tuple):
        return view.quality
    return [current_quality(reading, every_ns, now_ns) for reading in view.readings()]
