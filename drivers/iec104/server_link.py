"""Configuration models for the server role: which clients may connect, and which points are exposed as
information objects.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from itertools import combinations
from typing import Annotated, ClassVar, Final, Literal

from pydantic import BeforeValidator, Field, PlainValidator, ValidationInfo, WithJsonSchema

from drivers.iec104.config import COMMON_ADDRESS_MAX, COUNTER_GROUPS, GROUPS
from drivers.iec104.dialect import Iec104Dialect
from drivers.iec104.information import SWITCHES
from drivers.iec104.link import PORT, PORT_TLS, ProtocolParameters
from drivers.iec104.tag import Information, ObjectAddress
from gateway.config.form_hints import CLIENTS, FormHints
from gateway.config.keys.certificate_keys import CERTIFICATE_KEYS, certificate_files, server_problems
from gateway.config.keys.networks import AllowField, Network, NetworkField
from gateway.config.model import Name
from gateway.config.models import EventServerLink, Exposed, Exposure
from gateway.config.parsing.table_dialect import Dialect
from gateway.config.section_models.servers import DEFAULT_GROUP
from gateway.config.values import Duration, FileRef, HostPort, Size, host_port, wrap_in_list
from gateway.core.changes.served_table import Span
from gateway.core.errors import Problem
from gateway.core.point import ValueType
from gateway.core.values.conversion import WireForm
from gateway.core.values.raw_conversion import integers_of

CONNECTIONS_MAX: Final = 256
CLIENTS_MAX: Final = 16  # client groups; each has its own position in the journal
_INTEGERS: Final = {
    "normalized": integers_of(16, is_signed=True),
    "scaled": integers_of(16, is_signed=True),
    "step": integers_of(7, is_signed=True),
    "bitstring": integers_of(32, is_signed=False),
}
_MEASUREMENTS: Final = frozenset({"normalized", "scaled", "float", "counter", "bitstring"})


def _listen(value: object, info: ValidationInfo) -> HostPort:
    return (
        value
        if isinstance(value, HostPort)
        else host_port(value, PORT_TLS if info.data.get("transport") == "tls" else PORT)
    )


Networks = Annotated[
    list[NetworkField],
    BeforeValidator(wrap_in_list),
    Field(min_length=1),
    WithJsonSchema(
        {"anyOf": [{"type": "string"}, {"type": "array", "items": {"type": "string"}, "minItems": 1}]}
    ),
]


class Iec104ServerLink(ProtocolParameters, EventServerLink):
    """An IEC 60870-5-104 server (controlled station). Control centres connect and receive every event."""

    form_hints: ClassVar[FormHints] = FormHints(
        title="IEC 104",
        common=("listen", "clients", "allow"),
        examples={"listen": "0.0.0.0:2404"},
        groups={
            "Events": ("cyclic", "background", "report", "buffer"),
            "Commands": ("select_timeout", "command_age", "clock", "reset"),
            "File transfer": ("inbox", "inbox_max"),
            CLIENTS: ("full",),
        },
        labels={"full": "At the connection limit"},
        choices={"full": {"refuse": "refuse the new client", "drop_idle": "disconnect an idle client"}},
        shown_if={"inbox_max": ("inbox",)},
    )

    driver: Literal["iec104"] = Field(description="The protocol of the link.")
    transport: Literal["tcp", "tls"] = Field("tcp", description="tcp, or tls (IEC 62351-3).")
    listen: Annotated[HostPort, PlainValidator(_listen), WithJsonSchema({"type": "string"})] = Field(
        description="Address and port to listen on; `0.0.0.0` for all interfaces. The default port "
        f"is {PORT}, or {PORT_TLS} with tls."
    )
    clients: dict[Name, Networks] = Field(
        default_factory=dict,
        max_length=CLIENTS_MAX,
        description="The control centres by name: `{main: [10.1.0.5, 10.1.0.6], backup: [10.2.0.0/24]}`. "
        "Each name is a redundancy group, which receives every event once over its started connection. "
        "Default: one group, `all`, for one control centre at a time.",
    )
    allow: AllowField = Field(
        default_factory=list,
        description="Without `clients`: addresses or networks that may connect, or `any`. Required if other "
        "machines can write without a certificate.",
    )
    connections: int = Field(
        16, ge=1, le=CONNECTIONS_MAX, description="Maximum number of simultaneous connections."
    )
    connections_per_peer: int | None = Field(
        None,
        ge=1,
        description="Maximum number of connections from one address. Default: no limit until other clients "
        "need a connection.",
    )
    full: Literal["refuse", "drop_idle"] = Field(
        "drop_idle",
        description="What happens at the connection limit if all connections have sent valid frames: refuse "
        "the new connection, or close an idle one to admit it.",
    )
    cyclic_ns: Annotated[int, Duration("100ms", "1d")] = Field(
        "10s",
        validate_default=True,
        alias="cyclic",
        description="Transmission interval of tags with `send: cyclic`.",
    )
    background_ns: Annotated[int, Duration("1s", "7d")] = Field(
        "10m",
        validate_default=True,
        alias="background",
        description="Interval at which tags with `send: background` are resent.",
    )
    select_timeout_ns: Annotated[int, Duration("1s", "30s")] = Field(
        "20s",
        validate_default=True,
        alias="select_timeout",
        description="Timeout between a selection and its execution, after which the selection is cancelled.",
    )
    command_age_ns: Annotated[int, Duration("0s", "1h")] = Field(
        "30s",
        validate_default=True,
        alias="command_age",
        description="Maximum age of time-tagged commands (types 58 to 64); it also applies to times in the "
        "future. Commands beyond it are rejected, as are all time-tagged commands while the gateway's clock "
        "is not synchronised, except with `clock: use`. 0s: the time tag is ignored.",
    )
    clock: Literal["refuse", "accept", "use"] = Field(
        "refuse",
        description="How a client's clock synchronisation is handled. refuse: it is rejected; accept: it is "
        "confirmed and the clock offset is logged; use: while the gateway's clock is not synchronised, the "
        "client's time also dates its group's events and commands. The gateway's clock is never set.",
    )
    reset: Literal["refuse", "accept"] = Field(
        "refuse",
        description="How a reset process command is handled. refuse: it is rejected; accept: pending "
        "selections and responses are cancelled, and the stations report end of initialisation. No event "
        "is lost.",
    )
    inbox: Annotated[str, Field(pattern="^/", max_length=4096)] | None = Field(
        None,
        description="Directory for files that clients upload, named by station and number: `47-7`. A new "
        "file replaces the previous one. Default: uploads are rejected.",
    )
    # Limit (IEC 104): Total size of the files that clients have uploaded to the server.
    # Beyond: The file is rejected.
    inbox_max: Annotated[int, Size("1kB", "1GB")] = Field(
        "1MB", validate_default=True, description="Maximum total size of the files in `inbox`."
    )
    ca: Annotated[str, FileRef()] | None = Field(
        None,
        description="CA certificates that verify the clients (PEM). Requires tls, as do the next two keys.",
    )
    cert: Annotated[str, FileRef()] | None = Field(None, description="The gateway's certificate (PEM).")
    key_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="Private key of this certificate (PEM)."
    )

    def consumers(self) -> tuple[str, ...]:
        return tuple(self.clients) or (DEFAULT_GROUP,)

    def networks(self) -> Mapping[str, tuple[Network, ...]]:
        """Return the networks of each client group. An empty tuple allows any address."""
        return {name: tuple(self.clients.get(name, ())) for name in self.consumers()}

    def spans_of(self, exposure: Exposure, exposed: Exposed) -> tuple[Span, ...]:
        assert isinstance(exposure, Iec104Exposure)
        assert isinstance(exposed, Iec104Exposed)
        station = f"station {exposure.common_address}"
        value = () if exposed.command_only else (Span(f"{station} address ", exposed.at),)
        if not exposed.write:
            return value
        return (*value, Span(f"{station} command address ", exposed.command_at or exposed.at))

    def wire(self) -> str | None:
        return f"listen tcp {self.listen}" if self.listen.port else None

    def clock_effects(self, _devices: Mapping[str, object]) -> Iterable[str]:
        """Describe what a synchronised clock allows. Implements `LinkNeedsClock`."""
        if self.command_age_ns:
            yield "time-tagged commands are executed"

    def wire_key(self) -> str:
        return "listen"

    def peer(self) -> str:
        return str(self.listen)

    def unauthenticated_address(self) -> HostPort | None:
        return None if self.transport == "tls" or self.clients or self.allow else self.listen

    @property
    def takes_files(self) -> bool:
        return self.inbox is not None

    def files(self) -> tuple[str, ...]:
        return certificate_files(self)

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        yield from self.parameter_problems()
        if self.transport == "tls":
            yield from server_problems(self)
        for key in CERTIFICATE_KEYS:
            if self.transport != "tls" and key in self.model_fields_set:
                yield Problem((key,), f"{key} with transport: tcp", f"no {key}, or transport: tls")
        if self.allow and self.clients:
            yield Problem(
                ("allow",), "both allow and clients", "only one of them: each lists who may connect"
            )
        for (first, first_networks), (second, second_networks) in combinations(self.clients.items(), 2):
            for index, network in enumerate(second_networks):
                if any(
                    network.version == other.version and network.overlaps(other) for other in first_networks
                ):
                    actual = f"{network}, which is also in {first}"
                    yield Problem(("clients", second, index), actual, "each client in only one group")


class Iec104Exposure(Exposure):
    """Gateway points exposed as one station of a server."""

    form_hints: ClassVar[FormHints] = FormHints(
        initial={"common_address": 1}, groups={"File transfer": ("files",)}
    )
    table_dialect: ClassVar[Dialect] = Iec104Dialect()

    common_address: int = Field(
        ge=1, le=COMMON_ADDRESS_MAX, description="Common address of ASDUs for these tags, 1 to 65534."
    )
    files: dict[
        Annotated[int, Field(ge=1, le=0xFFFF)], Annotated[str, Field(pattern="^/", max_length=4096)]
    ] = Field(
        default_factory=dict,
        description="Files that clients may download, by number: `{1: /var/lib/records/last.dat}`, up to 16 "
        "MB. They are read on request. A directory is an archive: a query log (F_SC_NB_1) returns the files "
        "modified in the requested time range, concatenated into one.",
    )

    def signal(self, exposed: Exposed) -> dict[str, str]:
        assert isinstance(exposed, Iec104Exposed)
        columns = {"common address": str(self.common_address), "address": str(exposed.at)}
        columns |= {"type": str(exposed.type), "group": str(exposed.group or "")}
        return columns | {"command address": str(exposed.command_at or exposed.at) if exposed.write else ""}


class Iec104Exposed(Information, Exposed):
    """A point exposed as an information object."""

    form_hints: ClassVar[FormHints] = FormHints(
        common=("at", "type"),
        groups={
            "Transmission": ("send", "group"),
            "Calculation": ("scale",),
            "Commands": ("command_at", "select"),
        },
        labels={
            "command_at": "Command address",
            "select": "Select before execute",
            "group": "Interrogation group",
        },
        shown_if={"command_at": ("write", "true")},
    )

    supports_command_only: ClassVar[bool] = True

    send: Literal["spontaneous", "background", "cyclic", "request"] = Field(
        "spontaneous",
        description="spontaneous: every change, buffered until the client acknowledges it; background: as "
        "spontaneous, and also repeated at a long interval; cyclic: the current value, periodically; "
        "request: only on request. An interrogation returns all of them.",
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
        description="Value of one wire unit in the tag's unit: 0.1 sends 21.5 as 215.",
    )
    command_at: ObjectAddress | None = Field(
        None, description="Address of the command object, if it differs from the tag's. Requires `write`."
    )
    select: bool = Field(
        False,
        description="Whether clients must select the object before they execute a command. If false, both "
        "direct execution and select-before-operate are accepted.",
    )

    def wire_form(self, value_type: ValueType) -> WireForm:  # noqa: ARG002 - `type` alone decides
        return self.type.family.wire_form(self.scale)

    @property
    def integers(self) -> range | None:
        return _INTEGERS.get(self.type.family.name)

    @property
    def has_events(self) -> bool:
        return self.send in {"spontaneous", "background"} and not self.command_only

    @property
    def is_switch(self) -> bool:
        return self.type.family.name in SWITCHES

    @property
    def is_status(self) -> bool:
        return self.type.family.name not in _MEASUREMENTS

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if not self.scale:
            yield Problem(("scale",), "0", "a non-zero scale factor, such as 0.1")
        family = self.type.family
        for key in ("send", "group", "command_at"):
            if self.command_only and key in self.model_fields_set:
                yield Problem((key,), f"{key} with command_only", f"no {key}: there is only a command object")
        if self.type.is_command and not self.command_only:
            expected = f"{family.name}, or one of its monitor types; use write: true for commands"
            yield Problem(("type",), f"{self.type}, which is a command type", expected)
        if family.name == "counter" and self.group > COUNTER_GROUPS:
            yield Problem(("group",), str(self.group), f"1 to {COUNTER_GROUPS} for a counter")
        if not self.write:
            for key in ("command_at", "select"):
                if key in self.model_fields_set:
                    yield Problem((key,), f"{key} without write", f"write: true, or no {key}")
        elif family.command is None:
            yield Problem(("write",), f"write for {family.name}", "no write: this type has no command")
