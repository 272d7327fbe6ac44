"""Configuration models for boards with a real-time operating system: the link, the device and its tags."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, ClassVar, Final, Literal

import msgspec
from pydantic import Field, PlainValidator, WithJsonSchema

from drivers.rtos.address import AddressField
from drivers.rtos.condition import ConditionField
from firmware_bridge.agent_client import GROUP
from firmware_bridge.wire.session import ATTEMPTS
from gateway.config.form_hints import MONITORING, SERIAL_CHOICES, FormHints
from gateway.config.keys.lines import Port, SerialSettings, canonical_port
from gateway.config.keys.reconnect import Reconnect
from gateway.config.model import Model, defaults
from gateway.config.models import Device, Link
from gateway.config.parsing.scalars import format_value
from gateway.config.tag import Tag
from gateway.config.values import Duration, FileRef, HostPort, Text, fault, host_port
from gateway.core.errors import Problem
from gateway.core.pair.duty import Output
from gateway.core.point import ValueType
from gateway.core.values.point_kind import PointTraits

PORT: Final = 1337  # default port of Zephyr's UDP transport
LINE: Final = "115200-8N1"


def _host(value: object) -> HostPort | None:
    if value is None:
        return None
    address = value if isinstance(value, HostPort) else host_port(value, PORT)
    if not address.port:
        raise fault("port 0", "a port from 1 to 65535")
    return address


class RtosLink(Link):
    """A connection to one board that supports SMP, the protocol of MCUmgr."""

    form_hints: ClassVar[FormHints] = FormHints(
        title="RTOS board",
        common=("transport", "host", "port", "serial"),
        labels={"port": "Serial port", "key_file": "Key"},
        shown_if={
            "host": ("transport", "udp", "serial_over_tcp"),
            **dict.fromkeys(("port", "serial"), ("transport", "serial")),
        },
        groups={"Firmware": ("image_key", "agent_group")},
        choices={"serial": SERIAL_CHOICES},
    )

    driver: Literal["rtos"] = Field(description="The protocol of the link.")
    transport: Literal["udp", "serial", "serial_over_tcp"] = Field(
        "udp",
        description="udp; serial: a serial port or USB; serial_over_tcp: a serial device server, or the "
        "serial port of an emulated board.",
    )
    host: Annotated[HostPort | None, PlainValidator(_host), WithJsonSchema({"type": "string"})] = Field(
        None, description=f"Address of the board. The default port is {PORT}. Not used with serial."
    )
    port: Port | None = Field(
        None, description="Serial port, preferably as /dev/serial/by-id/…. Only with serial."
    )
    serial: SerialSettings = Field(
        LINE,
        validate_default=True,
        description="Baud rate, data bits, parity, stop bits: `115200-8N1`. The gateway never sends faster "
        "than this, because boards with small buffers would lose data. Not used with udp.",
    )
    timeout_ns: Annotated[int, Duration("50ms", "60s")] = Field(
        "2s",
        validate_default=True,
        alias="timeout",
        description="Response timeout. Requests are retried three times.",
    )
    key_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None,
        description="File with the key shared with the board's firmware, as 64 hexadecimal digits. Changes "
        "sent over a network are signed with it.",
    )
    image_key: Annotated[str, FileRef()] | None = Field(
        None,
        description="Public key against which firmware images are verified, as written by `imgtool getpub "
        "--encoding pem`.",
    )
    agent_group: int = Field(GROUP, ge=64, le=65535, description="SMP group ID of the agent in the firmware.")
    reconnect: Reconnect = Field(
        default_factory=defaults(Reconnect), description="Delays between connection attempts."
    )

    def wire(self) -> str | None:
        if self.port is not None:
            return canonical_port(self.port)
        return None if self.host is None else f"{'udp' if self.transport == 'udp' else 'tcp'} {self.host}"

    def wire_key(self) -> str:
        return "host" if self.port is None else "port"

    def peer(self) -> str:
        return f"{self.port} {self.serial}" if self.port is not None else str(self.host)

    def files(self) -> tuple[str, ...]:
        return tuple(file for file in (self.key_file, self.image_key) if file is not None)

    def problems(self) -> Iterable[Problem]:
        if self.shared and self.image_key is not None:
            yield Problem(("shared",), "a shared link with firmware updates", "no image_key, or no `shared`")
        needed, other = ("port", "host") if self.transport == "serial" else ("host", "port")
        if getattr(self, needed) is None:
            yield Problem(
                (), f"transport: {self.transport} without {needed}", f"{needed} with the board's address"
            )
        if getattr(self, other) is not None:
            yield Problem((other,), f"{other} with transport: {self.transport}", f"{needed}, or no {other}")
        if self.transport == "udp" and "serial" in self.model_fields_set:
            yield Problem(("serial",), "serial with transport: udp", "no serial, or transport: serial")
        yield from self.reconnect.problems()

    def write_timeout_ns(self, device: Device, tag: Tag) -> int:
        return ATTEMPTS * super().write_timeout_ns(device, tag)

    def exclusive_output(self, _devices: Iterable[Device]) -> Output:
        # a firmware update keeps writing long after its command
        return Output.BUS if self.transport == "serial" or self.image_key is not None else Output.SESSION


def _absolute(value: object) -> str:
    if isinstance(value, str) and value.startswith("/") and "\0" not in value:
        return value
    raise fault(format_value(value), "an absolute path: /var/lib/boiler-images")


class FirmwareKeys(Model):
    """Settings that allow commands to update the board's firmware."""

    folder: Annotated[str, PlainValidator(_absolute), WithJsonSchema({"type": "string"})] = Field(
        description="Directory on the gateway that contains the images (`*.bin`), signed with imgtool."
    )
    vendor: Text | None = Field(
        None, description="Accept only images for this vendor, as set with imgtool's `--vid`."
    )
    model: Text | None = Field(
        None, description="Accept only images for this board model, as set with imgtool's `--cid`."
    )
    when: ConditionField | None = Field(
        None,
        description="Restart the board only while this tag is true: `press/stopped`. `not` inverts the "
        "condition, and a name without a device is a tag of the board itself: `not running`. Default: "
        "restart at any time.",
    )
    trial_ns: Annotated[int, Duration("1s", "1d")] = Field(
        "1m",
        validate_default=True,
        alias="trial",
        description="How long the new firmware must stay healthy. Otherwise the board rolls back to the "
        "previous firmware.",
    )


