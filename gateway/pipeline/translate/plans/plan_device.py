"""Plans for topics without {tag}: one message per batch, with the values keyed by tag."""

from __future__ import annotations

import functools
from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Final, TypeAlias

import msgspec

from gateway.core.batch import Batch
from gateway.core.point import Layout, Value
from gateway.core.quality import BAD, Quality
from gateway.pipeline.translate.encoding import encoding_of
from gateway.pipeline.translate.fields import Row, Rows, Template, is_uniform, picker, rows_of
from gateway.pipeline.translate.nesting import nest_values, nested_text
from gateway.pipeline.translate.payload import OPTIONAL, Format, Source, quality_text, time_writer
from gateway.pipeline.translate.rule import RuleSpec

Message: TypeAlias = tuple[bytes, bytes]
_SHAPES_MAX: Final = 4096  # cached sets of tag names; identical devices share one entry


class ObjectPlan:
    """Base of the plans whose payload is an object in JSON, MessagePack or CBOR."""

    __slots__ = (
        "_constants",
        "_encoding",
        "_fields",
        "_has_time_quality",
        "_historical",
        "_layout",
        "_missing",
        "_part",
        "_write_time",
    )

    def __init__(
        self,
        rule: RuleSpec,
        layout: Layout,
        fields: tuple[tuple[str, Source], ...],
        *,
        gateway: str,
        site: str,
    ) -> None:
        self._layout = layout
        self._encoding = encoding_of(rule.format)
        self._constants = {Source.SITE: site, Source.GATEWAY: gateway}
        self._write_time = time_writer(rule.time)
        self._fields = tuple((name, source) for name, source in fields if source not in OPTIONAL)
        self._historical = next((name for name, source in fields if source is Source.HISTORICAL), None)
        self._missing = next((name for name, source in fields if source is Source.MISSING), None)
        self._has_time_quality = any(source is Source.TIME_QUALITY for _, source in fields)
        self._part = next((name for name, source in fields if source is Source.PART), None)


