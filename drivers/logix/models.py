"""Configuration models for Allen-Bradley Logix controllers."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable
from typing import Annotated, ClassVar, Final, Literal

from pydantic import Field, PlainValidator, WithJsonSchema

from drivers.logix.variable import STRUCTURES, DataType, Variable, parse_type
from drivers.logix.wire.paths import TagPath, parse_route, parse_tag
from drivers.logix.wire.types import BY_NAME
from gateway.config.form_hints import NETWORK, FormHints
from gateway.config.keys.reconnect import Reconnect
from gateway.config.keys.value_keys import wide_encoding_problems
from gateway.config.kinds import DriverModels
from gateway.config.model import defaults
from gateway.config.models import Device, Link
from gateway.config.pulsed_write import PulsedWrite
from gateway.config.section_models.heartbeat import HeartbeatDevice
from gateway.config.tag import Tag, TagValue
from gateway.config.values import Duration, Host, HostPort, parsed_by
from gateway.core.errors import Problem
from gateway.core.native_type import NativeType
from gateway.core.outputs import ANY, part_of
from gateway.core.pair.duty import Output
from gateway.core.point import Value, ValueType
from gateway.core.values.dates import CountedDate
from gateway.core.values.point_kind import PointTraits
from gateway.core.values.raw_conversion import ValueForm, integers_of

PORT: Final = 44818
_DATES: Final = {"DT": CountedDate(unit_ns=1000), "LDT": CountedDate(unit_ns=1)}
_TEXT: Final = WithJsonSchema({"type": "string"})


def _parsed_by(parse: Callable[[str], object]) -> PlainValidator:
    return parsed_by(lambda value: parse(value if isinstance(value, str) else "?"))


def _checked_route(text: str) -> str:
    parse_route(text)
    return text


class LogixLink(Link):
    """A connection to one controller."""

    form_hints: ClassVar[FormHints] = FormHints(
        title="Allen-Bradley Logix",
        common=("host", "slot"),
        examples={"host": "10.0.0.40"},
        groups={NETWORK: ("path",)},
        labels={"path": "Route"},
        help={
            "path": "To a controller in another chassis, instead of the slot: pairs of a port and a slot or "
            "IP address, such as `1,2,2,10.0.1.5,1,0`."
        },
    )

    driver: Literal["logix"] = Field(description="The protocol of the link.")
    host: Annotated[HostPort, Host(default_port=PORT)] = Field(
        description=f"Address of the controller or its Ethernet module. The default port is {PORT}."
    )
    slot: int = Field(
        0, ge=0, le=255, description="Slot of the controller in the chassis: 0 for CompactLogix and Micro800."
    )
    path: Annotated[str, _parsed_by(_checked_route), _TEXT] | None = Field(
        None,
        description="Route to a controller in another chassis, instead of `slot`: pairs of a port and a slot "
        'or IP address, such as `"1,2,2,10.0.1.5,1,0"`. `""` is the device at `host` itself.',
    )
    timeout_ns: Annotated[int, Duration("50ms", "60s")] = Field(
        "2s", validate_default=True, alias="timeout", description="Response timeout."
    )
    reconnect: Reconnect = Field(
        default_factory=defaults(Reconnect), description="Delays between connection attempts."
    )

    def route(self) -> bytes:
        """Return the port segments that lead from `host` to the controller."""
        return bytes((1, self.slot)) if self.path is None else parse_route(self.path)

    def location(self) -> str:
        """Return the slot or the route, for messages."""
        return f"slot {self.slot}" if self.path is None else f'path "{self.path}"'

    def wire(self) -> str:
        return f"tcp {self.host} {self.location()}"

    def peer(self) -> str:
        return str(self.host)

    def problems(self) -> Iterable[Problem]:
        yield from self.reconnect.problems()
        if self.path is not None and "slot" in self.model_fields_set:
            yield Problem(("path",), "both path and slot", "only one of them: a path ends with the slot")

    def is_shareable(self) -> bool:
        return True

    def exclusive_output(self, _devices: Iterable[Device]) -> Output:
        return Output.SESSION


class LogixTag(Tag):
    """A tag of the controller, or a member, element or bit of one."""

    decoder_keys: ClassVar[frozenset[str]] = frozenset({"encoding"})
    form_hints: ClassVar[FormHints] = FormHints(
        common=("at", "type"),
        examples={"at": "Program:Main.Speed", "type": "REAL"},
        choices={
            "type": {
                name: name
                for name in ("BOOL", "SINT", "INT", "DINT", "LINT", "REAL", "LREAL", "STRING", "STRUCT")
            }
        },
    )

    at: Annotated[TagPath, _parsed_by(parse_tag), _TEXT] = Field(
        description="Name in the controller: `Speed`, `Program:Main.Motor[2].Speed`, `Grid[1,2]`, or "
        "`Status.3` for a bit of an integer."
    )
    type: Annotated[DataType, _parsed_by(parse_type), _TEXT] | None = Field(
        None,
        description="Data type as declared in the controller: `BOOL`, `SINT`, `INT`, `DINT`, `LINT`, their "
        "unsigned forms, `REAL`, `LREAL`, `STRING` for any string type, `STRUCT` for any structure, or an "
        "array such as `DINT[10]`. Only a bit of an integer needs none.",
    )
    write: PulsedWrite | None = Field(
        None, description="Makes the tag writable. Without it the tag is read-only."
    )

    def variable(self) -> Variable:
        """Return the tag's name, data type and encoding as a `Variable`."""
        return Variable(self.at, self.type or DataType("BOOL"), self.encoding or "")

    def raw_form(self) -> ValueForm:
        variable = self.variable()
        name, shape = variable.type.name, variable.type.dimensions
        element = variable.type._replace(dimensions=()).value_type
        if element is not ValueType.INT:
            return ValueForm(element, shape)
        atomic = BY_NAME[name]
        return ValueForm(element, shape, integers_of(8 * atomic.size, is_signed=atomic.format.islower()))

    def native_type(self) -> NativeType | None:
        return self.raw_form().native_type()

    def date_form(self) -> CountedDate | None:
        return _DATES.get(self.variable().type.name)

    def can_have_invalid_elements(self) -> bool:
        if self.type is None:
            return False
        name = self.type.name
        return name == "STRUCT" or (bool(self.type.dimensions) and name in {"REAL", "LREAL", "STRING"})

    def is_number_array(self) -> bool:
        if self.native and self.date_form():
            return False
        data_type = self.variable().type
        return bool(data_type.dimensions) and data_type.name not in {"BOOL", "STRING", *STRUCTURES}

    def value_type(self) -> ValueType:
        return self.variable().type.value_type

    def device_traits(self) -> PointTraits:
        traits = super().device_traits()
        return traits if self.write is None else self.write.with_pulses(traits)

    def place(self) -> str:
        return f"{str(self.at).lower()} {self.variable().type}"

    def address(self) -> str:
        return str(self.at)

    def field_address(self) -> str:
        name = str(self.at._replace(bit=None)).lower()
        return name if self.at.bit is None else f"{name} bit {self.at.bit}"

    def value_after_write(self, current: TagValue, written: TagValue) -> Value:
        from drivers.logix.overlaps import value_after_write

        assert isinstance(written.tag, LogixTag)
        return value_after_write(self.variable(), current.value, written.tag.variable(), written.value)

    def field_output(self) -> str:
        steps: list[str | range] = []
        for part in self.at.parts:  # without an index, the name of an array also selects its first element
            steps.append(part.name.lower())
            steps += [range(index, index + 1) for index in part.indexes] if part.indexes else [ANY]
        indexes, count = self.at.parts[-1].indexes or (0,), math.prod(self.variable().type.dimensions)
        if count > 1:  # only the controller knows where the rows of an array end
            steps[-len(indexes) :] = [range(indexes[0], indexes[0] + count)] if len(indexes) == 1 else []
        output = part_of(str(steps[0]), *steps[1:])
        return output if self.at.bit is None else f"{output} bit {self.at.bit}"

    def problems(self) -> Iterable[Problem]:
        data_type = self.variable().type
        if self.type is None and self.at.bit is None:
            yield Problem(("at",), "a name without a type", "type: with the tag's data type, such as REAL")
            return
        yield from super().problems()
        if self.write is not None:
            yield from self.write.type_problems(str(data_type), is_bool=data_type == DataType("BOOL"))
        if self.at.bit is not None and data_type != DataType("BOOL"):
            yield Problem(("type",), f"{data_type} for bit {self.at.bit}", "BOOL, or no type")
        if self.encoding is not None and data_type.name not in {"STRING", "STRUCT"}:
            yield Problem(("encoding",), f"encoding: for {data_type}", "encoding: only for STRING or STRUCT")
        yield from wide_encoding_problems(self.encoding)
        is_compound = data_type.name in {"BOOL", "STRING"}
        if self.write is not None and (
            data_type.name in STRUCTURES or (is_compound and data_type.dimensions)
        ):
            yield Problem(("write",), f"write: for {data_type}", "a tag for each member or element to write")


MODELS: Final = DriverModels(link=LogixLink, device=HeartbeatDevice, tag=LogixTag)
