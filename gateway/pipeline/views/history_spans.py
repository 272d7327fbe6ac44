"""`every` and `offset` of a history query: spans of a fixed length, or by the local calendar."""

from __future__ import annotations

from datetime import datetime, tzinfo

import msgspec

from gateway.config.keys.time_parsing import parse_length_ns
from gateway.config.parsing.scalars import format_value
from gateway.config.values import duration_text
from gateway.core.aggregates.time_spans import CALENDAR_UNITS, DAY_S, HOUR_S, Every
from gateway.core.clock import NS_PER_S
from gateway.core.errors import GatewayError
from gateway.core.history import Calendar
from gateway.pipeline.journal.span_grid import Spans

_ORIGIN = datetime(1970, 1, 1)  # noqa: DTZ001 - a local time


class HistoryQueryError(GatewayError):
    """A history query is invalid. `parameter` is the one at fault, or "" for an unknown one."""

    def __init__(self, parameter: str, reason: str) -> None:
        super().__init__(f"{parameter}: {reason}" if parameter else reason)
        self.parameter = parameter


def spans_of(
    every: str, offset: str, from_ns: int, to_ns: int, *, is_relative: bool, zone: tzinfo | None
) -> Spans:
    """Return the spans of a query. Raises `HistoryQueryError`.

    `is_relative`: `from` was given as `-7d`. Without `zone`, a duration always has its fixed length.
    """
    every_ns = _every_ns(every)
    local = _local(every, every_ns)
    if offset:
        local = _with_offset(local, every, offset)
    if local is None or zone is None:
        return Spans(from_ns - from_ns % every_ns if is_relative else from_ns, to_ns, every_ns)
    if is_relative or offset or every in CALENDAR_UNITS:
        from_ns = max(0, local.bounds_ns(from_ns, zone)[0])
    else:
        if every_ns > DAY_S * NS_PER_S:  # several days count from the day of `from`
            days = (datetime.fromtimestamp(from_ns // NS_PER_S, zone).replace(tzinfo=None) - _ORIGIN).days
            local = msgspec.structs.replace(local, offset_s=days * DAY_S % local.step_s)
        if local.bounds_ns(from_ns, zone)[0] != from_ns:
            return Spans(from_ns, to_ns, every_ns)
    return Spans(from_ns, to_ns, every_ns, Calendar(local, zone) if local.nominal_s > HOUR_S else None)


def _every_ns(every: str) -> int:
    if every in CALENDAR_UNITS:
        return Every(CALENDAR_UNITS[every]).nominal_s * NS_PER_S
    try:
        every_ns = parse_length_ns(every)
    except ValueError as error:
        raise HistoryQueryError("every", f"{error}, or {', '.join(CALENDAR_UNITS)}") from None
    if not every_ns:
        raise HistoryQueryError("every", f"found {format_value(every)}, expected a duration above 0")
    return every_ns


def _local(every: str, every_ns: int) -> Every | None:
    """Return the local spans for a calendar unit, a fraction of a day, or up to a year of whole days."""
    if every in CALENDAR_UNITS:
        return Every(CALENDAR_UNITS[every])
    step_s, rest_ns = divmod(every_ns, NS_PER_S)
    if rest_ns or (DAY_S % step_s and step_s % DAY_S) or step_s > Every("year").nominal_s:
        return None
    return Every("step", step_s)


def _with_offset(local: Every | None, every: str, offset: str) -> Every:
    if local is None:
        raise HistoryQueryError(
            "offset",
            f"found it with every {format_value(every)}, expected an interval that divides a day, or "
            "whole days",
        )
    try:
        offset_s, rest_ns = divmod(parse_length_ns(offset), NS_PER_S)
    except ValueError as error:
        raise HistoryQueryError("offset", str(error)) from None
    if rest_ns or offset_s >= local.offset_limit_s:
        limit = duration_text(local.offset_limit_s * NS_PER_S)
        raise HistoryQueryError(
            "offset", f"found {format_value(offset)}, expected whole seconds, less than {limit}"
        )
    return msgspec.structs.replace(local, offset_s=offset_s)
