"""`/v1/history`: parses the query string and formats the response rows."""

from __future__ import annotations

import functools
import math
from collections.abc import Callable, Mapping, Sequence
from datetime import tzinfo
from typing import Final, Literal, Protocol, TypeAlias
from urllib.parse import parse_qs

import msgspec

from gateway.config.keys.time_parsing import parse_time_ns
from gateway.config.keys.zones import load_zone
from gateway.config.parsing.scalars import format_value
from gateway.core.aggregates.time_functions import FUNCTIONS, FunctionCall, is_doubtful
from gateway.core.aggregates.time_spans import BOOLEAN_FUNCTIONS, CALENDAR_UNITS
from gateway.core.changes.past_points import is_superseded
from gateway.core.consumption import Consumption
from gateway.core.driver import PastValues
from gateway.core.formatting import rfc3339
from gateway.core.history import LIMIT_MAX, Bucket, HistoryPage, HistoryQuery
from gateway.core.point import INTERNAL_PREFIX, ValueType
from gateway.core.quality import BAD, GOOD, PARTIAL, SPAN_START, UNCERTAIN, describe, is_bad
from gateway.core.samples import Gap, Sample
from gateway.pipeline.translate.match import Match, check_match
from gateway.pipeline.translate.payload import label_of
from gateway.pipeline.views.history_spans import HistoryQueryError, spans_of
from gateway.pipeline.views.source import PlainValue, to_json_value

LIMIT_DEFAULT: Final = 1000
TAGS_MAX: Final = 100  # tag patterns per query
FUNCTIONS_MAX: Final = 10  # aggregate functions per query
_KEYS: Final = ("tag", "from", "to", "every", "with", "limit", "after", "offset", "zone")
_FROM_DEFAULT: Final = "-1h"
_TICK_NS: Final = 1_000_000  # times are rounded to this, so that those in a response can be reused in a query

_GOOD_TEXT: Final = describe(GOOD)


class ValueRow(msgspec.Struct, frozen=True, kw_only=True, tag_field="kind", tag="value"):
    """One recorded value. `value` is null where the quality is bad."""

    name: str  # device/tag
    time: str
    time_origin: Literal["device", "gateway"]  # the clock that `time` came from
    time_quality: str = "good"
    value: PlainValue
    text: str | None = None  # the label of an enumerated value
    unit: str = ""
    quality: str
    received: str  # by the gateway's clock
    missing: int = 0  # values of this point dropped from the journal just before this one, to save space
    e: int  # epoch and sequence number: the recording order, as also sent in messages
    n: int
    # set if the values cannot be converted to the tag's current type and unit
    recorded_type: str | msgspec.UnsetType = msgspec.UNSET


class GapRow(msgspec.Struct, frozen=True, kw_only=True, tag_field="kind", tag="gap"):
    """A period without data. Charts should not draw a line across it.

    If `to` is before `from`, the clock was set back and that period occurred twice.
    """

    reason: str
    from_: str = msgspec.field(name="from")
    to: str
    lane: str = ""  # the journal lane, if only one is affected


class SpanRow(msgspec.Struct, frozen=True, kw_only=True, tag_field="kind", tag="span", gc=False):
    """Aggregates of one point over [from, to). docs/operate/history.md defines each aggregate."""

    name: str
    from_: str = msgspec.field(name="from")
    to: str
    unit: str = ""
    count: int  # number of good values in the span
    not_good: int  # number of other values in the span
    min: int | float | None
    max: int | float | None
    mean: float | None
    first: PlainValue
    last: PlainValue
    good: float  # fraction of the time with a good value, 0 to 1
    # results of the functions in `with`
    more: dict[str, bool | int | float | None] | msgspec.UnsetType = msgspec.UNSET
    # quality of the aggregates, by the same rules as for a window
    quality: str | msgspec.UnsetType = msgspec.UNSET
    reason: str | msgspec.UnsetType = msgspec.UNSET  # why `delta` is an estimate or unknown
    # set if the values cannot be converted to the tag's current type and unit
    recorded_type: str | msgspec.UnsetType = msgspec.UNSET


Row: TypeAlias = ValueRow | GapRow | SpanRow


class HistoryAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """One page of history.

    For the next page, repeat the request with `after`, which is null on the last page.
    """

    from_: str = msgspec.field(name="from")
    to: str
    every_s: float | None = None
    rows: list[Row]
    after: str | None
    # on the last page of values: before this time only hourly aggregates are kept
    values_from: str | msgspec.UnsetType = msgspec.UNSET


class HistorySource(PastValues, Protocol):
    """Runs history queries.

    Implemented by the running gateway; called from the event loop and never blocks.
    """

    def wall_ns(self) -> int:
        """Return the gateway's wall-clock time, for relative times such as `-2h`."""
        ...


