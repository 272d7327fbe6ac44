"""Converts records to the batching engine's rows, and refused rows to JSON and back."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, Final, NamedTuple, TypeAlias

import msgspec

from gateway.config.keys.publish import Publish
from gateway.config.site import PublishRule
from gateway.core.batch import Batch, BatchKind, columns_of
from gateway.core.point import Layout, Point
from gateway.pipeline.plan.subscriptions import rule_subscription, stream_name
from gateway.pipeline.translate.indexed_layouts import IndexedLayouts
from gateway.uplink.batching.sink import Record, Row
from gateway.uplink.sql.samples import Sample, SampleEncoder, Samples, Special, Tag
from gateway.uplink.sql.sql_text import storable, storable_json
from gateway.uplink.sql.stamps import Stamp
from gateway.uplink.sql.wide_rows import LABELS, NAMES, WideRow, wide_rows

ALARMS_TARGET: Final = b"alarms"
# A row's units by tag are in its context, where the previous release ignores them. No column has this name.
_UNITS: Final = ""


class AlarmChange(msgspec.Struct, forbid_unknown_fields=True, gc=False):
    """A row of the table `alarms`."""

    alarm: dict[str, Any]  # as it is published
    epoch: int
    seq: int


RowData: TypeAlias = Samples | WideRow | AlarmChange


class _Selection(NamedTuple):
    columns: Sequence[int]
    units: dict[str, str]  # of the tags that have one, by their name in the table
    labelled: dict[str, Point]  # likewise the tags with `enum` or `flags`
    names: dict[str, list[tuple[int, str]]]  # of those tags, as in `NAMES`


class RowCodec:
    """The rows of one gateway. The target of a row is `samples/DEVICE`, `alarms`, or the user's table."""

    def __init__(self, *, site: str, gateway: str) -> None:
        self._identity: Final = {"site": site, "gateway": gateway}
        self._encoders: Final[dict[tuple[str, Layout], SampleEncoder]] = {}
        self._wide_rules: dict[str, Publish] = {}  # the current ones, by stream
        self._selected: Final[dict[tuple[str, Layout], _Selection]] = {}  # by stream and layout
        self._current_units: dict[tuple[bytes, str], dict[str, str]] = {}  # see `_units_by_table`

    def configure(self, rules: Iterable[PublishRule], layouts: Sequence[Layout]) -> None:
        """Set the uplink's current rules and layouts. Earlier ones may still follow from the backlog."""
        self._encoders.clear()
        self._selected.clear()
        wide_rules = [rule for rule in rules if rule.model.table]
        self._wide_rules = {stream_name(rule): rule.model for rule in wide_rules}
        self._current_units = _units_by_table(wide_rules, layouts) if wide_rules else {}

    def is_outdated(self, table: bytes, row: WideRow) -> bool:
        """Return whether the row's rule or one of its tags is no longer configured.

        It is evaluated for each attempt, because a reload can remove a tag of a row that is already encoded.
        """
        return row.is_orphan or not row.values.keys() <= self._current_units.get((table, ""), {}).keys()

    def unit_conflict(self, table: bytes, row: WideRow) -> str:
        """Describe a value whose column now holds another unit, or return an empty string."""
        recorded, units = row.context.get(_UNITS, {}), self._current_units
        current = units.get((table, row.context.get("device", ""))) or units.get((table, ""), {})
        for tag, unit in () if recorded.items() <= current.items() else recorded.items():
            if row.values.get(tag) is not None and current.get(tag, "") not in {"", unit}:
                return (
                    f"{tag} was recorded in {unit}, but its column holds {current[tag]}: restore the unit,"
                    " or run `gateway uplinks resend --to TABLE` or `gateway uplinks discard`"
                )
        return ""

    def encode(self, record: Record) -> list[Row[RowData]]:
        """Return the rows of a record."""
        batch = record.batch
        if record.rule is None:
            alarms = [storable_json(msgspec.json.decode(payload)) for _, payload in record.messages()]
            return [_json_row(ALARMS_TARGET, AlarmChange(alarm, batch.epoch, batch.seq)) for alarm in alarms]
        if not batch.values:
            return []
        rule = record.rule.model
        if rule.table:
            return self._wide_rows(record.rule, batch)
        key = (record.stream, batch.layout)
        if (encoder := self._encoders.get(key)) is None:
            encoder = self._encoders[key] = SampleEncoder(rule, batch.layout, **self._identity)
        samples = encoder.encode(batch)
        return [
            Row(f"samples/{batch.layout.device}".encode(), samples, samples.size_bytes, len(batch.values))
        ]

    def split(self, row: Row[RowData]) -> list[Row[RowData]]:
        """Divide samples into single values. Other rows are indivisible."""
        if not isinstance(row.data, Samples):
            return []
        return [self._sample_row(row.target, sample) for sample in row.data.each()]

    def dump(self, row: Row[RowData]) -> bytes:
        """Return an indivisible row as JSON."""
        if not isinstance(row.data, Samples):
            return msgspec.json.encode(row.data)
        [sample] = row.data.each()
        special = {} if sample.special is None else msgspec.to_builtins(sample.special)
        number = None if sample.number is None else float(sample.number)
        return msgspec.json.encode(
            {"sample": sample.tag._asdict(), "number": number, **special, "stamp": sample.stamp._asdict()}
        )

    def load(self, target: bytes, payload: bytes) -> Row[RowData]:
        """Restore a row from the result of `dump`. Raises `ValueError`."""
        try:
            fields = msgspec.json.decode(payload, type=dict[str, Any])
            if "alarm" in fields:
                return _json_row(target, msgspec.convert(fields, AlarmChange))
            if "values" in fields:
                target.decode()  # the name of the table
                return _json_row(target, msgspec.convert(fields, WideRow))
            special = msgspec.convert(fields, Special)
            sample = Sample(
                msgspec.convert([fields["sample"][name] for name in Tag._fields], Tag),
                msgspec.convert(fields["number"], float | None),
                msgspec.convert([fields["stamp"][name] for name in Stamp._fields], Stamp),
                None if special == Special() else special,
            )
        except (msgspec.DecodeError, KeyError, TypeError) as error:
            raise ValueError("it is not a row of an uplink to an SQL database") from error
        return self._sample_row(target, sample)

    def _wide_rows(self, rule: PublishRule, batch: Batch) -> list[Row[RowData]]:
        """Return rows for the rule's own table. If a `table` was changed, the engine passes the new rule."""
        if batch.kind is BatchKind.SNAPSHOT:  # it repeats an earlier scan
            return []
        stream = stream_name(rule)
        current = self._wide_rules.get(stream)
        model, layout = current or rule.model, batch.layout
        if (selected := self._selected.get((stream, layout))) is None:
            columns = rule_subscription(rule).columns(layout)
            points = _points(model, layout, {*columns_of(batch), *columns})
            labelled = {tag: point for tag, point in points.items() if point.labels or point.flags}
            selected = _Selection(
                columns,
                {tag: point.unit for tag, point in points.items() if point.unit},
                labelled,
                {tag: names for tag, point in labelled.items() if (names := _names(point))},
            )
            self._selected[stream, layout] = selected
        rows = []
        for row in wide_rows(model, batch, selected.columns, **self._identity):
            row.is_orphan = current is None
            if selected.labelled:
                row.context[LABELS] = _labels(selected.labelled, row.values)
            rows.append(_json_row(model.table.encode(), row))
            if selected.units:  # added last, because they are not sent
                row.context[_UNITS] = selected.units
            if selected.names:
                row.context[NAMES] = selected.names
        return rows

    def _sample_row(self, target: bytes, sample: Sample) -> Row[RowData]:
        samples = Samples.of(sample, **self._identity)
        return Row(target, samples, samples.size_bytes)


