"""The configuration keys of M-Bus links, meters and tags."""

from __future__ import annotations

import re
from collections.abc import Iterable
from fnmatch import fnmatchcase
from typing import Annotated, Any, ClassVar, Final, Literal

from pydantic import BeforeValidator, Field, PlainValidator, WithJsonSchema, model_validator

from drivers.mbus.wire.codes import NAME, Kind, kind_and_unit
from gateway.kit import driver as kit

ADDRESS_MAX: Final = 250
NO_NUMBER: Final = "00000000"
_NUMBER: Final = re.compile(r"[0-9A-F]{8}(?:[0-9A-F]{8})?")
_TYPES: Final = {
    Kind.INTEGER: kit.ValueType.INT,
    Kind.TEXT: kit.ValueType.STRING,
    Kind.DATE: kit.ValueType.STRING,
}


def parse_number(value: object) -> str:
    """Return a meter's number with 8 digits, or its secondary address with 16. Raises a validation error."""
    text = str(value).strip().upper() if isinstance(value, str) or type(value) is int else ""
    text = text.zfill(8) if text.isdecimal() else text
    if not _NUMBER.fullmatch(text) or "F" in text[:8]:  # a wildcard would select any meter
        expected = "the 8 digits on the meter, such as '01234567', or its secondary address of 16 digits"
        raise kit.fault(f"{value!r:.40}", expected)
    return text


def _record_name(value: object) -> str:
    if not isinstance(value, str) or not NAME.fullmatch(value):
        expected = "a record such as energy, volume or volume-storage-1; `gateway probe mbus` lists a meter's"
        raise kit.fault(f"{value!r:.80}", expected)
    return value


MeterNumber = Annotated[str, PlainValidator(parse_number), WithJsonSchema({"type": ["string", "integer"]})]
RecordName = Annotated[str, PlainValidator(_record_name), WithJsonSchema({"type": "string"})]
RecordPatterns = Annotated[
    tuple[str, ...],
    BeforeValidator(lambda value: [value] if isinstance(value, str) else value),
    Field(strict=False),
    WithJsonSchema({"anyOf": [{"type": "string"}, {"type": "array", "items": {"type": "string"}}]}),
]


class MbusLink(kit.Link):
    """A level converter, on a serial port or on the network."""

    form_hints: ClassVar[kit.FormHints] = kit.FormHints(
        title="M-Bus",
        common=("host", "port", "serial"),
        labels={"port": "Or: serial port", "serial": "Speed of the bus"},
        examples={"host": "10.0.0.9:10001"},
        choices={"serial": {f"{baud}-8E1": f"{baud} baud" for baud in (300, 2400, 9600, 19200, 38400)}},
    )

    driver: Literal["mbus"] = Field(description="The protocol of the link.")
    host: Annotated[kit.HostPort, kit.Host()] | None = Field(
        None, description="Address and TCP port of a transparent level converter."
    )
    port: kit.Port | None = Field(None, description="Serial port, instead of `host`: /dev/serial/by-id/….")
    serial: kit.SerialSettings = Field(
        "2400-8E1",
        validate_default=True,
        description="Baud rate and framing of the bus. With `host`, it only tells how long frames take.",
    )
    timeout_ns: Annotated[int, kit.Duration("10ms", "1m")] = Field(
        "2s",
        validate_default=True,
        alias="timeout",
        description="Time to wait for a response, in addition to that which the standard allows a meter.",
    )
    reconnect: kit.Reconnect = Field(
        default_factory=kit.defaults(kit.Reconnect), description="Delays between connection attempts."
    )

    def wire(self) -> str | None:
        if self.port is not None:
            return kit.canonical_port(self.port)
        return None if self.host is None else f"tcp {self.host}"

    def wire_key(self) -> str:
        return "host" if self.port is None else "port"

    def peer(self) -> str:
        return str(self.host) if self.port is None else f"{self.port} {self.serial}"

    def exclusive_output(self, devices: Iterable[kit.Device]) -> kit.Output:  # noqa: ARG002 - any request
        return kit.Output.BUS

    def problems(self) -> Iterable[kit.Problem]:
        if (self.host is None) == (self.port is None):
            found = "both host and port" if self.port else "neither host nor port"
            yield kit.Problem((), found, "host: ADDRESS:PORT for TCP, or port: /dev/… for a serial port")
        yield from self.reconnect.problems()


