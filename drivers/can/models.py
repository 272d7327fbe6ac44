"""The configuration models for CAN: a bus, its devices and their tags."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Annotated, Any, ClassVar, Final, Literal, NamedTuple, TypeAlias

from pydantic import Field, PlainValidator, WithJsonSchema

from drivers.can.bus.keys import INTERFACES, SOCKETCAN, TCP_TIMEOUT_NS, BitRate, Channel, Files, is_interface
from drivers.can.canopen import address as canopen
from drivers.can.canopen.address import ObjectAddress
from drivers.can.canopen.keys import CanopenKeys
from drivers.can.j1939 import address as j1939
from drivers.can.j1939.keys import J1939DeviceKeys, J1939LinkKeys, J1939TagKeys
from drivers.can.signals import address as signals
from drivers.can.signals.address import BitField, NamedSignal
from drivers.can.signals.keys import SignalKeys, SignalTagKeys
from gateway.config.form_hints import FormHints
from gateway.config.keys.reconnect import Reconnect
from gateway.config.keys.value_keys import ValueKeys
from gateway.config.kinds import DriverModels
from gateway.config.model import Name, defaults
from gateway.config.models import Device, Link
from gateway.config.parsing.scalars import choice, format_value
from gateway.config.plugins.installing import missing_library
from gateway.config.tag import Tag, Write
from gateway.config.values import Duration, Text, duration_text, fault
from gateway.core.errors import Problem
from gateway.core.native_type import Element, NativeType
from gateway.core.pair.duty import Output
from gateway.core.point import ValueType

TagAddress: TypeAlias = signals.SignalAddress | j1939.Address | canopen.CanopenAddress

EXPECTED: Final = (
    "a database signal such as EEC1.EngineSpeed, bits such as 0x123:24|16@1+, spn:100 on J1939, or an object "
    "such as 0x6041/0:uint16 on CANopen"
)
_PARSERS: Final = {"j1939": j1939.parse, "canopen": canopen.parse, "signals": signals.parse}
"""The address parsers, keyed by the protocol's package name."""


class Address(NamedTuple):
    """A tag address: its text, its protocol, and the parsed form."""

    text: str
    protocol: str  # the protocol's package name
    place: TagAddress

    def __str__(self) -> str:
        return self.text


def parse_address(text: str) -> Address:
    """Parse a tag address of any protocol. Raises a validation error with what was found and expected."""
    text = text.strip()
    for protocol, parse in _PARSERS.items():
        parsed = parse(text)
        if parsed is not None:
            return Address(str(parsed), protocol, parsed)
    raise fault(format_value(text), EXPECTED)


def _address(value: object) -> Address:
    if isinstance(value, Address):
        return value
    if not isinstance(value, str):
        raise fault(format_value(value), EXPECTED)
    return parse_address(value)


AddressField = Annotated[
    Address, PlainValidator(_address), WithJsonSchema({"type": "string", "minLength": 3})
]


class CanReconnect(Reconnect):
    """Delays between attempts to open the bus. They increase, with some jitter."""

    max_ns: Annotated[int, Duration("10ms", "1d")] = Field(
        "5s", validate_default=True, alias="max", description="Longest delay before reopening the bus."
    )


