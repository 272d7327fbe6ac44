"""Configuration models of a Modbus server: who may connect, and how points map to registers."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, Any, Final, Literal

import msgspec
from pydantic import AfterValidator, BeforeValidator, Field, WithJsonSchema

from drivers.modbus.address import Address
from drivers.modbus.coding import At, Coding
from drivers.modbus.encode import encode
from drivers.modbus.link import LINES, NETWORK, SERIAL, TransportName
from drivers.modbus.wire.pdu import Table
from gateway.config.certificate_keys import certificate_files, server_problems
from gateway.config.lines import LINE_EXPECTED, PORT_EXPECTED, Line, Port, Rs485Mode, wire_of
from gateway.config.models import Exposed, Exposure, ServerLink
from gateway.config.networks import NetworkField
from gateway.config.scalars import one_of, shown
from gateway.config.values import Duration, FileRef, Host, HostPort, fault
from gateway.core.errors import Problem
from gateway.core.point import ValueType

CONNECTIONS_MAX: Final = 1024
_KEYS: Final = {
    "listen": NETWORK,
    "allow": NETWORK,
    "connections": NETWORK,
    "connections_per_peer": NETWORK,
    "idle_ns": NETWORK,
    "full": NETWORK - {"udp"},  # UDP peers never disconnect, so an idle one is always dropped
    "port": SERIAL,
    "serial": SERIAL,
    "rs485": SERIAL,
    "echo": SERIAL,
    "ca": frozenset({"tls"}),
    "cert": frozenset({"tls"}),
    "key_file": frozenset({"tls"}),
    "roles": frozenset({"tls"}),
    "unknown_unit": NETWORK - LINES,
}


class ModbusServerLink(ServerLink):
    """A Modbus server. Clients read gateway points as registers and can write those marked as writable."""

    driver: Literal["modbus"] = Field(description="The protocol of the link.")
    transport: TransportName = Field("tcp", description="As for a client.")
    listen: Annotated[HostPort, Host(port_low=0)] | None = Field(
        None, description="Address and port to listen on: `0.0.0.0:502` for all. Not with rtu and ascii."
    )
    allow: list[NetworkField] = Field(
        default_factory=list, description="Who may connect: addresses or networks. Default: anybody."
    )
    connections: int = Field(64, ge=1, le=CONNECTIONS_MAX, description="Most connections at once.")
    connections_per_peer: int | None = Field(
        None, ge=1, description="Most connections from one address. Default: all, until others need room."
    )
    full: Literal["refuse", "drop_idle"] = Field(
        "refuse",
        description="What happens when all connections have sent valid requests: refuse a new one, or close "
        "an idle one for it. With udp always the latter.",
    )
    idle_ns: Annotated[int, Duration("0s", "1d")] = Field(
        "0s",
        validate_default=True,
        alias="idle",
        description="Close connections that are silent for this time; 0s: never.",
    )
    unknown_unit: Literal["exception", "silence"] = Field(
        "exception", description="Answer to requests for other units: exception 11, or none."
    )
    port: Port | None = Field(None, description="Serial port. Only with rtu and ascii.")
    serial: Line | None = Field(None, description="`19200-8E1`. Only with rtu and ascii.")
    rs485: Rs485Mode | None = Field(None, description="Direction control. Only with rtu and ascii.")
    echo: bool = Field(False, description="Whether the line echoes the sent bytes. Only with rtu and ascii.")
    ca: Annotated[str, FileRef()] | None = Field(
        None,
        description="CA certificates that verify the clients (PEM). Only with tls, like the next three.",
    )
    cert: Annotated[str, FileRef()] | None = Field(None, description="The gateway's certificate (PEM).")
    key_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="Private key of this certificate (PEM)."
    )
    roles: dict[str, Literal["read", "write"]] = Field(
        default_factory=dict,
        description="Rights of the role in a client's certificate: `{operator: write, viewer: read}`. "
        "Other roles get exception 1. Default: everybody may read and write.",
    )

    def wire(self) -> str | None:
        if self.port is not None:
            return wire_of(self.port)
        if self.listen is None or not self.listen.port:
            return None
        return f"listen {'udp' if self.transport == 'udp' else 'tcp'} {self.listen}"

    def wire_key(self) -> str:
        return "listen" if self.port is None else "port"

    def peer(self) -> str:
        return str(self.listen) if self.port is None else f"{self.port} {self.serial}"

    def open_to_anybody(self) -> HostPort | None:
        return None if self.transport == "tls" or self.allow else self.listen

    def files(self) -> tuple[str, ...]:
        return certificate_files(self)

    def problems(self) -> Iterable[Problem]:
        for key, transports in _KEYS.items():
            name = "idle" if key == "idle_ns" else key
            if key in self.model_fields_set and self.transport not in transports:
                expected = f"no {name}: it belongs to {one_of(sorted(transports))}"
                yield Problem((name,), f"{name} with transport: {self.transport}", expected)
        if self.transport in SERIAL:
            if self.port is None:
                yield Problem((), "no 'port'", f"port: {PORT_EXPECTED}")
            if self.serial is None:
                yield Problem((), "no 'serial'", f"serial: {LINE_EXPECTED}")
        elif self.listen is None:
            yield Problem((), "no 'listen'", "listen: 0.0.0.0:502, or another address and port")
        if self.transport == "tls":
            yield from server_problems(self)


class ModbusExposure(Exposure):
    """The gateway points that are exposed on one unit of a server."""

    unit: int = Field(ge=0, le=255, description="Unit identifier under which the points are read.")
    gaps: Literal["refuse", "zero"] = Field(
        "refuse",
        description="Answer for addresses between points: refuse (exception 2), or zero, for clients that "
        "read whole blocks.",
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
    raise fault(shown(value), "exception, hold, or {value: a number that stands for no value}")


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

    bad: Bad = Field(
        "exception",
        description="What clients read instead of a bad value: exception (4, or 11 if the device is "
        "gone), {value: …}, or hold (the last good value; only with quality).",
    )
    quality: Annotated[At, AfterValidator(_register)] | None = Field(
        None,
        description="Register with the quality: 0 good, 1 uncertain, 2 bad. It must be in the same table.",
    )

    @property
    def is_written(self) -> bool:
        return self.write

    @property
    def is_switch(self) -> bool:
        return self.at.table.has_bits or self.value_type() is ValueType.BOOL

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
            yield Problem(("scale",), "a power from a register", "a factor, two points or a table")
        if self.write and not self.at.table.is_writable:
            kind = "an input register" if self.at.table is Table.INPUT_REGISTERS else "a discrete input"
            yield Problem(("write",), f"write for {kind}", "a coil or holding register, or no write")
        if self.bad == "hold" and self.quality is None:
            yield Problem(("bad",), "hold without quality", "quality: a register beside it, which tells")
        if isinstance(self.bad, dict) and not self.data_type.is_number:
            yield Problem(("bad",), f"a value for a {self.type_name}", "exception, as only numbers have one")
        elif isinstance(self.bad, dict):
            yield from self._sentinel_problems()
        if self.quality is not None and self.quality.table is not self.at.table:
            description = f"{self.quality} for a value at {self.at}"
            yield Problem(("quality",), description, "a register of the same table")

    def _sentinel_problems(self) -> Iterable[Problem]:
        try:
            self.sentinel()
        except ValueError as error:
            expected = str(error).partition("expected ")[2] or f"what a {self.type_name} holds"
            yield Problem(("bad", "value"), shown(self.bad["value"]), expected)
