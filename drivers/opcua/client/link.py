"""What users write to read an OPC UA server: where it is, how it is trusted, its devices and tags."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, Final, Literal
from urllib.parse import urlsplit

from pydantic import Field, PlainValidator, WithJsonSchema

from drivers.opcua.client.address import AddressField, has_wildcard
from drivers.opcua.client.path_glob import PathGlob
from drivers.opcua.client.tag_keys import ArgumentsField, EventFieldName, MethodArguments
from drivers.opcua.server_link import PORT, PolicyName, SecurityName
from gateway.config.certificate_keys import pair_problems
from gateway.config.installing import lacking
from gateway.config.model import defaults
from gateway.config.models import Device, Link
from gateway.config.publish import Patterns
from gateway.config.reconnect import Reconnect
from gateway.config.scalars import shown
from gateway.config.secret_marks import SecretInUrl
from gateway.config.tag import Tag
from gateway.config.values import Duration, FileRef, HostPort, Text, fault
from gateway.core.errors import Problem
from gateway.core.point import ValueType

STANDBY_MAX: Final = 7
DEPRECATED_POLICIES: Final = ("Basic256", "Basic128Rsa15")  # the stronger first
EVENT_FIELDS_MAX: Final = 100
_NOT_OF_EVENTS: Final = {
    "type": "each event is a structure",
    "sampling_ns": "all of them are told",
    "write": "they cannot be written",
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
        raise fault(shown(value), _EXPECTED)
    if "@" in parts.netloc:
        raise fault("a URL with a user", f"{_EXPECTED}, and the user in username and password_file")
    host = f"[{host}]" if ":" in host else host
    return f"opc.tcp://{host}:{port}{parts.path}"


UrlField = Annotated[
    str, PlainValidator(_url), WithJsonSchema({"type": "string", "minLength": 1}), SecretInUrl()
]


class OpcUaReconnect(Reconnect):
    """Waits between attempts to connect. They grow, with some variation."""

    max_ns: Annotated[int, Duration("10ms", "1d")] = Field(
        "3s", validate_default=True, alias="max", description="Longest wait before connecting again."
    )


class OpcUaLink(Link):
    """A connection to an OPC UA server. The gateway is its client."""

    driver: Literal["opcua"] = Field(description="The protocol of the link.")
    role: Literal["client"] = Field(
        "client", description="client: the gateway reads a server. `role: server` has other keys."
    )
    url: UrlField = Field(description=f"Address of the server: `opc.tcp://HOST:PORT`; without a port {PORT}.")
    standby: list[UrlField] = Field(
        default_factory=list,
        max_length=STANDBY_MAX,
        description="Further addresses of the same server, or of its stand-by. Each connection tries `url` "
        "first, then these in order.",
    )
    security: SecurityName = Field(
        "sign_encrypt", description="sign_encrypt, sign, or none: anybody can listen in and take its place."
    )
    policy: Literal[PolicyName, "Basic256", "Basic128Rsa15"] | None = Field(
        None,
        description="The algorithms. Default: the strongest that the server offers. The deprecated Basic256 "
        "and Basic128Rsa15 are used only if named here.",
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
        None, description="The user's certificate (PEM or DER), to log in with instead of a password."
    )
    key_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="Key of `cert` (PEM or DER), without a password."
    )
    timeout_ns: Annotated[int, Duration("100ms", "10m")] = Field(
        "5s", validate_default=True, alias="timeout", description="Longest wait for each answer."
    )
    keep_alive_ns: Annotated[int, Duration("100ms", "10m")] = Field(
        "5s",
        validate_default=True,
        alias="keep_alive",
        description="The server reports at least this often, also if nothing changes. Without a report for "
        "this time and `timeout` its values are bad, and the gateway reconnects.",
    )
    reconnect: OpcUaReconnect = Field(
        default_factory=defaults(OpcUaReconnect), description="Waits between attempts to connect."
    )

    @property
    def host(self) -> HostPort:
        """Where the server is."""
        parts = urlsplit(self.url)
        return HostPort(parts.hostname or "", parts.port or PORT)

    def wire(self) -> str | None:
        return f"tcp {self.url}"

    def wire_key(self) -> str:
        return "url"

    def lacks(self) -> tuple[str, str] | None:
        return lacking("asyncua", package="asyncua", extra="opcua")

    def peer(self) -> str:
        return ", ".join((self.url, *self.standby))

    def files(self) -> tuple[str, ...]:
        return tuple(filter(None, (self.password_file, self.cert, self.key_file)))

    def problems(self) -> Iterable[Problem]:
        if self.password_file is not None and self.username is None:
            yield Problem(("password_file",), "password_file without username", "both or none of them")
        yield from pair_problems(self)
        if self.cert is not None and self.username is not None:
            yield Problem(("cert",), "cert and username", "one of them: the certificate says who it is")
        if self.cert is not None and self.security == "none":
            yield Problem(("cert",), "cert with security: none", "sign or sign_encrypt")
        if self.security == "none" and self.policy is not None:
            yield Problem(("policy",), "policy with security: none", "no policy, or another security")
        yield from self.reconnect.problems()

    def weaknesses(self) -> Iterable[Problem]:
        """Return the insecure settings that `gateway check` warns about."""
        if self.policy in DEPRECATED_POLICIES:
            found = f"the deprecated policy {self.policy}, which relies on SHA-1"
            yield Problem(("policy",), found, "Basic256Sha256 or newer, if the server can be updated")


class OpcUaDevice(Device):
    """A part of the server's address space."""

    root: AddressField | None = Field(
        None,
        description="Node at which paths of tags begin, so that alike devices can use one device map. "
        "Default: the Objects folder.",
    )
    match: Patterns = Field(
        (),
        description="Finds the tags automatically: all variables whose path fits, `/Press*/**`. `*` stands "
        "for any text in a name, `**` for any number of names.",
    )
    commands_at_once: int = Field(
        4, ge=1, le=32, description="How many writes may be in progress. Further ones wait; switches do not."
    )

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if "demote" in self.model_fields_set:
            yield Problem(("demote",), "demote", "no demote: a device is there while its server answers")
        for place, text in enumerate(self.match):
            try:
                PathGlob(text)
            except ValueError as error:
                yield Problem(
                    ("match", place), f"{shown(text)}: {error}", "a path such as /Press*/Temperature"
                )


