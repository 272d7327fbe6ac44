"""The catalogue of an edge node's metrics: their tags, devices and aliases."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final, TypeAlias
from zlib import crc32

from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.kit.sparkplug.wire.columns import (
    NO_NAMES,
    BirthRow,
    MetricColumns,
    datatype_of,
    needs_unsigned,
)
from gateway.kit.sparkplug.wire.native import native_datatype
from gateway.kit.sparkplug.wire.payload import DataType, Metric

ALIASES: Final = 1 << 28  # number of aliases, so that each fits in four bytes; not a Sparkplug limit

CurrentValues: TypeAlias = Callable[[Layout], Iterable[BirthRow]]
"""A function that returns the current values of a layout's tags."""


class Catalogue:
    """The metric definitions that births announce and that data and commands refer to.

    An alias is derived from the device and tag names. If the tags change, even across a restart, a command
    therefore addresses either the same tag or none. An integer is Int64 until it has a value that only
    UInt64 can hold, and then UInt64 until it is negative.
    """

    def __init__(
        self,
        layouts: Mapping[Layout, Sequence[int]],
        names: Mapping[str, str] = NO_NAMES,
        *,
        uses_aliases: bool = True,
        unsigned: Iterable[str] = (),
    ) -> None:
        """Build the catalogue.

        `layouts` maps each layout to the columns that are metrics; for a tag in several layouts, the first
        wins. `names` is as in `MetricColumns`. `unsigned` lists the integers that start as UInt64, by
        `device/tag`.
        """
        self._uses_aliases: Final = uses_aliases
        self.unsigned: Final[set[str]] = set(unsigned)
        self.retyped: Final[set[str]] = set()  # devices that need a new DBIRTH, because a datatype changed
        self._names: Final = names
        self._by_name: Final[dict[tuple[str, str], Point]] = {}  # keyed by (device, metric name)
        self._points: Final[dict[str, dict[str, tuple[int, Point]]]] = {}  # device → tag → alias and point
        self._by_alias: Final[dict[int, Point]] = {}
        # device → layouts and their metric columns
        self._layouts: Final[dict[str, list[tuple[Layout, frozenset[int]]]]] = {}
        self._columns: Final[dict[Layout, MetricColumns]] = {}
        for layout, columns in layouts.items():
            tags = self._points.setdefault(layout.device, {})
            metric_columns = frozenset(column for column in columns if layout.points[column].tag not in tags)
            self._layouts.setdefault(layout.device, []).append((layout, metric_columns))
            for column in sorted(metric_columns):
                point = layout.points[column]
                alias = crc32(point.name.encode()) % ALIASES
                while alias in self._by_alias:
                    alias = (alias + 1) % ALIASES
                tags[point.tag] = (alias, point)
                self._by_alias[alias] = point
                self._by_name[layout.device, self._name_of(point)] = point

    @property
    def devices(self) -> Iterable[str]:
        """The device names, in the order of their births."""
        return self._points.keys()

    def has_same_metrics(self, other: Catalogue) -> bool:
        """Return whether both catalogues define the same metrics, ignoring values."""
        return self._definitions() == other._definitions()

    def births(self, device: str, current_values: CurrentValues) -> bytes:
        """Return the encoded metrics of a device's DBIRTH."""
        metrics = []
        for layout, metric_columns in self._layouts.get(device, ()):
            rows = [row for row in current_values(layout) if row.column in metric_columns]
            columns = self._encoder_for(layout)
            encoded = columns.births(rows)
            if columns.has_overflowed and self._retype(layout, ((row.column, row.value) for row in rows)):
                encoded = self._encoder_for(layout).births(rows)
            metrics.append(encoded)
        self.retyped.discard(device)
        return b"".join(metrics)

    def data(self, batch: Batch, *, historical: bool, may_retype: bool = False) -> bytes:
        """Return the encoded metrics of a DDATA, which are empty if no tag of the batch is a metric.

        With `may_retype`, the device may be in `retyped` afterwards: publish its DBIRTH, then encode the
        batch again.
        """
        layout = batch.layout
        if layout.device not in self._points:
            return b""
        columns = self._encoder_for(layout)
        encoded = columns.data(batch, historical=historical)
        if columns.has_overflowed and may_retype:
            self._retype(layout, zip(batch.columns or range(len(layout)), batch.values, strict=False))
        return encoded

    def undefined_rows(self, batch: Batch) -> list[int]:
        """Return the rows that `data` omits, because no metric has their name, type and unit."""
        layout = batch.layout
        columns = range(len(batch.values)) if batch.columns is None else batch.columns
        encoder = self._columns.get(layout)
        if encoder is not None and (not encoder.undefined or encoder.undefined.isdisjoint(columns)):
            return []
        return [row for row, column in enumerate(columns) if self._alias_of(layout, column) is None]

    def _alias_of(self, layout: Layout, column: int) -> int | None:
        """Return the alias of the metric with a tag's name, type and unit (if it has one), or None."""
        point = layout.points[column]
        entry = self._points.get(layout.device, {}).get(point.tag)
        if entry is None or entry[1].type is not point.type or point.unit not in {"", entry[1].unit}:
            return None
        return entry[0] if native_datatype(point) is native_datatype(entry[1]) else None

    def datatype(self, point: Point) -> DataType:
        """Return the datatype of a tag's metric."""
        return datatype_of(point, self.unsigned)

    def _retype(self, layout: Layout, values: Iterable[tuple[int, Value]]) -> bool:
        """Switch between Int64 and UInt64 to fit (column, value) pairs. Return whether anything changed."""
        columns, before = self._encoder_for(layout), set(self.unsigned)
        columns.has_overflowed = False
        for column, value in values:
            point = layout.points[column]
            if point.type is not ValueType.INT or point.native_type or columns.definitions[column] is None:
                continue
            if needs_unsigned(value):
                self.unsigned.add(point.name)
            elif isinstance(value, int) and value < 0:
                self.unsigned.discard(point.name)
        if self.unsigned == before:
            return False
        for cached in [cached for cached in self._columns if cached.device == layout.device]:
            del self._columns[cached]
        self.retyped.add(layout.device)
        return True

    def find(self, device: str, metric: Metric) -> Point | str:
        """Return the tag that a command's metric addresses by alias or name, or an error message."""
        if metric.alias is not None:
            point = self._by_alias.get(metric.alias)
            if point is None or point.device != device:
                return f"found alias {metric.alias}, expected an alias from the DBIRTH of {device}"
            if metric.name is not None and metric.name != self._name_of(point):
                return (
                    f"found alias {metric.alias} of {point.tag} with the name {metric.name}, expected the "
                    "alias and name of the same metric"
                )
            return point
        named = self._by_name.get((device, metric.name)) if metric.name is not None else None
        return f"found {format_metric(metric)}, expected a metric of {device}" if named is None else named

    def _name_of(self, point: Point) -> str:
        return self._names.get(point.name, point.tag)

    def _encoder_for(self, layout: Layout) -> MetricColumns:
        """Return the encoder for a layout.

        For old layouts from the journal, it encodes the tags that still have a metric.
        """
        columns = self._columns.get(layout)
        if columns is None:
            columns = MetricColumns(
                layout,
                [self._alias_of(layout, column) for column in range(len(layout))],
                self._names,
                unsigned=self.unsigned,
                uses_aliases=self._uses_aliases,
            )
            self._columns[layout] = columns
        return columns

    def _definitions(self) -> dict[str, dict[str, tuple[object, ...]]]:
        return {
            device: {
                self._name_of(point): (alias, point.type, point.native, point.unit, point.low, point.high)
                for alias, point in tags.values()
            }
            for device, tags in self._points.items()
        }


def format_metric(metric: Metric) -> str:
    """Format a metric's name or alias for an error message."""
    if metric.name is not None:
        return repr(metric.name)
    return "a metric without a name" if metric.alias is None else f"alias {metric.alias}"
