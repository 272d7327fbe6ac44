"""Plans for InfluxDB line protocol: one line per value, or per timestamp in a batch."""

from __future__ import annotations

import functools
from collections.abc import Iterator
from itertools import repeat
from typing import Any, Final, TypeAlias

from gateway.core.batch import Batch, columns_of
from gateway.core.errors import Problem
from gateway.core.point import Layout, ValueType
from gateway.core.quality import Quality
from gateway.pipeline.translate import influx
from gateway.pipeline.translate.errors import RuleError
from gateway.pipeline.translate.fields import Row, Rows, escape_percent, is_uniform, origin, rows_of
from gateway.pipeline.translate.numbers import NumberEncoder
from gateway.pipeline.translate.payload import Source, quality_text, sanitise, time_writer
from gateway.pipeline.translate.plans.plan_tag import Message, Topics, topic_owners
from gateway.pipeline.translate.rule import RuleSpec
from gateway.pipeline.translate.topic import TopicTemplate, attribute_names, placeholder_values

SHAPES_MAX: Final = 256  # cached line templates, one per set of changed columns and kind of time
BY_POINT: Final = frozenset(
    {Source.VALUE, Source.QUALITY, Source.LABEL, Source.UNIT, Source.TAG, Source.MISSING}
)
_FAST_PATH_SOURCES: Final = frozenset(
    {Source.VALUE, Source.QUALITY, Source.TIME_ORIGIN, Source.HISTORICAL, Source.MISSING}
)
Shape: TypeAlias = tuple[bytes, tuple[int, ...], NumberEncoder]