class OpcUaTag(Tag):
    """A variable of the server, a method, or events."""

    at: AddressField = Field(
        description="The node: `nsu=URI;s=NAME`, with the URI of its namespace, `ns=2;i=1234` where its "
        "number never changes, or a path of browse names: `/Press/Temperature`."
    )
    type: Literal["float", "int", "bool", "string", "bytes", "structure"] = Field(
        "float",
        description="float: any number; int: a whole one; bool; string: also times and identifiers, as "
        "text; bytes; structure: an array or a structure, also one of the server's own types.",
    )
    sampling_ns: Annotated[int, Duration("0s", "1d")] | None = Field(
        None,
        alias="sampling",
        description="How often the server looks at the value; 0s: as fast as it can. Default: as often as it "
        "reports, which is the tag's `scan`.",
    )

    call: ArgumentsField | None = Field(
        None,
        description="Makes the tag a method, which each write calls with these arguments: constants, and "
        "`value` for what is written: `[value, 5]`. `values`: what is written has all of them, as an array "
        "or by their names.",
    )
    events: list[EventFieldName] = Field(
        default_factory=list,
        min_length=1,
        max_length=EVENT_FIELDS_MAX,
        description="Makes the tag show the events of the object `at`, each as a structure with these "
        "fields: `[Severity, Message]`.",
    )

    def value_type(self) -> ValueType:
        return ValueType.STRUCTURE if self.events else ValueType(self.type)

    def place(self) -> str:
        return "" if self.call is not None or self.events else str(self.at)

    def address(self) -> str:
        return str(self.at)

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if self.at.path and has_wildcard(self.at.text):
            advice = f"one node; `match: {self.at.text}` at the device finds a tag for each"
            yield Problem(("at",), f"{self.at} with a *", f"{advice}, and &* is a star")
        if self.call is not None:
            yield from self._call_problems(self.call)
        if self.events:
            for key, why in _NOT_OF_EVENTS.items():
                if key in self.model_fields_set and (key, self.type) != ("type", "structure"):
                    name = key.removesuffix("_ns")
                    yield Problem((name,), f"{name} of events", f"no {name}: {why}")

    def _call_problems(self, call: MethodArguments) -> Iterable[Problem]:
        if self.events:
            yield Problem(("events",), "events and call", "one of them")
        if self.write is None:
            yield Problem(("call",), "call without write", "write: {} beside it, as a write calls the method")
        elif self.write.verify == "readback":
            yield Problem(("write", "verify"), "readback of a method", "no verify, as the method answers")
        if not call.has_value and self.type != "bool":
            yield Problem(
                ("call",), f"a call without value, type: {self.type}", "type: bool, as true calls it"
            )
        if call.given is None and self.type != "structure":
            yield Problem(("call",), f"call: values, type: {self.type}", "type: structure")
