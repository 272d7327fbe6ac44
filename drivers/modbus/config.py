"""Configuration models for Modbus devices. See `link` for links and `tag` for tags."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Annotated, ClassVar, Literal, NamedTuple

from pydantic import Field, PlainValidator, WithJsonSchema

from drivers.modbus import forms
from drivers.modbus.address import Address, parse
from drivers.modbus.coding import TEXT_OR_INT, At
from drivers.modbus.tag import ModbusTag
from drivers.modbus.wire.pdu import ADDRESS_COUNT, Table
from gateway.config.form_hints import FormHints
from gateway.config.keys.expect import ExpectedValues
from gateway.config.model import Model, Name
from gateway.config.models import Device
from gateway.config.parsing.scalars import format_value
from gateway.config.section_models.heartbeat import (
    OWN_ADDRESS,
    TAG_DESCRIPTION,
    Heartbeat,
    heartbeat_problems,
)
from gateway.config.tag import Tag
from gateway.config.values import Duration, fault
from gateway.core.errors import Problem


class Span(NamedTuple):
    """An inclusive range of addresses in one table."""

    table: Table
    first: int
    last: int

    def __str__(self) -> str:
        return f"{Address(self.table, self.first)}-{self.last}"


def read_span(value: object) -> Span:
    """Parse `hr:100-110`, `40101-40111` or a single address. Raises a validation error or ValueError."""
    expected = "a range such as hr:100-110 or 40101-40111, or one address"
    if isinstance(value, Span):
        return value
    if isinstance(value, int) and not isinstance(value, bool):
        value = str(value)
    if not isinstance(value, str):
        raise fault(format_value(value), expected)
    first_text, dash, last_text = value.partition("-")
    first = parse(first_text)
    if not dash:
        return Span(first.table, first.offset, first.offset)
    prefix = re.match(r"\s*([a-z]+:)", first_text)
    last = parse(last_text if not prefix or ":" in last_text else prefix[1] + last_text.strip())
    if last.table is not first.table or last.offset < first.offset:
        raise fault(format_value(value), f"{expected}, in ascending order within one table")
    return Span(first.table, first.offset, last.offset)


SpanField = Annotated[Span, PlainValidator(read_span), WithJsonSchema(TEXT_OR_INT)]


class Watch(Model):
    """A watchdog counter in the device that must keep changing."""

    tag: Name = Field(description="The tag that holds the counter.")
    within_ns: Annotated[int, Duration("100ms", "1d")] = Field(
        alias="within",
        description="Maximum time without a change, after which all tags become uncertain/stale.",
    )


class Beat(Heartbeat):
    """A heartbeat: a tag, register or coil that the gateway changes periodically."""

    form_hints: ClassVar[FormHints] = FormHints(common=("tag", "at", "every"))

    tag: Name | None = Field(None, description=TAG_DESCRIPTION)
    at: At | None = Field(
        None,
        description="Instead of a tag: a holding register or a coil, which is never read. The device's "
        "`shift` does not apply.",
    )

    def written_tag(self) -> str:
        return self.tag or OWN_ADDRESS

    def describe_output(self) -> str:
        return self.tag or str(self.at)

    def has_bit_address(self) -> bool:
        return self.at is not None and self.at.table.has_bits

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if (self.tag is None) == (self.at is None):
            yield Problem((), "both tag and at" if self.tag else "neither tag nor at", "one of them")
        elif self.at is not None and not self.at.table.is_writable:
            yield Problem(("at",), f"{self.at}", "a writable address: a coil or holding register")


class Scratch(Model):
    """A holding register without another use, to which each read with function 23 writes a constant."""

    at: At = Field(description="The holding register. The device's `shift` does not apply.")
    value: int = Field(ge=0, le=0xFFFF, description="The constant that is written.")


class Expect(ExpectedValues):
    """Registers with fixed contents, which show that a map fits the device."""

    at: At = Field(description="The first register.")
    covers: SpanField | None = Field(
        None, description="Addresses of the tags that depend on it, such as hr:100-150. Default: all tags."
    )

    def applies_to(self, tag: ModbusTag) -> bool:
        """Return whether the tag is read or written at a covered address."""
        addresses = (tag.at, *(tag.write.addresses.values() if tag.write else ()))
        return any(self.covers_any(at, tag.count) for at in addresses)

    def covers_any(self, at: Address, count: int) -> bool:
        """Return whether one of `count` addresses from `at`, before `shift`, is covered."""
        span = self.covers
        return span is None or (at.table is span.table and span.first - count < at.offset <= span.last)


class ModbusDevice(Device):
    """A Modbus device: one unit on a link."""

    address_keys: ClassVar[tuple[str, ...]] = ("unit",)
    form_hints: ClassVar[FormHints] = forms.DEVICE

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        for name, entry in self.expect.items():
            if entry is not None and entry.at.table.has_bits:
                yield Problem(("expect", name, "at"), str(entry.at), "a holding or input register")
        if self.scratch is not None and self.scratch.at.table is not Table.HOLDING_REGISTERS:
            yield Problem(("scratch", "at"), str(self.scratch.at), "a holding register")
        yield from heartbeat_problems(self.heartbeat)

    unit: int = Field(
        ge=0, le=255, description="Unit identifier, 0 to 255; many TCP servers expect 1 or 255."
    )
    shift: int = Field(
        0,
        ge=-(ADDRESS_COUNT - 1),
        le=ADDRESS_COUNT - 1,
        description="Offset added to the address of every tag, for devices whose registers start at a "
        "different address than in the template.",
    )
    ct_ratio: float = Field(
        1,
        gt=0,
        le=100_000,
        description="Ratio of the current transformers, if the meter does not apply it: 40 for 200 A to 5 A. "
        "It multiplies the read-only tags in units of current, power and energy, unless they are `primary`.",
    )
    secondary: bool = Field(
        False,
        description="true: the meter cannot apply the CT ratio, so `ct_ratio` also multiplies the tags of a "
        "built-in map.",
    )
    max_registers: int | None = Field(
        None, ge=1, le=125, description="Maximum registers per read. Default: the link's setting."
    )
    max_bits: int | None = Field(
        None, ge=1, le=2000, description="Maximum bits per read. Default: the link's setting."
    )
    max_hole: int | None = Field(
        None,
        ge=0,
        le=124,
        description="Maximum gap of unused registers or bits that a request may span. Default: the link's "
        "setting.",
    )
    forbid: list[SpanField] = Field(
        default_factory=list,
        description='Addresses that are never read, not even as part of a larger request: `["hr:100-110"]`.',
    )
    expect: dict[Name, Expect | None] = Field(
        default_factory=dict,
        description="Named checks of registers with fixed contents. While one fails, the tags that it covers "
        "are bad and reject commands.",
    )
    identify: bool = Field(
        False,
        description="Read the device identification (FC 43/14, or 17) after each connect and show it in "
        "the status.",
    )
    watch: Watch | None = Field(
        None,
        description="A counter in the device that shows that its program is running, not merely responding.",
    )
    heartbeat: Beat | None = Field(
        None,
        description="A tag, register or coil that the gateway changes periodically, so that the device can "
        "tell that the gateway is alive.",
    )
    write_function: Literal["auto", "single", "multiple", "read_write"] = Field(
        "auto",
        description="auto: FC 5 and 6 for one item, 15 and 16 for more; single: only 5 and 6; "
        "multiple: only 15 and 16; read_write: FC 23 for registers.",
    )
    scratch: Scratch | None = Field(
        None,
        description="Read holding registers with FC 23 instead of 3. Every such read writes this constant "
        "to this register.",
    )
    bit_write: Literal["refuse", "mask", "rmw"] = Field(
        "refuse",
        description="How a bit of a register is written: refuse (not allowed), mask (FC 22), or rmw "
        "(read-modify-write; concurrent changes by other clients are lost).",
    )

    def transformer_ratio(self) -> float:
        return self.ct_ratio

    def has_secondary_values(self) -> bool:
        return self.secondary

    def expected_words(self, name: str, entry: Expect) -> tuple[tuple[int, ...], ...]:
        """Return what an entry of `expect` allows. A meter may store a ratio that it does not apply."""
        first, *others = entry.allowed
        is_ratio = name == "transformer-ratios" and self.ct_ratio % 1 == 0 and self.ct_ratio not in first
        return ((*first, int(self.ct_ratio)) if is_ratio else first, *others)

    def poll_output(self) -> str:
        return "" if self.scratch is None else f"{self.scratch.value} to {self.scratch.at}"

    @property
    def station_term(self) -> str:
        return "unit ID"

    def station(self) -> str:
        return str(self.unit)

    def field_address(self) -> str:
        return f"{self.unit} shift {self.shift}" if self.shift else str(self.unit)

    def field_outputs(self, tag: Tag) -> Iterable[str]:
        return (
            [f"{self.unit} {at}" for at in tag.field_outputs(self.shift)]
            if isinstance(tag, ModbusTag)
            else ()
        )
