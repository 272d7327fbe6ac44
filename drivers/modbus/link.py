"""The configuration model of a Modbus client link: transport and request settings."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, ClassVar, Final, Literal

from pydantic import Field, PlainValidator, ValidationInfo, WithJsonSchema

from drivers.modbus import forms
from drivers.modbus.wire.client import IN_FLIGHT_MAX
from gateway.config.form_hints import FormHints
from gateway.config.keys import certificate_keys, lines
from gateway.config.keys.reconnect import Reconnect
from gateway.config.model import defaults
from gateway.config.models import Device, Link
from gateway.config.parsing.scalars import format_value
from gateway.config.values import Duration, HostPort, duration_text, fault, peer_address
from gateway.core.errors import Problem
from gateway.core.pair.duty import Output

PORT: Final = 502  # MODBUS Messaging on TCP/IP Implementation Guide V1.0b §4.3.1
PORT_TLS: Final = 802  # MODBUS/TCP Security Protocol Specification; IANA mbap-s
TransportName = Literal["tcp", "tls", "udp", "rtu", "ascii", "rtu_over_tcp", "ascii_over_tcp"]

SERIAL: Final = frozenset({"rtu", "ascii"})
# no transaction identifiers, so one request at a time
SERIAL_FRAMING: Final = SERIAL | {"rtu_over_tcp", "ascii_over_tcp"}
NETWORK: Final = frozenset({"tcp", "tls", "udp", "rtu_over_tcp", "ascii_over_tcp"})
KEYS: Final = {
    "host": NETWORK,
    **dict.fromkeys(lines.SERIAL_KEYS, SERIAL),
    "echo": SERIAL_FRAMING,
    "turnaround": SERIAL_FRAMING,
    "max_in_flight": NETWORK - SERIAL_FRAMING,
    "ignore_transaction_id": NETWORK - SERIAL_FRAMING,
    "socket": NETWORK,
    **certificate_keys.TLS_KEYS,
}
"""The transports to which each configuration key applies. Unlisted keys apply to all transports."""
AUTO: Final = 0
"""The internal value of `max_in_flight: auto`."""


def _max_in_flight(value: object) -> int:
    if value == "auto":
        return AUTO
    if type(value) is int and 1 <= value <= IN_FLIGHT_MAX:
        return value
    raise fault(format_value(value), f"a number from 1 to {IN_FLIGHT_MAX}, or auto")


MaxInFlight = Annotated[
    int,
    PlainValidator(_max_in_flight),
    WithJsonSchema(
        {"anyOf": [{"type": "integer", "minimum": 1, "maximum": IN_FLIGHT_MAX}, {"const": "auto"}]}
    ),
]


def _host(value: object, info: ValidationInfo) -> HostPort | None:
    transport = info.data.get("transport")
    default = PORT_TLS if transport == "tls" else PORT
    if value is None and transport in NETWORK:
        raise fault("no 'host'", f"host: the server's address and port; the default port is {default}")
    return None if value is None else peer_address(value, default)


class ModbusLink(Link):
    """A connection to a server, to a gateway with several units behind it, or to a serial line."""

    form_hints: ClassVar[FormHints] = forms.link_hints(KEYS)

    driver: Literal["modbus"] = Field(description="The protocol of the link.")
    role: Literal["client"] = Field(
        "client", description="client: the gateway reads devices. `role: server` takes different keys."
    )
    transport: TransportName = Field(
        "tcp",
        description="tcp, tls (Modbus/TCP Security) or udp; rtu or ascii on a serial port; rtu_over_tcp "
        "or ascii_over_tcp to a serial device server.",
    )
    host: Annotated[HostPort | None, PlainValidator(_host), WithJsonSchema({"type": "string"})] = Field(
        None,
        validate_default=True,
        description=f"Address and port of the server. The default port is {PORT}, or {PORT_TLS} with tls. "
        "Put an IPv6 address in brackets. Not with rtu and ascii.",
    )
    port: Annotated[lines.SerialPort, lines.required_with(SERIAL, lines.PORT_EXPECTED)] = None
    serial: Annotated[lines.SerialSettings | None, lines.required_with(SERIAL, lines.LINE_EXPECTED)] = Field(
        None, validate_default=True, description="Baud rate, data bits, parity, stop bits: `19200-8E1`."
    )
    rs485: lines.Rs485Control = None
    socket: int = Field(
        1,
        ge=1,
        le=16,
        description="Set to 2 or more to open an additional connection to the host of another link, if the "
        "device accepts several. Each link has its own devices.",
    )
    echo: bool = Field(
        False,
        description="Whether the line echoes the sent bytes, which are then removed. Not with tcp, tls "
        "and udp.",
    )
    turnaround_ns: Annotated[int, Duration("0s", "10s")] = Field(
        "100ms",
        validate_default=True,
        alias="turnaround",
        description="Delay after a broadcast, to let the devices execute it. Not with tcp, tls and udp.",
    )
    ca: certificate_keys.CaFile = None
    cert: certificate_keys.CertFile = Field(
        None, description="File with the gateway's certificate (PEM), which contains its role."
    )
    key_file: certificate_keys.KeyFile = None
    server_name: certificate_keys.ServerName = None
    timeout_ns: Annotated[int, Duration("10ms", "60s")] = Field(
        "1s", validate_default=True, alias="timeout", description="Response timeout."
    )
    min_timeout_ns: Annotated[int, Duration("5ms", "60s")] | None = Field(
        None,
        alias="min_timeout",
        description="Minimum response timeout. If set, the timeout adapts to each device, between this value "
        "and timeout. Default: timeout is always used.",
    )
    attempts: int = Field(
        3, ge=1, le=10, description="Number of attempts for a read before its values become bad."
    )
    max_in_flight: MaxInFlight = Field(
        1,
        description="Maximum number of requests in flight, up to 16. Only with tcp, tls and udp. auto: the "
        "gateway determines the best number, if the link has only one unit.",
    )
    ignore_transaction_id: bool = Field(
        False,
        description="Accept responses with any transaction identifier, for devices that always send the same "
        "one. Only with tcp, tls and udp, and with one request at a time.",
    )
    gap_ns: Annotated[int, Duration("0s", "10s")] = Field(
        "0s",
        validate_default=True,
        alias="gap",
        description="Delay between a response and the next request. On a serial line it is at least 3.5 "
        "characters.",
    )
    pause_after_connect_ns: Annotated[int, Duration("0s", "5m")] = Field(
        "0s",
        validate_default=True,
        alias="pause_after_connect",
        description="Delay between connecting and the first request, for devices that do not respond "
        "immediately.",
    )
    max_hole: int = Field(
        8,
        ge=0,
        le=124,
        description="Maximum gap of unused registers or bits that a request may span between two values; 0: "
        "no gaps.",
    )
    max_registers: int = Field(125, ge=1, le=125, description="Maximum registers per read.")
    max_bits: int = Field(2000, ge=1, le=2000, description="Maximum coils or discrete inputs per read.")
    reconnect: Reconnect = Field(
        default_factory=defaults(Reconnect), description="Delays between connection attempts."
    )

    def wire(self) -> str | None:
        if self.port is not None:
            return lines.canonical_port(self.port)
        if self.host is None:
            return None
        further = f" socket {self.socket}" if self.socket > 1 else ""
        return f"{'udp' if self.transport == 'udp' else 'tcp'} {self.host}{further}"

    def wire_key(self) -> str:
        return "host" if self.port is None else "port"

    def peer(self) -> str:
        return str(self.host) if self.port is None else f"{self.port} {self.serial}"

    def field_address(self) -> str:
        return super().field_address().removesuffix(f" socket {self.socket}")

    def files(self) -> tuple[str, ...]:
        return certificate_keys.certificate_files(self)

    def problems(self) -> Iterable[Problem]:
        yield from self._inapplicable_keys()
        yield from self._line_problems()
        yield from certificate_keys.pair_problems(self)
        if self.ignore_transaction_id and self.max_in_flight != 1:
            description = f"max_in_flight {self.max_in_flight or 'auto'} with ignore_transaction_id"
            yield Problem(
                ("max_in_flight",),
                description,
                "1: without transaction identifiers, responses cannot be matched to requests",
            )
        if self.min_timeout_ns is not None and self.min_timeout_ns > self.timeout_ns:
            description = f"min_timeout {duration_text(self.min_timeout_ns)} greater than timeout"
            yield Problem(("min_timeout",), description, f"at most {duration_text(self.timeout_ns)}")
        yield from self.reconnect.problems()

    def _inapplicable_keys(self) -> Iterable[Problem]:
        for problem in lines.inapplicable_keys(self, self.transport, KEYS):
            if problem.path != ("max_in_flight",):
                yield problem
            elif self.max_in_flight != 1:
                expected = "1: these frames have no transaction identifier to match responses to requests"
                yield Problem(problem.path, problem.found, expected)

    def _line_problems(self) -> Iterable[Problem]:
        if self.serial is not None and self.transport in SERIAL:
            if self.transport == "rtu" and self.serial.data_bits != 8:
                description = f"{self.serial.data_bits} data bits with transport: rtu"
                yield Problem(("serial",), description, "8 data bits, or transport: ascii")
            elif self.serial.data_bits not in {7, 8}:
                yield Problem(("serial",), f"{self.serial.data_bits} data bits", "7 or 8 data bits")
        yield from lines.rs485_problems(self.rs485)
        if self.rs485 is not None and self.rs485.receive_during_send and not self.echo:
            description = "receive_during_send without echo"
            yield Problem(("rs485", "receive_during_send"), description, "echo: true together with rs485")

    def is_shareable(self) -> bool:
        return self.transport in {"tcp", "tls", "udp"}  # the others have no transaction identifier

    def exclusive_output(self, _devices: Iterable[Device]) -> Output:
        return Output.SESSION if self.is_shareable() else Output.BUS
