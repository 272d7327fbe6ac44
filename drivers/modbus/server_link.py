"""Configuration models of a Modbus server: who may connect, and how points map to registers."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Annotated, Any, ClassVar, Final, Literal

import msgspec
from pydantic import AfterValidator, BeforeValidator, Field, WithJsonSchema

from drivers.modbus import forms
from drivers.modbus.address import Address
from drivers.modbus.coding import At, Coding
from drivers.modbus.encode import encode
from drivers.modbus.field import SHAPES, DataType
from drivers.modbus.link import NETWORK, SERIAL, SERIAL_FRAMING, TransportName
from drivers.modbus.wire.pdu import Table
from gateway.config.form_hints import FormHints
from gateway.config.keys.certificate_keys import certificate_files, server_problems
from gateway.config.keys.lines import (
    LINE_EXPECTED,
    PORT_EXPECTED,
    Port,
    Rs485Mode,
    SerialSettings,
    canonical_port,
    inapplicable_keys,
)
from gateway.config.keys.networks import AllowField
from gateway.config.models import Exposed, Exposure, ServerLink
from gateway.config.parsing.scalars import format_value
from gateway.config.parsing.table_dialect import Cells, Dialect, OctetOrder
from gateway.config.values import Duration, FileRef, Host, HostPort, fault
from gateway.core.changes.served_table import Span
from gateway.core.errors import Problem, split_found_expected
from gateway.core.point import ValueType
from gateway.core.values.conversion import WireForm
from gateway.core.values.point_kind import PointKind

CONNECTIONS_MAX: Final = 1024
_KEYS: Final = {
    "listen": NETWORK,
    "allow": NETWORK,
    "connections": NETWORK,
    "connections_per_peer": NETWORK,
    "idle": NETWORK,
    "full": NETWORK - {"udp"},  # UDP peers never disconnect, so an idle one is always dropped
    "port": SERIAL,
    "serial": SERIAL,
    "rs485": SERIAL,
    "echo": SERIAL,
    "ca": frozenset({"tls"}),
    "cert": frozenset({"tls"}),
    "key_file": frozenset({"tls"}),
    "roles": frozenset({"tls"}),
    "unknown_unit": NETWORK - SERIAL_FRAMING,
}


class ModbusServerLink(ServerLink):
    """A Modbus server. Clients read gateway points as registers and can write those marked as writable."""

    form_hints: ClassVar[FormHints] = forms.server_hints(_KEYS)

    driver: Literal["modbus"] = Field(description="The protocol of the link.")
    transport: TransportName = Field(
        "tcp", description="The transport; the same choices as for a client link."
    )
    listen: Annotated[HostPort, Host(port_low=0)] | None = Field(
        None,
        description="Address and port to listen on; `0.0.0.0:502` for all interfaces. Not with rtu "
        "and ascii.",
    )
    allow: AllowField = Field(
        default_factory=list,
        description="Addresses or networks that may connect, or `any`. Required if other machines can write "
        "without a certificate.",
    )
    connections: int = Field(
        64, ge=1, le=CONNECTIONS_MAX, description="Maximum number of simultaneous connections."
    )
    connections_per_peer: int | None = Field(
        None,
        ge=1,
        description="Maximum number of connections from one address. Default: no limit until other clients "
        "need a connection.",
    )
    full: Literal["share", "refuse", "drop_idle"] = Field(
        "share",
        description="What happens at the connection limit if all connections have sent valid requests. "
        "share: close an unused one of an address that has several; no address can lock out the others. "
        "refuse: refuse the new connection. drop_idle: close the longest idle one, even between two polls. "
        "With udp, an idle one is always dropped.",
    )
    idle_ns: Annotated[int, Duration("0s", "1d")] = Field(
        "0s",
        validate_default=True,
        alias="idle",
        description="Idle timeout after which a connection is closed; 0s: never.",
    )
    unknown_unit: Literal["exception", "silence"] = Field(
        "exception", description="Response to requests for unknown units: exception 11, or no response."
    )
    port: Port | None = Field(None, description="Serial port. Only with rtu and ascii.")
    serial: SerialSettings | None = Field(
        None, description="Serial settings, such as `19200-8E1`. Only with rtu and ascii."
    )
    rs485: Rs485Mode | None = Field(None, description="RS-485 direction control. Only with rtu and ascii.")
    echo: bool = Field(False, description="Whether the line echoes the sent bytes. Only with rtu and ascii.")
    ca: Annotated[str, FileRef()] | None = Field(
        None,
        description="CA certificates that verify the clients (PEM). Requires tls, as do the next three keys.",
    )
    cert: Annotated[str, FileRef()] | None = Field(None, description="The gateway's certificate (PEM).")
    key_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="Private key of this certificate (PEM)."
    )
    roles: dict[str, Literal["read", "write"]] = Field(
        default_factory=dict,
        description="Permissions of each role in client certificates: `{operator: write, viewer: read}`. "
        "Other roles get exception 1. Default: all clients may read and write.",
    )

    def spans_of(self, exposure: Exposure, exposed: Exposed) -> tuple[Span, ...]:
        assert isinstance(exposure, ModbusExposure)
        assert isinstance(exposed, ModbusExposed)
        space = f"unit {exposure.unit} {str(exposed.at).partition(':')[0]}:"
        bits = (exposed.is_part and exposed.field().mask) or -1
        value = Span(space, exposed.at.offset, exposed.count, bits)
        return (value,) if exposed.quality is None else (value, Span(space, exposed.quality.offset))

    def wire(self) -> str | None:
        if self.port is not None:
            return canonical_port(self.port)
        if self.listen is None or not self.listen.port:
            return None
        return f"listen {'udp' if self.transport == 'udp' else 'tcp'} {self.listen}"

    def wire_key(self) -> str:
        return "listen" if self.port is None else "port"

    def peer(self) -> str:
        return str(self.listen) if self.port is None else f"{self.port} {self.serial}"

    def unauthenticated_address(self) -> HostPort | None:
        return None if self.transport == "tls" or self.allow else self.listen

    def files(self) -> tuple[str, ...]:
        return certificate_files(self)

    def problems(self) -> Iterable[Problem]:
        yield from inapplicable_keys(self, self.transport, _KEYS)
        if self.transport in SERIAL:
            if self.port is None:
                yield Problem((), "no 'port'", f"port: {PORT_EXPECTED}")
            if self.serial is None:
                yield Problem((), "no 'serial'", f"serial: {LINE_EXPECTED}")
        elif self.listen is None:
            yield Problem((), "no 'listen'", "listen: 0.0.0.0:502, or another address and port")
        if self.transport == "tls":
            yield from server_problems(self)


class _ModbusDialect(Dialect):
    """Reads the cells that `ModbusExposure.signal` writes: `hr:9 bit 3` and `float32 CDAB`."""

    titles: ClassVar[Mapping[str, str]] = dict.fromkeys(("unit_id", "slave_id", "slave_address"), "unit")
    template = ("unit", "address", "type", "scale", "expr", "write")
    implied_keys = frozenset({"bit", "order"})

    def read(self, cells: Cells, octets: OctetOrder) -> Cells:  # noqa: ARG002 - an address is one number
        result = dict(cells)
        if "at" in cells:
            result["at"], _, bit = " ".join(cells["at"].lower().split()).partition(" bit ")
            result["bit"] = bit or cells.get("bit", "")
        if len(words := cells.get("type", "").split()) == 2:
            result["type"], result["order"] = words
        return result


class ModbusExposure(Exposure):
    """The gateway points that are exposed on one unit of a server."""

    form_hints: ClassVar[FormHints] = FormHints(
        labels={"unit": "Unit ID", "gaps": "Unused addresses"},
        initial={"unit": 1},
        common=("unit", "gaps"),
        help={"gaps": ""},
        choices={"gaps": {"refuse": "respond with exception 2", "zero": "read as zero"}},
    )
    table_dialect: ClassVar[Dialect] = _ModbusDialect()

    unit: int = Field(ge=0, le=255, description="Unit identifier under which the tags are exposed.")
    gaps: Literal["refuse", "zero"] = Field(
        "refuse",
        description="Response for unused addresses between tags: refuse (exception 2), or zero, for "
        "clients that read whole blocks.",
    )

    def signal(self, exposed: Exposed) -> dict[str, str]:
        assert isinstance(exposed, ModbusExposed)
        address = str(exposed.at) if exposed.bit is None else f"{exposed.at} bit {exposed.bit}"
        order = "" if exposed.order == "ABCD" else f" {exposed.order}"
        return {"unit": str(self.unit), "address": address, "type": f"{exposed.type_name}{order}"}

    def problems(self) -> Iterable[Problem]:
        yield from ()


def _bad(value: object) -> object:
    if value in ("exception", "hold") or (
        isinstance(value, dict) and set(value) == {"value"} and isinstance(value["value"], int | float)
    ):
        return value
    raise fault(format_value(value), 'exception, hold, or {value: a number that means "no value"}')


Bad = Annotated[
    Any,
    BeforeValidator(_bad),
    WithJsonSchema(
        {
            "anyOf": [
                {"enum": ["exception", "hold"]},
                {
                    "type": "object",
                    "properties": {"value": {"type": "number"}},
                    "required": ["value"],
                    "additionalProperties": False,
                },
            ]
        }
    ),
]


def _register(address: Address) -> Address:
    if address.table.has_bits:
        raise fault(str(address), "a register (hr:, ir:)")
    return address


class ModbusExposed(Coding, Exposed):
    """One point exposed as registers or coils of a server."""

    form_hints: ClassVar[FormHints] = forms.EXPOSED
    supports_command_only: ClassVar[bool] = True

    bad: Bad = Field(
        "exception",
        description="What clients read instead of a bad value: exception (4, or 11 if the device is "
        "unreachable), {value: …}, or hold (the last good value; requires quality).",
    )
    quality: Annotated[At, AfterValidator(_register)] | None = Field(
        None,
        description="Register that holds the quality: 0 good, 1 uncertain, 2 bad. It must be in the "
        "same table.",
    )

    @property
    def is_written(self) -> bool:
        return self.write

    @property
    def is_switch(self) -> bool:
        return self.at.table.has_bits or self.value_type() is ValueType.BOOL

    def wire_form(self, value_type: ValueType) -> WireForm | None:  # noqa: ARG002 - the keys alone decide
        served_type = self.value_type()
        if served_type is ValueType.STRING:
            return None
        if served_type is ValueType.BOOL:
            return WireForm(kind=PointKind.SWITCH, type=ValueType.BOOL)
        return WireForm(
            kind=PointKind.MEASUREMENT,
            type=ValueType.FLOAT if self.data_type.is_float else ValueType.INT,
            curve=None if isinstance(self.scale, Address) else self.scale,
            is_single=self.data_type is DataType.FLOAT32,
            has_codes=True,
        )

    @property
    def integers(self) -> range | None:
        if not self.data_type.is_number or self.data_type.is_float:
            return None
        if self.bits is not None:
            return range(2 << self.bits[1] - self.bits[0])
        return range(SHAPES[self.data_type].low, SHAPES[self.data_type].high + 1)

    def sentinel(self) -> bytes | None:
        """Return the raw registers for `bad: {value: …}`, or None if it is not set.

        Raises ValueError with a user-facing message if the value does not fit the type.
        """
        if not isinstance(self.bad, dict):
            return None
        number = self.bad["value"]
        raw_field = msgspec.structs.replace(self.field(), scale=None, invalid=(), low=None, high=None)
        if not raw_field.type.is_float:  # 0x8000 stands for -32768 where the type is signed
            number = msgspec.structs.replace(raw_field, invalid=(number,)).sentinels()[0]
        return encode(raw_field, number)

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if isinstance(self.scale, Address):
            yield Problem(
                ("scale",), "a power of ten read from a register", "a factor, two points or a table"
            )
        if self.write and not self.at.table.is_writable:
            kind = "an input register" if self.at.table is Table.INPUT_REGISTERS else "a discrete input"
            yield Problem(("write",), f"write for {kind}", "a coil or holding register, or no write")
        if self.command_only and self.is_part:
            expected = "a coil or whole registers: every write of the register would send this command"
            yield Problem(("command_only",), f"command_only for {self.part_text}", expected)
        if self.command_only and self.quality is not None:
            yield Problem(("quality",), "quality with command_only", "no quality: the tag shows no value")
        if self.bad == "hold" and self.quality is None:
            yield Problem(
                ("bad",), "hold without quality", "quality: a register that shows when the value is held"
            )
        if isinstance(self.bad, dict) and not self.data_type.is_number:
            yield Problem(
                ("bad",),
                f"a value with type {self.type_name}",
                "exception: only numbers can have a substitute value",
            )
        elif isinstance(self.bad, dict):
            yield from self._sentinel_problems()
        if self.quality is not None and self.quality.table is not self.at.table:
            description = f"{self.quality} for a value at {self.at}"
            yield Problem(("quality",), description, "a register of the same table")

    def _sentinel_problems(self) -> Iterable[Problem]:
        try:
            self.sentinel()
        except ValueError as error:
            expected = split_found_expected(error)[1] or f"a value that fits {self.type_name}"
            yield Problem(("bad", "value"), format_value(self.bad["value"]), expected)
