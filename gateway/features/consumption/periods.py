"""The local day, month, year or range of days that a request names, with its steps."""

from __future__ import annotations

import re
from datetime import date, datetime, timedelta, tzinfo
from typing import Final, NamedTuple

from gateway.api.request import ApiError
from gateway.core.aggregates.time_spans import HOUR_S, Every
from gateway.core.clock import NS_PER_S
from gateway.features.consumption.model import FIRST_DATE, RANGE_MARK, ConsumptionQuery, Period

_DATE: Final = re.compile(r"([0-9]{4})(?:-([0-9]{2})(?:-([0-9]{2}))?)?")
_DATE_LENGTHS: Final[dict[Period, int]] = {"day": 10, "month": 7, "year": 4}
_PERIODS: Final = {length: period for period, length in _DATE_LENGTHS.items()}
_FIRST_YEAR: Final = int(FIRST_DATE)
_LAST_YEAR: Final = 2200
# Limit (Status API): Days in a range of the consumption table.
# Beyond: 400.
RANGE_DAYS_MAX: Final = 3660
DAY_NS: Final = 24 * HOUR_S * NS_PER_S
_DAY_STEPS_MAX: Final = 62  # a longer range has a step for each month


class LocalPeriod(NamedTuple):
    """One day, month or year in a time zone, or a range of `length` days or months."""

    unit: Period
    number: int  # as in `Every`
    zone: tzinfo
    length: int = 0  # 0 unless it is a range

    @property
    def start_ns(self) -> int:
        """The start of the period."""
        return Every(self.unit).start_ns(self.number, self.zone)

    @property
    def end_ns(self) -> int:
        """The start of the next period."""
        return self.shifted(1).start_ns

    @property
    def date(self) -> str:
        """The name of the period, such as `2026-12` or `2026-07-01..2027-06-30`."""
        first = local_time(self.start_ns, self.zone)
        if self.length:
            return f"{first[:10]}{RANGE_MARK}{local_time(self.end_ns - 1, self.zone)[:10]}"
        return first[: _DATE_LENGTHS[self.unit]]

    @property
    def step(self) -> str:
        """The length of a step: `hour`, `day` or `month`."""
        if self.length:
            return (
                "day"
                if self.end_ns - self.start_ns < (_DAY_STEPS_MAX * 24 + 2) * HOUR_S * NS_PER_S
                else "month"
            )
        return {"day": "hour", "month": "day", "year": "month"}[self.unit]

    def shifted(self, count: int) -> LocalPeriod:
        """Return the period that is `count` periods later."""
        return self._replace(number=self.number + count * (self.length or 1))

    def step_bounds(self) -> list[int]:
        """Return the boundaries of the steps."""
        start_ns, end_ns = self.start_ns, self.end_ns
        if self.step == "hour":
            return [*range(start_ns, end_ns, HOUR_S * NS_PER_S), end_ns]
        step = Every("day" if self.step == "day" else "month")
        first, last = (step.number_at(time_ns, self.zone) for time_ns in (start_ns, end_ns))
        return sorted({start_ns, *(step.start_ns(n, self.zone) for n in range(first + 1, last + 1)), end_ns})


def local_time(time_ns: int, zone: tzinfo) -> str:
    """Return a time as RFC 3339 in a zone, in whole seconds."""
    return datetime.fromtimestamp(time_ns // NS_PER_S, zone).isoformat()


def day_bounds(from_ns: int, to_ns: int, zone: tzinfo) -> list[int]:
    """Return the boundaries of the days that cover a range."""
    first, last = (Every("day").number_at(time_ns, zone) for time_ns in (from_ns, to_ns))
    return [Every("day").start_ns(number, zone) for number in range(first, last + 2)]


def parse_day(field: str, text: str) -> date:
    """Return the day of a parameter. Raises `ApiError`."""
    try:
        day = date.fromisoformat(text)
    except ValueError:
        day = None
    if day is None or day.isoformat() != text or not _FIRST_YEAR <= day.year <= _LAST_YEAR:
        raise ApiError(400, f"{field}: found {text!r:.100}, expected a day such as 2026-12-24", field=field)
    return day


def requested_period(query: ConsumptionQuery, zone: tzinfo, now_ns: int) -> LocalPeriod:
    """Return the period of a query. Raises `ApiError`."""
    first, mark, last = query.date.partition(RANGE_MARK)
    if not (mark or query.from_ or query.to):
        return _calendar_period(query.period, query.date, zone, now_ns)
    if query.period or (query.date and (query.from_ or query.to)):
        field = "period" if query.period else "date"
        raise ApiError(400, f"{field}: expected none together with a range of days", field=field)
    today = local_time(now_ns, zone)[:10]
    days = parse_day("from", query.from_ or first), parse_day("to", query.to or last or today)
    if days[0].isoformat() > today:
        raise ApiError(400, f"from: found {days[0]}, expected {today} or earlier", field="from")
    if not 0 <= (days[1] - days[0]).days < RANGE_DAYS_MAX:
        expected = f"{days[0]} to {days[0] + timedelta(days=RANGE_DAYS_MAX - 1)}"
        raise ApiError(400, f"to: found {days[1]}, expected {expected}", field="to")
    # Whole months are compared with as many months before them.
    unit: Period = "month" if days[0].day == (days[1] + timedelta(days=1)).day == 1 else "day"
    start, end = (Every(unit).number_at(_noon_ns(day, zone), zone) for day in days)
    return LocalPeriod(unit, start, zone, end - start + 1)


def _noon_ns(day: date, zone: tzinfo) -> int:
    return int(datetime(day.year, day.month, day.day, 12, tzinfo=zone).timestamp()) * NS_PER_S


def _calendar_period(period: Period | None, text: str, zone: tzinfo, now_ns: int) -> LocalPeriod:
    """Return the period that contains a date, or its first day."""
    period = period or _PERIODS.get(len(text), "month")
    current = LocalPeriod(period, Every(period).number_at(now_ns, zone), zone)
    if text in {"", "previous"}:
        return current.shifted(-1 if text else 0)
    match = _DATE.fullmatch(text)
    try:
        year, month, day = (int(part or 1) for part in (match.groups() if match else ()))
        noon_ns = _noon_ns(date(year, month, day), zone)
    except ValueError:
        expected = "a date such as 2026, 2026-12 or 2026-12-24, or previous"
        raise ApiError(400, f"date: found {text!r:.100}, expected {expected}", field="date") from None
    if year < _FIRST_YEAR or noon_ns >= current.end_ns:
        raise ApiError(400, f"date: found {text}, expected {_FIRST_YEAR} to {current.date}", field="date")
    return current._replace(number=Every(period).number_at(noon_ns, zone))