def parse_query(query: str, now_ns: int, time_zone: str | None = None) -> HistoryQuery:
    """Parse a query string. `time_zone` is the gateway's zone, or None for the system's.

    Raises `HistoryQueryError`, which names the parameter and the found and expected values.
    """
    fields = parse_qs(query, keep_blank_values=True)
    if unknown := sorted(set(fields) - set(_KEYS)):
        raise HistoryQueryError(
            "", f"unknown parameter {format_value(unknown[0])}, expected {', '.join(_KEYS)}"
        )
    if twice := [key for key, values in fields.items() if key != "tag" and len(values) > 1]:
        raise HistoryQueryError(twice[0], f"found {len(fields[twice[0]])} values, expected one")
    parameters = {key: values[0] for key, values in fields.items() if key != "tag"}
    return build_query(fields.get("tag", []), parameters, now_ns, zone_for(parameters, time_zone))


def zone_for(parameters: Mapping[str, str], time_zone: str | None) -> tzinfo | None:
    """Return the zone of a query's spans: its `zone`, else `time_zone`. Raises `HistoryQueryError`."""
    name = parameters.get("zone") or time_zone
    try:
        return load_zone(name) if parameters.get("every") or parameters.get("zone") else None
    except (KeyError, ValueError, OSError):
        raise HistoryQueryError(
            "zone", f"found {format_value(name)}, expected a time zone such as Europe/Berlin"
        ) from None


def build_query(
    tags: Sequence[str], parameters: Mapping[str, str], now_ns: int, zone: tzinfo | None = None
) -> HistoryQuery:
    """Parse the parameters of a query, with times relative to `now_ns`. Raises `HistoryQueryError`.

    `zone` is the time zone for days and shifts. Without it, all spans have the same length.
    """
    match = _match(tuple(tags))
    every, offset = parameters.get("every", "").strip(), parameters.get("offset", "")
    functions = _functions(parameters.get("with", ""))
    if not every and (functions or offset):
        raise HistoryQueryError(
            "with" if functions else "offset", "found it without every, expected both parameters"
        )
    start, end = parameters.get("from") or _FROM_DEFAULT, parameters.get("to") or "now"
    of_dates = zone if every in CALENDAR_UNITS or offset or parameters.get("zone") else None
    from_ns = _parse_parameter("from", lambda text: parse_time_ns(text, now_ns, of_dates), start)
    to_ns = min(_parse_parameter("to", lambda text: parse_time_ns(text, now_ns, of_dates), end), now_ns)
    every_ns = calendar = None
    if every:
        try:
            spans = spans_of(
                every,
                offset,
                min(from_ns, now_ns),
                to_ns,
                is_relative=start.strip().startswith("-"),
                zone=zone,
            )
        except ValueError as error:
            raise HistoryQueryError("from", str(error)) from None
        every_ns, calendar = spans.every_ns, spans.calendar
        from_ns = spans.from_ns if from_ns <= now_ns else from_ns
    from_ns, to_ns = from_ns - from_ns % _TICK_NS, to_ns - to_ns % _TICK_NS
    if from_ns >= to_ns:
        raise HistoryQueryError(
            "from",
            f"found {rfc3339(from_ns)}, expected a time before {rfc3339(to_ns)} (the earlier of 'to' "
            "and now)",
        )
    limit = parameters.get("limit") or str(LIMIT_DEFAULT)
    if not (limit.isascii() and limit.isdigit() and len(limit) < 9 and 0 < int(limit) <= LIMIT_MAX):
        raise HistoryQueryError(
            "limit", f"found {format_value(limit)}, expected an integer from 1 to {LIMIT_MAX}"
        )
    return HistoryQuery(
        wanted=match.covers,
        wanted_device=match.may_cover,
        wanted_tags=match.of_device,
        may_widen_spans=True,
        from_ns=from_ns,
        to_ns=to_ns,
        every_ns=every_ns,
        calendar=calendar,
        functions=functions,
        limit=int(limit),
        after=parameters.get("after", ""),
    )


def build_response(query: HistoryQuery, page: HistoryPage) -> HistoryAnswer:
    """Convert a page of query results to the API response."""
    query = page.widened or query
    return HistoryAnswer(
        from_=rfc3339(query.from_ns),
        to=rfc3339(query.to_ns),
        every_s=None if query.every_ns is None else query.every_ns / 1e9,
        rows=_rows(page.rows, query.functions),
        after=page.after or None,
        values_from=msgspec.UNSET if page.values_from_ns is None else rfc3339(page.values_from_ns),
    )


def _functions(text: str) -> tuple[FunctionCall, ...]:
    try:
        calls = tuple(dict.fromkeys([FunctionCall.parse(part) for part in text.split(",")])) if text else ()
    except ValueError as error:
        raise HistoryQueryError("with", str(error)) from None
    if len(calls) > FUNCTIONS_MAX:
        raise HistoryQueryError("with", f"found {len(calls)} functions, expected at most {FUNCTIONS_MAX}")
    return calls


