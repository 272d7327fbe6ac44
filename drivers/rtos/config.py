"""What users write for boards with a real-time operating system: where the board is, and its tags."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, Final, Literal

from pydantic import Field, PlainValidator, WithJsonSchema

from drivers.rtos.address import AddressField
from drivers.rtos.condition import ConditionField
from firmware_bridge.agent_client import GROUP
from gateway.config.lines import Line, Port, wire_of
from gateway.config.model import Model, defaults
from gateway.config.models import Device, Link
from gateway.config.reconnect import Reconnect
from gateway.config.scalars import shown
from gateway.config.tag import Tag
from gateway.config.values import Duration, FileRef, HostPort, Text, fault, host_port
from gateway.core.errors import Problem
from gateway.core.point import ValueType

PORT: Final = 1337  # of Zephyr's UDP transport
LINE: Final = "115200-8N1"


def _host(value: object) -> HostPort | None:
    if value is None:
        return None
    address = value if isinstance(value, HostPort) else host_port(value, PORT)
    if not address.port:
        raise fault("the port 0", "a port from 1 to 65535")
    return address


class RtosLink(Link):
    """A connection to one board that answers SMP, the protocol of MCUmgr."""

    driver: Literal["rtos"] = Field(description="The protocol of the link.")
    transport: Literal["udp", "serial", "serial_over_tcp"] = Field(
        "udp",
        description="udp; serial: a serial port or USB; serial_over_tcp: a serial device server, or the "
        "serial port of an emulated board.",
    )
    host: Annotated[HostPort | None, PlainValidator(_host), WithJsonSchema({"type": "string"})] = Field(
        None, description=f"Address of the board; without a port {PORT}. Not with serial."
    )
    port: Port | None = Field(
        None, description="Serial port, preferably as /dev/serial/by-id/…. Only with serial."
    )
    serial: Line = Field(
        LINE,
        validate_default=True,
        description="Baud rate, data bits, parity, stop bits: `115200-8N1`. The gateway never sends faster "
        "than this, because boards with small buffers would lose data. Not with udp.",
    )
    timeout_ns: Annotated[int, Duration("50ms", "60s")] = Field(
        "2s",
        validate_default=True,
        alias="timeout",
        description="Longest wait for an answer. Requests are repeated three times.",
    )
    key_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None,
        description="File with the key that the board's firmware has, 64 hexadecimal digits. Changes over a "
        "network are signed with it.",
    )
    image_key: Annotated[str, FileRef()] | None = Field(
        None,
        description="For updates of its firmware: images have to be signed with this key, as `imgtool "
        "getpub --encoding pem` writes it.",
    )
    agent_group: int = Field(GROUP, ge=64, le=65535, description="SMP group ID of the agent in the firmware.")
    reconnect: Reconnect = Field(
        default_factory=defaults(Reconnect), description="Waits between attempts to connect."
    )

    def wire(self) -> str | None:
        if self.port is not None:
            return wire_of(self.port)
        return None if self.host is None else f"{'udp' if self.transport == 'udp' else 'tcp'} {self.host}"

    def wire_key(self) -> str:
        return "host" if self.port is None else "port"

    def peer(self) -> str:
        return f"{self.port} {self.serial}" if self.port is not None else str(self.host)

    def files(self) -> tuple[str, ...]:
        return tuple(file for file in (self.key_file, self.image_key) if file is not None)

    def problems(self) -> Iterable[Problem]:
        needed, other = ("port", "host") if self.transport == "serial" else ("host", "port")
        if getattr(self, needed) is None:
            yield Problem((), f"transport: {self.transport} without {needed}", f"{needed} with where it is")
        if getattr(self, other) is not None:
            yield Problem((other,), f"{other} with transport: {self.transport}", f"{needed}, or no {other}")
        if self.transport == "udp" and "serial" in self.model_fields_set:
            yield Problem(("serial",), "serial with transport: udp", "no serial, or transport: serial")
        yield from self.reconnect.problems()


def _absolute(value: object) -> str:
    if isinstance(value, str) and value.startswith("/") and "\0" not in value:
        return value
    raise fault(shown(value), "an absolute path: /var/lib/boiler-images")


class FirmwareKeys(Model):
    """Lets commands put new firmware on the board."""

    folder: Annotated[str, PlainValidator(_absolute), WithJsonSchema({"type": "string"})] = Field(
        description="Folder of the gateway with the images, `*.bin`, signed with imgtool."
    )
    vendor: Text | None = Field(
        None, description="Images have to be for boards of this vendor, as with imgtool's `--vid`."
    )
    model: Text | None = Field(
        None, description="Images have to be for this kind of board, as with imgtool's `--cid`."
    )
    when: ConditionField | None = Field(
        None,
        description="The board is restarted only while this tag is true: `press/stopped`. `not running` is "
        "the opposite, here of a tag of the board itself. Default: at any time.",
    )
    trial_ns: Annotated[int, Duration("1s", "1d")] = Field(
        "1m",
        validate_default=True,
        alias="trial",
        description="How long the new firmware must stay healthy. Otherwise the previous firmware returns.",
    )


class RtosDevice(Device):
    """The board of a link."""

    watch: Literal["health"] | None = Field(
        None,
        description="health: the gateway finds tags for the board's health by itself: free stack and load of "
        "each task, memory, missed deadlines, restarts. What happens on the board becomes alarms.",
    )
    fallback: Literal["simulated"] | None = Field(
        None,
        description="simulated: while the board does not answer, its tags show a simulated one, as "
        "`uncertain/substituted`, and commands are rejected. Default: they are bad.",
    )
    firmware: FirmwareKeys | None = Field(
        None, description="Lets commands put new firmware on the board, through a tag at `firmware:version`."
    )


class RtosTag(Tag):
    """A value of the board's application, a figure of its system, or a counter of its firmware."""

    at: AddressField = Field(
        description="`point:NAME`, a value of the application; `task:NAME.FIGURE`, `heap:…`, `pool:…`, "
        "`interrupt:…`, `job:…`, `timer:…` or `lock:…`; `statistic:GROUP.NAME`; `board:uptime`; "
        "`firmware:version`. See the table above."
    )
    type: Literal["float", "int", "bool"] = Field(
        "float", description="Type of a `point:`. Other addresses have a fixed type."
    )
    lease_ns: Annotated[int, Duration("1s", "10m")] = Field(
        "1m",
        validate_default=True,
        alias="lease",
        description="After this time the board undoes a suspended task, a changed priority or a masked "
        "interrupt.",
    )

    def value_type(self) -> ValueType:
        return ValueType(self.type) if self.at.kind == "point" else self.at.value_type

    def place(self) -> str:
        return str(self.at)

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if self.at.kind != "point" and "type" in self.model_fields_set:
            yield Problem(("type",), f"type of {self.at}", "no type: only a point: has one")
        if self.write is not None and not self.at.is_writable:
            expected = "no write: only values of the application and what can be controlled have one"
            yield Problem(("write",), f"write of {self.at}", expected)
        if self.write is not None and self.at.is_start and self.write.verify == "readback":
            yield Problem(("write", "verify"), f"verify of {self.at}", "none: a start shows no value")
        if "lease_ns" in self.model_fields_set and not (self.at.is_leased and self.write):
            yield Problem(("lease",), f"lease of {self.at}", "no lease: nothing that a lease ends is written")
