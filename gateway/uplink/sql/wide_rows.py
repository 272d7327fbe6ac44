"""Rows for the user's own tables: one for each scan or message, with a column for each tag."""

from __future__ import annotations

import functools
import string
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple, TypeAlias

import msgspec

from gateway.config.keys.publish import Publish
from gateway.core import quality
from gateway.core.batch import Batch, BatchCause, columns_of
from gateway.core.formatting import first_few
from gateway.pipeline.translate.payload import DEVICE_TIME, gateway_origin
from gateway.uplink.batching.sink import NotReadyError
from gateway.uplink.sql.sql_text import json_text, stable_id, storable_json, time_text
from gateway.uplink.sql.stamps import Stamp, group_by_stamp

QUALITY_SUFFIX: Final = "_quality"
_ABSENT: Final = quality.describe(quality.BAD)
_NAMES_SHOWN: Final = 5
_TIME_COLUMN: Final = "\0time"  # the key of the rule's `time_column` in a context; no column has this name
_DATED: Final = "\0dated"  # likewise for `WideRow.is_dated`; its value is `may_repeat`
LABELS: Final = "\0labels"  # likewise for the texts that `enum` or `flags` gave the values, by tag
NAMES: Final = "\0names"  # likewise for their flags and numeric labels, as pairs of mask or number and name
_CONTENT_EPOCH: Final = -1  # of the keys that stand for a row's content
_ADVICE: Final = "add it, or use the rule's match or rename"
_ADVICE_IF_OUTDATED: Final = (
    "the rows are from an earlier configuration, so add the column, or run `gateway uplinks discard`"
)
LOWER_CASE: Final = str.maketrans(string.ascii_uppercase, string.ascii_lowercase)  # only ASCII

RowKey: TypeAlias = tuple[int, int, int, int]
"""Epoch, seq, received_ns and part: a row's key in the table `written_rows`."""


class WideRow(msgspec.Struct, omit_defaults=True, forbid_unknown_fields=True, gc=False):
    """One row. It is set aside in this form too."""

    values: dict[str, Any]  # by tag, as JSON values; the table needs a column for each
    context: dict[str, Any]  # for the optional columns, such as `time`
    key: RowKey
    qualities: dict[str, str] = {}  # by tag, unless it is good
    is_orphan: bool = False  # its rule was removed, so it must not wait for its table

    @property
    def time_column(self) -> str:
        """The `time_column` of its rule, or ""."""
        return str(self.context.get(_TIME_COLUMN, ""))

    @property
    def is_dated(self) -> bool:
        """Whether its time is part of the reading, and not only that of its arrival."""
        return _DATED in self.context

    @property
    def may_repeat(self) -> bool:
        """Whether an earlier record may have had the same row."""
        return bool(self.context.get(_DATED))

    def content_key(self, table: bytes) -> RowKey:
        """Return a key that rows with the same table, device, time, values and qualities share."""
        content = self.context.get("device"), self.context.get("time"), self.values, self.qualities
        text = msgspec.json.encode(content, order="sorted").decode()
        return _CONTENT_EPOCH, stable_id(table.decode(), text), stable_id(text), 0

    def without_time(self) -> WideRow:
        """Return a copy that fills no column with its time."""
        context = {name: value for name, value in self.context.items() if name not in {"time", "time_origin"}}
        return msgspec.structs.replace(self, context=context)


