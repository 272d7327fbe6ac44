"""What users write of `fleet`: how this gateway gets its updates, and whether it keeps the fleet."""

from __future__ import annotations

import re
from collections.abc import Iterable
from pathlib import Path
from typing import Annotated, Final, Literal

import msgspec
from pydantic import Field

from gateway.cluster.config import ClusterSection
from gateway.config.faults import locate
from gateway.config.links import with_files
from gateway.config.model import Model, Name
from gateway.config.models import GatewaySection
from gateway.config.reading import Reading
from gateway.config.scalars import choice, clip
from gateway.config.secret_marks import Secret, SecretInUrl
from gateway.config.slow_lines import DayHours
from gateway.config.topics import Topics
from gateway.config.tree import Mapping, Node, Sequence, is_null
from gateway.config.values import Duration, FileRef, Host, HostPort, Size, Text
from gateway.core.errors import Problem
from gateway.features.alarms.notifications.config import MessageTopic

SERVER_PORT: Final = 7443
STREAM_PORT: Final = 7444
SHARE_PORT: Final = 7480
NEIGHBOURS_MAX: Final = 200
_WEB_ADDRESS: Final = re.compile(
    r"https?://([A-Za-z0-9._-]+|\[[0-9A-Fa-f:]+\])(:(?P<port>[0-9]{1,5}))?([/?][!-~]*)?"
)


class FleetProxy(Model):
    """The HTTP proxy through which this gateway reaches the repository."""

    address: Annotated[HostPort, Host(), SecretInUrl()] = Field(
        description="Host and port: `proxy.plant.example:3128`."
    )
    username: Text | None = Field(None, description="User name, if the proxy wants one.")
    password_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="File with the password, or credential:NAME."
    )

    def problems(self) -> Iterable[Problem]:
        if (self.username is None) != (self.password_file is None):
            missing = "username" if self.username is None else "password_file"
            yield Problem((), f"no {missing}", "username and password_file together")


class FleetShare(Model):
    """Gateways of a site fetch from each other first."""

    listen: Annotated[HostPort, Host(default_port=SHARE_PORT)] = Field(
        description="Address of this gateway in the site's network, at which neighbours fetch from it. "
        f"Default port: {SHARE_PORT}."
    )
    neighbours: list[Annotated[HostPort, Host(default_port=SHARE_PORT)]] = Field(
        [],
        max_length=NEIGHBOURS_MAX,
        description="The `listen` of all gateways of the site. Default: the fleet server names them.",
    )
    speed: Annotated[int, Size("10kB", "1GB")] = Field(
        "2MB", validate_default=True, description="Most data in a second that it sends to all neighbours."
    )

    def problems(self) -> Iterable[Problem]:
        if self.listen.host in {"0.0.0.0", "::"}:  # noqa: S104 - it is refused
            expected = "the address at which neighbours reach this gateway, such as 10.0.0.11"
            yield Problem(("listen",), f"{self.listen.host}, which is every address", expected)


class FleetWebhook(Model):
    """A web server that is told of news, and of roll-outs that stop or end."""

    url: Annotated[Text, Secret()] = Field(description="Address to which messages are posted as JSON.")
    secret_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="File with the secret that signs them, or credential:NAME."
    )

    def problems(self) -> Iterable[Problem]:
        found = _WEB_ADDRESS.fullmatch(self.url)
        if found is None or int(found["port"] or 0) > 0xFFFF:
            yield Problem(("url",), clip(self.url), "an address such as https://pager.example/fleet")


class FleetServer(Model):
    """This gateway keeps the fleet."""

    listen: Annotated[HostPort, Host(default_port=SERVER_PORT, port_low=0)] = Field(
        f"127.0.0.1:{SERVER_PORT}",
        validate_default=True,
        description=f"Address and port to listen on: `0.0.0.0:{SERVER_PORT}` for all who reach this machine.",
    )
    repository: Text = Field(min_length=1, description="Folder of the repository that it serves.")
    names: list[Text] = Field(
        [], max_length=50, description="Names under which gateways find this machine, for its certificate."
    )
    notify: MessageTopic | None = Field(
        None, description="Where it publishes that there is news: `{uplink: cloud, topic: fleet/news}`."
    )
    stream: Annotated[HostPort, Host(default_port=STREAM_PORT, port_low=0)] | None = Field(
        None,
        description=f"Address on which it tells gateways of news by gRPC. Default port: {STREAM_PORT}.",
    )
    webhooks: list[FleetWebhook] = Field(
        [], max_length=50, description="Who is told of news, and of roll-outs that stop or end."
    )
    readers: Literal["members", "anybody"] = Field(
        "members", description="Who may fetch the repository's files: paired gateways, or anybody."
    )

    def problems(self) -> Iterable[Problem]:
        for number, webhook in enumerate(self.webhooks):
            for one in webhook.problems():
                yield Problem(("webhooks", number, *one.path), one.found, one.expected)


