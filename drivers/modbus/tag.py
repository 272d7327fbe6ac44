"""The configuration model of a Modbus tag: its encoding and its read and write settings."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable
from fractions import Fraction
from typing import ClassVar, Final, Literal, Protocol, cast
from zoneinfo import ZoneInfo

import msgspec
from pydantic import Field, model_validator

from drivers.modbus import forms
from drivers.modbus.address import Address
from drivers.modbus.coding import STRING_LENGTH_MAX, SUNSPEC, At, Coding
from drivers.modbus.encode import raw_span
from drivers.modbus.field import DataType, OutOfRangeRule
from drivers.modbus.field import Field as ValueField
from drivers.modbus.wire.pdu import ADDRESS_COUNT, Table
from gateway.config.form_hints import FormHints
from gateway.config.pulsed_write import PulsedWrite
from gateway.config.resolve.local_dates import TimeZoneKey, time_zone_problem
from gateway.config.tag import Tag, TagValue
from gateway.core.errors import FoundExpectedError, Problem
from gateway.core.native_type import Element, NativeType
from gateway.core.point import Value, ValueType
from gateway.core.values.dates import LocalDate
from gateway.core.values.point_kind import PointTraits

_OUT_OF_RANGE_RULES: Final = {rule.value: rule for rule in OutOfRangeRule}


class ModbusWrite(PulsedWrite):
    """The write settings of a tag."""

    form_hints: ClassVar[FormHints] = forms.WRITE
    readback_remedy: ClassVar[str] = (
        "verify: none, or the output in write.at and its feedback in the tag's at"
    )

    function: Literal["auto", "single", "multiple", "read_write"] | None = Field(
        None, description="Function codes for this tag. Default: the device's write_function."
    )
    attempts: int = Field(
        1,
        ge=1,
        le=5,
        description="Maximum number of write attempts per command; requires verify: readback. A write that "
        "gets no response is retried only if the read-back shows that it had no effect.",
    )
    at: At | None = Field(
        None, description="Coil or holding register that commands are written to. Default: the tag's `at`."
    )
    bit: int | None = Field(None, ge=0, le=15, description="Bit of the register in `write.at`, for a bool.")
    off_at: At | None = Field(
        None,
        description="Coil that is turned on for false, while the coil in `write.at` is turned on for true.",
    )
    readable: bool = Field(
        True,
        description="false: the device accepts writes, but rejects reads of the tag's address. The tag is "
        "then bad, but needs no attention.",
    )

    @property
    def addresses(self) -> dict[str, Address]:
        """The separate command addresses, by key."""
        return {key: at for key, at in (("at", self.at), ("off_at", self.off_at)) if at is not None}

    @property
    def has_feedback(self) -> bool:
        return self.at is not None

    @property
    def second_output_key(self) -> str:
        return "" if self.off_at is None else "off_at"

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if self.attempts > 1 and self.verify != "readback":
            expected = "verify: readback as well: a write is never retried without a read-back"
            yield Problem(("attempts",), "attempts without verify", expected)
        if self.attempts > 1 and (self.pulse_ns is not None or self.at is not None):
            expected = "no attempts: a read-back cannot show that such a write had no effect"
            yield Problem(("attempts",), "attempts with pulse or a command address", expected)
        if self.bit is not None and (self.at is None or self.at.table.has_bits):
            yield Problem(("bit",), "bit without a register in write.at", "at: a holding register, or no bit")
        coils = {address for address in self.addresses.values() if address.table is Table.COILS}
        if self.off_at is not None and len(coils) != 2:
            found = f"off_at {self.off_at} with {f'at {self.at}' if self.at else 'no at'}"
            yield Problem(("off_at",), found, "two different coils in write.at and write.off_at")


class _ShiftedDevice(Protocol):
    shift: int


def _with_write_defaults(keys: object) -> object:
    if not isinstance(keys, dict):
        return keys
    defaults, write = keys.get("write_defaults"), keys.get("write")
    if isinstance(defaults, dict) and isinstance(write, dict):
        return keys | {"write": defaults | write}
    return keys


class ModbusTag(Coding, Tag):  # type: ignore[misc]  # `scale` can also be an address
    """One value in a Modbus device."""

    form_hints: ClassVar[FormHints] = forms.TAG
    row_validators: ClassVar[tuple[Callable[[object], object], ...]] = (_with_write_defaults,)

    atomic: str | None = Field(
        None,
        min_length=1,
        max_length=64,
        description="Name of an atomic group. Tags in the same group are read in one request.",
    )
    time_zone: TimeZoneKey = None
    primary: bool | None = Field(
        None,
        description="true: the value includes the CT ratio, so the device's ratio does not apply. "
        "Default: true for the tags of a built-in map, otherwise false.",
    )
    write: ModbusWrite | None = Field(
        None, description="Makes the tag writable; without it the tag is read-only."
    )
    write_defaults: ModbusWrite | None = Field(
        None,
        description="Describes a set-point without making it writable: the limits and other keys that "
        "`write` starts from, once the tag has `write`.",
    )

    _apply_write_defaults = model_validator(mode="before")(staticmethod(_with_write_defaults))

    @property
    def is_written(self) -> bool:
        return self.write is not None

    @property
    def is_switch(self) -> bool:
        return super().is_switch or self.data_type is DataType.BITS

    @property
    def shows_position(self) -> bool:
        write = self.write
        return (
            write is not None and write.has_feedback and (write.off_at is not None or not write.is_momentary)
        )

    @property
    def written_part(self) -> str:
        """The part of a register that commands write, such as "bit 3 of hr:0", or an empty string."""
        write = self.write
        if write is None:
            return ""
        if write.at is not None and self.data_type is DataType.BOOL:
            return "" if write.bit is None else f"bit {write.bit} of {write.at}"
        return f"{self.part_text} of {write.at or self.at}" if self.is_part else ""

    def native_type(self) -> NativeType | None:
        if self.data_type is DataType.UNIX32:
            return NativeType(Element.DATETIME)
        is_unsigned = self.data_type is DataType.UINT64 and self.scale is None and not self.is_part
        return NativeType(Element.UINT64) if is_unsigned else None

    def may_be_write_only(self) -> bool:
        return self.write is not None and not self.write.readable

    def may_be_unimplemented(self) -> bool:
        # SunSpec marks accumulators with 0. Any other marker, or an expression, gives the same quality.
        return set(self.invalid) - {0} == {SUNSPEC} and self.expr is None

    def date_form(self) -> LocalDate | None:
        return None if self.time_zone is None else LocalDate(ZoneInfo(self.time_zone))

    def device_traits(self) -> PointTraits:
        traits = super().device_traits()
        return traits if self.write is None else self.write.with_pulses(traits)

    def place(self) -> str:
        return str(self.at) if self.bit is None else f"{self.at} bit {self.bit}"

    def field_address(self) -> str:
        text = f"{self.at} bit {','.join(map(str, self._used_bits()))}" if self.is_part else str(self.at)
        write = self.write
        if write is not None and write.at is not None and (write.at, write.bit) != (self.at, self.bit):
            text += f" write {write.at}" + ("" if write.bit is None else f" bit {write.bit}")
        return text if write is None or write.off_at is None else f"{text} off {write.off_at}"

    def field_outputs(self, shift: int) -> Iterable[str]:
        """Yield the coils, registers or bits of registers that commands write to."""
        write, bits = self.write, self._used_bits()
        if write is None:
            return
        if write.at is not None and self.data_type is DataType.BOOL:
            bits = range(0) if write.bit is None else range(write.bit, write.bit + 1)
        for table, start in filter(None, (write.at or self.at, write.off_at)):
            for offset in range(start + shift, start + shift + self.count):
                at = Address(table, offset)
                yield from [f"{at} bit {bit}" for bit in bits] or [str(at)]

    def reads_output(self) -> bool:
        return self.write is None or self.write.at in {None, self.at}

    def value_after_write(self, current: TagValue, written: TagValue) -> Value:
        from drivers.modbus.overlaps import value_after_write

        other = written.tag
        assert isinstance(other, ModbusTag)
        assert self.write is not None
        assert other.write is not None
        if other.write.off_at is not None:  # it writes two coils
            return None
        table, _ = self.write.at or self.at
        return value_after_write(
            table,
            self._written_field(self.write, current.device),
            current.value,
            other._written_field(other.write, written.device),  # noqa: SLF001 - the same class
            written.value,
        )

    def _written_field(self, write: ModbusWrite, device: object) -> ValueField:
        """Return the field that commands write, at its protocol address."""
        field = self.field()
        start = (write.at or self.at).offset + cast("_ShiftedDevice", device).shift
        bit = write.bit if write.at is not None and self.data_type is DataType.BOOL else field.bit
        return msgspec.structs.replace(field, start=start, bit=bit)

    def _used_bits(self) -> range:
        """Return the bits that hold the value, or none if it fills its registers."""
        if self.bit is not None:
            return range(self.bit, self.bit + 1)
        if self.bits is not None:
            return range(self.bits[0], self.bits[1] + 1)
        if self.is_part:
            return range(8, 16) if self.byte == "high" else range(8)
        return range(0)

    def address_group(self) -> Hashable:
        """Return the table. The offset matters only near its end, and with `scale: {power: …}`."""
        table, offset = self.at
        is_near_end = offset + STRING_LENGTH_MAX > ADDRESS_COUNT  # no value has more registers
        return None if is_near_end or isinstance(self.scale, Address) else table

    def limits(self) -> tuple[float | None, float | None, OutOfRangeRule, OutOfRangeRule]:
        low, high = (None, None) if self.range is None or self.is_calculated else self.range
        return (
            low,
            high,
            _OUT_OF_RANGE_RULES[self.out_of_range.below],
            _OUT_OF_RANGE_RULES[self.out_of_range.above],
        )

    def write_limits(self) -> tuple[float | None, float | None]:
        """Return the write limits in device units. With `expr` there are none, since the units differ."""
        if self.write is None or self.is_calculated:
            return None, None
        return self.write.min, self.write.max

    def problems(self) -> Iterable[Problem]:
        if self.native or self.time_zone:
            is_date = self.data_type in {DataType.TI081, DataType.YMDHMS}
            if problem := time_zone_problem(
                self.time_zone, is_local_date=is_date, is_native=bool(self.native)
            ):
                yield problem
                return
        yield from super().problems()
        if self.write is not None:
            yield from self._output_problems(self.write)
            yield from self._write_problems(self.write)

    def _output_problems(self, write: ModbusWrite) -> Iterable[Problem]:
        is_bool = self.data_type is DataType.BOOL
        yield from write.type_problems(self.type_name, is_bool=is_bool)
        for key, setting in (("off_at", write.off_at), ("bit", write.bit)):
            if setting is not None and not is_bool:
                yield Problem(("write", key), f"{key} for type {self.type_name}", f"a bool, or no {key}")
        if write.at is None:
            return
        needs_coil = write.bit is None if is_bool else self.at.table.has_bits
        if write.at.table is not (Table.COILS if needs_coil else Table.HOLDING_REGISTERS):
            expected = "a coil" if needs_coil else "a holding register"
            expected = "a coil, or a holding register with write.bit" if is_bool else expected
            yield Problem(("write", "at"), f"{write.at} for type {self.type_name}", expected)

    def _write_problems(self, write: ModbusWrite) -> Iterable[Problem]:
        if write.at is None and not self.at.table.is_writable:
            kind = "an input register" if self.at.table is Table.INPUT_REGISTERS else "a discrete input"
            yield Problem(("write",), f"write for {kind}", "a coil or holding register, or no write")
        if write.function == "single" and self.count > 1:
            yield Problem(("write", "function"), f"single for {self.count} registers", "multiple or auto")
        if self.value_type() not in {ValueType.INT, ValueType.FLOAT} or self.data_type.is_float:
            return
        if isinstance(self.scale, Address):
            return
        try:
            low, high = raw_span(self.field())
        except ValueError:  # reported separately
            return
        for key, value in zip(("min", "max"), self.write_limits(), strict=True):
            if value is None:
                continue
            try:
                exact = Fraction(repr(value))
                raw = exact if self.scale is None else self.scale.inverse(exact)
            except FoundExpectedError as error:
                yield Problem(("write", key), f"{key} {value:g}", error.expected)
                continue
            if not low <= round(raw) <= high:
                description = f"{key} {value:g}, which is {round(raw)} in the register"
                yield Problem(("write", key), description, f"{low} to {high}, the range of {self.type_name}")
