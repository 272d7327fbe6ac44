"""Plans for SenML: one pack per value or per batch."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterable, Iterator
from typing import Any, TypeAlias

import msgspec

from gateway.core.batch import Batch
from gateway.core.errors import Problem
from gateway.core.point import Layout, ValueType
from gateway.pipeline.translate import senml
from gateway.pipeline.translate.errors import RuleError
from gateway.pipeline.translate.fields import Row, Rows, escape_percent, is_uniform, origin, rows_of
from gateway.pipeline.translate.numbers import NumberEncoder
from gateway.pipeline.translate.payload import Format, Source, TimeUnit, encode, quality_text
from gateway.pipeline.translate.plans.plan_influx import SHAPES_MAX
from gateway.pipeline.translate.plans.plan_tag import Message, Topics, topic_owners
from gateway.pipeline.translate.rule import RuleSpec
from gateway.pipeline.translate.topic import fill, placeholder_values

Shape: TypeAlias = tuple[bytes, tuple[int, ...], NumberEncoder]


class SenmlPlan:
    """A SenML plan for one layout. `topics` is one topic per column, or one for the device.

    A value is the record `base name + tag`. Each of its other fields is a separate record, `tag_name`, as RFC
    8428 §4.5.4 advises. In a pack with several tags, the quality is written only if it is not good. A bad
    value has no value record.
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
        """Raises `RuleError` for names that SenML does not allow or that two records would share."""
        self._layout = layout
        self._columns = columns
        self._topics = topics
        self._is_per_tag = isinstance(topics, tuple)
        self._quality = next((name for name, source in fields if source is Source.QUALITY), None)
        self._origin = next((name for name, source in fields if source is Source.TIME_ORIGIN), None)
        self._write_time = seconds_writer(rule.time)
        names = placeholder_values(layout, None, gateway=gateway, site=site)
        self._base = fill(rule.base_name, names, key="base_name")
        self._units = {column: senml.unit_of(layout.points[column].unit) for column in columns}
        self._encode: Callable[[Any], bytes] = _cbor() if rule.format is Format.SENML_CBOR else encode
        self._has_fast_path = rule.format is Format.SENML and not self._is_per_tag
        self._shape = functools.lru_cache(maxsize=SHAPES_MAX)(self._make_shape)
        if problems := list(self._problems()):
            raise RuleError(problems)

    def topics(self) -> Iterator[tuple[bytes, str]]:
        """See `Plan.topics`."""
        return topic_owners(self._layout, self._topics)

    # SenML has no field for it
    def messages(self, batch: Batch, *, historical: bool = False) -> list[Message]:  # noqa: ARG002
        """See `Plan.messages`."""
        rows = rows_of(batch, frozenset(self._columns))
        if isinstance(self._topics, tuple):
            packs = [(self._topics[row[1]], self._pack(batch, [row])) for row in rows]
            return [(topic, payload) for topic, payload in packs if topic is not None and payload]
        payload: bytes | None = None
        if self._has_fast_path and not batch.quality and is_uniform(batch, tells_time_quality=False):
            payload = self._fast_pack(batch)
        if payload is None:
            payload = self._pack(batch, rows)
        return [(self._topics, payload)] if payload else []

    def _pack(self, batch: Batch, rows: list[Row]) -> bytes:
        """Encode the rows as a pack. Return empty bytes if they yield no records."""
        row_data = Rows(batch, rows, self._layout, write_time=self._write_time, constants={})
        times = row_data.column(Source.TIME)
        records: list[dict[str, Any]] = []
        origins = row_data.column(Source.TIME_ORIGIN)
        has_same_time, has_same_origin = len({*times}) == 1, len({*origins}) == 1 and not self._is_per_tag
        for number, (_, column) in enumerate(rows):
            tag = self._layout.points[column].tag
            point_records: list[dict[str, Any]] = []
            value, quality = row_data.values[number], row_data.qualities[number]
            if value is not None:
                label, content = senml.value_field(value)
                unit = self._units[column]
                point_records.append(
                    {"n": tag, **({"u": unit} if unit and label == "v" else {}), label: content}
                )
            if self._quality and (quality or self._is_per_tag):
                point_records.append({"n": f"{tag}_{self._quality}", "vs": quality_text(quality)})
            if self._origin and point_records and not has_same_origin:
                point_records.append({"n": f"{tag}_{self._origin}", "vs": origins[number]})
            if not has_same_time and times[number] is not None:
                point_records = [
                    {**record, "t": msgspec.Raw(times[number].encode())} for record in point_records
                ]
            records += point_records
        if not records:
            return b""
        if self._origin and has_same_origin:
            records.append({"n": self._origin, "vs": origins[0]})
        base: dict[str, Any] = {"bn": self._base} if self._base else {}
        if has_same_time and times[0] is not None:
            base["bt"] = msgspec.Raw(times[0].encode())
        records[0] = base | records[0]
        return self._encode(records)

    def _fast_pack(self, batch: Batch) -> bytes | None:
        """Encode a batch of good values on the fast path. Return None if the batch needs the slow path."""
        template, rows, texts = self._shape(batch.columns)
        values = batch.values
        if len(rows) != len(values):
            values = tuple(values[index] for index in rows)
        encoded = texts.format_all(values) if values else None
        time_ns, time_quality = batch.source_time_ns, batch.time_quality
        time = self._write_time(batch.time_ns(time_ns))
        if encoded is None or time is None or not isinstance(time_quality, int):
            return None
        time_origin = (origin(time_ns, time_quality).encode(),) if self._origin else ()
        return template % (time.encode(), *encoded, *time_origin)

    def _make_shape(self, columns: tuple[int, ...] | None) -> Shape:
        """Return a pack template with placeholders, the rows that fill it, and their encoder."""
        selected = set(self._columns)
        batch_columns = tuple(range(len(self._layout))) if columns is None else columns
        rows = tuple(row for row, column in enumerate(batch_columns) if column in selected)
        published = tuple(batch_columns[index] for index in rows)
        records: list[bytes] = []
        for column in published:
            point, unit = self._layout.points[column], self._units[column]
            is_number = point.type is not ValueType.BOOL
            head = encode({"n": point.tag, **({"u": unit} if unit and is_number else {})})[1:-1]
            records.append(escape_percent(head) + (b',"v":%b' if is_number else b',"vb":%b'))
        if self._origin:
            records.append(escape_percent(encode({"n": self._origin})[1:-1]) + b',"vs":"%b"')
        base = escape_percent(encode({"bn": self._base})[1:-1]) + b"," if self._base else b""
        return (
            b"[{" + base + b'"bt":%b,' + b"},{".join(records) + b"}]",
            rows,
            NumberEncoder(self._layout, published),
        )

    def _problems(self) -> Iterable[Problem]:
        owners_of: dict[str, str] = {}
        for column in self._columns:
            tag = self._layout.points[column].tag
            names = {tag: f"the tag {tag!r}"}
            names |= {f"{tag}_{name}": f"{name} of {tag!r}" for name in (self._quality, self._origin) if name}
            if self._origin and not self._is_per_tag:
                names[self._origin] = "time_origin"
            for name, owner in names.items():
                if owners_of.setdefault(name, owner) != owner:
                    conflict = f"the name {name!r} for {owners_of[name]} and for {owner}"
                    yield Problem(("fields",), conflict, "different field or tag names")
                if not senml.NAME.fullmatch(self._base + name):
                    yield Problem(("base_name",), f"{self._base + name!r}", senml.NAME_EXPECTED)
                    return


def seconds_writer(unit: TimeUnit) -> Callable[[int], str | None]:
    """Return a function that formats a time as decimal seconds since 1970.

    It returns None for times that SenML would interpret as relative to now (§4.5.3).
    """
    digits = 3 if unit is TimeUnit.MS else 9
    step = 10 ** (9 - digits)

    def write(time_ns: int) -> str | None:
        seconds, rest = divmod(time_ns, 1_000_000_000)
        return f"{seconds}.{rest // step:0{digits}d}" if seconds >= senml.ABSOLUTE_S else None

    return write


def _cbor() -> Callable[[Any], bytes]:
    """Return a CBOR encoder for packs (RFC 8428 §6): integer labels, raw octets and times as floats."""
    from cbor2 import dumps

    def write(records: list[dict[str, Any]]) -> bytes:
        return dumps(
            [
                {senml.LABELS[name]: _cbor_value(name, content) for name, content in record.items()}
                for record in records
            ]
        )

    return write


def _cbor_value(label: str, content: Any) -> Any:
    if isinstance(content, msgspec.Raw):
        return float(bytes(content))
    return senml.read_octets(content) if label == "vd" else content
