"""Configuration models for IEC 60870-5-104 stations. Link models are in `link` and tag models in `tag`."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, ClassVar, Final, Literal

from pydantic import Field

from drivers.iec104.tag import Iec104Tag
from gateway.config.form_hints import FormHints
from gateway.config.model import Model, defaults
from gateway.config.models import Device
from gateway.config.tag import Tag
from gateway.config.values import Duration
from gateway.core.errors import Problem

COMMON_ADDRESS_MAX: Final = 0xFFFE  # 65535 is the broadcast address
GROUPS: Final = 16
COUNTER_GROUPS: Final = 4


class Interrogation(Model):
    """Schedule of the station's general interrogation."""

    form_hints: ClassVar[FormHints] = FormHints(
        help={"groups": "Groups (1 to 16) to interrogate in sequence. Default: the whole station."}
    )

    at_start: bool = Field(
        True, description="Interrogate after each connect and after the station has initialised."
    )
    every_ns: Annotated[int, Duration("0s", "30d")] = Field(
        "1h",
        validate_default=True,
        alias="every",
        description="Interval between interrogations; 0s disables periodic interrogation.",
    )
    groups: list[Annotated[int, Field(ge=1, le=GROUPS)]] = Field(
        default_factory=list,
        description="Groups (1 to 16) to interrogate in sequence; [] interrogates the whole station.",
    )
    timeout_ns: Annotated[int, Duration("1s", "1h")] = Field(
        "1m",
        validate_default=True,
        alias="timeout",
        description="Timeout for an interrogation to complete. After a timeout it is retried.",
    )


class Counters(Model):
    """Schedule of the station's counter interrogation."""

    form_hints: ClassVar[FormHints] = FormHints(
        help={"groups": "Counter groups (1 to 4) to interrogate. Default: all counters."}
    )

    every_ns: Annotated[int, Duration("1s", "30d")] = Field(
        alias="every", description="Interval between counter interrogations, aligned to the wall clock."
    )
    groups: list[Annotated[int, Field(ge=1, le=COUNTER_GROUPS)]] = Field(
        default_factory=list, description="Counter groups (1 to 4) to interrogate; [] for all counters."
    )
    freeze: Literal["none", "freeze", "freeze_reset"] = Field(
        "none",
        description="What the station does with the counters before they are read: freeze them, freeze and "
        "reset them, or nothing (none).",
    )


class ClockSync(Model):
    """Schedule for setting the station's clock.

    It is set only while the gateway's own clock is synchronised.
    """

    every_ns: Annotated[int, Duration("10s", "30d")] = Field(
        "1h", validate_default=True, alias="every", description="Interval between clock synchronisations."
    )


class Iec104Device(Device):
    """A station, identified by its common address on a link."""

    address_keys: ClassVar[tuple[str, ...]] = ("common_address",)
    form_hints: ClassVar[FormHints] = FormHints(
        initial={"common_address": 1},
        groups={
            "Interrogation and clock": ("interrogation", "counters", "clock"),
            "Commands": ("command_timeout", "commands_at_once"),
            "IEC 101": ("link_address",),
        },
    )

    common_address: int = Field(
        ge=1, le=COMMON_ADDRESS_MAX, description="Common address of ASDUs (CASDU), 1 to 65534."
    )
    link_address: int | None = Field(
        None,
        ge=0,
        le=COMMON_ADDRESS_MAX,
        description="With iec101: the station's address on the line. Default: the common address.",
    )
    interrogation: Interrogation = Field(
        default_factory=defaults(Interrogation), description="When the station is interrogated."
    )
    counters: Counters | None = Field(
        None, description="When the station's counters are interrogated. Default: never."
    )
    clock: ClockSync | None = Field(None, description="When the station's clock is set. Default: never.")
    command_timeout_ns: Annotated[int, Duration("100ms", "10m")] = Field(
        "10s",
        validate_default=True,
        alias="command_timeout",
        description="Timeout for each response to a command.",
    )
    commands_at_once: int | None = Field(
        None,
        ge=1,
        le=32,
        description="Maximum number of commands in progress at the station. Further ones wait, except "
        "double commands, steps, pulses and selections, which are rejected as busy. Default: one, not "
        "counting those that the station has confirmed.",
    )

    @property
    def station_term(self) -> str:
        return "common address"

    def station(self) -> str:
        return str(self.common_address)

    def polls_total(self, tag: Tag) -> bool:
        return self.counters is not None and isinstance(tag, Iec104Tag) and tag.type.family.name == "counter"

    def travel_ns(self, tag: Tag) -> int:
        write = tag.write if isinstance(tag, Iec104Tag) else None
        if write is None or write.timeout_ns is None:
            return super().travel_ns(tag)
        return max(write.timeout_ns, write.within_ns)

    def field_outputs(self, tag: Tag) -> Iterable[str]:
        return (f"{self.common_address} {tag.command_address}",) if isinstance(tag, Iec104Tag) else ()

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if "demote" in self.model_fields_set:
            expected = "no demote: an unresponsive station is detected by its link"
            yield Problem(("demote",), "demote", expected)
