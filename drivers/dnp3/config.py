"""The configuration model of an outstation polled by the gateway. Links are in `link`, tags in `tag`."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, ClassVar, Final, Literal, NamedTuple

from pydantic import Field, PlainValidator, WithJsonSchema

from drivers.dnp3.link import EventClass, Poll
from drivers.dnp3.point_address import INDEX_MAX, Family, parse_point_address
from drivers.dnp3.tag import Dnp3Tag
from drivers.dnp3.wiring import StationAddress
from gateway.config.form_hints import LINK_OVERRIDES, MONITORING, FormHints
from gateway.config.model import Model
from gateway.config.models import Device
from gateway.config.parsing.scalars import format_value
from gateway.config.tag import Tag
from gateway.config.values import Duration, fault
from gateway.core.errors import Problem

READS_MAX: Final = 64


class Span(NamedTuple):
    """An inclusive range of points of one type."""

    family: Family
    start: int
    stop: int

    def __str__(self) -> str:
        return f"{self.family.key}:{self.start}-{self.stop}"


def parse_span(value: object) -> Span:
    """Parse a range such as `ai:0-15` or `ai:7`. Raises an error if it is invalid."""
    if isinstance(value, Span):
        return value
    text, dash, last = value.partition("-") if isinstance(value, str) else ("", "", "")
    address = parse_point_address(text if dash else value)
    family, start = address.family, address.index
    if not family.static:
        raise fault(format_value(value), f"readable points: {family}s are only reported as events")
    if not dash:
        return Span(family, start, start)
    if not (last.isascii() and last.isdigit() and len(last) <= 5 and start <= int(last) <= INDEX_MAX):
        raise fault(format_value(value), f"two indexes with the lower one first, such as {family.key}:0-15")
    return Span(family, start, int(last))


SpanField = Annotated[Span, PlainValidator(parse_span), WithJsonSchema({"type": "string"})]


class Read(Model):
    """A range of points that is polled at its own interval, mainly for points that are in no class."""

    points: SpanField = Field(description="Range of points: `ai:0-15`.")
    every_ns: Annotated[int, Duration("100ms", "30d")] = Field(alias="every", description="Poll interval.")


class Freeze(Model):
    """Periodic freezing of counters, followed by a read of the frozen values."""

    every_ns: Annotated[int, Duration("1s", "30d")] = Field(
        alias="every", description="Interval between freezes, aligned to the clock."
    )
    clear: bool = Field(False, description="Whether to reset the counters to 0 when they are frozen.")


class Dnp3Device(Device):
    """An outstation on a link."""

    address_keys: ClassVar[tuple[str, ...]] = ("remote",)
    form_hints: ClassVar[FormHints] = FormHints(
        labels={"remote": "Outstation address"},
        groups={
            "Polling and commands": ("command_timeout", "read", "freeze"),
            MONITORING: ("identify",),
            LINK_OVERRIDES: ("integrity", "unsolicited", "time_sync", "poll"),
        },
    )

    remote: StationAddress = Field(description="Address of the outstation on the link, 0 to 65519.")
    integrity_ns: Annotated[int, Duration("0s", "30d")] | None = Field(
        None, alias="integrity", description="Overrides the link's `integrity` for this outstation."
    )
    poll: Poll | None = Field(None, description="Overrides the link's `poll` for this outstation.")
    unsolicited: list[EventClass] | None = Field(
        None, description="Overrides the link's `unsolicited` for this outstation."
    )
    time_sync: Literal["on_request", "never"] | None = Field(
        None, description="Overrides the link's `time_sync` for this outstation."
    )
    read: list[Read] = Field(
        default_factory=list,
        max_length=READS_MAX,
        description="Additional point ranges, each polled at its own interval: `[{points: ai:0-15, "
        "every: 10s}]`.",
    )
    freeze: Freeze | None = Field(
        None, description="Schedule for freezing the outstation's counters. Default: never."
    )
    identify: bool = Field(
        False,
        description="Read the outstation's manufacturer and model for the status. Many outstations do not "
        "support this.",
    )
    command_timeout_ns: Annotated[int, Duration("100ms", "10m")] = Field(
        "10s",
        validate_default=True,
        alias="command_timeout",
        description="Timeout for a command's response, including the time spent in the queue.",
    )

    @property
    def station_term(self) -> str:
        return "outstation address"

    def station(self) -> str:
        return str(self.remote)

    def field_outputs(self, tag: Tag) -> Iterable[str]:
        outputs = tag.write.outputs if isinstance(tag, Dnp3Tag) and tag.write is not None else {}
        return [f"{self.remote} {at}" for at in outputs.values()] or super().field_outputs(tag)

    def polls_total(self, tag: Tag) -> bool:
        return isinstance(tag, Dnp3Tag) and tag.at.family.key == "ctr" and tag.event_class == 0

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if self.unsolicited and len(set(self.unsolicited)) < len(self.unsolicited):
            yield Problem(("unsolicited",), "a duplicate class", "each class once")
