"""Configuration models for Mitsubishi controllers."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, ClassVar, Final, Literal

from pydantic import Field, WithJsonSchema

from drivers.slmp.variable import BOOL, CODES, DataType, Variable, parse_type, with_bits
from drivers.slmp.wire.devices import Address, Series, parse_address
from gateway.kit import driver as kit
from gateway.kit.driver import Duration, FormHints, Host, HostPort, Problem, PulsedWrite, Reconnect, ValueType

_TEXT: Final = WithJsonSchema({"type": "string"})


class SlmpLink(kit.Link):
    """A connection to one controller."""

    form_hints: ClassVar[FormHints] = FormHints(
        title="Mitsubishi MELSEC",
        common=("host", "series"),
        examples={"host": "192.168.3.250:5000"},
        choices={"series": {"q": "Q", "l": "L", "iq-r": "iQ-R", "iq-f": "iQ-F (FX5)"}},
    )

    driver: Literal["slmp"] = Field(description="The protocol of the link.")
    host: Annotated[HostPort, Host()] = Field(
        description="Address of the controller, with the port of its SLMP connection in GX Works."
    )
    series: Series = Field(
        description="Series of the CPU. X and Y are octal in the iQ-F series, and hexadecimal in the others."
    )
    timeout_ns: Annotated[int, Duration("50ms", "60s")] = Field(
        "2s", validate_default=True, alias="timeout", description="Response timeout."
    )
    reconnect: Reconnect = Field(
        default_factory=kit.defaults(Reconnect), description="Delays between connection attempts."
    )

    def wire(self) -> str:
        return f"tcp {self.host}"

    def peer(self) -> str:
        return str(self.host)

    def problems(self) -> Iterable[Problem]:
        yield from self.reconnect.problems()

    def exclusive_output(self, _devices: Iterable[kit.Device]) -> kit.Output:
        return kit.Output.SESSION  # the link is not shared, because a port accepts one client


class SlmpDevice(kit.HeartbeatDevice):
    """A group of variables in the link's controller."""

    form_hints: ClassVar[FormHints] = FormHints(
        groups={"Writing": ("bit_write",)},
        labels={"bit_write": "Writing bits of words"},
        choices={"bit_write": {"refuse": "not allowed", "rmw": "read-modify-write"}},
        help={"bit_write": "Read-modify-write undoes a change that the program makes at the same time."},
    )

    bit_write: Literal["refuse", "rmw"] = Field(
        "refuse",
        description="How a bit of a word is written: refuse (not allowed), or rmw (read-modify-write; a "
        "change that the program makes to the word in between is lost).",
    )


class SlmpTag(kit.Tag):
    """A variable of the controller."""

    decoder_keys: ClassVar[frozenset[str]] = frozenset({"encoding"})
    form_hints: ClassVar[FormHints] = FormHints(
        common=("at", "type"),
        examples={"at": "D100"},
        choices={"type": {name: name for name in ("BOOL", *CODES)}},
    )

    at: Annotated[Address, kit.parsed_by(parse_address), _TEXT] = Field(
        description="Address as in GX Works: `D100`, `M5`, `X1F`, `TN3`, the bit of a word `D100.F`, or "
        "several bits as a number, `K4M100`."
    )
    type: Annotated[DataType, kit.parsed_by(parse_type), _TEXT] | None = Field(
        None,
        description="Data type: `INT`, `WORD`, `DINT`, `DWORD`, `REAL`, `LREAL`, `TIME`, `STRING(20)`, "
        '`WSTRING(20)`, or an array such as `"INT[10]"` or `"BOOL[16]"`. Only a bit needs none.',
    )
    write: PulsedWrite | None = Field(
        None, description="Makes the tag writable. Without it the tag is read-only."
    )

    def variable(self) -> Variable:
        """Return the variable that the tag reads and writes."""
        return Variable(self.at, self.type or BOOL, self.encoding)

    def raw_form(self) -> kit.ValueForm:
        variable = self.variable()
        return kit.ValueForm(variable.type.element, variable.type.shape, variable.integers)

    def value_type(self) -> ValueType:
        data_type = self.type or BOOL
        return ValueType.STRUCTURE if data_type.shape else data_type.element

    def native_type(self) -> kit.NativeType | None:
        return self.raw_form().native_type()

    def can_have_invalid_elements(self) -> bool:
        return self.type is not None and bool(self.type.shape) and self.type.element is ValueType.FLOAT

    def is_number_array(self) -> bool:
        return self.type is not None and bool(self.type.shape) and self.type.name in CODES

    def device_traits(self) -> kit.PointTraits:
        traits = super().device_traits()
        return traits if self.write is None else self.write.with_pulses(traits)

    def place(self) -> str:
        return f"{self.at} {self.type or BOOL}"

    def address(self) -> str:
        return str(self.at)

    def field_address(self) -> str:
        word = str(self.at._replace(bit=None))
        return word if self.at.bit is None else f"{word} bit {self.at.bit}"

    def field_output(self) -> str:
        return kit.part_of(self.at.device.memory, self.variable().bits())

    def value_after_write(self, current: kit.TagValue, written: kit.TagValue) -> kit.Value:
        assert isinstance(written.tag, SlmpTag)
        own, other = self.variable(), written.tag.variable()
        bits, changed = own.bits(), other.bits()
        is_covered = changed.start <= bits.start and bits.stop <= changed.stop
        before = bytes((own.type.bits + 7) // 8) if is_covered else own.encode(current.value)
        after = with_bits(before, changed.start - bits.start, len(changed), other.encode(written.value))
        return own.decode(own.data_in(after, 0))

    def problems(self) -> Iterable[Problem]:
        variable = self.variable()
        if expected := variable.conflict():
            if self.type is None:
                yield Problem(
                    ("at",), "a word without a type", "type: with its data type, such as INT or DINT"
                )
            else:
                yield Problem(("type",), f"{self.type} at {self.at}", expected)
            return
        yield from super().problems()
        if self.encoding is not None and variable.type.name != "STRING":
            yield Problem(("encoding",), f"encoding: for {variable.type}", "encoding: only for a STRING")
        elif len(kit.encode_text("A", self.encoding)) > 1:
            yield Problem(
                ("encoding",), f"{self.encoding} for a STRING", "the type WSTRING, without encoding"
            )
        if self.write is None:
            return
        yield from self.write.type_problems(str(variable.type), is_bool=variable.type == BOOL)
        if self.at.device.name == "X":
            yield Problem(("write",), "write: for an input", "no write: the CPU overwrites inputs every scan")
        elif self.at.device.is_io and variable.bit_count > 1:
            # Which outputs overlap depends on the series, which `field_output` does not know.
            yield Problem(("write",), "write: for several outputs", "a writable tag for each bit of Y")


MODELS: Final = kit.DriverModels(link=SlmpLink, device=SlmpDevice, tag=SlmpTag)
