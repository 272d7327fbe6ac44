"""Models of the configuration sections. Their field descriptions are used in the manual and the schema."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Annotated, Any, ClassVar, Final, Literal, Self
from zoneinfo import ZoneInfo

from pydantic import BeforeValidator, Field

from gateway.config import form_layouts
from gateway.config.form_hints import FormHints
from gateway.config.keys.alarms import DeviceAlarm
from gateway.config.keys.publish import Binary, Buffer, Patterns, Publish, Report
from gateway.config.keys.slow_lines import Budget
from gateway.config.model import UID_DESCRIPTION, Attributes, Model, Name, TopicText, defaults
from gateway.config.parsing.scalars import format_value
from gateway.config.tag import Tag
from gateway.config.values import Duration, FileRef, Host, HostPort, Text, fault
from gateway.core.changes.served_table import Span
from gateway.core.command_topics import REQUEST, is_direct_method, is_one_topic, one_topic_problems
from gateway.core.errors import Problem
from gateway.core.pair.duty import Output
from gateway.core.point import ValueType
from gateway.core.values.conversion import WireForm


def _zone_name(value: object) -> str:
    text = value if isinstance(value, str) else ""
    try:
        ZoneInfo(text)
    except (OSError, ValueError):  # ZoneInfoNotFoundError is a KeyError
        raise fault(format_value(value), "a time zone such as Europe/Berlin") from None
    except KeyError:
        raise fault(
            format_value(value), "a time zone that is installed on this machine, such as Europe/Berlin"
        ) from None
    return text


TimeZone = Annotated[str, BeforeValidator(_zone_name)]


class GatewaySection(Model):
    """Name and site of this gateway."""

    form_hints: ClassVar[FormHints] = form_layouts.GATEWAY

    name: Name = Field(
        description="Name of this gateway: `{gateway}` in topics, and part of the identity of every message."
    )
    site: Name | None = Field(None, description="Name of the site; `{site}` in topics.")
    time_zone: TimeZone | None = Field(
        None,
        description="Time zone for day and month boundaries, such as Europe/Berlin. Default: the system's "
        "time zone.",
    )
    attributes: Attributes = Field(
        default_factory=dict,
        description="Custom attributes for topics and `where`. They apply to everything in this gateway.",
    )


class HttpCaller(Model):
    """A program that may send commands over HTTP."""

    token_file: Annotated[str, FileRef(secret=True)] = Field(
        description="File that contains the program's authentication token, such as the output of `openssl "
        "rand -hex 32`."
    )
    match: Patterns = Field(
        ("*/*",), description="Patterns of device/tag. The program may write to the matching writable tags."
    )
    where: dict[str, Patterns] = Field(
        default_factory=dict, description="Attributes that the tags must have, as in `publish`."
    )


class HttpSection(Model):
    """Health, metrics and status over HTTP, and commands."""

    listen: Annotated[HostPort, Host(port_low=0)] = Field(
        "127.0.0.1:8080",
        validate_default=True,
        description="Address and port to listen on; port 0 selects any free port.",
    )
    commands: dict[Name, HttpCaller] = Field(
        default_factory=dict,
        description="Names of the programs that may send commands. Default: none.",
    )


class ScanSection(Model):
    """A scan class. Its short form is only the value of `every`."""

    every_ns: Annotated[int, Duration("10ms", "7d")] = Field(
        alias="every", description="Interval between scans."
    )
    spread: bool = Field(
        False,
        description="Spread the scans of this class's devices evenly over the interval, to even out "
        "the load.",
    )


class Demote(Model):
    """When a device is considered offline, and how often it is retried."""

    form_hints: ClassVar[FormHints] = FormHints(
        labels={"after": "Failures in a row", "retry": "Retry interval"}
    )

    after: int = Field(
        3,
        ge=1,
        le=1000,
        description="Number of consecutive failures after which the device is considered offline.",
    )
    retry_ns: Annotated[int, Duration("100ms", "1d")] = Field(
        "30s",
        validate_default=True,
        alias="retry",
        description="Minimum interval between retries while the device is offline. Offline devices together "
        "use at most 1/30 of their link's time; if there are many, they are retried less often.",
    )


class Link(Model):
    """The keys that links of all drivers share. A driver's model adds its own."""

    form_hints: ClassVar[FormHints] = form_layouts.LINK

    driver: str = Field(description="The protocol of the link.")
    attributes: Attributes = Field(
        default_factory=dict,
        description="Custom attributes for topics and `where`. They apply to all devices on the link.",
    )
    timestamps: Literal["device", "gateway"] = Field(
        "device",
        description="Source of the values' timestamps. device: the device's timestamp, if it provides one. "
        "gateway: the time of arrival, for devices whose clock is wrong.",
    )
    shared: bool | None = Field(
        None,
        description="Whether both gateways of a redundant pair read this link. If false, only the active one "
        "opens it. Default: depends on the driver; see redundancy.md.",
    )

    def is_shareable(self) -> bool:
        """Return the default of `shared`: whether two gateways can read without disturbing each other."""
        return False

    def exclusive_output(self, devices: Iterable[Device]) -> Output:  # noqa: ARG002 - used by subclasses
        """Return what a gateway of a pair must be allowed in order to open the link, if it is not shared.

        The default suits a driver that may write without a command.
        """
        return Output.WRITE

    def can_be_displaced(self) -> bool:
        """Return whether the peer may end the connection because the other gateway of a pair connects."""
        return (self.wire() or "").startswith("tcp ")

    def tcp_peers(self) -> tuple[HostPort, ...]:
        """Return the addresses of which the link needs one, for a standby to test; none if unknown."""
        host = getattr(self, "host", None)
        return (host,) if isinstance(host, HostPort) and (self.wire() or "").startswith("tcp ") else ()

    def needed_output(self, devices: Iterable[Device] = ()) -> Output | None:
        """Return None if the link is shared, and otherwise `exclusive_output`."""
        is_shared = self.shared if isinstance(self.shared, bool) else self.is_shareable()
        return None if is_shared else self.exclusive_output(devices)

    def wire(self) -> str | None:
        """Return an identifier of the connection or port, equal for links that would share it, or None if
        there is none.
        """
        return None

    def wire_key(self) -> str:
        """Return the key that names the connection or port, for the error about a
        second link that uses it.
        """
        return "host"

    def peer(self) -> str:
        """Return the peer's address, for display."""
        return ""

    def field_address(self) -> str:
        """Return what the link connects to, whatever its name and the machine's state. A digest is stored."""
        port = getattr(self, "port", None)  # `wire` resolves symbolic links, which change with each boot
        return f"serial {port}" if isinstance(port, str) else (self.wire() or self.peer()).lower()

    def field_address_of(self, name: str, device: Device) -> str:
        """Return the address of one of the link's devices, which may depend on the device's name."""
        return device.field_address().replace("{device}", name)

    def lacks(self) -> tuple[str, str] | None:
        """Return (found, expected) texts if a dependency of this link is not installed.

        The link is then skipped.
        """
        return None

    def files(self) -> tuple[str, ...]:
        """Return the files that the link uses. A reload restarts the link if their content has changed."""
        return ()

    @classmethod
    def implicit(cls, driver: str, host: object) -> dict[str, Any]:
        """Return the settings of the implicit link for a device with `host`."""
        return {"driver": driver, "host": host}


