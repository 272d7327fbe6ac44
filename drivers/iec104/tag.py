"""Configuration model of an IEC 60870-5-104 tag: an information object and its command settings."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, Any, ClassVar, Final, Literal

from pydantic import Field, PlainValidator, WithJsonSchema

from drivers.iec104.dialect import Iec104Dialect
from drivers.iec104.information import (
    COMMAND_OF,
    FAMILIES,
    FAMILY_OF,
    QL,
    QU,
    SWITCHES,
    ObjectType,
    parse_type,
    qualifier_name,
)
from drivers.iec104.wire.elements import QL_MASK, QOC_MASK, CounterFlag, Pulse
from drivers.iec104.wire.terms import TypeId
from gateway.config.form_hints import FormHints
from gateway.config.model import Model
from gateway.config.parsing.scalars import did_you_mean, format_choices, format_value
from gateway.config.parsing.table_dialect import Dialect
from gateway.config.switchgear_tag import SwitchgearTag
from gateway.config.tag import Write
from gateway.config.values import Duration, fault
from gateway.core.errors import Problem
from gateway.core.point import ValueType
from gateway.core.values.point_kind import PointKind, PointTraits

ADDRESS_MAX: Final = 0xFF_FFFF  # an information object address has three octets
PULSES: Final = {
    "none": Pulse.UNSPECIFIED,
    "short": Pulse.SHORT,
    "long": Pulse.LONG,
    "persistent": Pulse.PERSISTENT,
}
_MONITOR_NAMES: Final = tuple(TypeId(type_id).name for type_id in FAMILY_OF)
_COMMAND_NAMES: Final = tuple(TypeId(type_id).name for type_id in COMMAND_OF)


def object_address(value: object) -> int:
    """Validate an information object address, 1 to 16777215, as given in the station's signal list.

    Raises a validation error.
    """
    if isinstance(value, int) and not isinstance(value, bool) and 1 <= value <= ADDRESS_MAX:
        return value
    raise fault(format_value(value), f"the address of an information object, 1 to {ADDRESS_MAX}")


def object_type(value: object) -> ObjectType:
    """Parse a family name or a type of the standard. Raises a validation error."""
    if isinstance(value, ObjectType):
        return value
    parsed = parse_type(value)
    if parsed is None:
        names = (*FAMILIES, *_MONITOR_NAMES, *_COMMAND_NAMES)
        hint = did_you_mean(value, names) if isinstance(value, str) else ""
        raise fault(format_value(value), f"{format_choices(FAMILIES)}, or a type such as M_ME_NC_1{hint}")
    return parsed


_ADDRESS_SCHEMA: Final = {"type": "integer", "minimum": 1, "maximum": ADDRESS_MAX}
_TYPE_SCHEMA: Final[dict[str, Any]] = {
    "anyOf": [
        {"enum": [*FAMILIES, *_MONITOR_NAMES, *_COMMAND_NAMES]},
        {"type": "integer", "minimum": 1, "maximum": 127},
    ]
}
ObjectAddress = Annotated[int, PlainValidator(object_address), WithJsonSchema(_ADDRESS_SCHEMA)]
TypeField = Annotated[ObjectType, PlainValidator(object_type), WithJsonSchema(_TYPE_SCHEMA)]


class Information(Model):
    """The address and type of a value in a station. Both tags and exposed points have these keys."""

    at: ObjectAddress = Field(description="Address of the information object (IOA), 1 to 16777215.")
    type: TypeField = Field(
        description="Kind of value: single, double, step, bitstring, normalized, scaled, float, counter "
        "…; or a type name of the standard, such as M_ME_NC_1."
    )


class Iec104Write(Write):
    """How a command is sent."""

    form_hints: ClassVar[FormHints] = FormHints(
        common=("at", "type", "mode"),
        groups={"Command details": ("selection", "pulse", "qualifier", "termination", "timeout")},
        labels={"type": "Command type"},
    )

    at: ObjectAddress | None = Field(
        None, description="Address of the command object, if it differs from the tag's."
    )
    type: TypeField | None = Field(
        None,
        description="Type of the command, such as C_SE_NB_1 or, with a time tag, C_SC_TA_1. Default: the "
        "command type that matches the tag's type, without a time tag.",
    )
    mode: Literal["direct", "select"] = Field(
        "direct", description="direct: execute immediately; select: select, then execute."
    )
    selection: Literal["station", "gateway"] = Field(
        "station",
        description="Who holds a selection that a client of the gateway makes. station: it is forwarded; "
        "gateway: only the execution is sent, for stations that reject selections. Requires mode: direct.",
    )
    pulse: Literal["none", "short", "long", "persistent"] = Field(
        "none", description="Duration of the output pulse, as configured in the station."
    )
    qualifier: int | None = Field(
        None, ge=0, le=QL_MASK, description="The qualifier (QU or QL) as a number, instead of pulse."
    )
    termination: Literal["ignore", "wait"] = Field(
        "ignore",
        description="wait: the command completes on the station's activation termination; ignore: it "
        "completes on the confirmation.",
    )
    timeout_ns: Annotated[int, Duration("100ms", "10m")] | None = Field(
        None,
        alias="timeout",
        description="Timeout for each response. Default: the device's command_timeout.",
    )

    @property
    def effective_qualifier(self) -> int:
        """The qualifier (QU or QL) that `pulse` or `qualifier` specifies."""
        return int(PULSES[self.pulse]) if self.qualifier is None else self.qualifier

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if self.type is not None and not self.type.is_command:
            expected = f"a command type: {format_choices(_COMMAND_NAMES)}"
            yield Problem(("type",), str(self.type), expected)
        if self.selection == "gateway" and self.mode == "select":
            yield Problem(("selection",), "selection: gateway with mode: select", "only one of them")
        if self.qualifier is not None and self.pulse != "none":
            yield Problem(("qualifier",), "qualifier and pulse", "only one of them")


class Iec104Tag(Information, SwitchgearTag):
    """One information object of a station."""

    form_hints: ClassVar[FormHints] = FormHints(
        common=("at", "type"), groups={"Events": ("suppress_intermediate",)}, hidden=("scan",)
    )
    table_dialect: ClassVar[Dialect] = Iec104Dialect()

    write: Iec104Write | None = Field(
        None, description="Makes the tag writable; without it the tag is read-only."
    )

    def value_type(self) -> ValueType:
        return self.type.family.value_type

    def device_traits(self) -> PointTraits:
        family = self.type.family
        type_id = self.command_type() or 0
        command_kind = COMMAND_OF.get(type_id, family).kind
        qualifier = Pulse.UNSPECIFIED if self.write is None else self.write.effective_qualifier
        is_single = command_kind is PointKind.SWITCH
        passed_on = (qualifier_name(type_id),) if type_id in COMMAND_OF else ()
        is_latched = qualifier in {Pulse.UNSPECIFIED, Pulse.PERSISTENT}
        return PointTraits(
            type=family.value_type,
            kind=family.kind,
            command_kind=command_kind,
            can_pulse=is_single and self.write is not None and qualifier < Pulse.PERSISTENT,
            takes_duration=False,
            is_repeatable=is_latched if is_single else command_kind not in {PointKind.DOUBLE, PointKind.STEP},
            qualifiers=(QU, QL) if qualifier else passed_on,  # its own qualifier replaces any other
        )

    @property
    def selects(self) -> bool:
        """Whether every command is sent as select-before-operate."""
        return self.write is not None and self.write.mode == "select"

    @property
    def is_switch(self) -> bool:
        family = COMMAND_OF.get(self.command_type() or 0)
        return super().is_switch or self.selects or (family is not None and family.name in SWITCHES)

    @property
    def shows_position(self) -> bool:
        is_latched = self.device_traits().is_repeatable and self.command_address != self.at
        return super().shows_position or is_latched

    def address(self) -> str:
        return str(self.at)

    def field_address(self) -> str:
        is_separate = self.write is not None and self.write.at not in {None, self.at}
        return f"{self.at} write {self.command_address}" if is_separate else str(self.at)

    @property
    def command_address(self) -> int:
        """The address of the information object that commands are sent to."""
        return self.at if self.write is None or self.write.at is None else self.write.at

    @property
    def jump_flags(self) -> int:
        return int(CounterFlag.CY | CounterFlag.CA) if self.type.family.name == "counter" else 0

    def command_type(self) -> int | None:
        """Return the command type that writes the tag, or None if there is none."""
        if self.write is not None and self.write.type is not None:
            return self.write.type.type_id
        return self.type.type_id if self.type.is_command else self.type.family.command

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if "scan" in self.model_fields_set:
            expected = "no scan: a station reports spontaneously; use interrogation: on the device to poll it"
            yield Problem(("scan",), f"scan {self.scan}", expected)
        if self.write is None:
            if self.type.is_command:
                expected = "write: with this type, or the type that the station reports"
                yield Problem(("type",), f"{self.type}, which is a command type", expected)
            return
        if self.write.type is not None and not self.write.type.is_command:
            return  # already reported by the validation of `write`
        command = self.command_type()
        if command is None:
            yield Problem(("write",), f"write for {self.type}", "no write: this type has no command")
            return
        family = COMMAND_OF[command]
        if family.value_type is not self.value_type():
            actual = f"{TypeId(command).name}, which writes {family.value_type.value}"
            yield Problem(("write", "type"), actual, f"a command for {self.value_type().value}")
        qualifier = self.write.qualifier
        if family.name == "bitstring" and (
            self.write.mode == "select" or qualifier or self.write.pulse != "none"
        ):
            yield Problem(
                ("write",),
                "select, pulse or qualifier for a bitstring",
                "none of them: a bitstring command has no such fields",
            )
        elif family.name not in _PULSED and self.write.pulse != "none":
            yield Problem(
                ("write", "pulse"), f"pulse for {family.name}", "no pulse: only switching commands have one"
            )
        elif family.name in _PULSED and qualifier is not None and qualifier > QOC_MASK:
            yield Problem(("write", "qualifier"), str(qualifier), f"0 to {QOC_MASK}")


_PULSED: Final = frozenset({"single", "double", "step"})