def wide_rows(
    rule: Publish, batch: Batch, selected: Sequence[int], *, site: str, gateway: str
) -> list[WideRow]:
    """Return the rows of a record: one, unless it repeats a tag or has events with different times.

    `selected` are the rule's columns in the layout. One that a row lacks, as when an operator overrides a
    single tag between two scans, is NULL and bad.
    """
    points, columns = batch.layout.declared_points, columns_of(batch)
    has_own_times = batch.cause in {BatchCause.EVENT, BatchCause.HISTORY}
    groups: dict[tuple[int, int], list[tuple[Stamp, Iterable[int]]]] = {}
    for stamp, indexes in group_by_stamp(batch):
        time_us = stamp.time_us if has_own_times and stamp.is_device_time else 0
        groups.setdefault((time_us, stamp.repeat), []).append((stamp, indexes or range(len(batch.values))))
    rows = []
    for part, group in enumerate(groups.values()):
        values: dict[str, Any] = {}
        qualities: dict[str, str] = {}
        for stamp, members in group:
            named = {rule.metric_name(points[columns[index]].tag): batch.values[index] for index in members}
            values |= named
            if stamp.quality:
                qualities |= dict.fromkeys(named, quality.describe(stamp.quality))
        context = _context(batch, [stamp for stamp, _ in group]) | {"site": site, "gateway": gateway}
        if batch.source_time_ns is not None and len({stamp.time_us for stamp, _ in group}) == 1:
            context[_DATED] = all(stamp.is_snapshot for stamp, _ in group)
        if rule.time_column:
            context[_TIME_COLUMN] = rule.time_column
        if len(values) < len(selected):
            names = [rule.metric_name(points[column].tag) for column in selected]
            if absent := [name for name in names if name not in values]:
                values |= dict.fromkeys(absent)
                qualities |= dict.fromkeys(absent, _ABSENT)
                context["quality"] = _ABSENT
        key = (batch.epoch, batch.seq, batch.received_ns, part)
        rows.append(WideRow(storable_json(values), context, key, qualities))
    return rows


def _context(batch: Batch, stamps: list[Stamp]) -> dict[str, Any]:
    first = stamps[0]
    if all(stamp.time_us == first.time_us for stamp in stamps):
        time_us = first.time_us
        origin = DEVICE_TIME if first.is_device_time else gateway_origin(first.time_quality)
    else:  # the values of a scan may carry the times of their last changes
        time_us = batch.time_ns() // 1000
        qualities = [stamp.time_quality for stamp in stamps if not stamp.is_device_time]
        origin = gateway_origin(functools.reduce(quality.worst, qualities, quality.GOOD))
    return {
        "time": time_text(time_us),
        "time_origin": origin,
        "device": batch.layout.device,
        "quality": quality.describe(functools.reduce(quality.worst, [stamp.quality for stamp in stamps])),
    }


class Misread(NamedTuple):
    """A number that a column with members would store under the name of another value."""

    number: int | float


class Column(NamedTuple):
    """The type of a column."""

    sql_type: str  # quoted by the server
    is_numeric: bool  # also for an array of numbers
    members: tuple[str, ...] = ()  # the names of an ENUM or SET

    @property
    def is_time(self) -> bool:
        """Whether it holds a date with a time of day."""
        return self.sql_type.startswith(("timestamp", "datetime"))

    def member(self, text: str) -> str | None:
        """Return the member with this name, or else the only one that differs from it in case, or None."""
        if text in self.members:
            return text
        similar = [member for member in self.members if member.casefold() == text.casefold()]
        return similar[0] if len(similar) == 1 else None

    def labelled(self, value: Any, label: str | None, names: Collection[tuple[int, str]]) -> Any:
        """Return what a column with members gets for a value. `names` are those of the value's tag."""
        if not isinstance(value, int | float):
            return value
        if self.sql_type == "set":
            found = [self.member(name) for name in (label or "").split(",") if name]
            if label is not None and None not in found:
                return ",".join(map(str, found))
            masks = {member: 1 << position for position, member in enumerate(self.members)}
            is_mask = all(masks.get(self.member(name) or "", number) == number for number, name in names)
            flags = [name for _, name in names if not name.lstrip("-").isdigit()]
            is_enum = label is not None and not any(flag in label for flag in flags)
            if is_enum and json_text(value) not in self.members:
                is_mask = False
            return value if is_mask or not value else Misread(value)
        if label is not None and (member := self.member(label)) is not None:
            return member
        if (text := json_text(value)) not in self.members:
            return value if label is None else label
        return Misread(value) if any(name == text for _, name in names) else value


def _as_number(value: Any) -> Any:
    """Replace booleans with 0 and 1."""
    if isinstance(value, list):
        return list(map(_as_number, value))
    return int(value) if isinstance(value, bool) else value


