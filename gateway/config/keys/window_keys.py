"""Parses and validates the keys of a time window tag: `{expr: mean(power), every: 15m}`."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final, NamedTuple, Protocol

from gateway.config.parsing.scalars import format_value
from gateway.config.values import duration_ns, duration_text
from gateway.core.aggregates.time_spans import CALENDAR_UNITS, DAY_S, WINDOW_FUNCTIONS, Every
from gateway.core.clock import NS_PER_S
from gateway.core.errors import Problem

_CALL: Final = re.compile(r"\s*([a-z]+)\s*\((.*)\)\s*", re.DOTALL)
_DISALLOWED_KEYS: Final = ("scan", "start", "tolerance", "result", "learn")
_EVERY: Final = "a duration that divides a day evenly, such as 15m or 1h, or day, week, month or year"
_ARGUMENTS: Final = {
    "percentile": "percentile(level, 95), with a number from 0 to 100",
    "until": "until(level, 100), with the target value",
    "stuck": "stuck(flow), or stuck(flow, 0.1) with the tolerated variation",
}
_OPTIONAL: Final = ("stuck",)
PERCENT_MAX: Final = 100
LATE_SPANS_MAX: Final = 1000  # maximum finished spans that are retained for late values


class WindowKeys(Protocol):
    """The keys of a `VirtualTag` that describe a time window."""

    @property
    def expr(self) -> str: ...
    @property
    def every(self) -> str | None: ...
    @property
    def over(self) -> int | None: ...
    @property
    def while_(self) -> str | None: ...
    @property
    def late(self) -> int | None: ...
    @property
    def offset(self) -> int | None: ...
    @property
    def so_far(self) -> object: ...
    @property
    def is_window(self) -> bool: ...
    @property
    def model_fields_set(self) -> set[str]: ...


class Call(NamedTuple):
    """A parsed call of a time window function."""

    function: str
    inside: str  # the argument expression, evaluated at each instant
    argument: float = 0.0


def parse_every(text: str, offset_ns: int | None = None) -> Every:
    """Parse `every` and `offset`. Raises ValueError."""
    offset_s = (offset_ns or 0) // NS_PER_S
    if text in CALENDAR_UNITS:
        return Every(CALENDAR_UNITS[text], offset_s=offset_s)
    step_ns = duration_ns(text)
    step_s = step_ns // NS_PER_S
    if not step_s or step_ns % NS_PER_S or DAY_S % step_s:
        raise ValueError(text)
    return Every("step", step_s, offset_s) if step_s < DAY_S else Every("day", offset_s=offset_s)


def parse_call(expr: str) -> Call | None:
    """Parse an expression that is exactly one call of a time window function.

    Return None for anything else.
    """
    match = _CALL.fullmatch(expr)
    if match is None or match[1] not in WINDOW_FUNCTIONS:
        return None
    function, inside, depth, comma = match[1], match[2], 0, None
    for index, character in enumerate(inside):
        depth += {"(": 1, ")": -1}.get(character, 0)
        # not a single call: in `mean(a) + mean(b)`, the first parenthesis closes before the end
        if depth < 0:
            return None
        if character == "," and not depth:
            comma = index
    if function not in _ARGUMENTS:
        return Call(function, inside.strip())
    if comma is None:
        return Call(function, inside.strip()) if function in _OPTIONAL else None
    try:
        return Call(function, inside[:comma].strip(), float(inside[comma + 1 :]))
    except ValueError:
        return None


def window_problems(tag: WindowKeys) -> Iterable[Problem]:
    """Validate a tag's time window keys and their combination."""
    if not tag.is_window:
        key = "so_far" if tag.so_far else "offset" if tag.late is None else "late"
        yield Problem((key,), f"{key} without every", "every: as well")
        return
    spans = {"every": tag.every, "over": tag.over, "while": tag.while_}
    span_keys = [key for key, value in spans.items() if value is not None]
    if len(span_keys) > 1:
        yield Problem((span_keys[1],), " and ".join(span_keys), "only one of them")
    if tag.so_far and tag.late is not None:
        yield Problem(("late",), "late with so_far", "only one of them: late applies to finished periods")
    if tag.so_far and tag.over is not None:
        yield Problem(
            ("so_far",), "so_far with over", "every, or no so_far: a sliding window always ends now"
        )
    for key in _DISALLOWED_KEYS:
        if key in tag.model_fields_set:
            yield Problem((key,), f"{key} on a time window tag", f"no {key}")
    if tag.every is not None:
        yield from _every_problems(tag, tag.every)
    elif tag.late is not None:
        yield Problem(("late",), f"late with {span_keys[0]}", "every, or no late")
    elif tag.offset is not None:
        yield Problem(("offset",), f"offset with {span_keys[0]}", "every, or no offset")
    call = parse_call(tag.expr)
    if call is None or (call.function == "percentile" and not 0 <= call.argument <= PERCENT_MAX):
        yield Problem(("expr",), format_value(tag.expr), _call_expected(tag.expr))


def _every_problems(tag: WindowKeys, every: str) -> Iterable[Problem]:
    try:
        spans = parse_every(every)
    except ValueError:
        yield Problem(("every",), format_value(every), _EVERY)
        return
    length_ns, limit_ns = spans.nominal_s * NS_PER_S, spans.offset_limit_s * NS_PER_S
    if tag.offset is not None and (tag.offset % NS_PER_S or tag.offset >= limit_ns):
        yield Problem(
            ("offset",), duration_text(tag.offset), f"whole seconds, less than {duration_text(limit_ns)}"
        )
    if tag.late is not None and tag.late > LATE_SPANS_MAX * length_ns:
        problem = f"late covering {tag.late // length_ns} periods"
        yield Problem(("late",), problem, f"at most {LATE_SPANS_MAX} times the value of every")


def _call_expected(expr: str) -> str:
    function = expr.partition("(")[0].strip()
    if function in _ARGUMENTS:
        return _ARGUMENTS[function]
    return f"a single time window function, one of {', '.join(WINDOW_FUNCTIONS)}"
