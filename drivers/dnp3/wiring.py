"""The connection settings of a DNP3 link in either role: outgoing, incoming or a serial port."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, Final, Literal

from pydantic import Field, PlainValidator, ValidationInfo, WithJsonSchema

from drivers.dnp3.wire.terms import ADDRESS_MAX
from gateway.config.keys import certificate_keys, lines
from gateway.config.keys.networks import AllowField
from gateway.config.keys.reconnect import Reconnect
from gateway.config.keys.station_zone import ZoneField
from gateway.config.model import Model, defaults
from gateway.config.values import Duration, HostPort, host_port, peer_address
from gateway.core.errors import Problem

PORT: Final = 20000  # IANA dnp
PORT_TLS: Final = 19999  # IANA dnp-sec
StationAddress = Annotated[int, Field(ge=0, le=ADDRESS_MAX)]
"""A station's link layer address."""

_NETWORK: Final = frozenset({"tcp", "tls", "udp"})
_STREAM: Final = frozenset({"tcp", "tls"})
_SERIAL: Final = frozenset({"serial"})
_KEYS: Final = {
    **dict.fromkeys(("host", "listen", "allow"), _NETWORK),
    **dict.fromkeys(lines.SERIAL_KEYS, _SERIAL),
    **certificate_keys.TLS_KEYS,
}
"""The transports to which each key applies. Keys that are not listed apply to all."""


def _address(value: object, info: ValidationInfo) -> HostPort | None:
    if value is None or isinstance(value, HostPort):
        return value
    default = PORT_TLS if info.data.get("transport") == "tls" else PORT
    return peer_address(value, default) if info.field_name == "host" else host_port(value, default)


AddressField = Annotated[HostPort | None, PlainValidator(_address), WithJsonSchema({"type": "string"})]


class Wiring(Model):
    """The connection keys of a link.

    A subclass must call `wiring_problems` and define `driver` and `role`.
    """

    transport: Literal["tcp", "tls", "udp", "serial"] = Field(
        "tcp", description="tcp, tls (IEC 62351-3), udp, or serial for a serial port."
    )
    host: AddressField = Field(
        None,
        description="Address and port of the remote station, if the gateway connects to it. The default "
        f"port is {PORT}, or {PORT_TLS} with tls. Put IPv6 addresses in brackets.",
    )
    listen: AddressField = Field(
        None,
        description="Address and port to listen on, if the remote station connects to the gateway; `0.0.0.0` "
        "for all interfaces. With udp and host: the gateway's local address.",
    )
    allow: AllowField = Field(
        default_factory=list,
        description="With listen: addresses or networks that may connect, or `any`. An outstation requires "
        "it if other machines can write without a certificate or a key.",
    )
    port: Annotated[lines.SerialPort, lines.required_with(_SERIAL, lines.PORT_EXPECTED)] = None
    serial: Annotated[lines.SerialSettings | None, lines.required_with(_SERIAL, lines.LINE_EXPECTED)] = Field(
        None, validate_default=True, description="Baud rate, data bits, parity, stop bits: `9600-8N1`."
    )
    rs485: lines.Rs485Control = None
    ca: certificate_keys.CaFile = None
    cert: certificate_keys.CertFile = None
    key_file: certificate_keys.KeyFile = None
    server_name: certificate_keys.ServerName = None
    reconnect: Reconnect = Field(
        default_factory=defaults(Reconnect), description="Delays between connection attempts."
    )
    confirmed_data: bool = Field(
        False,
        description="Send link frames with link layer confirmation and retries. Use only for old devices on "
        "noisy lines.",
    )
    keep_alive_ns: Annotated[int, Duration("0s", "1d")] = Field(
        "1m",
        validate_default=True,
        alias="keep_alive",
        description="Idle time after which the link layer requests the remote station's status; 0s: never.",
    )
    time_zone: ZoneField = Field(
        "UTC",
        description="Time zone of the remote station's clock, for events and time synchronisation: UTC, "
        "local (this machine's), a name such as Europe/Berlin, or an offset such as +01:00.",
    )

    @property
    def is_listening(self) -> bool:
        """Whether the remote station connects to the gateway."""
        return self.listen is not None and self.host is None

    def wire(self) -> str | None:
        """Return an identifier of the port or address that the link uses.

        See `gateway.config.models.Link`.
        """
        if self.port is not None:
            return lines.canonical_port(self.port)
        if self.host is not None:
            return f"{'udp' if self.transport == 'udp' else 'tcp'} {self.host}"
        over = "udp" if self.transport == "udp" else "tcp"
        return f"listen {over} {self.listen}" if self.listen is not None and self.listen.port else None

    def wire_key(self) -> str:
        """Return the configuration key that determines `wire`."""
        return "port" if self.port is not None else "host" if self.host is not None else "listen"

    def peer(self) -> str:
        """Return a description of the remote end, for display."""
        if self.port is not None:
            return f"{self.port} {self.serial}"
        return str(self.host) if self.host is not None else f"any client of {self.listen}"

    def files(self) -> tuple[str, ...]:
        """Return the certificate and key files that the link uses."""
        return certificate_keys.certificate_files(self)

    def wiring_problems(self) -> Iterable[Problem]:
        """Yield the configuration errors that involve several keys."""
        yield from lines.inapplicable_keys(self, self.transport, _KEYS)
        if self.transport in _NETWORK:
            yield from self._end_problems()
        yield from certificate_keys.pair_problems(self)
        yield from lines.rs485_problems(self.rs485)
        if self.rs485 is not None and self.rs485.receive_during_send:
            found, expected = "receive_during_send", "none: the gateway must not receive its own frames"
            yield Problem(("rs485", "receive_during_send"), found, expected)
        yield from self.reconnect.problems()

    def _end_problems(self) -> Iterable[Problem]:
        if self.host is None and self.listen is None:
            expected = "host: to connect to the remote station, or listen: to accept its connection"
            yield Problem((), "neither 'host' nor 'listen'", expected)
        if self.host is not None and self.listen is not None and self.transport in _STREAM:
            yield Problem(
                ("listen",),
                "both host and listen",
                "only one of them: the gateway either connects or listens",
            )
        if self.allow and not self.is_listening:
            yield Problem(
                ("allow",),
                "allow on a link that does not accept connections",
                "listen: without host, or no allow",
            )
        if self.transport == "tls" and self.is_listening:
            yield from certificate_keys.server_problems(self)