class CanLink(J1939LinkKeys, Link):
    """A CAN bus. Use one link per bus, regardless of the number of devices on it."""

    form_hints: ClassVar[FormHints] = FormHints(
        title="CAN",
        common=("channel", "interface", "bitrate", "database"),
        labels={"fd": "CAN FD", "name": "Gateway's NAME", "address": "Gateway's address"},
        examples={"channel": "can0"},
        groups={
            "Adapter and database": ("listen_only", "fd", "data_bitrate", "database_encoding", "options"),
            "J1939": ("protocol", "address", "name"),
        },
    )

    driver: Literal["can"] = Field(description="The protocol of the link.")
    channel: Channel = Field(
        description="The bus: a network interface such as `can0`, or an adapter such as `/dev/ttyACM0`.",
    )
    interface: Text = Field(
        SOCKETCAN,
        min_length=1,
        description="socketcan for a Linux network interface, or the python-can name of another adapter: "
        "slcan, pcan, gs_usb, kvaser, udp_multicast …",
    )
    options: dict[str, bool | int | float | str] = Field(
        default_factory=dict,
        description="Additional adapter settings, with their python-can names: `{rtscts: true}`.",
    )
    bitrate: BitRate | None = Field(
        None,
        description="Bit rate of the bus: `250000` or `250k`. A network interface must already be set to "
        "this rate; the gateway reports a mismatch.",
    )
    data_bitrate: BitRate | None = Field(None, description="CAN FD: bit rate of the data phase.")
    fd: bool = Field(False, description="Whether CAN FD frames are received and sent.")
    listen_only: bool = Field(False, description="If true, the gateway never transmits on this bus.")
    database: Files = Field(
        default_factory=list,
        max_length=64,
        description="A file or list of files that describe the messages: DBC, KCD, SYM or ARXML.",
    )
    database_encoding: Text | None = Field(
        None,
        description="Code page of the databases that are not Unicode, such as gbk or cp932. Default: "
        "windows-1252.",
    )
    protocol: Literal["j1939"] | None = Field(
        None,
        description="Set to j1939 if the devices use J1939. Default: J1939 is used if a database specifies "
        "it, or if a device has `source` or `name`.",
    )
    reconnect: CanReconnect = Field(
        default_factory=defaults(CanReconnect), description="Delays between attempts to open the bus."
    )

    def wire(self) -> str | None:
        return f"can {self.interface} {self.channel}"

    def wire_key(self) -> str:
        return "channel"

    def peer(self) -> str:
        return self.channel if self.interface == SOCKETCAN else f"{self.interface} {self.channel}"

    def lacks(self) -> tuple[str, str] | None:
        if self.interface != SOCKETCAN and (
            lack := missing_library("can", package="python-can", extra="can")
        ):
            return lack
        if all(_is_dbc(file) for file in self.database):
            return None
        return missing_library("cantools", package="cantools", extra="can")

    def files(self) -> tuple[str, ...]:
        return tuple(self.database)

    def problems(self) -> Iterable[Problem]:
        if self.shared and not self.listen_only:
            yield Problem(("shared",), "a shared link that transmits", "listen_only: true, or no `shared`")
        if not is_interface(self.interface):
            yield Problem(("interface",), format_value(self.interface), choice(self.interface, INTERFACES))
        if self.interface == SOCKETCAN and "/" in self.channel:
            expected = "a network interface such as can0, or interface: slcan for a serial adapter"
            yield Problem(("channel",), format_value(self.channel), expected)
        if self.data_bitrate is not None and not self.fd:
            yield Problem(("data_bitrate",), "data_bitrate without CAN FD", "fd: true as well")
        if self.options and self.interface == SOCKETCAN:
            yield Problem(
                ("options",),
                "options for a network interface",
                "options only with another adapter's `interface`",
            )
        yield from self.j1939_problems()
        yield from self.reconnect.problems()

    def is_shareable(self) -> bool:
        return self.listen_only

    def write_timeout_ns(self, _device: Device, _tag: Tag) -> int:
        is_on_tcp = self.interface == "socketcand" or self.channel.lower().startswith(
            ("socket://", "rfc2217://")
        )
        return TCP_TIMEOUT_NS if is_on_tcp else 0

    def exclusive_output(self, _devices: Iterable[Device]) -> Output:
        return Output.SESSION if self.listen_only else Output.BUS


def _is_dbc(file: str) -> bool:
    """Return whether a file is a DBC file. Only the other formats need cantools."""
    return file.lower().endswith(".dbc")


class CanDevice(J1939DeviceKeys, CanopenKeys, SignalKeys, Device):
    """A control unit on the bus."""

    address_keys: ClassVar[tuple[str, ...]] = ("node", "source", "name")
    form_hints: ClassVar[FormHints] = FormHints(
        common=("node", "source"),
        labels={
            "node": "CANopen node ID",
            "source": "J1939 source address",
            "eds": "EDS file",
            "name": "Device's NAME",
            "sdo_timeout": "SDO timeout",
            "pdo": "PDO mapping",
            "spn_version": "SPN version",
        },
        groups={
            "CANopen": ("eds", "heartbeat", "sdo_timeout", "pdo", "write_by", "start_node"),
            "J1939": ("name", "spn_version"),
            "Sending": ("commands_at_once", "messages"),
        },
        help={
            "name": "The gateway follows this NAME when the address changes. Enter the function and usual "
            "address (`engine@0x00`), the whole number, or some fields."
        },
    )

    commands_at_once: int = Field(
        4,
        ge=1,
        le=32,
        description="Maximum number of commands in progress. Further commands wait.",
    )

    def station(self) -> str:
        number = self.node if self.node is not None else self.source
        return "" if number is None else str(number)

    def describe_station(self) -> str:
        if self.node is not None:
            return f"node {self.node}"
        return "" if self.source is None else f"source 0x{self.source:02X}"

    def field_address(self) -> str:
        name = self.name
        if self.node is not None:
            return f"node {self.node}"
        if name is None or self.source is not None:
            return self.station()
        return f"name {name.value:X}/{name.mask:X}" + (
            "" if name.expected_at is None else f"@{name.expected_at}"
        )

    @classmethod
    def fixed_addresses(cls, settings: Mapping[str, Any]) -> Iterable[tuple[str, str]]:
        is_j1939 = settings.get("source") is not None or settings.get("name") is not None
        for tag in settings["tags"].values():
            try:
                place = parse_address(str(tag.get("at"))).place
            except ValueError:  # a calculated tag, or an error that validation reports
                continue
            is_identifier = isinstance(place, BitField) and not place.is_pgn
            if is_identifier or (isinstance(place, NamedSignal) and not is_j1939):
                yield tag["at"], "replace it by a CANopen object or a J1939 parameter"

    def files(self) -> tuple[str, ...]:
        return () if self.eds is None else (self.eds,)

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        yield from self.j1939_problems()
        yield from self.canopen_problems()
        yield from self.message_problems()
        if self.node is not None and self.is_j1939:
            yield Problem(
                ("node",), "node with source or name", "either node for CANopen, or source and name for J1939"
            )
        if "demote" in self.model_fields_set:
            yield Problem(("demote",), "demote", "no demote: a device is online while its messages arrive")


