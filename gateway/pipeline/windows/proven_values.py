"""What the readings prove about a `delta` that is an estimate, and about the tags calculated from it.

A span that ends an outage contains all that was counted during it, so that spans add up. Peaks and alarms
use the proven value instead.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import cached_property
from typing import Final

from gateway.core.batch import Batch, columns_of
from gateway.core.point import Layout, Value
from gateway.core.quality import PARTIAL
from gateway.pipeline.flow.calculated.span_series import evaluate
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPoint
from gateway.pipeline.flow.conversion.expressions import ValueAndQuality
from gateway.pipeline.flow.reporting.batch_rows import item_at
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.windows.buffered_peaks import BufferedPeaks
from gateway.pipeline.windows.group import Group
from gateway.pipeline.windows.saved import SpanResult


class ProvenValues:
    """Looks up the proven values of current results."""

    def __init__(
        self, groups: Sequence[Group], calculated: Sequence[VirtualPoint], peaks: BufferedPeaks
    ) -> None:
        """`calculated` are in dependency order."""
        self._all_groups: Final = groups
        self._points: Final = calculated
        self._peaks: Final = peaks
        self.image: Callable[[], Image | None] = lambda: None
        # while they are published: results that the history has completed, perhaps of an earlier span
        self.completed: tuple[Group, Mapping[int, SpanResult]] | None = None

    @cached_property
    def _groups(self) -> Mapping[Layout, Group]:
        return {group.plan.layout: group for group in self._all_groups}

    @cached_property
    def _numbers(self) -> Mapping[str, int]:
        points = enumerate(self._points)
        return {point.shown.point.name: number for number, point in points if not point.is_stateful}

    def of_batch(self, batch: Batch) -> dict[int, Value]:
        """Return the proven values of the estimates in a batch, by row."""
        proven = {
            row: self.of(batch.layout.points[column].name, batch.values[row])
            for row, column in enumerate(columns_of(batch))
            if item_at(batch.quality, row) & PARTIAL
        }
        return {row: value for row, value in proven.items() if value is not None}

    def of(self, name: str, value: Value) -> Value:
        """Return the proven value for a partial `value` of a tag, or None if that is no estimate."""
        image = self.image()
        if image is None or value is None:
            return None
        if name not in self._numbers:
            return self._of_window(image, name, value)
        inputs, needed, waiting = dict[str, ValueAndQuality](), {name}, [name]
        estimates = set[str]()
        while waiting:
            for source in self._points[self._numbers[waiting.pop()]].inputs:
                reading = None if source.tag in inputs else image.find(*source.tag.split("/", 1))
                if reading is None:
                    continue
                inputs[source.tag] = reading.value, reading.quality
                if source.tag in self._numbers:  # the image may not have its newest result yet
                    needed.add(source.tag)
                    waiting.append(source.tag)
                elif (proven := self._of_window(image, source.tag, reading.value)) is not None:
                    inputs[source.tag] = proven, reading.quality
                    estimates.add(source.tag)
        for tag in sorted(needed, key=self._numbers.__getitem__):
            point = self._points[self._numbers[tag]]
            if any(source.tag in estimates for source in point.inputs):
                inputs[tag] = evaluate(point, [inputs[source.tag] for source in point.inputs])
                estimates.add(tag)
        return inputs[name][0] if name in estimates else None

    def peak(self, name: str, value: Value) -> Value:
        """Like `of`, for the highest span in buffered readings. The peaks of two inputs need not coincide."""
        image, chain = self.image(), list[VirtualPoint]()
        if image is None:
            return None
        while name in self._numbers and len((point := self._points[self._numbers[name]]).inputs) == 1:
            chain.append(point)
            name = point.inputs[0].tag
        position = image.place(*name.split("/", 1))
        if position is None or (group := self._groups.get(position[0])) is None:
            return None
        result = group.results.current(position[1])
        if result is None or result.proven is None or not (chain or result.value == value):
            return None
        if (peak := self._peaks.of(group, position[1], result.start_ns)) <= max(result.proven, 0):
            return None
        proven: ValueAndQuality = float(peak), 0
        for point in reversed(chain):
            proven = evaluate(point, [proven])
        return proven[0]

    def _of_window(self, image: Image, name: str, value: Value) -> Value:
        position = image.place(*name.split("/", 1))
        if position is None or position[0] not in self._groups:
            return None
        group, column = self._groups[position[0]], position[1]
        completed = self.completed[1] if self.completed and self.completed[0] is group else {}
        result = completed.get(column) or group.results.current(column)
        if result is not None and result.value == value and result.proven is not None:
            return result.proven
        source = group.plan.input_of(column)
        reading = image.find(source.device, source.tag)  # like a replaced input, the result ends no alarm
        return value if reading and group.plan.tags[column].counts_marked(reading.quality) else None