class MbusDevice(kit.Device):
    """A meter."""

    address_keys: ClassVar[tuple[str, ...]] = ("number", "address")
    form_hints: ClassVar[kit.FormHints] = kit.FormHints(
        common=("number", "address", "match"),
        groups={"Service and monitoring": ("ignore_errors",)},
        labels={"number": "Meter number", "address": "Primary address", "match": "Discover records"},
        examples={"number": "01234567"},
        initial={"match": "*"},
        hidden=("meter_number",),
    )

    number: MeterNumber = Field(
        description="The 8 digits on the meter, or its secondary address of 16 digits. Only a response with "
        "this number gives values."
    )
    address: int | None = Field(
        None,
        ge=0,
        le=ADDRESS_MAX,
        description="Primary address. Default: the meter is selected by its number.",
    )
    match: RecordPatterns = Field(
        (),
        description="Discovers tags: all records whose name matches. `*` matches any text, and a leading `!` "
        "excludes.",
    )
    ignore_errors: bool = Field(
        False, description="Whether values stay good while the meter reports an error in its status or flags."
    )

    def matches(self, record: str) -> bool:
        """Return whether `match` selects a record."""
        hits = [pattern for pattern in self.match if fnmatchcase(record, pattern.removeprefix("!"))]
        return bool(hits) and not any(pattern.startswith("!") for pattern in hits)

    @property
    def station_term(self) -> str:
        return "meter"

    def station(self) -> str:
        return self.number

    def field_address(self) -> str:
        # So a counter continues at another primary address, but not on another meter.
        return f"{self.number} {self.address}" if self.number == NO_NUMBER else self.number

    def problems(self) -> Iterable[kit.Problem]:
        yield from super().problems()
        if self.match and all(pattern.startswith("!") for pattern in self.match):
            yield kit.Problem(("match",), "only exclusions", 'also a pattern that selects, such as "*"')


class MbusTag(kit.Tag):
    """A record of a meter."""

    form_hints: ClassVar[kit.FormHints] = kit.FormHints(
        common=("at",), labels={"at": "Record"}, examples={"at": "energy"}, hidden=("write",)
    )

    at: RecordName = Field(description="The meaning of the record: `energy`, `volume-storage-1`.")
    scan: str = Field(
        "1h", description="Scan class that reads the tag. Each readout costs a meter's battery."
    )

    @model_validator(mode="before")
    @classmethod
    def _add_unit(cls, keys: Any) -> Any:
        """Give the tag the unit of its record, unless it changes the value."""
        if not isinstance(keys, dict) or keys.keys() & {"unit", "scale", "expr", "convert"}:
            return keys
        at = keys.get("at")
        return {**keys, "unit": kind_and_unit(at)[1]} if isinstance(at, str) and NAME.fullmatch(at) else keys

    def place(self) -> str:
        return self.at

    def value_type(self) -> kit.ValueType:
        return _TYPES.get(kind_and_unit(self.at)[0], kit.ValueType.FLOAT)

    def may_be_unimplemented(self) -> bool:
        # A meter has no values for the due dates that it has not reached yet.
        return "-storage-" in self.at or kind_and_unit(self.at)[0] is Kind.DATE

    def problems(self) -> Iterable[kit.Problem]:
        yield from super().problems()
        unit = kind_and_unit(self.at)[1]
        if self.write is not None:
            yield kit.Problem(("write",), "write: on a tag of a meter", "no write: this driver only reads")
        if unit and self.convert is not None and self.scale is None and self.convert.source != unit:
            yield kit.Problem(
                ("convert",), f"from: {self.convert.source}", f"from: {unit}, the record's unit"
            )
        if (
            unit
            and self.unit not in {"", unit, unit.replace("³", "3")}
            and not (self.scale or self.has_expression)
        ):
            expected = f"{unit}, the record's unit, or convert: {{from: {unit}, to: {self.unit}}}"
            yield kit.Problem(("unit",), self.unit, expected)


MODELS: Final = kit.DriverModels(link=MbusLink, device=MbusDevice, tag=MbusTag)
