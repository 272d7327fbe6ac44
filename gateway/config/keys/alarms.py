"""Configuration models for the `alarm` key of a tag or a device."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise
from typing import Annotated, Any, ClassVar, Final, Literal, TypeAlias

import msgspec
from pydantic import BeforeValidator, Field, GetCoreSchemaHandler, GetJsonSchemaHandler, WithJsonSchema
from pydantic_core import CoreSchema, core_schema

from gateway.config import form_layouts
from gateway.config.form_hints import FormHints
from gateway.config.model import Model, Name
from gateway.config.parsing.scalars import choice, format_choices, format_value
from gateway.config.values import Deadband, Duration, Text, fault
from gateway.core.alarms import SILENT
from gateway.core.errors import Problem
from gateway.core.formatting import exact
from gateway.core.point import NUMBER_TYPES, Point, ValueType

Priority: TypeAlias = Literal["low", "medium", "high", "urgent"]
LIMITS: Final = ("low_low", "low", "high", "high_high")
"""Conditions that compare a number, in rising order of their limits."""
BOOL_NAMES: Final = {"on": 1, "off": 0}  # as the console shows a bool that has no `enum`
_ABOVE: Final = ("high", "high_high")


class _OrNumber(msgspec.Struct, frozen=True):
    """Annotation that accepts a bare number as shorthand for `{limit: …}`: `Annotated[AlarmLimit,
    _OrNumber()]`.
    """

    def __get_pydantic_core_schema__(self, source: Any, handler: GetCoreSchemaHandler) -> CoreSchema:
        def parse(value: object) -> object:
            if isinstance(value, int | float) and not isinstance(value, bool):
                return {"limit": value}
            if isinstance(value, dict | AlarmLimit):
                return value
            raise fault(format_value(value), "a number, or {limit: NUMBER, priority: high}")

        return core_schema.no_info_before_validator_function(parse, handler(source))

    def __get_pydantic_json_schema__(
        self, schema: CoreSchema, handler: GetJsonSchemaHandler
    ) -> dict[str, Any]:
        return {"anyOf": [{"type": "number"}, handler(schema)]}


class AlarmCondition(Model):
    """Settings that a single condition can override in its alarm."""

    form_hints: ClassVar[FormHints] = FormHints(
        common=("limit", "over", "priority", "text"),
        groups={"Delays and acknowledgement": ("on_delay", "off_delay", "latch")},
        labels={"text": "Message", "latch": "Keep until acknowledged"},
    )

    priority: Priority | None = Field(None, description="Default: the alarm's setting.")
    text: Text = Field("", description="Default: the alarm's setting.")
    on_delay_ns: Annotated[int, Duration(high="1d")] | None = Field(
        None, alias="on_delay", description="Default: the alarm's setting."
    )
    off_delay_ns: Annotated[int, Duration(high="1d")] | None = Field(
        None, alias="off_delay", description="Default: the alarm's setting."
    )
    latch: bool | None = Field(None, description="Default: the alarm's setting.")


class AlarmLimit(AlarmCondition):
    """An alarm limit with its own priority or text. The short form is just the number."""

    limit: float = Field(description="The limit, in the tag's unit.")


class AlarmRate(AlarmCondition):
    """A rate-of-change limit: the largest allowed change within a period."""

    limit: float = Field(gt=0, description="Largest change, up or down, in the tag's unit.")
    over_ns: Annotated[int, Duration("1s", "1d")] = Field(
        alias="over", description="Period over which the change is measured."
    )


def _rate(value: object) -> object:
    if isinstance(value, dict | AlarmRate):
        return value
    raise fault(format_value(value), "{limit: NUMBER, over: 1m}: the largest change and its period")


def _states(value: object) -> object:
    if isinstance(value, list) and value and all(isinstance(item, bool | int | str) for item in value):
        return tuple(value)
    if isinstance(value, bool | int | str):
        return (value,)
    raise fault(format_value(value), "a value, such as true or tripped, or a list of values")


_STATE: Final = {"type": ["boolean", "integer", "string"]}
States = Annotated[
    tuple[bool | int | str, ...],
    BeforeValidator(_states),
    WithJsonSchema({"anyOf": [_STATE, {"type": "array", "items": _STATE, "minItems": 1}]}),
]


class _Alarm(Model):
    """The keys that alarms of tags and of devices share."""

    form_hints: ClassVar[FormHints] = FormHints(
        labels={
            "text": "Message",
            "silent": "No data for",
            "latch": "Keep until acknowledged",
            "group": "First-out group",
        }
    )

    silent_ns: Annotated[int, Duration("1s", "30d")] | None = Field(
        None,
        alias="silent",
        description="Raise an alarm if no value arrives for this long, because the device does not respond "
        "or sends no data.",
    )
    priority: Priority = Field(
        "medium",
        description="Urgency of the operator's response: low, medium, high or urgent. Alarm lists are "
        "sorted by it.",
    )
    text: Text = Field(
        "", description="Message shown to operators. Default: generated from the description and the limit."
    )
    latch: bool = Field(
        False,
        description="Whether the alarm stays in the list after it has cleared, until an operator "
        "acknowledges it.",
    )
    group: Name | None = Field(
        None,
        description="First-out group: alarms of a device in the same group show which of them was "
        "raised first.",
    )


class DeviceAlarm(_Alarm):
    """The `alarm` settings of a device."""

    def problems(self) -> Iterable[Problem]:
        if self.silent_ns is None:
            yield Problem((), "an alarm without a condition", "silent: 1m, or another duration")


class TagAlarm(_Alarm):
    """The `alarm` settings of a tag."""

    form_hints: ClassVar[FormHints] = form_layouts.TAG_ALARM

    high_high: Annotated[AlarmLimit, _OrNumber()] | None = Field(
        None,
        description="Raise an alarm above this value. Long form: `{limit: 95, priority: urgent, text: …}`.",
    )
    high: Annotated[AlarmLimit, _OrNumber()] | None = Field(
        None, description="Raise an alarm above this value, which must be lower than high_high."
    )
    low: Annotated[AlarmLimit, _OrNumber()] | None = Field(
        None, description="Raise an alarm below this value."
    )
    low_low: Annotated[AlarmLimit, _OrNumber()] | None = Field(
        None, description="Raise an alarm below this value, which must be lower than low."
    )
    rate: Annotated[AlarmRate, BeforeValidator(_rate)] | None = Field(
        None, description="Raise an alarm if the value changes faster than this: `{limit: 5, over: 1m}`."
    )
    when: States | None = Field(
        None,
        description="Raise an alarm at this value, or at any value in a list: `true`, a number, or a name "
        "from `enum` or `flags`.",
    )
    deadband: Deadband = Field(
        0,
        validate_default=True,
        description="How far the value must return from a limit before the alarm clears: a number in the "
        "tag's unit, or a percentage of `range`.",
    )
    on_delay_ns: Annotated[int, Duration(high="1d")] = Field(
        "0s",
        validate_default=True,
        alias="on_delay",
        description="How long the condition must be true before the alarm is raised.",
    )
    off_delay_ns: Annotated[int, Duration(high="1d")] = Field(
        "0s",
        validate_default=True,
        alias="off_delay",
        description="How long the condition must be false before the alarm clears.",
    )

    def limits(self) -> Iterator[tuple[str, AlarmLimit]]:
        """Yield the name and settings of each configured limit, in ascending order."""
        for name in LIMITS:
            limit: AlarmLimit | None = getattr(self, name)
            if limit is not None:
                yield name, limit

    def states(self, point: Point) -> tuple[tuple[bool | int | str, ...], int]:
        """Return the values and the bits of `when`, with `enum` and `flags` names as their numbers."""
        labels = {text: value for value, text in point.labels} or BOOL_NAMES
        flags = {text: 1 << bit for bit, text in point.flags}
        values: list[bool | int | str] = []
        bits = 0
        for item in self.when or ():
            if isinstance(item, str) and item in flags:
                bits |= flags[item]
            elif isinstance(item, str) and point.type is not ValueType.STRING and item in labels:
                values.append(bool(labels[item]) if point.type is ValueType.BOOL else labels[item])
            else:
                values.append(item)
        return tuple(values), bits

    def conditions(self) -> Iterator[tuple[str, Priority]]:
        """Yield the name and priority of each configured alarm condition."""
        for name, limit in self.limits():
            yield name, limit.priority or self.priority
        if self.rate is not None:
            yield "rate", self.rate.priority or self.priority
        if self.when is not None:
            yield "state", self.priority
        if self.silent_ns is not None:
            yield SILENT, self.priority

    def validate_for_type(
        self,
        value_type: ValueType,
        *,
        value_range: tuple[float, float] | None,
        labels: Iterable[str],
        flags: Iterable[str],
    ) -> Iterator[Problem]:
        """Validate the alarm for a tag of the given type. Problem paths are relative to `alarm`."""
        limits = list(self.limits())
        if not limits and self.rate is None and self.when is None and self.silent_ns is None:
            yield Problem((), "an alarm without a condition", "a condition such as high, low or when")
        if value_type not in NUMBER_TYPES:
            for name in [*[name for name, _ in limits], *(["rate"] if self.rate is not None else [])]:
                problem = f"{name} on a {value_type.value} tag"
                yield Problem((name,), problem, "when: VALUE, because only numeric tags have limits")
        for (below, lower), (above, upper) in pairwise(limits):
            if lower.limit >= upper.limit:
                problem = f"{above} {exact(upper.limit)} with {below} {exact(lower.limit)}"
                yield Problem((above,), problem, f"a limit above {below}")
        yield from self._deadband_problems(limits, value_range)
        if self.when is not None:
            yield from self._state_problems(value_type, list(labels), list(flags))

    def _deadband_problems(
        self, limits: Sequence[tuple[str, AlarmLimit]], value_range: tuple[float, float] | None
    ) -> Iterator[Problem]:
        if "deadband" not in self.model_fields_set:
            return
        if not limits:
            yield Problem(("deadband",), "deadband without a limit", "a high or low limit, or no deadband")
            return
        if self.deadband.percent and value_range is None:
            problem = "a percentage deadband without range"
            yield Problem(("deadband",), problem, "range: [low, high] on the tag")
            return
        size = absolute_deadband(self.deadband, value_range)
        low, high = value_range or (-float("inf"), float("inf"))
        for name, limit in limits:
            is_above = name in _ABOVE
            clears = limit.limit - size if is_above else limit.limit + size
            others = [other.limit for kind, other in limits if (kind in _ABOVE) is not is_above]
            bound = max([low, *others]) if is_above else min([high, *others])
            if size and (clears <= bound if is_above else clears >= bound):
                problem = (
                    f"a deadband of {exact(size)}, with which {name} {exact(limit.limit)} "
                    f"clears at {exact(clears)}"
                )
                side = "above" if is_above else "below"
                yield Problem(
                    ("deadband",), problem, f"a smaller deadband: {name} must clear {side} {exact(bound)}"
                )
                return

    def _state_problems(
        self, value_type: ValueType, labels: list[str], flags: list[str]
    ) -> Iterator[Problem]:
        path = ("when",)
        if value_type in {ValueType.FLOAT, ValueType.BYTES, ValueType.STRUCTURE}:
            is_number = value_type is ValueType.FLOAT
            expected = (
                "high or low; or, for a tag with expr, result: bool" if is_number else "a tag of another type"
            )
            yield Problem(path, f"when on a {value_type.value} tag", expected)
            return
        for state in self.when or ():
            if isinstance(state, str) and value_type is not ValueType.STRING:
                names = [*labels, *flags]
                if state not in (names or (BOOL_NAMES if value_type is ValueType.BOOL else ())):
                    yield Problem(
                        path,
                        format_value(state),
                        choice(state, names) if names else format_choices(_example_values(value_type)),
                    )
            elif isinstance(state, bool) is not (value_type is ValueType.BOOL) or (
                value_type is ValueType.STRING and not isinstance(state, str)
            ):
                yield Problem(path, format_value(state), format_choices(_example_values(value_type)))


def _example_values(value_type: ValueType) -> list[str]:
    """Return examples of valid values of a type, for error messages."""
    return {
        ValueType.BOOL: ["true", "false"],
        ValueType.INT: ["an integer"],
        ValueType.STRING: ["text"],
    }[value_type]


def absolute_deadband(deadband: Deadband, value_range: tuple[float, float] | None) -> float:
    """Return the deadband as an absolute value in the tag's unit."""
    if deadband.percent and value_range is not None:
        return (value_range[1] - value_range[0]) * deadband.percent / 100
    return deadband.absolute