class ServerLink(Link):
    """Settings common to all links on which the gateway is the server."""

    form_hints: ClassVar[FormHints] = FormHints(
        groups={"Address changes": ("accept_moves",)},
        labels={"accept_moves": "Accepted moves"},
        help={"attributes": "Your own names and values, such as area → hall1."},
    )

    role: Literal["server"] = Field(description="server: clients connect to the gateway and read its points.")
    uid: Name | None = Field(None, description=UID_DESCRIPTION)

    timestamps: ClassVar[Literal["device"]] = "device"  # type: ignore[misc]  # not configurable: a server does not read devices
    shared: ClassVar[bool] = True  # type: ignore[misc]  # not configurable: both gateways of a pair serve

    accept_moves: str = Field(
        "",
        pattern=r"^(m[0-9a-f]{8}( +|$))*$",
        description="Code from the change plan that lets a pattern give addresses to other tags. It accepts "
        "only the listed moves. Separate several codes with spaces. See served-addresses.md.",
    )

    guard: ClassVar[str] = "transport: tls, or allow: with the permitted clients"
    """The keys that restrict who can connect, for the warning about open servers."""

    records_events: ClassVar[bool] = False
    """Whether the server's clients can read past events.

    Events are retained as long as `journal: history` retains values.
    """

    def unauthenticated_address(self) -> HostPort | None:
        """Return the listen address if any client can connect without authentication, otherwise None."""
        return None

    def spans_of(self, exposure: Exposure, exposed: Exposed) -> tuple[Span, ...]:
        """Return the addresses that a point with the key `at` occupies, starting with that one.

        They are stored, and compared with those of later configurations.
        """
        at = exposed.place("")
        space = at.rstrip("0123456789")
        station = "".join(f"{key} {value} " for key, value in exposure if type(value) is int)
        return (Span(station + space, int(at.removeprefix(space) or 0)),)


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
            expected = "no live_first: clients treat the last event of a point as its current state"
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
        None, description="Type of the result of `expr`. Default: float."
    )
    write: bool = Field(
        False, description="Whether clients may write the point. Writes are checked like all commands."
    )
    command_only: bool = Field(
        False, description="Whether the point only takes commands, and shows no value. Requires `write`."
    )
    stride: int = Field(
        0,
        ge=-65_535,
        le=65_535,
        description="Address increment from one point to the next, if a pattern matches several.",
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


_ENABLED_DESCRIPTION: Final = (
    "Whether the gateway communicates with the device. A disabled device keeps its tags, served addresses "
    "and state. Its tags are bad, and commands are rejected."
)


class Device(Model):
    """The keys that devices of all drivers share.

    `tags`, `defaults` and `use` are merged before validation.
    """

    form_hints: ClassVar[FormHints] = form_layouts.DEVICE

    address_keys: ClassVar[tuple[str, ...]] = ()
    """The keys that tell devices on one link apart. Copies count them up, and templates omit them."""

    link: Name | None = Field(None, description="Name of the link through which the device is reached.")
    host: Text | None = Field(
        None, description="Address of a device that has a dedicated connection, instead of `link`."
    )
    attributes: Attributes = Field(
        default_factory=dict,
        description="Custom attributes for topics and `where`: `{area: hall1}` defines `{area}`.",
    )
    timestamps: Literal["device", "gateway"] | None = Field(
        None, description="Source of the values' timestamps: device or gateway. Default: the link's setting."
    )
    demote: Demote = Field(
        default_factory=defaults(Demote), description="When the device is considered offline."
    )
    alarm: DeviceAlarm | None = Field(
        None, description="Raises an alarm if the device sends no data: `{silent: 1m}`. See alarms.md."
    )
    enabled: bool = Field(True, description=_ENABLED_DESCRIPTION)
    uid: Name | None = Field(None, description=UID_DESCRIPTION)

    def problems(self) -> Iterable[Problem]:
        if self.alarm is not None:
            yield from (
                Problem(("alarm", *problem.path), problem.found, problem.expected)
                for problem in self.alarm.problems()
            )

    def is_disabled(self) -> bool:
        """Return whether the device has `enabled: false`. A plug-in may use that key otherwise."""
        return not self.enabled and type(self).model_fields["enabled"].description == _ENABLED_DESCRIPTION

    def heartbeat_output(self) -> str:
        """Return the address to which the driver writes a heartbeat, or an empty string."""
        return ""

    def field_address(self) -> str:
        """Return what tells this device from others on its link, whatever its name. The text is stored."""
        return self.station()

    def field_outputs(self, tag: Tag) -> Iterable[str]:
        """Return the addresses on the link that commands for a tag write to. The texts are stored.

        `gateway.core.outputs` says how to name a part of an address.
        """
        address = tag.field_output()
        return (f"{self.field_address()} {address}",) if address else ()

    @classmethod
    def settings_from_name(
        cls,
        name: str,  # noqa: ARG003 - used by subclasses
        settings: Mapping[str, Any],  # noqa: ARG003 - used by subclasses
        link: Mapping[str, Any],  # noqa: ARG003 - used by subclasses
    ) -> dict[str, Any]:
        """Return the nested keys whose values follow from the device's name, so that a rename can keep them.

        `settings`, which includes the template and the tags, and `link` are as written, and not validated.
        """
        return {}

    @property
    def station_term(self) -> str:
        """The protocol's name for `station()`, for messages."""
        return "address"

    def station(self) -> str:
        """Return the device's number on its link (`{unit}` in topics) as text, or an empty string if it has
        none.
        """
        return ""

    def files(self) -> tuple[str, ...]:
        """Return the files that describe the device.

        A reload restarts its link if their content has changed.
        """
        return ()

    def with_site_zone(self, time_zone: str | None) -> Self:  # noqa: ARG002 - for subclasses
        """Return the device with `gateway: time_zone` applied to the keys that default to it."""
        return self


class Uplink(Model):
    """The keys that uplinks of all kinds share."""

    takes_documents: ClassVar[bool] = False
    """Whether the uplink can be the destination of a document route: see
    `gateway.pipeline.flow.uplink.TakesDocuments`.
    """

    makes_documents: ClassVar[str] = ""
    """The document type that the uplink's incoming messages are converted to, or empty if none."""

    takes_commands: ClassVar[bool] = True
    """Whether the uplink receives messages, so that `commands` rules can name it."""

    has_exclusive_topics: ClassVar[bool] = True
    """Whether two rules that publish to the same topic conflict, as they do at an MQTT broker."""

    alarm_topic: ClassVar[str] = ""
    """The default topic of `alarms: publish` rules. If set, the uplink takes alarms despite `rule_keys`."""

    initial_rule: ClassVar[tuple[tuple[str, str], ...]] = ()
    """(key, value) pairs that the console proposes for a new uplink's publish rule, instead of MQTT's."""

    url_schemes: ClassVar[tuple[str, ...]] = ()
    """All schemes that the key `url` accepts. The console selects the kind of a new uplink by them."""

    kind: str = Field(description="The kind of the uplink.")
    uid: Name | None = Field(None, description=UID_DESCRIPTION)

    def can_be_displaced(self) -> bool:
        """As `Link.can_be_displaced`."""
        return False

    def tcp_peers(self) -> tuple[HostPort, ...]:
        """As `Link.tcp_peers`."""
        return ()

    @property
    def batch_interval_s(self) -> float | None:
        """The time between two requests if values are sent in batches, or None for single messages."""
        return None

    @property
    def shares(self) -> Mapping[str, float]:
        """Traffic classes and their shares of the bandwidth, in percent."""
        return {}

    @property
    def data_budget(self) -> Budget | None:
        """The uplink's data volume budget, if any."""
        return None

    @property
    def statuses_per_s(self) -> float:
        """The number of status messages that the uplink itself sends per second."""
        return 0.0

    def broker(self) -> str | None:
        """Return an identifier of the broker, equal for uplinks to the same broker, or None if there is no
        broker.
        """
        return None

    def topics(self) -> Iterable[tuple[str, str]]:
        """Return (key, topic template) for each topic to which the uplink itself publishes."""
        return ()

    # used by subclasses
    def listeners_problems(self, is_local: Callable[[str], bool]) -> Iterable[Problem]:  # noqa: ARG002
        """Return problems about secrets sent unencrypted.

        `is_local(host)` returns whether a host is this machine.
        """
        return ()

    # used by subclasses
    def topic_problem(self, topic: str, purpose: str) -> tuple[str, str] | None:  # noqa: ARG002
        """Return (found, expected) texts if the broker does not accept a topic.

        `purpose` is as in `Rules`.
        """
        return None

    # used by subclasses
    def identity_problem(self, topic: str, gateway: str, site: str) -> tuple[str, str] | None:  # noqa: ARG002
        """Return (found, expected) texts if the broker reserves a topic for another client."""
        return None

    def is_inbox(self, topic: str) -> bool:  # noqa: ARG002 - used by subclasses
        """Return whether the broker takes all kinds of messages on this topic, and delivers none from it."""
        return False

    @property
    def restricts_topics(self) -> bool:
        """Whether `topic_problem` can report a problem. If not, it need not be called for every tag."""
        return type(self).topic_problem is not Uplink.topic_problem

    @property
    def are_limits_sure(self) -> bool:
        """Whether a topic reported by `topic_problem` is an error rather than a warning."""
        return True

    @property
    def subscriptions_max(self) -> int | None:
        """The maximum number of command topics that the broker allows."""
        return None

    def rule_keys(self, section: str) -> frozenset[str] | None:  # noqa: ARG002 - used by subclasses
        """Return the keys allowed in a `publish` or `commands` rule if the protocol fixes the others, or None
        to allow all.

        In a rule without a topic, `rename` applies only to tag names.
        """
        return None

    def complete_rule(self, written: Mapping[str, object]) -> Mapping[str, object]:
        """Return a `publish` rule, given as in the file and not yet validated, with this uplink's defaults.

        A rule that gets a `topic` here has messages in its payload format, like a rule for MQTT.
        """
        return written

    def rule_problems(self, rule: Publish) -> Iterable[Problem]:  # noqa: ARG002 - used by subclasses
        """Return this uplink's objections to a valid `publish` rule, with paths relative to the rule."""
        return ()


class CommandPolicy(Model):
    """Policy that determines which commands are rejected."""

    ttl_ns: Annotated[int, Duration("100ms", "1h")] | None = Field(
        None,
        alias="ttl",
        description="Maximum age of a command. Commands whose age is unknown are rejected. Default: "
        "no limit.",
    )
    age_proof: Literal["issue_time", "live_delivery"] = Field(
        "issue_time",
        description="How a command's age is established if there is a ttl. issue_time: from its t field, "
        "while the gateway's clock is synchronised; live_delivery: also from an MQTT 5 message expiry that "
        "does not exceed the ttl.",
    )
    offline: Literal["reject"] = Field(
        "reject", description="Commands to an offline device are rejected, never stored."
    )
    dedupe: Literal["id", "none"] = Field(
        "id",
        description="id: a command with a previously seen id receives the earlier response and is not "
        "executed again.",
    )


class Commands(Model):
    """A command rule: the topics for commands and for their responses."""

    form_hints: ClassVar[FormHints] = FormHints(
        common=("uplink", "match", "topic", "reply"),
        refers={"uplink": ("uplink",)},
        examples={"topic": "{gateway}/{device}/{tag}/set", "reply": "{gateway}/{device}/{tag}/ack"},
        groups={
            "Filter and names": ("where", "rename"),
            "Message content": ("format", "binary", "method"),
            "Acceptance": ("qos", "when", "rule"),
        },
        shown_if={"binary": ("format", "raw")},
    )

    match: Patterns = Field(
        ("*/*",), description="Patterns of device/tag. The matching writable tags accept commands."
    )
    where: dict[str, Patterns] = Field(
        default_factory=dict, description="Attributes that the tags must have, as in `publish`."
    )
    rename: dict[str, dict[str, TopicText]] = Field(
        default_factory=dict, description="Names to use in the topics, as in `publish`."
    )
    uplink: Name = Field(description="Name of the uplink.")
    topic: Text = Field(
        "",
        min_length=1,
        description="Topic of the commands, with {device} and {tag}. Without both, the payload names the "
        "device and the tag. Required, except for Sparkplug, which has its own topics.",
    )
    method: Text | None = Field(
        None,
        min_length=1,
        max_length=128,
        description="For one topic for all tags: the payload is a call of this method, with the command in "
        "`params`, as in ThingsBoard's RPC. Default: the payload is the command.",
    )
    reply: Text | None = Field(
        None, min_length=1, description="Topic of the responses, which are JSON. Default: no responses."
    )
    format: Literal["json", "msgpack", "cbor", "senml", "senml-cbor", "raw"] = Field(
        "json",
        description="json, msgpack, cbor: a value, or an object with v, id, t, ttl; senml, senml-cbor: "
        "one record; raw: only the value.",
    )
    binary: Binary | None = Field(None, description="For raw: numbers as bytes, as in `publish`.")
    qos: Literal[0, 1] = Field(
        1, description="MQTT quality of service of the subscription and of the responses."
    )
    when: Literal["always", "leading"] = Field(
        "always",
        description="leading: if several gateways of a cluster receive these commands, only the leader "
        "executes them and responds.",
    )
    rule: CommandPolicy = Field(
        default_factory=defaults(CommandPolicy), description="Which commands are rejected."
    )

    @property
    def has_one_topic(self) -> bool:
        """Whether the topic serves all tags, so that the payload names the device and the tag."""
        return is_one_topic(self.topic)

    @property
    def responds_once(self) -> bool:
        """Whether the sender takes the first response for the result, so that it gets only the final one."""
        is_call = self.method is not None or REQUEST in self.topic or is_direct_method(self.topic)
        return self.has_one_topic and is_call

    def problems(self) -> Iterable[Problem]:
        if self.binary is not None and self.format != "raw":
            yield Problem(("binary",), f"binary with format: {self.format}", "format: raw, or no binary")
        if self.has_one_topic:
            reply, method = self.reply or "", self.method or ""
            yield from one_topic_problems(self.topic, reply, form=self.format, method=method)
            return
        if self.method is not None and self.topic:
            yield Problem(
                ("method",), "method with a topic for each tag", "a topic without {device} and {tag}"
            )
        for key in ("topic", "reply"):
            text = getattr(self, key)
            missing = [name for name in ("{device}", "{tag}") if text and name not in text]
            if missing:
                yield Problem(
                    (key,),
                    f"a topic without {' and '.join(missing)}",
                    "a topic that contains {device} and {tag}",
                )
