"""What users write for the server role: who may connect, and which points show as information objects."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from itertools import combinations
from typing import Annotated, ClassVar, Final, Literal

from pydantic import BeforeValidator, Field, PlainValidator, ValidationInfo, WithJsonSchema

from drivers.iec104.config import COMMON_ADDRESS_MAX, COUNTER_GROUPS, GROUPS
from drivers.iec104.information import SWITCHES
from drivers.iec104.link import PORT, PORT_TLS, Agreement
from drivers.iec104.tag import Information, ObjectAddress
from gateway.config.certificate_keys import CERTIFICATE_KEYS, certificate_files, server_problems
from gateway.config.model import Name
from gateway.config.models import EventServerLink, Exposed, Exposure
from gateway.config.networks import Network, NetworkField
from gateway.config.values import Duration, FileRef, HostPort, Size, host_port
from gateway.core.errors import Problem

CONNECTIONS_MAX: Final = 256
CLIENTS_MAX: Final = 16  # groups of them; each has its own place in the journal
ANYBODY: Final = "all"  # the name of the one group where none is configured


def _listen(value: object, info: ValidationInfo) -> HostPort:
    return (
        value
        if isinstance(value, HostPort)
        else host_port(value, PORT_TLS if info.data.get("transport") == "tls" else PORT)
    )


def _networks(value: object) -> object:
    return value if isinstance(value, list) else [value]


Networks = Annotated[
    list[NetworkField],
    BeforeValidator(_networks),
    Field(min_length=1),
    WithJsonSchema(
        {"anyOf": [{"type": "string"}, {"type": "array", "items": {"type": "string"}, "minItems": 1}]}
    ),
]


class Iec104ServerLink(Agreement, EventServerLink):
    """An IEC 60870-5-104 server (controlled station). Control centres connect and receive every event."""

    driver: Literal["iec104"] = Field(description="The protocol of the link.")
    transport: Literal["tcp", "tls"] = Field("tcp", description="tcp, or tls (IEC 62351-3).")
    listen: Annotated[HostPort, PlainValidator(_listen), WithJsonSchema({"type": "string"})] = Field(
        description=f"Address and port to listen on: `0.0.0.0` for all; without a port {PORT}, with tls "
        f"{PORT_TLS}."
    )
    clients: dict[Name, Networks] = Field(
        default_factory=dict,
        max_length=CLIENTS_MAX,
        description="The control centres by name: `{main: [10.1.0.5, 10.1.0.6], backup: [10.2.0.0/24]}`. "
        "Each name is a redundancy group. It receives every event once, over its started "
        "connection. Default: one group, `all`, for one control centre at a time, from "
        "anywhere.",
    )
    connections: int = Field(16, ge=1, le=CONNECTIONS_MAX, description="Most connections at once.")
    connections_per_peer: int | None = Field(
        None, ge=1, description="Most connections from one address. Default: all, until others need room."
    )
    full: Literal["refuse", "drop_idle"] = Field(
        "drop_idle",
        description="What happens when all connections have sent valid frames: refuse a new one, or close "
        "an idle one for it.",
    )
    cyclic_ns: Annotated[int, Duration("100ms", "1d")] = Field(
        "10s", validate_default=True, alias="cyclic", description="Period of points with `send: cyclic`."
    )
    background_ns: Annotated[int, Duration("1s", "7d")] = Field(
        "10m",
        validate_default=True,
        alias="background",
        description="Period in which points with `send: background` are sent again.",
    )
    select_timeout_ns: Annotated[int, Duration("1s", "30s")] = Field(
        "20s",
        validate_default=True,
        alias="select_timeout",
        description="Longest time between a selection and its execution. Then the selection is cancelled.",
    )
    command_age_ns: Annotated[int, Duration("0s", "1h")] = Field(
        "30s",
        validate_default=True,
        alias="command_age",
        description="Highest age of commands with a time tag (types 58 to 64), also if the time is in the "
        "future. Older ones are refused, and all of them while the gateway's clock is not "
        "synchronised. 0s: the time tag is ignored.",
    )
    clock: Literal["refuse", "accept"] = Field(
        "refuse",
        description="Clock synchronisation by a client. refuse; accept: it is confirmed, and the "
        "difference of the clocks is logged. The gateway's clock is never set.",
    )
    reset: Literal["refuse", "accept"] = Field(
        "refuse",
        description="Reset process command. refuse; accept: pending selections and answers end, and the "
        "stations report that they have initialised. No event is lost.",
    )
    inbox: Annotated[str, Field(pattern="^/", max_length=4096)] | None = Field(
        None,
        description="Folder for files that clients send, named by station and number: `47-7`. A new file "
        "replaces the last one. Default: files are refused.",
    )
    # Limit (IEC 104): All files that clients have sent to the server.
    # Beyond: The file is refused.
    # Key: `inbox_max` of the link
    inbox_max: Annotated[int, Size("1kB", "1GB")] = Field(
        "1MB", validate_default=True, description="Largest size of all files in `inbox` together."
    )
    ca: Annotated[str, FileRef()] | None = Field(
        None,
        description="CA certificates that verify the clients (PEM). Only with tls, like the next two.",
    )
    cert: Annotated[str, FileRef()] | None = Field(None, description="The gateway's certificate (PEM).")
    key_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="Private key of this certificate (PEM)."
    )

    def takers(self) -> tuple[str, ...]:
        return tuple(self.clients) or (ANYBODY,)

    def networks(self) -> Mapping[str, tuple[Network, ...]]:
        """Where the clients of each group come from; empty: from anywhere."""
        return {name: tuple(self.clients.get(name, ())) for name in self.takers()}

    def wire(self) -> str | None:
        return f"listen tcp {self.listen}" if self.listen.port else None

    def wire_key(self) -> str:
        return "listen"

    def peer(self) -> str:
        return str(self.listen)

    guard: ClassVar[str] = "transport: tls, or clients: with who may connect"

    def open_to_anybody(self) -> HostPort | None:
        is_known = bool(self.clients) and all(self.clients.values())
        return None if self.transport == "tls" or is_known else self.listen

    def files(self) -> tuple[str, ...]:
        return certificate_files(self)

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        yield from self.agreement_problems()
        if self.transport == "tls":
            yield from server_problems(self)
        for key in CERTIFICATE_KEYS:
            if self.transport != "tls" and key in self.model_fields_set:
                yield Problem((key,), f"{key} with transport: tcp", f"no {key}, or transport: tls")
        for (first, ours), (second, theirs) in combinations(self.clients.items(), 2):
            for place, network in enumerate(theirs):
                if any(network.version == one.version and network.overlaps(one) for one in ours):
                    found = f"{network}, which is in {first} too"
                    yield Problem(("clients", second, place), found, "each client in one group")


class Iec104Exposure(Exposure):
    """Points of the gateway as one station of a server."""

    common_address: int = Field(
        ge=1, le=COMMON_ADDRESS_MAX, description="Common address of ASDUs for these points, 1 to 65534."
    )
    files: dict[
        Annotated[int, Field(ge=1, le=0xFFFF)], Annotated[str, Field(pattern="^/", max_length=4096)]
    ] = Field(
        default_factory=dict,
        description="Files that clients may fetch, by number: `{1: /var/lib/records/last.dat}`, up to 16 "
        "MB. They are read on request. A folder is an archive: a query log (F_SC_NB_1) "
        "returns what was changed in it in the requested time, as one file.",
    )

    def signal(self, exposed: Exposed) -> dict[str, str]:
        assert isinstance(exposed, Iec104Exposed)
        said = {"common address": str(self.common_address), "address": str(exposed.at)}
        said |= {"type": str(exposed.type), "group": str(exposed.group or "")}
        return said | {"command address": str(exposed.command_at or exposed.at) if exposed.write else ""}


class Iec104Exposed(Information, Exposed):
    """One point as an information object."""

    send: Literal["spontaneous", "background", "cyclic", "request"] = Field(
        "spontaneous",
        description="spontaneous: each change, kept until the client has it; background: also again in a "
        "long period; cyclic: the current value, in a period; request: only on request. An "
        "interrogation returns all of them.",
    )
    group: int = Field(
        0,
        ge=0,
        le=GROUPS,
        description=f"Interrogation group, 1 to {GROUPS}, for a counter 1 to {COUNTER_GROUPS}; 0: only the "
        "general interrogation.",
    )
    scale: float = Field(
        1.0,
        description="Value of one step of the number on the wire, in the point's unit: 0.1 sends 21.5 as "
        "215.",
    )
    command_at: ObjectAddress | None = Field(
        None, description="Address of the command's object, if it differs from the point's. With `write`."
    )
    select: bool = Field(
        False,
        description="Whether clients must select the object before they execute a command. Without it "
        "both ways work.",
    )

    @property
    def has_events(self) -> bool:
        return self.send in {"spontaneous", "background"}

    @property
    def is_switch(self) -> bool:
        return self.type.family.name in SWITCHES

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if not self.scale:
            yield Problem(("scale",), "0", "what a step is worth, such as 0.1")
        family = self.type.family
        if self.type.is_command:
            expected = f"{family.name}, or one of its types for values; write: true for commands"
            yield Problem(("type",), f"{self.type}, which only commands", expected)
        if family.name == "counter" and self.group > COUNTER_GROUPS:
            yield Problem(("group",), str(self.group), f"1 to {COUNTER_GROUPS} for a counter")
        if not self.write:
            for key in ("command_at", "select"):
                if key in self.model_fields_set:
                    yield Problem((key,), f"{key} without write", f"write: true, or no {key}")
        elif family.command is None:
            yield Problem(("write",), f"write for {family.name}", "no write: no command has such a value")
