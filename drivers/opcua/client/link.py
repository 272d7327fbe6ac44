"""Configuration models of the OPC UA client: the server's address and security, and its devices and tags."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Annotated, Any, ClassVar, Final, Literal
from urllib.parse import urlsplit

import msgspec
from msgspec import UnsetType
from pydantic import Field, PlainValidator, WithJsonSchema

from drivers.opcua.client.addressing.address import AddressField, PathField, has_wildcard
from drivers.opcua.client.addressing.members import is_member, member_outputs, member_value
from drivers.opcua.client.addressing.path_glob import PathGlob
from drivers.opcua.client.tag_keys import ArgumentsField, EventFieldName, MethodArguments
from drivers.opcua.server_link import PORT, PolicyName, SecurityName
from gateway.config.form_hints import SECURITY, FormHints
from gateway.config.keys.certificate_keys import pair_problems
from gateway.config.keys.publish import Patterns
from gateway.config.keys.reconnect import Reconnect
from gateway.config.model import Model, defaults
from gateway.config.models import Device, Link
from gateway.config.parsing.scalars import format_value
from gateway.config.plugins.installing import missing_library
from gateway.config.pulsed_write import PulsedWrite
from gateway.config.secret_marks import SecretInUrl
from gateway.config.section_models.heartbeat import HeartbeatDevice
from gateway.config.tag import Tag, TagValue
from gateway.config.values import Duration, FileRef, HostPort, Text, fault
from gateway.core.errors import Problem
from gateway.core.outputs import ANY, part_of
from gateway.core.pair.duty import Output
from gateway.core.point import Value, ValueType
from gateway.core.values.point_kind import PointTraits

STANDBY_MAX: Final = 7
DEPRECATED_POLICIES: Final = ("Basic256", "Basic128Rsa15")  # strongest first
EVENT_FIELDS_MAX: Final = 100
_KEYS_INVALID_FOR_EVENTS: Final = {
    "type": "an event is always a structure",
    "sampling_ns": "every event is reported",
    "write": "events cannot be written",
}
_EXPECTED: Final = "opc.tcp://10.0.0.30:4840"


def _url(value: object) -> str:
    text = value.strip() if isinstance(value, str) else ""
    try:
        parts = urlsplit(text if "://" in text else f"opc.tcp://{text}")
        host, port = parts.hostname, parts.port or PORT
    except ValueError:
        host, port = None, PORT
    if not host or parts.scheme != "opc.tcp":
        raise fault(format_value(value), _EXPECTED)
    if "@" in parts.netloc:
        raise fault(
            "a URL with a user name", f"{_EXPECTED}, with the credentials in username and password_file"
        )
    host = f"[{host}]" if ":" in host else host
    return f"opc.tcp://{host}:{port}{parts.path}"


UrlField = Annotated[
    str, PlainValidator(_url), WithJsonSchema({"type": "string", "minLength": 1}), SecretInUrl()
]


class OpcUaReconnect(Reconnect):
    """Delays between connection attempts. They increase, with random jitter."""

    max_ns: Annotated[int, Duration("10ms", "1d")] = Field(
        "3s", validate_default=True, alias="max", description="Maximum delay before reconnecting."
    )


class OpcUaLink(Link):
    """A client connection from the gateway to an OPC UA server."""

    form_hints: ClassVar[FormHints] = FormHints(
        title="OPC UA",
        common=("url", "security", "username", "password_file"),
        labels={
            "url": "Server URL",
            "security": "Security mode",
            "policy": "Security policy",
            "cert": "User certificate",
        },
        examples={"url": "opc.tcp://10.0.0.5:4840"},
        groups={SECURITY: ("policy", "expired_certificate")},
        help={"security": "With None, others on the network can read and change the traffic."},
        choices={"security": {"sign_encrypt": "Sign and encrypt", "sign": "Sign", "none": "None"}},
        hidden_if={"policy": ("security", "none")},
    )

    driver: Literal["opcua"] = Field(description="The protocol of the link.")
    role: Literal["client"] = Field(
        "client", description="client: the gateway reads from a server. `role: server` takes different keys."
    )
    url: UrlField = Field(description=f"Server URL: `opc.tcp://HOST:PORT`. Default port: {PORT}.")
    standby: list[UrlField] = Field(
        default_factory=list,
        max_length=STANDBY_MAX,
        description="Additional URLs of the same server or of its standby. A connection attempt normally "
        "tries `url` first, then these in order.",
    )
    security: SecurityName = Field(
        "sign_encrypt",
        description="Security mode: sign_encrypt, sign or none. With none, traffic is unencrypted and the "
        "server is not authenticated.",
    )
    policy: Literal[PolicyName, "Basic256", "Basic128Rsa15"] | None = Field(
        None,
        description="Security policy. Default: the strongest that the server offers. The deprecated Basic256 "
        "and Basic128Rsa15 are used only if specified here.",
    )
    expired_certificate: Literal["refuse", "accept"] = Field(
        "refuse",
        description="accept: connect to a trusted server even if its certificate has expired or is not valid "
        "yet.",
    )
    username: Text | None = Field(None, min_length=1, description="User to log in as. Default: anonymous.")
    password_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="File with the user's password. It is read again for each connection."
    )
    cert: Annotated[str, FileRef()] | None = Field(
        None, description="The user's certificate (PEM or DER), for logging in without a password."
    )
    key_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="Private key for `cert` (PEM or DER). It must not be password-protected."
    )
    timeout_ns: Annotated[int, Duration("100ms", "10m")] = Field(
        "5s", validate_default=True, alias="timeout", description="Timeout for each response."
    )
    keep_alive_ns: Annotated[int, Duration("100ms", "10m")] = Field(
        "5s",
        validate_default=True,
        alias="keep_alive",
        description="Maximum interval between messages from the server, even if no value changes. If none "
        "arrives within this time plus `timeout`, the values become bad and the gateway reconnects.",
    )
    reconnect: OpcUaReconnect = Field(
        default_factory=defaults(OpcUaReconnect), description="Delays between connection attempts."
    )

    @property
    def host(self) -> HostPort:
        """The server's host and port."""
        parts = urlsplit(self.url)
        return HostPort(parts.hostname or "", parts.port or PORT)

    def wire(self) -> str | None:
        return f"tcp {self.url}"

    def wire_key(self) -> str:
        return "url"

    def lacks(self) -> tuple[str, str] | None:
        return missing_library("asyncua", package="asyncua", extra="opcua")

    def peer(self) -> str:
        return ", ".join((self.url, *self.standby))

    def files(self) -> tuple[str, ...]:
        return tuple(filter(None, (self.password_file, self.cert, self.key_file)))

    def problems(self) -> Iterable[Problem]:
        if self.password_file is not None and self.username is None:
            yield Problem(("password_file",), "password_file without username", "both or neither")
        yield from pair_problems(self)
        if self.cert is not None and self.username is not None:
            yield Problem(
                ("cert",), "cert and username", "only one of them: the certificate identifies the user"
            )
        if self.cert is not None and self.security == "none":
            yield Problem(("cert",), "cert with security: none", "sign or sign_encrypt")
        if self.security == "none" and self.policy is not None:
            yield Problem(
                ("policy",), "policy with security: none", "no policy, or a different security mode"
            )
        yield from self.reconnect.problems()

    def weaknesses(self) -> Iterable[Problem]:
        """Return the insecure settings that `gateway check` warns about."""
        if self.policy in DEPRECATED_POLICIES:
            actual = f"the deprecated policy {self.policy}, which relies on SHA-1"
            yield Problem(("policy",), actual, "Basic256Sha256 or newer, if the server can be updated")

    def is_shareable(self) -> bool:
        return True

    def exclusive_output(self, _devices: Iterable[Device]) -> Output:
        return Output.SESSION


