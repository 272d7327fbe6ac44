"""Where spans of time begin and end, by the clock on the site's wall."""

from __future__ import annotations

from datetime import datetime, timedelta, tzinfo
from typing import Final, Literal, TypeAlias

import msgspec

from gateway.core.clock import NS_PER_S

DAY_S: Final = 86_400
OVER_NUMBERS: Final = (
    "mean", "min", "max", "std", "count", "first", "last", "delta", "total", "percentile", "slope", "until",
    "stuck",
)  # fmt: skip
OVER_TRUTH: Final = ("hours", "share", "starts")
"""Functions over time: of numbers, and of what is true or false."""
Unit: TypeAlias = Literal["step", "day", "month"]


class Every(msgspec.Struct, frozen=True):
    """Spans that follow each other: parts of a day, days or months."""

    unit: Unit
    step_s: int = 0  # of `step`: it divides a day

    @property
    def about_s(self) -> int:
        """How long one is."""
        return {"step": self.step_s, "day": DAY_S, "month": 30 * DAY_S}[self.unit]

    def bounds_ns(self, wall_ns: int, zone: tzinfo) -> tuple[int, int]:
        """The span that a moment is in. Where the clock is put back or forward, a day has 25 or 23 hours."""
        now = datetime.fromtimestamp(wall_ns // NS_PER_S, zone)
        start = now.replace(hour=0, minute=0, second=0, microsecond=0, fold=0)
        if self.unit == "month":
            start = start.replace(day=1)
            return _ns(start), _ns((start + timedelta(days=32)).replace(day=1))
        end = start + timedelta(days=1)
        if self.unit == "day":
            return _ns(start), _ns(end)
        day_ns, end_ns, step_ns = _ns(start), _ns(end), self.step_s * NS_PER_S
        begin_ns = day_ns + (wall_ns - day_ns) // step_ns * step_ns
        return begin_ns, min(begin_ns + step_ns, end_ns)


def _ns(moment: datetime) -> int:
    return int(moment.timestamp()) * NS_PER_S