class DevicePlan(ObjectPlan):
    """A plan that encodes a batch as one object (JSON, MessagePack, CBOR), or several if a point repeats.

    If all values are good and share one timestamp, the object is `head + values + tail`. A complete layout is
    encoded as a precompiled struct, and a subset as a dict.
    """

    __slots__ = (
        "_full_scan_factory",
        "_good",
        "_mixed",
        "_nest",
        "_nested",
        "_pick",
        "_published",
        "_selected",
        "_tags",
        "_topic",
        "_units",
    )  # fmt: skip

    def __init__(
        self,
        rule: RuleSpec,
        layout: Layout,
        columns: tuple[int, ...] | None,
        topic: bytes,
        fields: tuple[tuple[str, Source], ...],
        *,
        gateway: str,
        site: str,
    ) -> None:
        super().__init__(rule, layout, fields, gateway=gateway, site=site)
        self._topic = topic
        self._selected = None if columns is None else frozenset(columns)
        self._tags = tuple(layout.index)
        self._pick = picker(columns)
        published = self._tags if columns is None else tuple(self._tags[column] for column in columns)
        self._nest = rule.nest
        self._published = published
        self._full_scan_factory = _shape(published, is_struct=rule.format is not Format.CBOR)
        self._nested = nested_text(published, self._encoding) if rule.nest else b""
        sources = [source for _, source in self._fields]
        self._good: Template | None = None  # used if all qualities are good
        self._mixed: Template | None = None  # also lists the qualities that are not good
        self._units: bytes | None = None  # encoded units of a full scan, if the payload has units
        if sources.count(Source.VALUE) == 1 and Source.LABEL not in sources:
            constants = {Source.DEVICE: layout.device, **self._constants}
            mixed = [field for field in self._fields if field[1] is not Source.TIME_QUALITY]
            good = [field for field in mixed if field[1] is not Source.QUALITY]
            self._good = Template(good, constants, self._write_time, self._encoding)
            self._mixed = Template(mixed, constants, self._write_time, self._encoding)
            self._units = self._encode_units(range(len(layout))) if Source.UNIT in sources else None

    def messages(self, batch: Batch, *, historical: bool = False) -> list[Message]:
        """See `Plan.messages`."""
        is_fast = is_uniform(batch, tells_time_quality=self._has_time_quality)
        if self._good and self._mixed and is_fast and not (historical and self._historical):
            template, values, non_good, nulls = self._good, batch.values, b"", 0
            if batch.quality != 0:
                values, non_good, nulls = self._without_bad(batch)
                template = self._mixed if non_good else self._good
            text, published = self._values_text(batch.columns, values)
            if not published:
                return []
            # More nulls than bad values means NaN, infinity or None, whose quality the slow path must
            # correct.
            if text and self._encoding.nulls(text, published) == nulls:
                units = self._units
                if units is not None and batch.columns is not None:
                    units = self._encode_units(batch.columns)
                head, tail = template.prefix_and_suffix(batch, quality=non_good, units=units or b"")
                return [(self._topic, b"".join((head, text, tail)))]
        return [
            (self._topic, self._encoding.encode(self._object(batch, rows, part=part, historical=historical)))
            for part, rows in enumerate(_without_repeats(rows_of(batch, self._selected)))
        ]

    def topics(self) -> Iterator[tuple[bytes, str]]:
        """See `Plan.topics`."""
        yield self._topic, self._layout.device

    def _encode_units(self, columns: Iterable[int]) -> bytes:
        """Encode the units by tag, omitting tags without a unit."""
        points = [self._layout.points[at] for at in columns if self._selected is None or at in self._selected]
        return self._encoding.encode({point.tag: point.unit for point in points if point.unit})

    def _without_bad(self, batch: Batch) -> tuple[tuple[Value, ...], bytes, int]:
        """Return the values with bad ones set to None, the encoded non-good qualities by tag, and the bad
        count.
        """
        values, non_good, nulls = list(batch.values), dict[str, str](), 0
        for row, column in rows_of(batch, self._selected):
            quality = batch.quality[row] if isinstance(batch.quality, tuple) else batch.quality
            if quality:
                non_good[self._tags[column]] = quality_text(quality)
            if quality & BAD:
                values[row] = None
                nulls += 1
        return tuple(values), self._encoding.encode(non_good) if non_good else b"", nulls

    def _values_text(
        self, columns: tuple[int, ...] | None, values: tuple[Value, ...]
    ) -> tuple[bytes, Collection[Value]]:
        """Return the encoded object of values and the values in it.

        The encoding is empty if a point repeats.
        """
        write = self._encoding.encode
        if columns is None:
            published = self._pick(values)
            if self._nested:
                return self._nested % tuple(map(write, published)), published
            if self._nest:
                return write(nest_values(dict(zip(self._published, published, strict=True)))), published
            return write(self._full_scan_factory(*published)), published
        tags, selected = self._tags, self._selected
        chosen, count = {}, 0
        for row, column in enumerate(columns):
            if selected is None or column in selected:
                chosen[tags[column]] = values[row]
                count += 1
        text = b"" if len(chosen) != count else write(nest_values(chosen) if self._nest else chosen)
        return text, chosen.values()

    def _object(self, batch: Batch, chosen: list[Row], *, part: int, historical: bool) -> dict[str, object]:
        rows = Rows(batch, chosen, self._layout, write_time=self._write_time, constants=self._constants)
        payload: dict[str, object] = {}
        for name, source in self._fields:
            if source is Source.QUALITY:
                _add_non_good_qualities(payload, name, rows, rows.qualities)
            elif source is Source.TIME_QUALITY:
                _add_non_good_qualities(payload, name, rows, rows.time_qualities)
            elif source is Source.VALUE:
                payload[name] = (
                    nest_values(_by_tag(rows, rows.values)) if self._nest else _by_tag(rows, rows.values)
                )
            elif source is Source.UNIT:
                payload[name] = {point.tag: point.unit for point in rows.points if point.unit}
            elif source is Source.LABEL:
                labels = zip(rows.points, rows.column(source), strict=True)
                payload[name] = {point.tag: label for point, label in labels if point.labels or point.flags}
            elif source is Source.TIME or source is Source.TIME_ORIGIN:
                column = rows.column(source)
                is_uniform = all(item == column[0] for item in column)
                payload[name] = column[0] if is_uniform else _by_tag(rows, column)
            else:
                payload[name] = rows.batch_value(source)
        if self._missing and any(rows.missing):
            pairs = zip(rows.points, rows.missing, strict=True)
            payload[self._missing] = {point.tag: count for point, count in pairs if count}
        if historical and self._historical:
            payload[self._historical] = True
        if part and self._part:
            payload[self._part] = part
        return payload


def _by_tag(rows: Rows, column: Iterable[object]) -> dict[str, object]:
    return {point.tag: item for point, item in zip(rows.points, column, strict=True)}


def _add_non_good_qualities(
    payload: dict[str, object], name: str, rows: Rows, qualities: list[Quality]
) -> None:
    """Add the qualities that are not good to the payload, by tag. Add nothing if all are good."""
    pairs = zip(rows.points, qualities, strict=True)
    non_good = {point.tag: quality_text(quality) for point, quality in pairs if quality}
    if non_good:
        payload[name] = non_good


def _without_repeats(rows: list[Row]) -> list[list[Row]]:
    """Split the rows, in order, so that no group has a point twice. An object would lose the first value."""
    groups: list[list[Row]] = []
    seen: set[int] = set()
    for row in rows:
        if not groups or row[1] in seen:
            groups.append([])
            seen.clear()
        groups[-1].append(row)
        seen.add(row[1])
    return groups


@functools.lru_cache(maxsize=_SHAPES_MAX)
def _shape(tags: tuple[str, ...], *, is_struct: bool) -> Callable[..., object]:
    """Return a factory that takes values in order and builds an encodable object of tags and values."""
    if not is_struct:
        return lambda *values: dict(zip(tags, values, strict=True))
    names = {f"field_{number}": tag for number, tag in enumerate(tags)}
    try:
        return msgspec.defstruct("Values", names, rename=names, gc=False)
    except ValueError:  # a tag has a character that JSON escapes, which only a dict supports
        return lambda *values: dict(zip(tags, values, strict=True))