class OpcUaDevice(HeartbeatDevice):
    """A device, which represents a part of the server's address space."""

    address_keys: ClassVar[tuple[str, ...]] = ("root",)
    form_hints: ClassVar[FormHints] = FormHints(
        labels={"match": "Discover tags", "root": "Root node"},
        groups={"Discovery": ("root", "match"), "Commands": ("commands_at_once",)},
    )

    root: AddressField | None = Field(
        None,
        description="Node at which the browse paths of tags start, so that similar devices can share a "
        "device map. Default: the Objects folder.",
    )
    match: Patterns = Field(
        (),
        description="Discovers tags automatically: all variables whose path matches, such as `/Press*/**`. "
        "`*` matches any text in a name, and `**` any number of names.",
    )
    commands_at_once: int = Field(
        4,
        ge=1,
        le=32,
        description="Maximum number of concurrent writes. Further writes wait.",
    )

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if "demote" in self.model_fields_set:
            yield Problem(("demote",), "demote", "no demote: a device is online whenever its server responds")
        for index, text in enumerate(self.match):
            try:
                PathGlob(text)
            except ValueError as error:
                yield Problem(
                    ("match", index), f"{format_value(text)}: {error}", "a path such as /Press*/Temperature"
                )

    def field_address(self) -> str:
        return "" if self.root is None else self.root.canonical()

    @classmethod
    def fixed_addresses(cls, settings: Mapping[str, Any]) -> Iterable[tuple[str, str]]:
        nodes = (str(tag.get("at", "/")) for tag in settings["tags"].values())
        return [(node, "write it as a path from the root node") for node in nodes if not node.startswith("/")]

    def field_outputs(self, tag: Tag) -> Iterable[str]:
        addresses = [tag.field_output()]
        if isinstance(tag, OpcUaTag) and tag.discovered_at is not None:
            addresses.append(tag.discovered_at.canonical())
        return tuple([self.field_address() + at if at.startswith("/") else at for at in addresses])


