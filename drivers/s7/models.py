"""Configuration models for Siemens S7 controllers."""

from __future__ import annotations

import math
import re
from collections.abc import Iterable
from typing import Annotated, Any, ClassVar, Final, Literal
from zoneinfo import ZoneInfo

from pydantic import ConfigDict, Field, WithJsonSchema

from drivers.s7.address import BYTE_MAX, WIDTHS, Address, bit_of, parse_address
from drivers.s7.data_types import CODES, DataType, parse_type
from drivers.s7.variable import NUMBERED_AREAS, Area, Variable
from gateway.config.form_hints import DATA_FORMAT, LIMITS, MONITORING, FormHints
from gateway.config.keys.expect import ExpectedValues
from gateway.config.keys.reconnect import Reconnect
from gateway.config.keys.value_keys import wide_encoding_problems
from gateway.config.kinds import DriverModels
from gateway.config.model import Name, defaults
from gateway.config.models import Device, Link
from gateway.config.plugins.installing import missing_library
from gateway.config.pulsed_write import PulsedWrite
from gateway.config.resolve.local_dates import TimeZoneKey, time_zone_problem
from gateway.config.section_models.heartbeat import HeartbeatDevice
from gateway.config.tag import Tag, TagValue
from gateway.config.values import Duration, Host, HostPort, parsed_by
from gateway.core.errors import Problem
from gateway.core.native_type import NativeType
from gateway.core.outputs import part_of
from gateway.core.pair.duty import Output
from gateway.core.point import Value, ValueType
from gateway.core.values.dates import LocalDate
from gateway.core.values.point_kind import PointTraits
from gateway.core.values.raw_conversion import ValueForm, integers_of

PORT: Final = 102  # ISO on TCP, RFC 1006
_DATES: Final = frozenset({"date", "dt", "dtl", "ldt"})
_CONNECTION_CODES: Final = {"pg": 1, "op": 2, "basic": 3}  # the first byte of the remote TSAP
_BIT_STRINGS: Final = frozenset({"byte", "word", "dword", "lword"})
_TEXT_SCHEMA: Final = WithJsonSchema({"type": "string"})


def parse_tsap(value: object) -> int:
    """Parse a TSAP: `03.01`, `0301` or `0x0301`. Raises `ValueError`, whose message is what was expected.

    A YAML number is refused, because 1000 and 10.00 would lose their hexadecimal meaning.
    """
    match = isinstance(value, str) and re.fullmatch(r"(?:0x)?([0-9a-f]{2})\.?([0-9a-f]{2})", value.lower())
    if not match:
        raise ValueError('two hexadecimal bytes in quotes, such as "03.01"')
    return int(match[1] + match[2], 16)


def format_tsap(tsap: int) -> str:
    """Format a TSAP as Siemens tools show it."""
    return tsap.to_bytes(2).hex(".").upper()


Tsap = Annotated[int, parsed_by(parse_tsap), _TEXT_SCHEMA]


