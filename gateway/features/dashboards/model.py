"""Dashboards, widgets and trend views, as they are stored, exported and sent to the API.

Each struct validates itself, so the same rules apply to a request and to a file. No I/O.
"""

from __future__ import annotations

import hashlib
import math
import unicodedata
from collections.abc import Iterable
from typing import Annotated, Final, Literal, TypeAlias

import msgspec
from msgspec.structs import force_setattr

# Limit (Dashboards): Characters in the name of a dashboard or trend view, or in the title of a widget.
# Beyond: 400.
NAME_MAX: Final = 60
# Limit (Dashboards): Widgets on one dashboard.
# Beyond: 400.
WIDGETS_MAX: Final = 60
# Limit (Dashboards): Alarm lists on one dashboard.
# Beyond: 400.
ALARM_LISTS_MAX: Final = 4
# Limit (Dashboards): Bars in one bar chart.
# Beyond: 400.
BARS_MAX: Final = 62
TREND_TAGS_MAX: Final = 8  # the limit of `GET /history`
FORMER_NAMES_MAX: Final = 5
BARS_FORMAT: Final = 2
COLUMNS: Final = 6
ROWS_MAX: Final = 4
HOUR_MS: Final = 3_600_000

Kind: TypeAlias = Literal["value", "gauge", "state", "setpoint", "trend", "bars", "alarms"]
Total: TypeAlias = Literal["delta", "total", "hours", "starts"]  # functions of the history
Period: TypeAlias = Literal["1h", "6h", "8h", "12h", "day", "week", "month"]
DayStart: TypeAlias = Annotated[str, msgspec.Meta(pattern=r"^([01][0-9]|2[0-3]):[0-5][0-9]$", max_length=5)]
BarCount: TypeAlias = Annotated[int, msgspec.Meta(ge=2, le=BARS_MAX)]
TagName: TypeAlias = Annotated[str, msgspec.Meta(pattern=r"^[\w.\-]+/[\w.\-]+(?!\n)$", max_length=400)]
Span: TypeAlias = Annotated[int, msgspec.Meta(ge=1000, le=20 * 366 * 24 * HOUR_MS)]

SIZES: Final[dict[Kind, tuple[int, int]]] = {
    "value": (1, 1),
    "gauge": (1, 2),
    "state": (1, 1),
    "setpoint": (1, 1),
    "trend": (3, 2),
    "bars": (3, 2),
    "alarms": (3, 2),
}
"""The default width and height of each kind of widget, in columns and rows."""
BAR_COUNTS: Final[dict[Period, int]] = {"1h": 24, "6h": 8, "8h": 9, "12h": 8, "day": 7, "week": 5, "month": 6}
"""The default number of bars."""
_OPTIONS: Final[dict[str, tuple[Kind, ...]]] = {
    "decimals": ("value", "gauge", "trend", "bars"),  # a set-point shows exactly what was written
    "low": ("gauge",),
    "high": ("gauge",),
    "span_ms": ("trend",),
    **dict.fromkeys(("function", "every", "day_start", "count"), ("bars",)),
    "device": ("alarms",),
    "priority": ("alarms",),
}


class Widget(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, forbid_unknown_fields=True):
    """One tile of a dashboard. Its tags need not exist: the tile then reports that."""

    kind: Kind
    tags: tuple[TagName, ...] = ()  # one; up to eight for a trend; none for an alarm list
    title: str = ""  # default: the tag's description or name
    width: Annotated[int, msgspec.Meta(ge=0, le=COLUMNS)] = 0  # in columns; 0: the default of the kind
    height: Annotated[int, msgspec.Meta(ge=0, le=ROWS_MAX)] = 0  # in rows
    decimals: Annotated[int, msgspec.Meta(ge=0, le=6)] | None = None  # default: as on the tag's page
    low: float | None = None  # the ends of a gauge's scale
    high: float | None = None
    span_ms: Span | None = None  # of a trend; default: one hour
    device: str = ""  # an alarm list shows only this device
    priority: Literal["", "medium", "high", "urgent"] = ""  # the lowest priority in an alarm list
    function: Total | None = None  # of a bar chart; default: delta
    every: Period | None = None  # the period of a bar; default: day
    day_start: DayStart | None = None  # the local time at which a day, or its first shift, starts
    count: BarCount | None = None  # the number of bars

    def __post_init__(self) -> None:
        _check_text("title", self.title, NAME_MAX)
        _check_text("device", self.device, 200)
        fewest, most = {"alarms": (0, 0), "trend": (1, TREND_TAGS_MAX)}.get(self.kind, (1, 1))
        _check_tags(self.tags, fewest, most)
        for option, kinds in _OPTIONS.items():
            if self.kind not in kinds and getattr(self, option) not in {None, ""}:
                raise ValueError(f"Expected {option} only for the kind {' or '.join(kinds)}, got {self.kind}")
        if self.kind == "gauge" and (
            self.low is None or self.high is None or not 0 < self.high - self.low < math.inf
        ):
            raise ValueError("Expected a scale with low below high")
        if self.kind == "bars":
            every = self.every or "day"
            defaults = {"function": "delta", "every": every, "day_start": "00:00", "count": BAR_COUNTS[every]}
            for option, default in defaults.items():
                force_setattr(self, option, getattr(self, option) or default)
        width, height = SIZES[self.kind]
        force_setattr(self, "width", self.width or width)
        force_setattr(self, "height", self.height or height)

    def __str__(self) -> str:
        return " ".join((self.kind, *self.tags[:1]))