class InfluxPlan:
    """A line protocol plan for one layout. `topics` is one topic per column, or one for the device.

    A bad value is omitted and its quality is written. In a line with several tags, each value is the field
    `tag` and its other fields are `tag_name`; the quality is written only if it is not good.
    """

    def __init__(
        self,
        rule: RuleSpec,
        layout: Layout,
        columns: tuple[int, ...],
        topics: Topics | bytes,
        fields: tuple[tuple[str, Source], ...],
        *,
        gateway: str,
        site: str,
    ) -> None:
        """Raises `RuleError` for names that are invalid in line protocol or occur twice in a line."""
        self._layout = layout
        self._columns = columns
        self._column_set = frozenset(columns)
        self._topics = topics
        self._fields = fields
        self._is_per_tag = isinstance(topics, tuple)
        self._write_time = time_writer(rule.time)
        self._constants = {Source.SITE: site, Source.GATEWAY: gateway}
        self._problems: list[Problem] = []
        self._quality_tags = tuple(name for name, source in rule.tags if source == Source.QUALITY.value)
        self._heads = self._encode_heads(rule, gateway=gateway, site=site)
        self._keys = self._encode_field_keys()
        if self._problems:
            raise RuleError(self._problems)
        sources = [source for _, source in fields]
        self._has_fast_path = _FAST_PATH_SOURCES.issuperset(sources) and sources.count(Source.VALUE) == 1
        self._marks_historical = Source.HISTORICAL in sources
        self._shape = functools.lru_cache(maxsize=SHAPES_MAX)(self._make_shape)

    def topics(self) -> Iterator[tuple[bytes, str]]:
        """See `Plan.topics`."""
        return topic_owners(self._layout, self._topics)

    def messages(self, batch: Batch, *, historical: bool = False) -> list[Message]:
        """See `Plan.messages`."""
        topics = self._topics
        historical = historical and self._marks_historical  # otherwise a backlog can take the fast path
        if isinstance(topics, tuple):
            if self._has_fast_path and not historical and is_uniform(batch, tells_time_quality=False):
                return self._uniform_lines(batch, topics)
            lines = [
                (topics[row[1]], self._line(batch, [row], historical=historical))
                for row in rows_of(batch, self._column_set)
            ]
            return [(topic, line) for topic, line in lines if topic is not None and line]
        text: bytes | None = None
        if self._has_fast_path and not batch.quality and not historical:
            text = self._fast_line(batch)
        if text is None:
            groups = _groups(batch, rows_of(batch, self._column_set))
            group_lines = [self._line(batch, group, historical=historical) for group in groups]
            text = b"\n".join(line for line in group_lines if line)
        return [(topics, text)] if text else []

    def _uniform_lines(self, batch: Batch, topics: Topics) -> list[Message]:
        """Return one message per value, for a batch with a single timestamp."""
        time_ns, time_quality = batch.source_time_ns, batch.time_quality
        time_origin = origin(time_ns, time_quality) if isinstance(time_quality, int) else ""
        timestamp = f" {self._write_time(batch.time_ns(time_ns))}".encode()
        ends: dict[tuple[Quality, bool], tuple[bytes, bytes, bytes]] = {}
        quality = batch.quality
        qualities = quality if isinstance(quality, tuple) else repeat(quality)
        messages: list[Message] = []
        for column, value, quality in zip(columns_of(batch), batch.values, qualities, strict=False):
            topic = topics[column]
            if topic is None:
                continue
            value, quality = influx.representable(*sanitise(value, quality))
            end = ends.get((quality, value is None))
            if end is None:
                end = ends[quality, value is None] = self._ends(
                    quality, time_origin, has_value=value is not None
                )
            tags, before, after = end
            text = b""
            if value is not None:
                text = influx.field_value(value, is_float=self._layout.points[column].type is ValueType.FLOAT)
            elif not before and not after:
                continue  # the line would have only a timestamp
            messages.append((topic, self._heads[column] + tags + before + text + after + timestamp))
        return messages

    def _ends(self, quality: Quality, time_origin: str, *, has_value: bool) -> tuple[bytes, bytes, bytes]:
        """Return the tags and the bytes before and after the value.

        All are empty if a bad value yields no field.
        """
        text = quality_text(quality)
        tags = b"".join(b"," + influx.key(name) + b"=" + influx.key(text) for name in self._quality_tags)
        if not has_value and all(source is not Source.QUALITY for _, source in self._fields):
            return b"", b"", b""
        sides: list[list[bytes]] = [[]]
        for name, source in self._fields:
            if source is Source.VALUE and has_value:
                sides[-1].append(influx.key(name) + b"=")
                sides.append([])
            elif source in {Source.QUALITY, Source.TIME_ORIGIN}:
                content = text if source is Source.QUALITY else time_origin
                sides[-1].append(influx.key(name) + b"=" + influx.field_value(content))
        after = b"".join(b"," + part for part in sides[1]) if has_value else b""
        return tags, b" " + b",".join(sides[0]), after

    def _fast_line(self, batch: Batch) -> bytes | None:
        """Encode a batch of good values on the fast path. Return None if the batch needs the slow path."""
        if not is_uniform(batch, tells_time_quality=False):
            return None
        time_ns, values = batch.source_time_ns, batch.values
        template, rows, texts = self._shape(batch.columns, time_ns is None, batch.time_quality)
        if len(rows) != len(values):
            values = tuple(values[index] for index in rows)
        encoded = texts.format_all(values) if values else None
        if encoded is None:
            return None
        return template % (*encoded, self._write_time(batch.time_ns(time_ns)))

    # positional arguments are faster
    def _make_shape(self, columns: tuple[int, ...] | None, is_untimed: bool, time_quality: Quality) -> Shape:  # noqa: FBT001
        """Return a line template with placeholders, the rows that fill it, and their encoder."""
        batch_columns = tuple(range(len(self._layout))) if columns is None else columns
        rows = tuple(row for row, column in enumerate(batch_columns) if column in self._column_set)
        published = tuple(batch_columns[index] for index in rows)
        if len(set(published)) != len(published):  # a column repeats, so several lines are needed
            return b"", (), NumberEncoder(self._layout, ())
        parts: list[bytes] = []
        for name, source in self._fields:
            if source is Source.TIME_ORIGIN:
                time_origin = influx.field_value(origin(None if is_untimed else 0, time_quality))
                parts.append(escape_percent(influx.key(name) + b"=" + time_origin))
            elif source is Source.VALUE:
                kinds = [self._layout.points[column].type for column in published]
                parts += [
                    escape_percent(self._keys[column, name]) + (b"=%bi" if kind is ValueType.INT else b"=%b")
                    for column, kind in zip(published, kinds, strict=True)
                ]
        text = escape_percent(self._heads[self._columns[0]]) + b" " + b",".join(parts) + b" %d"
        return text, rows, NumberEncoder(self._layout, published)

    def _line(self, batch: Batch, rows: list[Row], *, historical: bool) -> bytes:
        """Encode rows with the same timestamp as one line.

        Return empty bytes if there is nothing to write.
        """
        row_data = Rows(batch, rows, self._layout, write_time=self._write_time, constants=self._constants)
        samples = list(map(influx.representable, row_data.values, row_data.qualities))
        parts: list[bytes] = []
        has_content = False
        for name, source in self._fields:
            if source not in BY_POINT:
                content = (historical or None) if source is Source.HISTORICAL else row_data.column(source)[0]
                if content is not None:
                    parts.append(influx.key(name) + b"=" + influx.field_value(content))
                continue
            for (_, column), content in zip(rows, self._field_values(row_data, samples, source), strict=True):
                if content is not None:
                    is_float = source is Source.VALUE and self._layout.points[column].type is ValueType.FLOAT
                    text = influx.field_value(content, is_float=is_float)
                    parts.append(self._keys[column, name] + b"=" + text)
                    has_content = has_content or source in {Source.VALUE, Source.QUALITY, Source.LABEL}
        if not has_content:
            return b""
        head = self._heads[rows[0][1] if self._is_per_tag else self._columns[0]]
        for name in self._quality_tags:
            head += b"," + influx.key(name) + b"=" + influx.key(quality_text(samples[0][1]))
        time_ns = row_data.times_ns[0]
        timestamp = self._write_time(row_data.time_ns(time_ns))
        return head + b" " + b",".join(parts) + f" {timestamp}".encode()

    def _field_values(self, row_data: Rows, samples: list[tuple[Any, int]], source: Source) -> list[Any]:
        """Return the value of a field for each row, or None where the field is omitted."""
        if source is Source.VALUE:
            return [value for value, _ in samples]
        if source is Source.QUALITY:
            return [quality_text(quality) if quality or self._is_per_tag else None for _, quality in samples]
        if source is Source.MISSING:
            return [count or None for count in row_data.missing]
        return row_data.column(source)

    def _encode_heads(self, rule: RuleSpec, *, gateway: str, site: str) -> dict[int, bytes]:
        """Return the encoded measurement and tags by column.

        A line with several tags uses its first column.
        """
        template = TopicTemplate(rule.measurement, attributes=attribute_names(self._layout))
        heads: dict[int, bytes] = {}
        for column in self._columns if self._is_per_tag else self._columns[:1]:
            point = self._layout.points[column]
            names = placeholder_values(
                self._layout, point if self._is_per_tag else None, gateway=gateway, site=site
            )
            name = template.render(names).decode()
            self._check("measurement", name)
            texts = {Source.DEVICE: names["device"], Source.TAG: point.tag, Source.UNIT: point.unit}
            head = influx.measurement(name)
            for tag, source_name in rule.tags:
                self._check("tags", tag)
                text = {**texts, **self._constants}.get(Source(source_name), "")
                if not influx.is_tag_value(text):
                    self._add_problem(
                        "tags", f"{tag}: {text!r}", "text without line breaks or a trailing backslash"
                    )
                elif text:
                    head += b"," + influx.key(tag) + b"=" + influx.key(text)
            heads[column] = head
        return heads

    def _encode_field_keys(self) -> dict[tuple[int, str], bytes]:
        """Return the encoded field keys by column and field name."""
        keys: dict[tuple[int, str], bytes] = {}
        owners_of: dict[str, str] = {}

        def claim(name: str, owner: str) -> None:
            self._check("fields", name)
            if owners_of.setdefault(name, owner) != owner:
                conflict = f"the field {name!r} for {owners_of[name]} and for {owner}"
                self._add_problem("fields", conflict, "different field or tag names")

        for name, source in self._fields:
            if self._is_per_tag or source not in BY_POINT:
                claim(name, source.value)
            for column in self._columns:
                tag = self._layout.points[column].tag
                full = name if self._is_per_tag else tag if source is Source.VALUE else f"{tag}_{name}"
                if not self._is_per_tag and source in BY_POINT:
                    claim(full, f"{source.value} of {tag!r}")
                keys[column, name] = influx.key(full)
        return keys

    def _check(self, key: str, name: str) -> None:
        if not influx.is_name(name):
            self._add_problem(key, repr(name), influx.NAME_EXPECTED)

    def _add_problem(self, key: str, actual: str, expected: str) -> None:
        problem = Problem((key,), actual, expected)
        if problem not in self._problems:
            self._problems.append(problem)


def _groups(batch: Batch, rows: list[Row]) -> list[list[Row]]:
    """Group the rows by timestamp and time quality, starting a new group when a point repeats."""
    groups: list[list[Row]] = []
    newest: dict[object, tuple[list[Row], set[int]]] = {}
    times, time_qualities = batch.source_time_ns, batch.time_quality
    for row, column in rows:
        key = (
            times[row] if isinstance(times, tuple) else times,
            time_qualities[row] if isinstance(time_qualities, tuple) else time_qualities,
        )
        group = newest.get(key)
        if group is None or column in group[1]:
            group = newest[key] = [], set()
            groups.append(group[0])
        group[0].append((row, column))
        group[1].add(column)
    return groups