class S7Link(Link):
    """A connection to one controller."""

    form_hints: ClassVar[FormHints] = FormHints(
        title="Siemens S7",
        common=("host", "rack", "slot"),
        examples={"host": "10.0.0.5"},
        groups={
            "Connection type and TSAPs": ("connection", "local_tsap", "remote_tsap"),
            LIMITS: ("max_items",),
        },
        labels={"connection": "Connection type", "local_tsap": "Local TSAP", "remote_tsap": "Remote TSAP"},
    )

    driver: Literal["s7"] = Field(description="The protocol of the link.")
    host: Annotated[HostPort, Host(default_port=PORT)] = Field(
        description=f"Address of the controller. The default port is {PORT}."
    )
    rack: int = Field(0, ge=0, le=7, description="Rack of the CPU.")
    slot: int = Field(1, ge=0, le=31, description="Slot of the CPU: 1 for S7-1200 and -1500, 2 for S7-300.")
    connection: Literal["pg", "op", "basic"] = Field(
        "pg", description="The connection resource to use: programming device, operator panel or S7 basic."
    )
    local_tsap: Tsap = Field("01.00", validate_default=True, description="TSAP of the gateway, in quotes.")
    remote_tsap: Tsap | None = Field(
        None,
        description='TSAP of a LOGO! or a CP 243-1, in quotes: `"02.00"`. It replaces `rack`, `slot` and '
        "`connection`.",
    )
    max_items: int = Field(
        255,
        ge=1,
        le=255,
        description="Maximum number of address ranges in one request. The PDU size also limits it.",
    )
    timeout_ns: Annotated[int, Duration("50ms", "60s")] = Field(
        "2s", validate_default=True, alias="timeout", description="Response timeout."
    )
    reconnect: Reconnect = Field(
        default_factory=defaults(Reconnect), description="Delays between connection attempts."
    )

    def called_tsap(self) -> int:
        """Return the TSAP of the controller."""
        if self.remote_tsap is not None:
            return self.remote_tsap
        return _CONNECTION_CODES[self.connection] << 8 | self.rack << 5 | self.slot

    def cpu(self) -> str:
        """Describe the settings that select the CPU at `host`."""
        if self.remote_tsap is None:
            return f"rack {self.rack} and slot {self.slot}"
        return f"local TSAP {format_tsap(self.local_tsap)} and remote TSAP {format_tsap(self.remote_tsap)}"

    def wire(self) -> str:
        if self.remote_tsap is not None:
            return f"tcp {self.host} TSAP {format_tsap(self.remote_tsap)}"
        return f"tcp {self.host} rack {self.rack} slot {self.slot}"

    def peer(self) -> str:
        return str(self.host)

    def lacks(self) -> tuple[str, str] | None:
        return missing_library("snap7", package="python-snap7", extra="s7")

    def problems(self) -> Iterable[Problem]:
        yield from self.reconnect.problems()
        for key in ("rack", "slot", "connection"):
            if self.remote_tsap is not None and getattr(self, key) != S7Link.model_fields[key].default:
                yield Problem((key,), f"both {key} and remote_tsap", "only one of them")

    def is_shareable(self) -> bool:
        return self.remote_tsap is None  # a configured connection accepts one client

    def exclusive_output(self, _devices: Iterable[Device]) -> Output:
        return Output.SESSION


def _parse_word(value: object) -> Variable:
    at = parse_address(str(value))
    word = Variable(at.area, at.db, at.byte, 0, "word")
    is_word = at.width in {"", "W"} and not at.bit and at.type is None
    if not is_word or at.area not in {Area.DATA_BLOCK, Area.FLAGS}:
        raise ValueError("a word in a data block or in the flags, such as DB10.DBW20, DB10.20.0 or MW20")
    return word


def _parse_block(value: object) -> int:
    match = re.fullmatch(r"%?DB([0-9]{1,5})", str(value).upper())
    if match is None or not 1 <= int(match[1]) <= BYTE_MAX:
        raise ValueError("a data block such as DB10")
    return int(match[1])


class S7Expect(ExpectedValues):
    """Words with fixed contents, which show that the variables have not moved."""

    form_hints: ClassVar[FormHints] = FormHints(examples={"at": "DB10.DBW20", "covers": "DB10"})

    at: Annotated[Variable, parsed_by(_parse_word), _TEXT_SCHEMA] = Field(
        description="The first word, such as `DB10.DBW20`."
    )
    covers: Annotated[int, parsed_by(_parse_block), _TEXT_SCHEMA] | None = Field(
        None, description="The data block whose tags depend on it, such as `DB10`. Default: all tags."
    )


class S7Device(HeartbeatDevice):
    """A group of variables in the link's controller."""

    form_hints: ClassVar[FormHints] = FormHints(
        groups={MONITORING: ("enabled", "heartbeat", "expect")}, labels={"expect": "Expected values"}
    )

    expect: dict[Name, S7Expect | None] = Field(
        default_factory=dict,
        description="Named checks of words with fixed contents. While one fails, the tags that it covers are "
        "bad and reject commands.",
    )


def _adjust_schema(schema: dict[str, Any]) -> None:
    """Keep the schema of `scale` as wide as it was released. The gateway checks the keys of a mapping."""
    schema["properties"]["scale"]["anyOf"] = [{"type": ["number", "object"]}, {"type": "null"}]


