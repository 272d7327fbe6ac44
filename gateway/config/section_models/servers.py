"""Base models of server links and of the entries of `expose`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import ClassVar, Final, Literal

from pydantic import Field

from gateway.config.form_hints import FormHints
from gateway.config.keys.publish import Buffer, Report
from gateway.config.model import UID_DESCRIPTION, Model, Name, defaults
from gateway.config.parsing.table_dialect import Dialect
from gateway.config.section_models.links import Link
from gateway.config.values import HostPort, Text
from gateway.core.changes.served_table import Span
from gateway.core.errors import Problem
from gateway.core.point import ValueType
from gateway.core.values.conversion import WireForm

SCALE_EXPECTED: Final = "a scale with the value of one count: scale: 0.1 keeps a decimal, and scale: 1 rounds"


class ServerLink(Link):
    """Settings common to all links on which the gateway is the server."""

    form_hints: ClassVar[FormHints] = FormHints(
        groups={"Address changes": ("accept_moves",)},
        labels={"accept_moves": "Accepted moves"},
        help={"attributes": "Your own names and values, such as area → hall1."},
    )

    role: Literal["server"] = Field(description="server: clients connect to the gateway and read its tags.")
    uid: Name | None = Field(None, description=UID_DESCRIPTION)

    timestamps: ClassVar[Literal["device"]] = "device"  # type: ignore[misc]  # not configurable: a server does not read devices
    shared: ClassVar[bool] = True  # type: ignore[misc]  # not configurable: both gateways of a pair serve

    accept_moves: str = Field(
        "",
        pattern=r"^(m[0-9a-f]{8}( +|$))*$",
        description="Code from the change plan that lets a pattern give addresses to other tags. It accepts "
        "only the listed moves. Separate several codes with spaces. See served-addresses.md.",
    )

    records_events: ClassVar[bool] = False
    """Whether the server's clients can read past events.

    Events are retained as long as `journal: history` retains values.
    """

    def unauthenticated_address(self) -> HostPort | None:
        """Return the listen address, unless a credential is demanded or the settings say who may connect."""
        return None

    @property
    def takes_files(self) -> bool:
        """Whether clients can upload files."""
        return False

    def spans_of(self, exposure: Exposure, exposed: Exposed) -> tuple[Span, ...]:
        """Return the addresses that a point with the key `at` occupies, starting with that one.

        They are stored, and compared with those of later configurations.
        """
        at = exposed.place("")
        space = at.rstrip("0123456789")
        station = "".join(f"{key} {value} " for key, value in exposure if type(value) is int)
        return (Span(station + space, int(at.removeprefix(space) or 0)),)


DEFAULT_GROUP: Final = "all"  # the event consumer of a link that names none


class EventServerLink(ServerLink):
    """Settings common to server links whose protocol has events that no client may miss.

    Each of `consumers()` has its own position in the journal, like a publish rule: see
    `gateway.pipeline.plan.subscriptions`.
    """

    report: Report = Field(
        default_factory=defaults(Report), description="Which changes are reported to clients as events."
    )
    buffer: Buffer = Field(
        default_factory=defaults(Buffer), description="Buffering of events while clients are disconnected."
    )

    def consumers(self) -> tuple[str, ...]:
        """Return the names of the event consumers (client groups or masters), each of which receives every
        event once.
        """
        return ()

    # used by subclasses
    def delivers_to(self, group: str, exposure: Exposure, exposed: Exposed, note: str = "") -> bool:  # noqa: ARG002
        """Return whether a consumer from `consumers()` receives a point's events, or its events of the kind
        `note` if given.
        """
        return True

    def problems(self) -> Iterable[Problem]:
        yield from (Problem(("report", *p.path), p.found, p.expected) for p in self.report.problems())
        if self.buffer.replay.live_first:
            expected = "no live_first: clients treat the last event of a tag as its current state"
            yield Problem(("buffer", "replay", "live_first"), "live_first on a server", expected)


class Exposed(Model):
    """The keys that points of all servers share. A driver's model adds its own."""

    form_hints: ClassVar[FormHints] = FormHints(
        common=("stride", "write"),
        labels={"write": "Writable", "stride": "Address step"},
        groups={"Calculation": ("expr", "result"), "Commands": ("command_only",)},
        shown_if={"result": ("expr",), "command_only": ("write", "true")},
    )
    supports_command_only: ClassVar[bool] = False
    supports_native: ClassVar[bool] = False  # the server uses `Point.native_type`, and so can serve arrays

    expr: Text | None = Field(
        None,
        min_length=1,
        max_length=1000,
        description="Expression that calculates the exposed value from the tag's `value`: `value / 60`. See "
        "tags.md.",
    )
    result: Literal["float", "int", "bool", "string"] | None = Field(
        None, description="Type of the result of `expr`. Default: bool for a condition, otherwise float."
    )
    write: bool = Field(
        False, description="Whether clients may write the tag. Writes are checked like all commands."
    )
    command_only: bool = Field(
        False, description="Whether the tag only takes commands, and shows no value. Requires `write`."
    )
    stride: int = Field(
        0,
        ge=-65_535,
        le=65_535,
        description="Address increment from one tag to the next, if a pattern matches several.",
    )

    @classmethod
    # used by subclasses
    def array_fault(cls, first: object, last: object) -> tuple[str, str] | None:  # noqa: ARG003
        """Return (found, expected) texts if the addresses from `first` to `last` are not a valid range."""
        return None

    def place(self, tag: str) -> str:  # noqa: ARG002 - used by subclasses
        """Return the server address at which `device/tag` is exposed, for display."""
        return str(getattr(self, "at", ""))

    def wire_form(self, value_type: ValueType) -> WireForm | None:  # noqa: ARG002 - used by subclasses
        """Return the form in which a point of this type is served, or None if it is served unchanged."""
        return None

    @property
    def integers(self) -> range | None:
        """The numbers that the point's type can carry, if it is an integer type with the key `scale`."""
        return None

    @property
    def formula(self) -> str | None:
        """The expression that the gateway evaluates for the server."""
        return self.expr

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if self.command_only and not self.supports_command_only:
            yield Problem(("command_only",), "command_only, which this server lacks", "no command_only")
        elif self.command_only and not self.write:
            yield Problem(("command_only",), "command_only without write", "write: true, or no command_only")

    @property
    def has_events(self) -> bool:
        """Whether the point's changes are events, which are stored until clients have received them."""
        return False

    @property
    def is_switch(self) -> bool:
        """Whether clients see a binary state instead of a number, whatever the type of the tag."""
        return False

    @property
    def is_status(self) -> bool:
        """Whether the point is a position or a signal, whose events go before those of measurements."""
        return False

    @property
    def is_clearable(self) -> bool:
        """Whether the point is a counter that clients can reset. Each server then counts separately."""
        return False

    @property
    def notes(self) -> tuple[str, ...]:
        """The point's event kinds other than value changes, such as `commanded`."""
        return ()


class Exposure(Model):
    """One entry of `expose`: points on one server. `points` is validated separately."""

    form_hints: ClassVar[FormHints] = FormHints(
        common=("link",), refers={"link": ("server",)}, labels={"link": "Server"}
    )

    table_dialect: ClassVar[Dialect] = Dialect()

    link: Name = Field(description="Name of a link with role: server.")

    @property
    def server(self) -> str:
        """Name of the station with these points.

        If a link has several stations, it combines the link and station names.
        """
        return self.link

    def signal(self, exposed: Exposed) -> dict[str, str]:  # noqa: ARG002 - used by subclasses
        """Return a point's address for the signal list, in the protocol's terms: `{"address": "ai:4"}`."""
        return {}

    @classmethod
    def servers_of(cls, name: str, link: Mapping[str, object]) -> dict[str, dict[str, object]]:  # noqa: ARG003
        """Return each `server` of a link's written keys, with the keys of an entry that select it."""
        return {name: {"link": name}}