class OpcUaTag(Tag):
    """A tag that represents a variable, a method or the events of an object on the server."""

    form_hints: ClassVar[FormHints] = FormHints(
        common=("at", "type", "discovered_at"),
        labels={"at": "Node", "discovered_at": "Path"},
        groups={"Sampling, methods and events": ("sampling", "events", "call")},
        hidden=("discovered_at",),
    )

    at: AddressField = Field(
        description="Node address: `nsu=URI;s=NAME` with the namespace URI, `ns=2;i=1234` if the namespace "
        "index never changes, or a path of browse names such as `/Press/Temperature`."
    )
    type: Literal["float", "int", "bool", "string", "bytes", "structure"] = Field(
        "float",
        description="Value type. float: any number; int: an integer; bool; string: also times and "
        "identifiers, as text; bytes; structure: an array or a structure, including the server's "
        "custom types.",
    )
    write: PulsedWrite | None = Field(
        None, description="Makes the tag writable. Without it the tag is read-only."
    )
    sampling_ns: Annotated[int, Duration("0s", "1d")] | None = Field(
        None,
        alias="sampling",
        description="Sampling interval on the server; 0s means as fast as possible. Default: the publishing "
        "interval, which is the tag's `scan`.",
    )

    call: ArgumentsField | None = Field(
        None,
        description="Makes the tag a method that each write calls with these arguments. A list contains "
        "constants, and `value` for the written value: `[value, 5]`. With `values`, the written value "
        "contains all arguments, as an array or by name.",
    )
    events: list[EventFieldName] = Field(
        default_factory=list,
        min_length=1,
        max_length=EVENT_FIELDS_MAX,
        description="Makes the tag report the events of the object at `at`, each as a structure with these "
        "fields: `[Severity, Message]`.",
    )
    discovered_at: PathField | None = Field(
        None,
        description="Path of the variable, which `match`, an import and Find tags set. It takes precedence "
        "over `at`: to address another variable, change or remove it too. If the path is gone, only a "
        "string NodeId in `at` is used.",
    )

    def value_type(self) -> ValueType:
        return ValueType.STRUCTURE if self.events else ValueType(self.type)

    def device_traits(self) -> PointTraits:
        is_trigger = self.call is not None and not self.call.has_value
        traits = msgspec.structs.replace(
            super().device_traits(), is_repeatable=self.call is None, is_trigger=is_trigger
        )
        return traits if self.write is None else self.write.with_pulses(traits)

    def place(self) -> str:
        return "" if self.call is not None or self.events else f"{self.at}{self.discovered_at or ''}"

    def address(self) -> str:
        return str(self.at)

    def field_address(self) -> str:
        text = self.at.canonical()
        if self.call is not None:
            return f"{text} call {self.call}"
        return f"{text} events" if self.events else text

    def shared_outputs(self, device: Model) -> list[str]:
        assert isinstance(device, OpcUaDevice)
        addresses = filter(None, (self.at, self.discovered_at)) if self.call is None else ()
        return member_outputs(addresses, device.root, has_members=self.type == "structure")

    def also_sets(self, device: Model, device_name: str, output: str) -> bool:  # noqa: ARG002 - no placeholders
        assert isinstance(device, OpcUaDevice)
        has_members = self.type == "structure"
        return any(
            is_member(own, output) or (has_members and is_member(output, own))
            for own in device.field_outputs(self)
        )

    def value_after_write(self, current: TagValue, written: TagValue) -> Value | UnsetType:
        written_outputs = list(written.tag.shared_outputs(written.device))
        return member_value(self.shared_outputs(current.device), written_outputs, written.value)

    def field_output(self) -> str:
        address = self.field_address()
        if self.at.path or not (self.at.uri or self.at.namespace):
            return address
        namespace, _, node = address.partition(";")
        # Only the server knows which URI an index stands for.
        return part_of(node, namespace) if self.at.uri else part_of(node, ANY, namespace)

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if self.at.path and has_wildcard(self.at.text):
            advice = (
                f"a single node; use `match: {self.at.text}` on the device to discover a tag for each match"
            )
            yield Problem(("at",), f"{self.at} with a * wildcard", f"{advice}, or &* for a literal *")
        if self.call is not None:
            yield from self._call_problems(self.call)
        elif self.write is not None:
            yield from self.write.type_problems(self.type, is_bool=self.type == "bool")
        if self.events:
            for key, reason in _KEYS_INVALID_FOR_EVENTS.items():
                if key in self.model_fields_set and (key, self.type) != ("type", "structure"):
                    name = key.removesuffix("_ns")
                    yield Problem((name,), f"{name} together with events", f"no {name}: {reason}")

    def _call_problems(self, call: MethodArguments) -> Iterable[Problem]:
        if self.events:
            yield Problem(("events",), "events and call", "only one of them")
        if self.write is None:
            yield Problem(
                ("call",), "call without write", "write: {} as well, because a write calls the method"
            )
        elif self.write.pulse_ns is not None:
            yield Problem(("write", "pulse"), "pulse for a method", "no pulse, because a call has no end")
        elif self.write.verify == "readback":
            yield Problem(
                ("write", "verify"), "readback for a method", "no verify, because the method returns a result"
            )
        if not call.has_value and self.type != "bool":
            yield Problem(
                ("call",),
                f"a call without value, type: {self.type}",
                "type: bool, because writing true calls the method",
            )
        if call.given is None and self.type != "structure":
            yield Problem(("call",), f"call: values, type: {self.type}", "type: structure")