def function_results(functions: Sequence[FunctionCall], row: Bucket) -> dict[str, bool | float | None]:
    """Return the result of each function in a span, or None where it has none."""
    results = {}
    for call, state in zip(functions, row.states, strict=True):
        fits = call.name not in BOOLEAN_FUNCTIONS or row.point.type is ValueType.BOOL
        is_known = state is not None and fits
        value = FUNCTIONS[call.name].result(state, call.argument) if is_known else None
        if call.name == "delta" and row.consumption is not None:
            value = row.consumption.amount
        results[str(call)] = value if value is None or math.isfinite(value) else None
    return results


def span_quality(functions: Sequence[FunctionCall], row: Bucket) -> str:
    """Return the quality of a span's aggregates, by the same rules as for a window.

    A gap makes it partial even if `delta` is exact, because the other aggregates are not.
    """
    consumption = row.consumption
    if not (row.good_ns or row.count):
        return describe(BAD)
    is_partial = row.good < 1 or row.has_nan or row.is_out_of_order or bool(consumption and consumption.doubt)
    if functions and not is_partial:
        states = zip(functions, row.states, strict=False)
        is_partial = any(is_doubtful(FUNCTIONS[call.name], state) for call, state in states)
    return describe(UNCERTAIN | PARTIAL if is_partial else GOOD)


def consumption_quality(consumption: Consumption) -> str:
    """Return the quality of a consumption: good if it is exact, and bad if it is unknown."""
    if consumption.amount is None:
        return describe(BAD)
    return describe(GOOD if consumption.doubt is None else UNCERTAIN | PARTIAL)


def _parse_parameter(key: str, parse: Callable[[str], int], text: str) -> int:
    try:
        return parse(text)
    except ValueError as error:
        raise HistoryQueryError(key, str(error)) from None


@functools.lru_cache(maxsize=16)
def _match(tags: tuple[str, ...]) -> Match:
    """Return a cached matcher for the patterns. The historian recognises a follow-up page by this object."""
    if not tags or not all(tags):
        raise HistoryQueryError("tag", "found none, expected device/tag, such as pump-07/speed or pump-*/*")
    if len(tags) > TAGS_MAX:
        raise HistoryQueryError("tag", f"found {len(tags)} patterns, expected at most {TAGS_MAX}")
    if problems := check_match(tags):
        problem = problems[0]
        raise HistoryQueryError("tag", f"found {problem.found}, expected {problem.expected}")
    return Match((*tags, f"!{INTERNAL_PREFIX}*/*"))  # exclude the gateway's internal records


def _rows(rows: Sequence[Sample | Gap | Bucket], functions: Sequence[FunctionCall]) -> list[Row]:
    formatted: list[Row] = []
    start_ns = end_ns = None
    start = end = ""
    labels: dict[int, tuple[str, str | msgspec.UnsetType]] = {}  # name and recorded type, by id of the point
    for row in rows:
        if not isinstance(row, Bucket):
            formatted.append(_raw_row(row))
            continue
        if row.start_ns != start_ns or row.end_ns != end_ns:  # consecutive rows have the same span
            start, end = end if row.start_ns == end_ns else rfc3339(row.start_ns), rfc3339(row.end_ns)
            start_ns, end_ns = row.start_ns, row.end_ns
        point, is_complete = row.point, row.good == 1
        name, recorded_type = labels.get(id(point)) or labels.setdefault(
            id(point), (point.name, point.type.value if is_superseded(point) else msgspec.UNSET)
        )
        formatted.append(
            SpanRow(
                name=name,
                from_=start,
                to=end,
                unit=point.unit,
                count=row.count,
                not_good=row.not_good,
                min=row.minimum,
                max=row.maximum,
                mean=row.mean,
                first=to_json_value(row.first),
                last=to_json_value(row.last),
                good=1.0 if is_complete else round(row.good, 6),
                more=function_results(functions, row) if functions else msgspec.UNSET,
                quality=span_quality(functions, row)
                if functions or row.has_nan or row.is_out_of_order or not is_complete
                else _GOOD_TEXT,
                reason=row.consumption.doubt.value
                if row.consumption and row.consumption.doubt
                else msgspec.UNSET,
                recorded_type=recorded_type,
            )
        )
    return formatted


def _raw_row(row: Sample | Gap) -> Row:
    if isinstance(row, Gap):
        return GapRow(reason=row.why.value, from_=rfc3339(row.from_ns), to=rfc3339(row.to_ns), lane=row.lane)
    value = None if is_bad(row.quality) else to_json_value(row.value)
    return ValueRow(
        name=row.point.name,
        time=rfc3339(row.time_ns),
        time_origin="device" if row.is_device_time and not row.time_quality & SPAN_START else "gateway",
        time_quality=describe(row.time_quality),
        value=value,
        text=label_of(row.point, value),
        unit=row.point.unit,
        quality=describe(row.quality),
        received=rfc3339(row.received_ns),
        missing=row.missing,
        e=row.key[0],
        n=row.key[1],
        recorded_type=row.point.type.value if is_superseded(row.point) else msgspec.UNSET,
    )
