"""The configuration model of a DNP3 outstation link: the connection, and what masters are allowed to do."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import combinations
from typing import Annotated, Any, ClassVar, Final, Literal

from pydantic import BeforeValidator, Field, GetJsonSchemaHandler
from pydantic.json_schema import JsonSchemaValue
from pydantic_core import CoreSchema

from drivers.dnp3.exposed import Dnp3Exposed, Dnp3Exposure
from drivers.dnp3.wire.event_buffer import CLASSES
from drivers.dnp3.wire.fragment import FRAGMENT_SIZE_MAX
from drivers.dnp3.wire.terms import ADDRESS_MAX
from drivers.dnp3.wiring import StationAddress, Wiring
from gateway.config.form_hints import CLIENTS, SERIAL_CHOICES, TIMING, FormHints
from gateway.config.keys.networks import AllowField
from gateway.config.model import Model, Name
from gateway.config.models import EventServerLink, Exposed, Exposure
from gateway.config.values import Duration, FileRef, HostPort
from gateway.core.changes.served_table import Span
from gateway.core.errors import Problem

LOCAL: Final = 10
MASTERS_MAX: Final = 8
OUTSTATIONS_MAX: Final = 16
PAIRS_MAX: Final = 32  # master-outstation pairs; each has a journal position per class
CONNECTIONS_MAX: Final = 64
FRAGMENT_SIZE_MIN: Final = 300


class KnownMaster(Model):
    """A master that may connect to the outstation."""

    remote: StationAddress = Field(description="The master's address on the link, 0 to 65519.")
    allow: AllowField = Field(
        default_factory=list,
        description="With listen: network addresses from which the master may connect. Default: any that the "
        "link allows.",
    )


def _expand_address(value: object) -> object:
    return {"remote": value} if isinstance(value, int) and not isinstance(value, bool) else value


class _OrAddress:
    """Extends the JSON schema so that a master can be given as just its address."""

    def __get_pydantic_json_schema__(
        self, core: CoreSchema, handler: GetJsonSchemaHandler
    ) -> JsonSchemaValue:
        return {"anyOf": [{"type": "integer", "minimum": 0, "maximum": ADDRESS_MAX}, handler(core)]}


MasterField = Annotated[KnownMaster, BeforeValidator(_expand_address), _OrAddress()]


def _masters() -> dict[str, Any]:
    return {"master": KnownMaster(remote=1)}


class Dnp3OutstationLink(Wiring, EventServerLink):
    """A DNP3 outstation. Masters poll it, receive its events and control its writable outputs."""

    form_hints: ClassVar[FormHints] = FormHints(
        title="DNP3",
        common=("transport", "listen", "allow", "port", "serial", "local", "masters"),
        labels={"local": "Outstation address", "port": "Serial port", "security": "Update keys"},
        examples={"listen": "0.0.0.0:20000"},
        shown_if={
            **dict.fromkeys(("listen", "allow"), ("transport", "tcp", "tls", "udp")),
            **dict.fromkeys(("port", "serial"), ("transport", "serial")),
            **dict.fromkeys(("ca", "cert", "key_file", "server_name"), ("transport", "tls")),
            "rs485": ("transport", "serial"),
            **dict.fromkeys(("authority", "aggressive_mode"), ("security",)),
        },
        groups={
            "Addresses": ("self_address", "outstations"),
            "Unsolicited responses": ("unsolicited", "hold", "hold_count", "retries", "pause"),
            "Events": ("report", "buffer", "time_zone"),
            "Rights of masters": ("clock", "restart", "deadbands", "classes"),
            "Secure Authentication": ("security", "authority", "aggressive_mode"),
            CLIENTS: ("host", "fragment"),
            TIMING: ("confirm", "select_timeout", "confirmed_data"),
        },
        help={
            "masters": "The name and address of each master. Each receives every event. Default: one master "
            "with address 1."
        },
        choices={"serial": SERIAL_CHOICES},
    )

    driver: Literal["dnp3"] = Field(description="The protocol of the link.")
    role: Literal["outstation"] = Field(  # type: ignore[assignment]  # what DNP3 calls its server
        description="outstation: masters poll the gateway."
    )
    local: StationAddress = Field(LOCAL, description="The gateway's own address on the link, 0 to 65519.")
    outstations: dict[Name, StationAddress] = Field(
        default_factory=dict,
        max_length=OUTSTATIONS_MAX - 1,
        description="Additional outstations on the same link, by name, with their addresses: `{bay-2: 11}`. "
        "`expose` assigns their tags. All masters may poll them.",
    )
    self_address: bool = Field(
        False, description="Whether to respond to requests sent to the self-address 65532."
    )
    masters: dict[Name, MasterField] = Field(
        default_factory=_masters,
        min_length=1,
        max_length=MASTERS_MAX,
        description="The masters by name, with their addresses: `{main: 1, backup: {remote: 2, allow: "
        "10.2.0.5}}`. Each one receives every event. Default: `{master: 1}`.",
    )
    connections: int = Field(
        8,
        ge=1,
        le=CONNECTIONS_MAX,
        description="With listen: maximum number of connections. A further connection replaces one that "
        "never sent a valid frame, or else an idle one.",
    )
    connections_per_peer: int | None = Field(
        None,
        ge=1,
        description="Maximum number of connections from one address. Default: no limit until others "
        "need a slot.",
    )
    unsolicited: bool = Field(
        True, description="Whether to send unsolicited responses once the master has enabled them."
    )
    hold_ns: Annotated[int, Duration("0s", "1h")] = Field(
        "0s",
        validate_default=True,
        alias="hold",
        description="How long an event waits for further events before an unsolicited response is sent.",
    )
    hold_count: int = Field(
        100,
        ge=1,
        le=1000,
        description="Number of pending events that triggers an unsolicited response immediately.",
    )
    retries: int = Field(
        3,
        ge=0,
        le=1000,
        description="Number of retries of an unconfirmed unsolicited response before `pause`.",
    )
    pause_ns: Annotated[int, Duration("0s", "1d")] = Field(
        "10s",
        validate_default=True,
        alias="pause",
        description="Time without unsolicited responses after the last retry.",
    )
    confirm_ns: Annotated[int, Duration("100ms", "10m")] = Field(
        "5s", validate_default=True, alias="confirm", description="Confirmation timeout."
    )
    select_timeout_ns: Annotated[int, Duration("100ms", "30s")] = Field(
        "10s",
        validate_default=True,
        alias="select_timeout",
        description="Maximum time between a select and its operate.",
    )
    fragment: int = Field(
        FRAGMENT_SIZE_MAX,
        ge=FRAGMENT_SIZE_MIN,
        le=FRAGMENT_SIZE_MAX,
        description="Maximum size of a response fragment in octets, for masters with a smaller limit.",
    )
    clock: Literal["refuse", "accept"] = Field(
        "refuse",
        description="Whether a master may write the time. With accept, it is used for this master's events "
        "while the gateway's clock is not synchronised. The gateway's clock is never set.",
    )
    restart: Literal["refuse", "accept"] = Field(
        "refuse",
        description="Whether a master may request a cold or warm restart. With accept, the outstation "
        "reports a restart, but no event is lost and the gateway keeps running.",
    )
    deadbands: Literal["refuse", "accept"] = Field(
        "refuse",
        description="Whether a master may write the deadbands of analog inputs. With accept, they replace "
        "`event_deadband` for all masters until the gateway or this link restarts.",
    )
    classes: Literal["refuse", "accept"] = Field(
        "refuse",
        description="Whether a master may assign event classes. With accept, they replace `event_class` for "
        "that master until the gateway or this link restarts.",
    )
    security: Annotated[str, FileRef(secret=True)] | None = Field(
        None,
        description="File with the update keys for Secure Authentication. It has one line for each user of a "
        "master that must authenticate: the master's address, the user number, and the key in hexadecimal.",
    )
    authority: Annotated[str, FileRef(secret=True)] | None = Field(
        None,
        description="With `security`: file with the key of the authority that may change update keys. It has "
        "one line: the gateway's own address, the key in hexadecimal, and the authority's name for this "
        "outstation. New keys are written to the `security` file.",
    )
    aggressive_mode: Literal["refuse", "accept"] = Field(
        "refuse",
        description="With `security`: whether requests may include their own authentication. With accept, "
        "they are executed without a challenge once their user has passed one. A request that is delayed in "
        "transit stays valid until the next one.",
    )

    def unauthenticated_address(self) -> HostPort | None:
        is_known = bool(self.allow) or all(master.allow for master in self.masters.values())
        is_guarded = self.transport == "tls" or self.security or is_known
        return self.listen if self.is_listening and not is_guarded else None

    def files(self) -> tuple[str, ...]:
        return (*super().files(), *(path for path in (self.security, self.authority) if path is not None))

    def consumers(self) -> tuple[str, ...]:
        return tuple(
            consumer_name(name, number, outstation)
            for outstation in self.addresses()
            for name in self.masters
            for number in CLASSES
        )

    def delivers_to(self, group: str, exposure: Exposure, exposed: Exposed, kind: str = "") -> bool:
        assert isinstance(exposure, Dnp3Exposure)
        assert isinstance(exposed, Dnp3Exposed)
        event_class = exposed.class_of(kind)
        return any(group == consumer_name(name, event_class, exposure.outstation) for name in self.masters)

    def addresses(self) -> dict[str, int]:
        """Return the addresses of all outstations by name. The one at `local` has an empty name."""
        return {"": self.local, **self.outstations}

    def spans_of(self, exposure: Exposure, exposed: Exposed) -> tuple[Span, ...]:
        assert isinstance(exposure, Dnp3Exposure)
        assert isinstance(exposed, Dnp3Exposed)
        station = f"outstation {self.outstations.get(exposure.outstation)} " if exposure.outstation else ""
        return (Span(f"{station}{exposed.at.family.key}:", exposed.at.index),)

    def wire(self) -> str | None:
        return Wiring.wire(self)

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        yield from self.wiring_problems()
        if self.aggressive_mode == "accept" and self.security is None:
            yield Problem(("aggressive_mode",), "accept without keys", "a key file in security")
        if self.authority is not None and self.security is None:
            yield Problem(("authority",), "authority without keys", "a key file in security")
        # keys change per outstation, but they share one file
        if self.authority is not None and self.outstations:
            expected = "a separate link for the outstation whose keys change"
            yield Problem(("authority",), "authority with several outstations", expected)
        for name, master in self.masters.items():
            if master.allow and not self.is_listening:
                expected = "listen: without host, or no allow"
                yield Problem(
                    ("masters", name, "allow"), "allow on a link that does not accept connections", expected
                )
        pairs = len(self.masters) * len(self.addresses())
        if pairs > PAIRS_MAX:
            found = f"{len(self.masters)} masters for {len(self.addresses())} outstations"
            yield Problem(("outstations",), found, f"at most {PAIRS_MAX} pairs, or another link")
        for (first, address), (second, other) in combinations(self.addresses().items(), 2):
            if address == other:
                found = f"{other}, which {first or 'local'} already uses"
                yield Problem(("outstations", second), found, "a unique address")
        for (first, first_master), (second, second_master) in combinations(self.masters.items(), 2):
            if first_master.remote == second_master.remote:
                found = f"{second_master.remote}, which {first} already uses"
                yield Problem(("masters", second, "remote"), found, "a unique address")


def consumer_name(master: str, event_class: int, outstation: str = "") -> str:
    """Return the journal consumer name for one master and event class.

    Each class has its own consumer, so a class that is not polled does not block the others.
    """
    return f"{master}{outstation and f'@{outstation}'}/{event_class}"