class Table:
    """A table of the user, as the server describes it now."""

    def __init__(self, name: str, quoted_name: str, columns: Mapping[str, Column]) -> None:
        self.quoted_name: Final = quoted_name
        self._name: Final = name
        self.columns: Final = columns

    def types(self, columns: Iterable[str]) -> dict[str, str]:
        """Return the SQL type of each of these columns."""
        return {column: self.columns[column].sql_type for column in columns}

    def columns_for(self, tags: Iterable[str], *, is_outdated: bool = False) -> dict[str, str]:
        """Return the column of each tag. Raises `NotReadyError` unless each has one of its own."""
        columns = {tag: self._column(tag) for tag in tags}
        advice = _ADVICE_IF_OUTDATED if is_outdated else _ADVICE
        if missing := [tag for tag, column in columns.items() if column not in self.columns]:
            raise NotReadyError(
                f"the table {self._name} has no column for {first_few(missing, _NAMES_SHOWN)}: {advice}"
            )
        owners = {column: tag for tag, column in columns.items()}
        for tag, column in columns.items():
            if owners[column] != tag:
                raise NotReadyError(f"{tag} and {owners[column]} have the same column in {self._name}")
        return columns

    def column_for_time(self, time_column: str, tags: Iterable[str]) -> str:
        """Return the column for a row's time, or "". Raises `NotReadyError` if `time_column` is unusable."""
        if not time_column:
            return "time" if "time" in self.columns else ""
        column = self._column(time_column)
        if column not in self.columns:
            raise NotReadyError(f"the table {self._name} has no column {time_column}: correct time_column")
        if column in map(self._column, tags):
            raise NotReadyError(f"a tag has the time_column {column} of {self._name}: use the rule's rename")
        return column

    def time_warning(self, time_column: str, tags: Collection[str]) -> str:
        """Return a warning if the table has timestamp columns and a row fills none of them, or ""."""
        names = [name for name, column in self.columns.items() if column.is_time]
        if self.column_for_time(time_column, tags) or not names or {*names} & {*map(self._column, tags)}:
            return ""
        choices = first_few(names, _NAMES_SHOWN)
        return f"no column of {self._name} gets the time of the values: set time_column to one of {choices}"

    def mask_warning(self, row: WideRow) -> str:
        """Return a warning if a SET column gets a number whose bits have no names, or ""."""
        named = {*row.context.get(LABELS, ()), *row.context.get(NAMES, ())}
        for tag, value in row.values.items():
            column = self.columns[name := self._column(tag)]
            is_number = column.sql_type == "set" and isinstance(value, int) and tag not in named
            if is_number and json_text(value) not in column.members:
                return (
                    f"the SET column {name} of {self._name} takes a number as a mask of its members: "
                    "give the tag `flags` or an `enum` with the members' names"
                )
        return ""

    def objects(
        self, rows: Iterable[WideRow], tags: Collection[str], time_column: str
    ) -> list[dict[str, Any]]:
        """Return each row as a mapping from column to value. All rows have values for exactly `tags`."""
        columns, time = self.columns_for(tags), self.column_for_time(time_column, tags)
        quality_columns = {
            tag: column for tag in tags if (column := self._column(tag + QUALITY_SUFFIX)) in self.columns
        }
        return [self._object(row, columns, quality_columns, time) for row in rows]

    def _object(
        self, row: WideRow, columns: Mapping[str, str], quality_columns: Mapping[str, str], time: str
    ) -> dict[str, Any]:
        fields = {name: value for name, value in row.context.items() if name in self.columns}
        if time and "time" in row.context:
            fields.pop("time", None)
            fields[time] = row.context["time"]
        fields |= {column: row.qualities.get(tag, "good") for tag, column in quality_columns.items()}
        for tag, value in row.values.items():
            column = columns[tag]
            kind = self.columns[column]
            if kind.members:
                label, names = row.context.get(LABELS, {}).get(tag), row.context.get(NAMES, {}).get(tag, ())
                fields[column] = kind.labelled(value, label, names)
            else:
                fields[column] = _as_number(value) if kind.is_numeric else value
        return fields

    def _column(self, name: str) -> str:
        return name if name in self.columns else name.translate(LOWER_CASE)