class FleetSection(Model):
    """Signed updates."""

    ask_ns: Annotated[int, Duration("1s", "7d")] = Field(
        "15m", validate_default=True, alias="ask", description="Usual time between two questions for news."
    )
    notify: MessageTopic | None = Field(
        None, description="Any message there makes it ask at once: `{uplink: cloud, topic: fleet/news}`."
    )
    stream: Annotated[HostPort, Host(default_port=STREAM_PORT)] | None = Field(
        None, description="The fleet server's `stream`: it hears of news there by gRPC, and asks at once."
    )
    speed: Annotated[int, Size("1kB", "1GB")] | None = Field(
        None, description="Most data in a second that it fetches over the line. Default: no limit."
    )
    line: Name | None = Field(
        None,
        description="The uplink that uses the same line as updates: they wait for its idle hours. Default: "
        "all uplinks together.",
    )
    cheap: DayHours | None = Field(
        None,
        description="Hours in which the line costs less, such as 22:00-06:00. Default: the `hours` in the "
        "`budget` of that uplink.",
    )
    proxy: FleetProxy | None = Field(None, description="An HTTP proxy on the way to the repository.")
    share: FleetShare | None = Field(None, description="Share what is fetched with the site's gateways.")
    stick: Literal["never", "ask", "automatic"] = Field(
        "ask",
        description="Updates on a stick. ask: a person imports them; automatic: they are imported when it is "
        "plugged in.",
    )
    remote_support: bool = Field(
        True,
        description="Whether administrators of the fleet server can fetch this gateway's log and support "
        "file.",
    )
    server: FleetServer | None = Field(None, description="This gateway keeps the fleet: see fleet.md.")

    def problems(self) -> Iterable[Problem]:
        for key, part in (("proxy", self.proxy), ("share", self.share), ("server", self.server)):
            for one in () if part is None else part.problems():
                yield Problem((key, *one.path), one.found, one.expected)


class FleetSpec(msgspec.Struct, frozen=True, kw_only=True):
    """The section with absolute paths, and with topics as they are on the wire."""

    section: FleetSection
    gateway: GatewaySection
    cluster: ClusterSection | None = None


def read_fleet(reading: Reading) -> FleetSpec | None:
    """Return the section with absolute paths, and with topics as they are sent."""
    section, gateway = reading.model(FleetSection), reading.host.gateway
    node, topics, faults = reading.node, reading.host.topics, reading.faults
    if section is None or gateway is None:
        return None
    assert isinstance(node, Mapping)
    update: dict[str, object] = {}
    news: dict[tuple[str, str], MessageTopic] = {}
    if section.notify is not None:
        update["notify"] = _news(section.notify, node.items["notify"], reading, news)
        if (uplink := topics.uplinks.get(section.notify.uplink)) is not None:
            place = locate(node, ("notify", "topic"), node.place)
            topics.count_subscription(uplink, section.notify.topic, place)
    if section.line is not None and section.line not in topics.uplink_names:
        found = f"no uplink '{clip(section.line)}'"
        faults.add((locate(node, ("line",), node.place), found, choice(section.line, topics.uplink_names)))
    if section.cheap is None and not is_null(reading.host.root.items[reading.key]):
        update["cheap"] = _budget_hours(section.line, topics)
    if section.proxy is not None:
        update["proxy"] = with_files(section.proxy, node.items["proxy"], node.places["proxy"], faults)
    if section.server is not None:
        update["server"] = _server(section.server, node.items["server"], reading, news)
    cluster = reading.section(ClusterSection)
    return FleetSpec(section=section.model_copy(update=update), gateway=gateway, cluster=cluster)


def _news(
    model: MessageTopic, node: Node, reading: Reading, reserved: dict[tuple[str, str], MessageTopic]
) -> MessageTopic:
    """Reserve a topic for news once: the gateway that keeps a fleet may subscribe to its own."""
    key = model.uplink, model.topic
    if key not in reserved:
        topic = reading.own_topic(*key, node, purpose="notifications", owner="fleet")
        reserved[key] = model.model_copy(update={"topic": topic})
    return reserved[key]


def _budget_hours(line: str | None, topics: Topics) -> DayHours | None:
    """The hours of the class `bulk`, or of the only class that has some."""
    for name in topics.uplink_names if line is None else (line,):
        uplink = topics.uplinks.get(name)
        budget = None if uplink is None else uplink.model.data_budget
        if budget is not None and ("bulk" in budget.hours or len(budget.hours) == 1):
            return budget.hours.get("bulk") or next(iter(budget.hours.values()))
    return None


def _server(
    server: FleetServer, node: Node, reading: Reading, news: dict[tuple[str, str], MessageTopic]
) -> FleetServer:
    assert isinstance(node, Mapping)
    faults = reading.faults
    beside = Path(node.items["repository"].place.file).parent
    update: dict[str, object] = {"repository": str((beside / server.repository).absolute())}
    if server.notify is not None:
        update["notify"] = _news(server.notify, node.items["notify"], reading, news)
    webhooks = node.items.get("webhooks")
    if isinstance(webhooks, Sequence):
        update["webhooks"] = [
            with_files(webhook, item, item.place, faults)
            for webhook, item in zip(server.webhooks, webhooks.items, strict=True)
        ]
    return with_files(server, node, node.place, faults).model_copy(update=update)