class Saved(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, forbid_unknown_fields=True):
    """The fields that every stored file has."""

    name: str
    changed_by: str = ""
    changed_ms: Annotated[int, msgspec.Meta(ge=0, le=10**14)] = 0

    def __post_init__(self) -> None:
        force_setattr(self, "name", checked_name(self.name))

    @property
    def format_version(self) -> int:
        """The oldest version of the format `dashboards` that can hold this item."""
        return 1


class Dashboard(Saved, frozen=True, kw_only=True):
    """A named page of widgets, in reading order."""

    former_names: tuple[str, ...] = ()  # these still open it, so that a rename does not blank a display
    widgets: tuple[Widget, ...]

    def __post_init__(self) -> None:
        super().__post_init__()
        if len(self.widgets) > WIDGETS_MAX:
            raise ValueError(f"Expected at most {WIDGETS_MAX} widgets, got {len(self.widgets)}")
        if (lists := sum(widget.kind == "alarms" for widget in self.widgets)) > ALARM_LISTS_MAX:
            raise ValueError(f"Expected at most {ALARM_LISTS_MAX} alarm lists, got {lists}")

    @property
    def format_version(self) -> int:
        """The oldest version of the format `dashboards` that can hold these widgets."""
        return BARS_FORMAT if any(widget.kind == "bars" for widget in self.widgets) else 1

    @property
    def tags(self) -> list[str]:
        """The names of the tags that the widgets show, without duplicates."""
        return list(dict.fromkeys(tag for widget in self.widgets for tag in widget.tags))


class TrendView(Saved, frozen=True, kw_only=True):
    """A named set of tags with a time range."""

    tags: tuple[TagName, ...]
    span_ms: Span
    end_ms: Annotated[int, msgspec.Meta(ge=0, le=10**14)] | None = None  # None: up to now

    def __post_init__(self) -> None:
        super().__post_init__()
        _check_tags(self.tags, 1, TREND_TAGS_MAX)


def checked_name(text: str) -> str:
    """Return a name in its normal form. Raises `ValueError` if it could not be one segment of a URL."""
    name = unicodedata.normalize("NFC", text).strip()
    _check_text("name", name, NAME_MAX)
    if not name.strip(".") or "/" in name or "\\" in name:
        raise ValueError(f"Expected a name that is not empty, not only dots, and has no slash, got {name!r}")
    return name


def dashboard_name(device: str) -> str:
    """Return the name of a device's dashboard. Long names are shortened, and remain distinct."""
    if len(device) <= NAME_MAX:
        return device
    return f"{device[: NAME_MAX - 7]}-{hashlib.sha256(device.encode()).hexdigest()[:6]}"


def shows_device(widgets: Iterable[Widget], device: str) -> bool:
    """Return whether a widget shows a tag of the device. After a rename, a namesake may show another one."""
    return any(tag.startswith(f"{device}/") for widget in widgets for tag in widget.tags)


def is_same_name(first: str, second: str) -> bool:
    """Return whether two names differ only in case, normal form or surrounding spaces."""
    return len({unicodedata.normalize("NFC", name).strip().casefold() for name in (first, second)}) == 1


# The messages have the form of msgspec's own, which `Request.json` turns into "found …, expected …".


def _check_text(field: str, text: str, length_max: int) -> None:
    if len(text) > length_max:
        raise ValueError(f"Expected a {field} of at most {length_max} characters, got {len(text)}")
    if any(unicodedata.category(letter) in {"Cc", "Cs", "Zl", "Zp"} for letter in text):
        raise ValueError(f"Expected a {field} without control characters, got {text!a}")


def _check_tags(tags: tuple[str, ...], fewest: int, most: int) -> None:
    if not fewest <= len(tags) <= most:
        expected = {0: "no tags", 1: "one tag"}.get(most, f"{fewest} to {most} tags")
        raise ValueError(f"Expected {expected}, got {len(tags)}")
    if len(set(tags)) < len(tags):
        raise ValueError("Expected each tag only once")
