"""Configuration model of an IEC 60870-5-104 link: the station's address and the parameters that both ends
must agree on.

`ProtocolParameters` holds the settings that client and server share.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Annotated, ClassVar, Final, Literal

import msgspec
from pydantic import Field, PlainValidator, ValidationInfo, WithJsonSchema

from drivers.iec104.config import Iec104Device
from drivers.iec104.wire.asdu import Codec, Sizes
from drivers.iec104.wire.settings import WINDOW_MAX, Acknowledgement, Settings
from drivers.iec104.wire.terms import ASDU_SIZE_MAX, SERIAL_ASDU_SIZE_MAX
from gateway.config.form_hints import SECURITY, SERIAL_CHOICES, TIMING, FormHints
from gateway.config.keys import certificate_keys, lines
from gateway.config.keys.reconnect import Reconnect
from gateway.config.keys.station_zone import ZoneField
from gateway.config.model import Model, defaults
from gateway.config.models import Device, Link
from gateway.config.tag import Tag
from gateway.config.values import Duration, HostPort, duration_text, peer_address
from gateway.core.errors import Problem
from gateway.core.pair.duty import Output

PORT: Final = 2404  # IANA iec-104
PORT_TLS: Final = 19998  # as used by lib60870 and in the manuals of several devices
HOSTS_MAX: Final = 8  # maximum connections in one redundancy group
_NETWORK: Final = ("tcp", "tls")
_SERIAL: Final = ("serial",)
_KEYS: Final = {  # the transports to which a key applies
    "host": _NETWORK,
    **dict.fromkeys(lines.SERIAL_KEYS, _SERIAL),
    **certificate_keys.TLS_KEYS,
}
_KEYS_OF: Final = {  # the keys that apply to only one protocol
    "iec104": ("standby", "k", "w", "t1", "t2", "t3"),
    "iec101": ("balanced", "link_address_size", "timeout", "retries", "poll"),
}


def _host(value: object, info: ValidationInfo) -> HostPort:
    return peer_address(value, PORT_TLS if info.data.get("transport") == "tls" else PORT)


HostField = Annotated[HostPort, PlainValidator(_host), WithJsonSchema({"type": "string"})]


class AsduSizes(Model):
    """Field sizes of an ASDU, in octets. IEC 60870-5-104 specifies 2, 2 and 3."""

    cause: Literal[1, 2] = Field(
        2, description="Size of the cause of transmission in octets; 1 omits the originator address."
    )
    common_address: Literal[1, 2] = Field(2, description="Size of the common address in octets.")
    object_address: Literal[1, 2, 3] = Field(
        3, description="Size of the information object address in octets."
    )
    asdu: int = Field(249, ge=32, le=249, description="Maximum size of an ASDU in octets.")


class ProtocolParameters(Model):
    """Parameters that the controlling and the controlled station must agree on (clause 9 of the standard)."""

    form_hints: ClassVar[FormHints] = FormHints(
        groups={
            "Protocol parameters": ("k", "w", "t0", "t1", "t2", "t3", "time_zone", "sizes"),
            SECURITY: ("transport",),
        },
        labels={
            "k": "Send window (k)",
            "w": "Receive window (w)",
            "t0": "Connect timeout (t0)",
            "t1": "Send timeout (t1)",
            "t2": "Acknowledge within (t2)",
            "t3": "Test interval (t3)",
            "sizes": "Address sizes",
        },
        shown_if={**dict.fromkeys(("ca", "cert", "key_file", "server_name"), ("transport", "tls"))},
    )

    k: int = Field(
        12, ge=1, le=WINDOW_MAX, description="Maximum number of I frames sent without acknowledgement."
    )
    w: int = Field(
        8,
        ge=1,
        le=WINDOW_MAX,
        description="Maximum number of I frames received before an acknowledgement is sent.",
    )
    t0_ns: Annotated[int, Duration("1s", "255s")] = Field(
        "30s", validate_default=True, alias="t0", description="Timeout for establishing a connection."
    )
    t1_ns: Annotated[int, Duration("1s", "255s")] = Field(
        "15s", validate_default=True, alias="t1", description="Timeout for an acknowledgement."
    )
    t2_ns: Annotated[int, Duration("1s", "255s")] = Field(
        "10s",
        validate_default=True,
        alias="t2",
        description="Maximum delay before received frames are acknowledged; must be less than t1.",
    )
    t3_ns: Annotated[int, Duration("1s", "48h")] = Field(
        "20s", validate_default=True, alias="t3", description="Idle time after which a test frame is sent."
    )
    time_zone: ZoneField = Field(
        "UTC",
        description="Time zone of the time tags: UTC, local (this machine's), a name such as Europe/Berlin, "
        "or an offset such as +01:00 for stations that do not observe daylight saving time.",
    )
    sizes: AsduSizes = Field(
        default_factory=defaults(AsduSizes),
        description="Sizes of the address fields, if they differ from the standard.",
    )

    def parameter_problems(self) -> Iterable[Problem]:
        """Yield the problems that involve more than one field."""
        if self.t2_ns >= self.t1_ns:
            actual = f"t2 {duration_text(self.t2_ns)} with t1 {duration_text(self.t1_ns)}"
            yield Problem(("t2",), actual, "t2 less than t1, otherwise the peer times out first")

    def settings(self, acknowledgement: Acknowledgement, *, queue_max: int = 1024) -> Settings:
        """Return the settings for a session."""
        return Settings(
            k=self.k,
            w=self.w,
            t0_s=self.t0_ns / 1e9,
            t1_s=self.t1_ns / 1e9,
            t2_s=self.t2_ns / 1e9,
            t3_s=self.t3_ns / 1e9,
            queue_max=queue_max,
            acknowledgement=acknowledgement,
        )

    def codec(self) -> Codec:
        """Return the ASDU codec for a session."""
        sizes = self.sizes
        return Codec(
            Sizes(
                cause=sizes.cause,
                common_address=sizes.common_address,
                object_address=sizes.object_address,
                asdu=sizes.asdu,
            )
        )


class Iec104Link(ProtocolParameters, Link):
    """A connection to one or several stations. The gateway is the controlling station."""

    form_hints: ClassVar[FormHints] = FormHints(
        title="IEC 104 or 101",
        common=("protocol", "transport", "host", "port", "serial", "balanced"),
        examples={"host": "10.0.0.5:2404"},
        groups={
            "Protocol parameters": ("originator", "acknowledge", "link_address_size"),
            TIMING: ("timeout", "retries", "poll"),
        },
        labels={"protocol": "Standard", "port": "Serial port", "poll": "Poll interval"},
        shown_if={
            "host": ("transport", "tcp", "tls"),
            **dict.fromkeys(lines.SERIAL_KEYS, ("transport", "serial")),
            **dict.fromkeys(_KEYS_OF["iec101"], ("protocol", "iec101")),
            **dict.fromkeys(_KEYS_OF["iec104"], ("protocol", "iec104")),
        },
        choices={"serial": SERIAL_CHOICES},
    )

    driver: Literal["iec104"] = Field(description="The protocol of the link.")
    role: Literal["client"] = Field(
        "client",
        description="client: the gateway is the controlling station. `role: server` takes different keys.",
    )
    protocol: Literal["iec104", "iec101"] = Field(
        "iec104",
        description="iec104, or iec101 for a serial port or a serial device server.",
    )
    transport: Literal["tcp", "tls", "serial"] = Field(
        "tcp", description="tcp, tls (IEC 62351-3), or with iec101 serial for a serial port."
    )
    host: Annotated[HostField | None, lines.required_with(_NETWORK, "the station's address")] = Field(
        None,
        validate_default=True,
        description=f"Address and port of the station or device server. The default port is {PORT}, or "
        f"{PORT_TLS} with tls. Put an IPv6 address in brackets.",
    )
    port: Annotated[lines.SerialPort, lines.required_with(_SERIAL, lines.PORT_EXPECTED)] = None
    serial: Annotated[lines.SerialSettings | None, lines.required_with(_SERIAL, lines.LINE_EXPECTED)] = Field(
        None, validate_default=True, description="Baud rate, data bits, parity, stop bits: `9600-8E1`."
    )
    rs485: lines.Rs485Control = None
    balanced: bool = Field(
        False,
        description="With iec101: the line has one station, which sends without being polled. Default: "
        "unbalanced, so the gateway polls each station.",
    )
    link_address_size: Literal[0, 1, 2] = Field(
        1, description="With iec101: size of the link address in octets; 0 only on a balanced line."
    )
    timeout_ns: Annotated[int, Duration("50ms", "1m")] = Field(
        "1s",
        validate_default=True,
        alias="timeout",
        description="With iec101: timeout for the start of a station's response to a frame.",
    )
    retries: int = Field(
        2, ge=0, le=10, description="With iec101: how often a frame is repeated before its station is down."
    )
    poll_ns: Annotated[int, Duration("10ms", "1m")] = Field(
        "100ms",
        validate_default=True,
        alias="poll",
        description="With iec101: pause before a station that had nothing to send is polled again.",
    )
    standby: list[HostField] = Field(
        default_factory=list,
        max_length=HOSTS_MAX - 1,
        description="Further addresses of the same station (a redundancy group). A connection to each stays "
        "open. One carries the data, and the link fails over to another if it is lost.",
    )
    acknowledge: Literal["committed", "received"] = Field(
        "committed",
        description="When received data is acknowledged. committed: after it is on disk; received: "
        "immediately, so a power failure can lose data.",
    )
    originator: int = Field(
        0, ge=0, le=255, description="Originator address in commands and requests; 0: not used."
    )
    ca: certificate_keys.CaFile = None
    cert: certificate_keys.CertFile = None
    key_file: certificate_keys.KeyFile = None
    server_name: certificate_keys.ServerName = None
    reconnect: Reconnect = Field(
        default_factory=defaults(Reconnect), description="Delays between connection attempts."
    )

    def wire(self) -> str | None:
        return f"tcp {self.host}" if self.port is None else lines.canonical_port(self.port)

    def wire_key(self) -> str:
        return "host" if self.port is None else "port"

    def tcp_peers(self) -> tuple[HostPort, ...]:
        return () if self.host is None else (self.host, *self.standby)

    def peer(self) -> str:
        return ", ".join(map(str, self.tcp_peers())) or f"{self.port} {self.serial}"

    def codec(self) -> Codec:
        """Return the ASDU codec. A serial frame has room for a few more octets than the default."""
        codec = super().codec()
        if self.protocol == "iec104" or codec.sizes.asdu < ASDU_SIZE_MAX:
            return codec
        return Codec(msgspec.structs.replace(codec.sizes, asdu=SERIAL_ASDU_SIZE_MAX - self.link_address_size))

    def link_address_of(self, device: Iec104Device) -> int:
        """Return the address of a station on an IEC 101 line; 0 if frames have none."""
        if not self.link_address_size:
            return 0
        return device.common_address if device.link_address is None else device.link_address

    def files(self) -> tuple[str, ...]:
        return certificate_keys.certificate_files(self)

    def problems(self) -> Iterable[Problem]:
        yield from self.parameter_problems()
        yield from self._line_problems()
        yield from lines.inapplicable_keys(self, self.transport, _KEYS)
        yield from certificate_keys.pair_problems(self)
        seen = {self.host}
        for index, host in enumerate(self.standby):
            if host in seen:
                yield Problem(("standby", index), f"{host} twice", "each address once")
            seen.add(host)
        yield from self.reconnect.problems()

    def _line_problems(self) -> Iterable[Problem]:
        fields = type(self).model_fields
        given = {fields[name].alias or name for name in self.model_fields_set}
        other = "iec101" if self.protocol == "iec104" else "iec104"
        for key in _KEYS_OF[other]:
            if key in given:
                yield Problem(
                    (key,), f"{key} with protocol: {self.protocol}", f"no {key}, or protocol: {other}"
                )
        if self.transport == "serial" and self.protocol == "iec104":
            yield Problem(("transport",), "transport: serial with IEC 104", "protocol: iec101")
        if not self.link_address_size and not self.balanced:
            yield Problem(("link_address_size",), "0 on an unbalanced line", "1 or 2")
        if self.originator and self.sizes.cause == 1 and self.protocol == "iec101":
            yield Problem(("originator",), "an originator with a one-octet cause in sizes:", "no originator")
        yield from lines.rs485_problems(self.rs485)

    def clock_effects(self, devices: Mapping[str, object]) -> Iterable[str]:
        """Name the stations whose clocks are set. Implements `LinkNeedsClock`."""
        names = [
            name for name, device in devices.items() if isinstance(device, Iec104Device) and device.clock
        ]
        if names:
            yield f"the gateway sets the clock of {', '.join(names)}; remove `clock` to prevent that"
        yield "time-tagged commands, if any are configured, are sent"

    def write_timeout_ns(self, device: Device, tag: Tag) -> int:
        assert isinstance(device, Iec104Device)
        return 0 if self.port else getattr(tag.write, "timeout_ns", None) or device.command_timeout_ns

    def exclusive_output(self, _devices: Iterable[Device]) -> Output:
        return Output.BUS if self.protocol == "iec101" else Output.SESSION