class S7Tag(Tag):
    """A variable of the controller."""

    model_config = ConfigDict(json_schema_extra=_adjust_schema)
    decoder_keys: ClassVar[frozenset[str]] = frozenset({"encoding"})
    form_hints: ClassVar[FormHints] = FormHints(
        common=("at", "type"),
        groups={DATA_FORMAT: ("bit", "text")},
        examples={"at": "DB10.DBD4"},
        choices={
            "type": {
                name: name
                for name in ("Bool", "Byte", "Word", "DWord", "Int", "UInt", "DInt", "UDInt", "Real", "LReal")
            }
        },
    )

    at: Annotated[Address, parsed_by(lambda value: parse_address(str(value))), _TEXT_SCHEMA] = Field(
        description="`DB10.DBD4`, `DB10.DBX0.3`, `MW20`, `I0.1`, `QB2`, `T5`, `C5`; a data block and the "
        'offset that TIA Portal shows, `DB10.4.0`; or an address with a type, `"DB10,REAL4"`.'
    )
    type: Annotated[DataType, parsed_by(lambda value: parse_type(str(value))), _TEXT_SCHEMA] | None = Field(
        None,
        description='Data type as declared in the PLC: `Int`, `Real`, `DTL`, `"String[20]"`, '
        '`"Array[0..9] of Int"` and so on. Default: the type in the address, Bool for a bit, '
        "Byte for a byte.",
    )
    bit: int | None = Field(None, ge=0, le=63, description="Bit of an integer; 0 is the least significant.")
    text: bool | None = Field(
        None, description="Whether an array of Char or Byte is one text instead of a list."
    )
    time_zone: TimeZoneKey = None
    write: PulsedWrite | None = Field(
        None, description="Makes the tag writable. Without it the tag is read-only."
    )

    def variable(self) -> Variable:
        """Return the variable that the tag reads and writes."""
        declared = self._declared()
        return declared if self.bit is None else bit_of(declared, self.bit)

    def _declared(self) -> Variable:
        """Return the variable before `bit` is applied."""
        at = self.at
        default = NUMBERED_AREAS.get(at.area) or {"B": "byte", "W": "word", "D": "dword"}.get(
            at.width, "bool"
        )
        name, characters, shape = self.type or at.type or DataType(default)
        encoding = self.encoding or ""
        is_text = at.is_text if self.text is None else self.text
        return Variable(at.area, at.db, at.byte, at.bit, name, characters, encoding, shape, is_text)

    def raw_form(self) -> ValueForm:
        variable = self.variable()
        if variable.is_text:
            return ValueForm(ValueType.STRING)
        element, code = variable._replace(shape=()).value_type, CODES[variable.type]
        if element is not ValueType.INT or code.endswith("s"):
            return ValueForm(element, variable.shape)
        return ValueForm(element, variable.shape, integers_of(8 * variable.stride, is_signed=code.islower()))

    def native_type(self) -> NativeType | None:
        return self.raw_form().native_type()

    def date_form(self) -> LocalDate | None:
        if self.time_zone is None:
            return None
        return LocalDate(ZoneInfo(self.time_zone), is_day=self._declared().type == "date")

    def can_have_invalid_elements(self) -> bool:
        declared = self.type or self.at.type
        if declared is None or not declared.shape:
            return False
        return CODES[declared.name][-1] in "fds" and not self.variable().is_text

    def is_number_array(self) -> bool:
        variable = self.variable()
        is_number = variable._replace(shape=()).value_type in {ValueType.INT, ValueType.FLOAT}
        return is_number and variable.value_type is ValueType.STRUCTURE

    def value_type(self) -> ValueType:
        return self.variable().value_type

    def device_traits(self) -> PointTraits:
        traits = super().device_traits()
        return traits if self.write is None else self.write.with_pulses(traits)

    def place(self) -> str:
        variable = self.variable()
        return f"{variable} {variable.data_type if variable.shape else variable.type}"

    def address(self) -> str:
        return str(self.variable())

    def field_address(self) -> str:
        variable = self.variable()
        byte = str(variable._replace(bit=0)).removesuffix(".0")
        return f"{byte} bit {variable.bit}" if variable.type == "bool" else byte

    def value_after_write(self, current: TagValue, written: TagValue) -> Value:
        from drivers.s7.overlaps import value_after_write

        assert isinstance(written.tag, S7Tag)
        return value_after_write(self.variable(), current.value, written.tag.variable(), written.value)

    def field_output(self) -> str:
        variable = self.variable()
        first = 8 * variable.byte + variable.bit
        count = math.prod(variable.shape) if variable.type == "bool" else 8 * variable.size
        return part_of(str(variable._replace(byte=0, bit=0)), range(first, first + count))

    def problems(self) -> Iterable[Problem]:
        declared = self._declared()
        problem = self._type_problem(declared)
        if problem is None and (self.native or self.time_zone):
            is_date = declared.type in _DATES
            problem = time_zone_problem(self.time_zone, is_local_date=is_date, is_native=bool(self.native))
        if problem:
            yield problem
            return
        yield from super().problems()
        if self.write is not None:
            is_bool = self.value_type() is ValueType.BOOL
            yield from self.write.type_problems(str(declared.data_type), is_bool=is_bool)
        is_number = declared.type != "bool" and not CODES[declared.type].endswith("s")
        if declared.is_text and (len(declared.shape) != 1 or declared.type not in {"char", "byte"}):
            expected = 'text: only for a type such as "Array[1..20] of Char" or of Byte'
            yield Problem(("text",), f"text: for the type {declared.data_type}", expected)
        yield from wide_encoding_problems(self.encoding)
        if self.encoding is not None and declared.type not in {"string", "char"} and not declared.is_text:
            yield Problem(
                ("encoding",),
                f"encoding: for the type {declared.type}",
                "encoding: only for a string or char",
            )
        if self.bit is not None:
            if not is_number or declared.shape or declared.type in {"real", "lreal"}:
                yield Problem(("bit",), f"bit: for the type {declared.data_type}", "bit: only for an integer")
            elif self.bit >= 8 * declared.size:
                yield Problem(("bit",), f"bit {self.bit} of {declared.type}", f"0 to {8 * declared.size - 1}")
        if self.write is not None and declared.area in {Area.INPUTS, Area.PERIPHERALS}:
            yield Problem(
                ("write",), "write: for an input", "no write: the controller overwrites inputs every cycle"
            )

    def _type_problem(self, variable: Variable) -> Problem | None:
        """Return the first conflict between the address and the type."""
        at, name = self.at, variable.type
        needs_type = at.width in {"W", "D"} and self.bit is None
        if not (self.type or at.type) and (needs_type or (not at.width and at.area is Area.DATA_BLOCK)):
            return Problem(("at",), "an address without a type", "type: with the variable's declared type")
        found, expected = str(variable.data_type), ""
        if at.area in NUMBERED_AREAS:
            if name != NUMBERED_AREAS[at.area] and (at.area, name) != (Area.TIMERS, "s5time"):
                found, expected = f"{name} at {variable}", f"{NUMBERED_AREAS[at.area]}, or no type"
        elif name in NUMBERED_AREAS.values():
            found, expected = (
                f"{name} at {variable}",
                "an address such as T5 or C5, or the type S5Time or Word",
            )
        elif at.type and at.type != variable.data_type and not _can_hold(at.type, variable):
            expected = f"{at.type}, as in the address, or no type"
        elif name == "bool" and at.width in WIDTHS and not variable.shape:
            found, expected = "bool at an address without a bit", "an address such as DB10.DBX0.3"
        elif name != "bool" and at.bit:
            found, expected = f"{name} at bit {at.bit}", "bool, or an address that ends in .0"
        elif (
            at.width in {"W", "D"}
            and WIDTHS[at.width] != variable.size
            and variable.size <= 4
            and not variable.shape
        ):
            found = f"{name} of {variable.size} bytes"
            expected = f"a type of {WIDTHS[at.width]} bytes, to match the address"
        if variable.shape and variable.byte + variable.size > BYTE_MAX + 1:
            found, expected = f"an array of {variable.size} bytes", f"one that ends by byte {BYTE_MAX}"
        return Problem(("type" if self.type else "at",), found, expected) if expected else None


def _can_hold(named: DataType, variable: Variable) -> bool:
    """Return whether the type in an address only gives the size, as in `DB1,DWORD4` for a Real."""
    container = variable._replace(type=named.name, characters=0, shape=named.shape)
    return named.name in _BIT_STRINGS and variable.type != "bool" and container.size == variable.size


MODELS: Final = DriverModels(link=S7Link, device=S7Device, tag=S7Tag)