class CanWrite(Write):
    """Makes a tag writable. A write sends the message that contains the value."""

    answer: Name | None = Field(
        None,
        description="For `verify: readback`: the tag in which the device reports the value that it accepted. "
        "Default: the tag itself.",
    )
    every_ns: Annotated[int, Duration("1ms", "1h")] | None = Field(
        None,
        alias="every",
        description="Repeat the message at this interval, as many devices require. Default: send once per "
        "command.",
    )
    for_ns: Annotated[int, Duration("10ms", "1d")] = Field(
        "10s",
        validate_default=True,
        alias="for",
        description="With `every`: how long to repeat the value after the last command, so that an outdated "
        "value does not stay in effect. If only the message has `every`, the default is no limit.",
    )

    @property
    def has_for(self) -> bool:
        """Whether the configuration sets `for`."""
        return "for_ns" in self.model_fields_set

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if self.answer is not None and self.verify == "none":
            yield Problem(("answer",), "`answer` without `verify`", "verify: readback, or no `answer` key")
        if self.every_ns is not None and self.every_ns > self.for_ns:
            actual = f"every {duration_text(self.every_ns)} for {duration_text(self.for_ns)}"
            yield Problem(("every",), actual, "`every` no longer than `for`")


class CanTag(J1939TagKeys, SignalTagKeys, Tag):  # type: ignore[misc]  # `invalid` has only integers
    """A value in the messages of a device."""

    form_hints: ClassVar[FormHints] = FormHints(
        common=("at", "type"),
        groups={
            "Message": ("cycle", "on_change", "request", "destination", "fast_packet"),
            "Valid values": ("reserved",),
        },
    )

    at: AddressField = Field(
        description="The address of the value: a database signal such as `EEC1.EngineSpeed`, or bits such as "
        "`0x123:24|16@1+`."
    )
    type: Literal["float", "int", "bool", "string", "bytes", "structure"] = Field(
        "float",
        description="The value type: float (any number), int (integer), bool, string, bytes or structure.",
    )
    cycle_ns: Annotated[int, Duration("1ms", "1d")] | None = Field(
        None,
        alias="cycle",
        description="How often the message is sent. If it stops arriving, the value becomes stale, then bad. "
        "Default: the cycle in the database, or else learned from the traffic.",
    )
    write: CanWrite | None = Field(
        None, description="Makes the tag writable. Without it the tag is read-only."
    )

    def value_type(self) -> ValueType:
        """Return the configured type, or else the type that the address implies, if any."""
        implied = None if isinstance(self.at.place, NamedSignal | BitField) else self.at.place.value_type()
        return ValueType(self.type) if implied is None or "type" in self.model_fields_set else implied

    @property
    def lists_fault_texts(self) -> bool:
        """Whether `native` turns a list of faults into an array of texts, which servers can expose."""
        return (
            bool(self.native)
            and isinstance(self.at.place, j1939.FaultAddress)
            and self.at.place.part == "list"
        )

    def native_type(self) -> NativeType | None:
        if self.lists_fault_texts:
            return NativeType(Element.STRING, 0)
        is_unsigned = isinstance(self.at.place, ObjectAddress) and self.at.place.type == "uint64"
        return NativeType(Element.UINT64) if is_unsigned else None

    def value_keys(self) -> ValueKeys | None:
        """Leave `invalid` of a CANopen number to the gateway. The decoder of signals applies it itself."""
        keys, is_object = super().value_keys(), isinstance(self.at.place, ObjectAddress)
        if self.invalid and is_object and self.value_type() in {ValueType.INT, ValueType.FLOAT}:
            return (keys or ValueKeys())._replace(invalid=tuple(self.invalid))
        return keys

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if self.on_change and (self.cycle_ns is not None or self.request_ns is not None):
            yield Problem(("on_change",), "on_change with cycle or request", "only one of them")

    def place(self) -> str:
        return str(self.at)

    def field_address(self) -> str:
        text = str(self.at.place).removesuffix(self.address_conversion())
        return text if self.destination is None else f"{text} to {self.destination}"

    def address_conversion(self) -> str:
        place = self.at.place
        if not isinstance(place, BitField | ObjectAddress):
            return ""
        _, separator, conversion = str(place).partition(" (" if isinstance(place, BitField) else ":")
        return separator + conversion


MODELS: Final = DriverModels(link=CanLink, device=CanDevice, tag=CanTag)