class RtosDevice(Device):
    """A board with a real-time operating system. Each link has one."""

    form_hints: ClassVar[FormHints] = FormHints(
        labels={"fallback": "Fallback values"},
        groups={MONITORING: ("watch", "fallback"), "Firmware updates": ("firmware",)},
    )

    watch: Literal["health"] | None = Field(
        None,
        description="health: the gateway automatically discovers health tags: free stack and load of each "
        "task, memory, missed deadlines, restarts. Board events raise alarms.",
    )
    fallback: Literal["simulated"] | None = Field(
        None,
        description="simulated: while the board does not respond, its tags show simulated values with the "
        "quality `uncertain/substituted`, and commands are rejected. Default: the tags are bad.",
    )
    firmware: FirmwareKeys | None = Field(
        None, description="Allows firmware updates by writing to a tag at `firmware:version`."
    )


class RtosTag(Tag):
    """An application value, operating system figure or firmware counter of the board."""

    form_hints: ClassVar[FormHints] = FormHints(
        common=("at", "type"), groups={"Commands": ("lease",), MONITORING: ("stale_after",)}
    )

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
        description="Time after which the board automatically reverts a task suspension, priority change or "
        "interrupt mask.",
    )
    stale_after_ns: Annotated[int, Duration("100ms", "7d")] | None = Field(
        None,
        alias="stale_after",
        description="A `point:` that the firmware has not set for this long becomes bad. Setting the same "
        "value counts. Default: it stays good while the board responds.",
    )

    def value_type(self) -> ValueType:
        return ValueType(self.type) if self.at.kind == "point" else self.at.value_type

    def device_traits(self) -> PointTraits:
        starts_work = self.at.is_start or self.at.is_image
        return msgspec.structs.replace(
            super().device_traits(), is_repeatable=not starts_work, is_trigger=self.at.is_start
        )

    def place(self) -> str:
        return str(self.at)

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if self.at.kind != "point" and "type" in self.model_fields_set:
            yield Problem(("type",), f"type for {self.at}", "no type: it applies only to point: addresses")
        if self.at.kind != "point" and self.stale_after_ns is not None:
            expected = "no stale_after: it applies only to point: addresses"
            yield Problem(("stale_after",), f"stale_after for {self.at}", expected)
        if self.write is not None and not self.at.is_writable:
            expected = "no write: only application points and controls are writable"
            yield Problem(("write",), f"write for {self.at}", expected)
        if self.write is not None and self.at.is_start and self.write.verify == "readback":
            yield Problem(
                ("write", "verify"), f"verify for {self.at}", "none: starting a job has no value to read back"
            )
        if "lease_ns" in self.model_fields_set and not (self.at.reverts_after_lease and self.write):
            yield Problem(
                ("lease",),
                f"lease for {self.at}",
                "no lease: it applies only to writable suspended, priority and masked tags",
            )
