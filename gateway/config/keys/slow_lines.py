"""Configuration models for slow or metered lines."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Annotated, Any, Final, Literal

import msgspec
from pydantic import Field, GetCoreSchemaHandler, GetJsonSchemaHandler
from pydantic_core import CoreSchema, core_schema

from gateway.config.model import Model, Name
from gateway.config.parsing.scalars import format_value
from gateway.config.values import Duration, Percent, Size, fault
from gateway.core.errors import Problem

_HOURS: Final = re.compile(r"([01]?\d|2[0-3]):([0-5]\d) ?- ?([01]?\d|2[0-4]):([0-5]\d)")


class SlowReport(Model):
    """How a rule's tags are reported while the line is slow."""

    min_ns: Annotated[int, Duration("1s", "1d")] | None = Field(
        None,
        alias="min",
        description="Minimum interval between two reports of a tag while the line is slow. Default: "
        "the setting in `report`.",
    )
    compress: bool = Field(
        False,
        description="Whether payloads are compressed with gzip (RFC 1952) while the line is slow, if "
        "that makes them smaller.",
    )

    def problems(self) -> Iterable[Problem]:
        if self.min_ns is None and not self.compress:
            yield Problem((), "on_slow_line without an action", "min: 1m, compress: true, or wait")


class _OrWait(msgspec.Struct, frozen=True):
    """Annotation that gives a single error message for both forms: `Annotated[SlowReport | Literal["wait"],
    _OrWait()]`.
    """

    def __get_pydantic_core_schema__(self, source: Any, handler: GetCoreSchemaHandler) -> CoreSchema:
        report = handler.generate_schema(SlowReport)

        def parse(value: object, validate: core_schema.ValidatorFunctionWrapHandler) -> object:
            if value == "wait":
                return value
            if not isinstance(value, dict | SlowReport):
                raise fault(
                    format_value(value), "wait, or {min: 1m}: the minimum interval between reports of a tag"
                )
            return validate(value)

        return core_schema.no_info_wrap_validator_function(parse, report)

    def __get_pydantic_json_schema__(
        self, schema: CoreSchema, handler: GetJsonSchemaHandler
    ) -> dict[str, Any]:
        return {"anyOf": [{"const": "wait"}, handler(schema)]}


OnSlowLine = Annotated[SlowReport | Literal["wait"], _OrWait()]


class DayHours(msgspec.Struct, frozen=True):
    """A daily time window in minutes since midnight. It may end on the next day."""

    begin: int
    end: int

    def contains(self, minute: int) -> bool:
        """Return whether a minute of the day is within the window."""
        if self.begin < self.end:
            return self.begin <= minute < self.end
        return minute >= self.begin or minute < self.end

    @classmethod
    def __get_pydantic_core_schema__(cls, source: Any, handler: GetCoreSchemaHandler) -> CoreSchema:
        def parse(value: object) -> DayHours:
            if isinstance(value, DayHours):
                return value
            match = _HOURS.fullmatch(value) if isinstance(value, str) else None
            if match is None or int(match[3]) * 60 + int(match[4]) > 24 * 60:
                raise fault(format_value(value), "a daily time window, such as 22:00-06:00")
            hours = cls(int(match[1]) * 60 + int(match[2]), int(match[3]) * 60 + int(match[4]))
            if hours.begin == hours.end:
                raise fault(format_value(value), "a time window whose end differs from its start")
            return hours

        return core_schema.no_info_plain_validator_function(parse)

    @classmethod
    def __get_pydantic_json_schema__(
        cls, schema: CoreSchema, handler: GetJsonSchemaHandler
    ) -> dict[str, Any]:
        return {"type": "string", "pattern": r"^[0-9]{1,2}:[0-9]{2} ?- ?[0-9]{1,2}:[0-9]{2}$"}


class Budget(Model):
    """The data volume that an uplink may use, as the provider counts it: IP packets in both directions."""

    month: Annotated[int, Size("100kB")] | None = Field(None, description="Maximum data volume per month.")
    day: Annotated[int, Size("10kB")] | None = Field(None, description="Maximum data volume per day.")
    starts_on: int = Field(
        1,
        ge=1,
        le=31,
        description="Day of the month on which a monthly budget starts. In shorter months, the last day "
        "is used.",
    )
    carry_over: bool = Field(
        False, description="Whether unused data volume is carried over to the next period, once."
    )
    hours: dict[Name, DayHours] = Field(
        default_factory=dict,
        description="Daily time windows in which `traffic` classes are sent: `{bulk: 22:00-06:00}`. "
        "Default: always.",
    )

    @property
    def size_bytes(self) -> int:
        """The budget for one period (month or day), in bytes."""
        return self.month or self.day or 0

    def problems(self) -> Iterable[Problem]:
        if (self.month is None) == (self.day is None):
            problem = "neither month nor day" if self.month is None else "both month and day"
            yield Problem((), problem, "exactly one of them: {month: 500MB} or {day: 20MB}")
        if self.day is not None and "starts_on" in self.model_fields_set:
            yield Problem(("starts_on",), "starts_on with day", "month, or no starts_on")


Traffic = dict[Name, Annotated[float, Percent()]]


def traffic_problems(traffic: Traffic, budget: Budget | None) -> Iterable[Problem]:
    """Validate an uplink's traffic classes and the budget hours that refer to them."""
    for name, share in traffic.items():
        if not share:
            yield Problem(("traffic", name), "a share of 0%", "a share above 0%, otherwise nothing is sent")
    if sum(traffic.values()) > 100:
        yield Problem(("traffic",), f"shares that add up to {sum(traffic.values()):g}%", "at most 100%")
    for name in () if budget is None else budget.hours:
        if name not in traffic:
            expected = (
                f"one of {', '.join(traffic)}" if traffic else "traffic: with this class, next to budget"
            )
            yield Problem(("budget", "hours", name), f"no class '{name}' in traffic", expected)