def _units_by_table(
    rules: Iterable[PublishRule], layouts: Sequence[Layout]
) -> dict[tuple[bytes, str], dict[str, str]]:
    """Return the unit of each name that the rules write, by table and device. "" stands for any device."""
    indexed = IndexedLayouts.of(layouts)
    tables: dict[tuple[bytes, str], dict[str, str]] = {}
    shared: dict[tuple[tuple[str, str], ...], dict[str, str]] = {}  # most devices have equal units
    for rule in rules:
        table = rule.model.table.encode()
        common = tables.setdefault((table, ""), {})
        for layout, columns in rule_subscription(rule).select(indexed):
            units = tables.get((table, layout.device), {}) | _units(rule.model, layout, columns)
            tables[table, layout.device] = shared.setdefault(tuple(units.items()), units)
            common |= {tag: unit if common.get(tag, unit) == unit else "" for tag, unit in units.items()}
    return tables


def _units(rule: Publish, layout: Layout, columns: Iterable[int]) -> dict[str, str]:
    return {tag: point.unit for tag, point in _points(rule, layout, columns).items()}


def _points(rule: Publish, layout: Layout, columns: Iterable[int]) -> dict[str, Point]:
    """Return the points of these columns by their name in the table."""
    points = layout.declared_points
    return {storable(rule.metric_name(points[column].tag)): points[column] for column in columns}


def _names(point: Point) -> list[tuple[int, str]]:
    """Return the names that a number can select. Other labels would only enlarge a set-aside row."""
    pairs = [(number, name) for number, name in point.labels if name.lstrip("-").isdigit()]
    pairs += [(1 << bit, name) for bit, name in point.flags]
    return [(number, storable(name)) for number, name in pairs]


def _labels(points: dict[str, Point], values: dict[str, Any]) -> dict[str, str]:
    """Return the label of each value that has one. The names of flags are joined with commas."""
    labels = {}
    for tag, point in points.items():
        if not isinstance(value := values.get(tag), int | float):
            continue
        if point.labels:
            if (label := next((text for number, text in point.labels if number == value), None)) is not None:
                labels[tag] = storable(label)
        elif isinstance(value, int) and not value & ~sum(1 << bit for bit, _ in point.flags):
            labels[tag] = storable(",".join(name for bit, name in point.flags if value >> bit & 1))
    return labels


def _json_row(target: bytes, data: WideRow | AlarmChange) -> Row[RowData]:
    return Row(target, data, len(msgspec.json.encode(data)))
