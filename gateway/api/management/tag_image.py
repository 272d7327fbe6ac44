"""All tags with their newest values, as the gateway told them: what pages and browsers are served from."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterator
from operator import attrgetter
from typing import Final

import msgspec

from gateway.api.management.recent_values import RecentValues
from gateway.api.management.wire import Catalogue, ChangedGroup, Changes, GroupInfo, PlainValue, TagInfo
from gateway.core.quality import BAD, NOT_YET_READ, describe, is_bad, is_good
from gateway.core.single import shortest_floats

SILENT_MS: Final = 2000  # a group that was not read for longer shows since when


class Row(msgspec.Struct, frozen=True):
    """One tag with its value now."""

    number: int  # in pages and in the live stream
    group_number: int
    group: GroupInfo
    tag: TagInfo
    value: PlainValue
    quality: int
    time_ms: int  # 0: never read

    @property
    def name(self) -> str:
        """`device/tag`."""
        return f"{self.group.device}/{self.tag.name}"

    @property
    def quality_text(self) -> str:
        """In words."""
        return describe(self.quality)

    @property
    def level(self) -> str:
        """good, uncertain or bad."""
        return "bad" if is_bad(self.quality) else "good" if is_good(self.quality) else "uncertain"

    @property
    def is_number(self) -> bool:
        """Whether a line of its values says something."""
        return self.tag.type not in {"string", "bytes", "structure"} and not self.tag.labels

    @property
    def text(self) -> str:
        """The value for people."""
        return shown(self.tag, self.value)


class _Values:
    """Of one group, by column."""

    __slots__ = (
        "changed", "first", "group", "latest", "qualities", "read_ms", "silence", "silent_since_ms",
        "times_ms", "values",
    )  # fmt: skip

    def __init__(self, group: GroupInfo, first: int) -> None:
        count = len(group.tags)
        self.group: Final = group
        self.first: Final = first  # number of its first tag
        self.read_ms = 0
        self.values: list[PlainValue] = [None] * count
        self.qualities = [BAD | NOT_YET_READ] * count
        self.times_ms: list[int | None] = [None] * count  # where they have their own
        self.changed = [0] * count  # in which change
        self.latest = 0  # of them
        self.silent_since_ms = -1  # when it was read last, where that is long ago; 0: never; -1: it is not
        self.silence = 0  # in which change that changed

    def take(self, found: ChangedGroup, change: int) -> None:
        """What the gateway says."""
        self.read_ms = found.read_ms
        self.latest = change
        columns = range(len(self.values)) if found.columns is None else found.columns
        quality, times = found.quality, found.times_ms
        new = shortest_floats(found.values)
        for row, column in enumerate(columns):
            self.values[column] = new[row]
            self.qualities[column] = quality[row] if isinstance(quality, list) else quality
            self.times_ms[column] = times[row] if isinstance(times, list) else times
            self.changed[column] = change

    def row(self, group_number: int, column: int) -> Row:
        """One of its tags."""
        return Row(
            self.first + column,
            group_number,
            self.group,
            self.group.tags[column],
            self.values[column],
            self.qualities[column],
            self.times_ms[column] or self.read_ms,
        )

    def listen(self, now_ms: int, change: int) -> None:
        """Whether it is silent by now."""
        since_ms = self.read_ms if now_ms - self.read_ms > SILENT_MS else -1
        if since_ms != self.silent_since_ms:
            self.silent_since_ms, self.silence = since_ms, change


class TagImage:
    """The newest of everything. `change` counts what the gateway has told."""

    def __init__(self) -> None:
        self.catalogue: Catalogue | None = None
        self.change = 0
        self.now_ms = 0
        self.is_synchronised = True
        self.is_live = False
        self.recent: Final = RecentValues()
        self._values: list[_Values] = []
        self._numbers: dict[str, int] = {}

    def __len__(self) -> int:
        return len(self._numbers)

    def use(self, catalogue: Catalogue) -> None:
        """Other tags: their values come next."""
        self.catalogue, self._values, self._numbers = catalogue, [], {}
        first = 0
        for group in catalogue.groups:
            self._values.append(_Values(group, first))
            for column, tag in enumerate(group.tags):
                self._numbers[f"{group.device}/{tag.name}"] = first + column
            first += len(group.tags)
        self.recent.clear(first)

    def take(self, changes: Changes) -> None:
        """Of the same catalogue."""
        self.change += 1
        self.now_ms, self.is_synchronised, self.is_live = changes.now_ms, changes.is_synchronised, True
        for found in changes.groups:
            self._values[found.number].take(found, self.change)
        for values in self._values:
            values.listen(self.now_ms, self.change)
        if self.recent.is_due(self.now_ms):
            self.recent.note(self.now_ms, [one for values in self._values for one in values.values])

    def find(self, name: str) -> Row | None:
        """By `device/tag`."""
        number = self._numbers.get(name)
        if number is None:
            return None
        return self.row(number)

    def row(self, number: int) -> Row:
        """One of them."""
        group_number = bisect_right(self._values, number, key=attrgetter("first")) - 1
        values = self._values[group_number]
        return values.row(group_number, number - values.first)

    def match(self, wanted: Callable[[str], bool]) -> list[int]:
        """Numbers of those whose `device/tag` is wanted."""
        return [number for name, number in self._numbers.items() if wanted(name)]

    def changed_since(self, change: int) -> Iterator[int]:
        """Numbers of those that are newer than that change."""
        for values in self._values:
            if values.latest > change:
                yield from (values.first + column for column, at in enumerate(values.changed) if at > change)

    def rows(self, first: int = 0, count: int | None = None) -> Iterator[Row]:
        """So many from a number on, or all."""
        end = len(self) if count is None else first + count
        for group_number, values in enumerate(self._values):
            begin = max(first - values.first, 0)
            for column in range(begin, min(end - values.first, len(values.values))):
                yield values.row(group_number, column)

    def since(
        self, change: int, numbers: frozenset[int] | None
    ) -> tuple[list[PlainValue], list[int], list[int]]:
        """What is newer than that change: number and value in turns; number, quality; number, age in ms."""
        found: list[PlainValue] = []
        qualities: list[int] = []
        ages: list[int] = []
        for values in self._values:
            if values.latest <= change:
                continue
            first = values.first
            for column, changed in enumerate(values.changed):
                if changed <= change or (numbers is not None and first + column not in numbers):
                    continue
                found += first + column, values.values[column]
                if values.qualities[column]:
                    qualities += first + column, values.qualities[column]
                if (time_ms := values.times_ms[column]) is not None:
                    ages += first + column, self.now_ms - time_ms
        return found, qualities, ages

    def silences(self, change: int, numbers: frozenset[int] | None) -> list[int]:
        """Number of a group, and for how many ms it was not read: where that is new since the change.

        -1: never. 0: it is read again.
        """
        found: list[int] = []
        for number, values in enumerate(self._values):
            if values.silence <= change or (not change and values.silent_since_ms < 0):
                continue
            columns = range(values.first, values.first + len(values.values))
            if numbers is None or not numbers.isdisjoint(columns):
                since_ms = values.silent_since_ms
                found += number, 0 if since_ms < 0 else self.now_ms - since_ms if since_ms else -1
        return found


def shown(tag: TagInfo, value: PlainValue) -> str:
    """As people read it: with its text where it has one, as fine as its deadband."""
    if value is None:
        return "-"
    if isinstance(value, bool):
        return tag.labels.get(str(int(value)), "on" if value else "off")
    if isinstance(value, int) and str(value) in tag.labels:
        return tag.labels[str(value)]
    if isinstance(value, float):
        return f"{value:.{tag.decimals}f}" if tag.decimals is not None else repr(value).removesuffix(".0")
    return str(value)
