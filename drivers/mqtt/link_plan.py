"""Compiles an MQTT link: which topics feed which tags, and where commands go."""

from __future__ import annotations

import copy
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple, Self, cast

from drivers.mqtt.gateway_format import gateway_problems, tags_by_topic
from drivers.mqtt.gateway_payload import GATEWAY
from drivers.mqtt.models import Availability, MqttDevice, MqttLink, MqttTag, MqttWrite
from drivers.mqtt.topics import BASE, expand, expand_availability
from drivers.mqtt.wildcards import subscription, without_overlaps
from gateway.config.parsing.scalars import format_value
from gateway.config.resolve.loops import CommandOutput, TopicInput, peer_name
from gateway.config.site import DeviceSpec, LinkSpec, ScanClass, TagSpec
from gateway.config.tags.device_tags import per_template
from gateway.core.errors import Problem
from gateway.core.formatting import first_few, format_count
from gateway.core.point import Value
from gateway.kit.layouts import device_layout
from gateway.kit.messages.models import message_problems
from gateway.kit.messages.selection import Selector
from gateway.kit.messages.templates import field_value, render_command
from gateway.kit.mqtt.link import command_expiry_s, link_problems
from gateway.kit.mqtt.wire.topics import has_wildcard, topic_filter_error


class Feed(NamedTuple):
    """The tags of a device that are read from the same topics in the same format."""

    topics: tuple[str, ...]
    format: str
    tags: tuple[str, ...]


class Target(NamedTuple):
    """A writable tag."""

    topic: str
    device: str
    column: int
    tag: MqttTag
    write: MqttWrite
    format: str
    default_expiry_s: int | None  # of its commands in the broker, if the link has no `command_expiry`

    def payload(self, value: Value) -> bytes:
        """Return the payload of the command that writes `value`. Raises ValueError."""
        if not self.write.values:
            return render_command(self.write.payload, field_value(self.tag, value), self.format)
        if not isinstance(value, int) or value not in self.write.values:
            raise ValueError(f"found {value!r}, expected one of {', '.join(map(str, self.write.values))}")
        return render_command(self.write.payload, self.write.values[value], self.format)


def _template_feeds(specs: Mapping[str, TagSpec], device_format: str | None) -> list[Feed]:
    """Group the tags into feeds whose topics are not expanded yet."""
    if device_format == GATEWAY:
        return [Feed(tuple(tags_by_topic(specs)), GATEWAY, tuple(specs))] if specs else []
    groups: dict[tuple[tuple[str, ...], str | None], dict[str, MqttTag]] = {}
    for name, spec in specs.items():
        tag = cast("MqttTag", spec.model)
        groups.setdefault((tag.topic, tag.format or device_format), {})[name] = tag
    feeds = []
    for (topics, payload_format), tags in groups.items():
        has_fields = any(tag.at or tag.type == "structure" for tag in tags.values())
        feeds.append(Feed(topics, payload_format or ("json" if has_fields else "plain"), tuple(tags)))
    return feeds


def _models(specs: Mapping[str, TagSpec]) -> dict[str, MqttTag]:
    return {name: cast("MqttTag", spec.model) for name, spec in specs.items()}


class DevicePlan:
    """The topics of one device or, with wildcards in them, of a pattern."""

    def __init__(self, spec: DeviceSpec) -> None:
        self.spec: Final = spec
        self.model: Final = cast("MqttDevice", spec.model)
        self.topic: Final = self.model.topic.replace("{device}", spec.name)
        self.layout: Final = device_layout(spec)
        self.tags: Final = per_template(spec.tags, _models)
        self.feeds: Final = [
            feed._replace(topics=tuple(dict.fromkeys(map(self.expand, feed.topics))))
            for feed in per_template(spec.tags, _template_feeds, self.model.payload_format)
        ]
        self.has_required: Final = any(tag.required for tag in self.tags.values())
        self.availability: Final = self.availability_at(self.topic)
        self.targets: Final = {
            name: Target(
                self.expand(tag.write.topic),
                spec.name,
                self.layout.index[name],
                tag,
                tag.write,
                "json" if feed.format in {GATEWAY, self.model.decoder} else feed.format,
                self._default_expiry_s(tag.write),
            )
            for feed in self.feeds
            for name in feed.tags
            if (tag := self.tags[name]).write is not None
        }

    def _default_expiry_s(self, write: MqttWrite) -> int | None:
        """Return None if a command must wait for the device, because nobody would notice its loss."""
        if self.model.may_sleep() or write.verify == "none":
            return None
        return command_expiry_s(write.within_ns / 1e9)

    def expand(self, template: str) -> str:
        """Return one of the device's topics with its placeholders filled in."""
        return expand(template, topic=self.topic, device=self.spec.name)

    def availability_at(self, topic: str) -> dict[str, Availability]:
        """Return the availability topics, with their settings, of the device that has this `topic`."""
        return {
            expanded: keys
            for keys in self.model.availabilities
            for expanded in expand_availability(keys.topic, topic=topic, device=self.spec.name)
        }

    def selector(self, feed: Feed) -> Selector:
        """Return the selector of a feed's records."""
        return Selector(self.spec, feed.tags, feed.format, is_whole=feed.format == GATEWAY)

    def own_topics(self) -> list[str]:
        """Return the topics from which a pattern can tell a device, unlike those of its bridge."""
        own = [topic for topic, keys in self.availability.items() if not keys.topic.startswith(BASE)]
        shared = self.availability.keys() - own
        return [topic for topic in dict.fromkeys([*self.topics(), *own]) if topic not in shared]

    def topics(self) -> list[str]:
        """Return the topics to subscribe to."""
        topics = [topic for feed in self.feeds for topic in feed.topics]
        if self.model.format == GATEWAY:  # one subscription for the topics of all tags
            topics = [
                f"{self.topic}/+" if tag_topic.rpartition("/")[0] == self.topic else tag_topic
                for tag_topic in topics
            ]
        topics += map(subscription, self.availability)
        return list(dict.fromkeys(topics))

    def tags_by_topic(self) -> Iterator[tuple[str, Sequence[str]]]:
        """Yield each topic that has values, with its tags."""
        if self.model.format == GATEWAY:
            templates = per_template(self.spec.tags, tags_by_topic)
            yield from ((self.expand(template), tags) for template, tags in templates.items())
        else:
            yield from ((topic, feed.tags) for feed in self.feeds for topic in feed.topics)

    def feed_of(self, tag: str) -> Feed:
        """Return the feed that has a tag."""
        return next(feed for feed in self.feeds if tag in feed.tags)

    def problems(self) -> Iterator[Problem]:
        """Yield the conflicts between the keys of the device and those of its tags."""
        path = self.spec.path
        if self.model.format == GATEWAY:
            yield from gateway_problems(self.spec)
        for feed in self.feeds:
            if feed.format != GATEWAY:
                yield from message_problems(self.spec, feed.tags, feed.format)
            for name in feed.tags:
                if name in self.targets and self.targets[name].topic in feed.topics:
                    yield Problem(
                        (*path, "tags", name, "write", "topic"),
                        f"{self.targets[name].topic!r}, from which the tag is read",
                        "another topic: the gateway would take its own command for the device's state",
                    )
        for key in ("where", "records"):
            if getattr(self.model, key) and self.feeds and all(feed.format == "plain" for feed in self.feeds):
                yield Problem((*path, key), f"{key} for plain payloads", f"tags with at, or no {key}")
        topics = [self.expand(keys.topic) for keys in self.model.availabilities]
        if len(set(topics)) < len(topics):
            yield Problem((*path, "availability"), "a topic twice", "one entry for each topic")


def _pattern_problems(plan: DevicePlan) -> Iterator[Problem]:
    """Yield the reasons why one set of subscriptions cannot serve all devices of a pattern."""
    path = plan.spec.path
    # The problems point at the entry's `topic`, because the templates may come from a map.
    users = {tag_topic: f"tag {name}" for name, tag in reversed(plan.tags.items()) for tag_topic in tag.topic}
    for availability in plan.model.availabilities:
        users.setdefault(availability.topic, "availability")
    for template, user in {**users, plan.model.topic: "the device"}.items():
        topic_filter = plan.model.topic if template == plan.model.topic else plan.expand(template)
        # levels may follow # for availability; for tags, a message would match several devices
        checked = topic_filter.replace("#/", "+/", 1) if user == "availability" else topic_filter
        if "{device}" in template:
            expected = "{topic}, because the names of discovered devices are not known in advance"
            yield Problem((*path, "topic"), f"{{device}} in {format_value(template)} for {user}", expected)
        elif topic_filter_error(checked):
            found = f"a topic that becomes {format_value(topic_filter)} for {user}"
            expected = "a topic in which each wildcard is a whole level, and # is the last"
            advice = ": use + instead, with one entry for each depth" if "#/" in topic_filter else ""
            yield Problem((*path, "topic"), found, expected + advice)
    if plan.feeds and not any(has_wildcard(topic) for feed in plan.feeds for topic in feed.topics):
        yield Problem((*path, "topic"), "wildcards that no tag uses", "a tag whose topic contains {topic}")


class LinkPlan:
    """The topics of one link. Implements `ReportingLink`, `AdaptingLink` and `MessageLink`."""

    delivers_messages: Final = True
    ignored_topics: frozenset[str] = frozenset()  # the `topic` of each disabled device

    def __init__(
        self,
        link: LinkSpec,
        devices: Sequence[DeviceSpec],
        scans: Mapping[str, ScanClass],  # noqa: ARG002 - nothing is polled
        known: Mapping[str, DevicePlan] | None = None,
    ) -> None:
        """`known` has plans to reuse, by device name. They were checked before."""
        self.link: Final = link
        self.kept_tags: Mapping[str, Collection[str]] = {}  # see `KeepingLink`
        self.model: Final = cast("MqttLink", link.model)
        plans = [(known or {}).get(spec.name) or DevicePlan(spec) for spec in devices]
        self.devices: Final = {plan.spec.name: plan for plan in plans if not has_wildcard(plan.topic)}
        self.patterns: Final = {plan.spec.name: plan for plan in plans if has_wildcard(plan.topic)}
        self.layouts: Final = tuple(plan.layout for plan in self.devices.values() if plan.tags)
        self.filters: Final = without_overlaps(topic for plan in plans for topic in plan.topics())
        self.targets: Final = {
            (name, tag): target for name, plan in self.devices.items() for tag, target in plan.targets.items()
        }
        self.problems: Final = link_problems(link) + [
            problem for plan in plans if plan.spec.name not in (known or {}) for problem in plan.problems()
        ]
        self.problems.extend(error for plan in self.patterns.values() for error in _pattern_problems(plan))
        self.problems.extend(self._unconfirmed_commands(plans))

    def _unconfirmed_commands(self, plans: Iterable[DevicePlan]) -> Iterator[Problem]:
        for plan in plans:
            for name, target in plan.targets.items():
                if target.write.verify == "none" and not self.model.command_qos(target.write, default_s=None):
                    yield Problem(
                        (*plan.spec.path, "tags", name, "write", "verify"),
                        "verify: none with QoS 0, which the link's command_expiry selects for MQTT 3.1.1",
                        "verify: readback, because otherwise nothing confirms the command; or MQTT 5",
                    )

    @property
    def warnings(self) -> list[str]:
        """A warning if commands can be late without the user's choice. Implements `LinkWithWarnings`."""
        queued = [
            f"{device}/{tag}"
            for device, plan in (self.devices | self.patterns).items()
            for tag, target in plan.targets.items()
            if target.write.qos and target.default_expiry_s is None
        ]
        if not queued or self.model.command_expiry_s is not None:
            return []
        found = f"commands that a disconnected device may execute hours later ({first_few(queued, 3)})"
        expected = "`command_expiry: 10s` on the link, or `command_expiry: never` to allow that"
        return [str(Problem(self.link.path, found, expected))]

    def with_devices(self, devices: Sequence[DeviceSpec], unchanged: Collection[str]) -> Self:
        """Return a link for `devices` that keeps the plans and layouts of the unchanged ones."""
        plans = self.devices | self.patterns
        return type(self)(self.link, devices, {}, {name: plans[name] for name in unchanged})

    def ignoring(self, devices: Sequence[DeviceSpec]) -> Self:
        """Return a link whose patterns do not discover these devices. Implements `IgnoringLink`."""
        link = copy.copy(self)
        link.ignored_topics = frozenset(DevicePlan(spec).topic for spec in devices)
        return link

    def reports(self) -> str:
        """Return a summary of the link for `gateway plan`."""
        tags = format_count(sum(map(len, self.layouts)), "tag")
        return f"{tags} from {format_count(len(self.filters), 'subscription')}, whenever the devices publish"

    def topic_inputs(self) -> Iterator[TopicInput]:
        """Yield the topics that the link reads. See `TopicLink`."""
        for plan in (*self.devices.values(), *self.patterns.values()):
            availability = [(subscription(topic), tuple(plan.tags)) for topic in plan.availability]
            where = {} if any(feed.format == "plain" for feed in plan.feeds) else plan.model.where
            yield from _topic_inputs(self.link, plan.spec, plan.tags_by_topic(), where)
            yield from _topic_inputs(self.link, plan.spec, availability, {})

    def command_outputs(self) -> Iterator[CommandOutput]:
        """Yield the topics of the link's commands. See `TopicLink`."""
        peer = _peer(self.link)
        for (name, tag), target in self.targets.items():
            yield CommandOutput(peer=peer, topic=target.topic, device=self.devices[name].spec, tag=tag)


def _topic_inputs(
    link: LinkSpec,
    device: DeviceSpec,
    topics: Iterable[tuple[str, Sequence[str]]],
    where: Mapping[str, object],
) -> Iterator[TopicInput]:
    """Yield the inputs of a device or a pattern, given its topics and the tags that each one sets."""
    model, peer = cast("MqttDevice", device.model), _peer(link)
    discovers = f"{model.name_prefix(device.name)}*" if model.is_pattern() else ""
    excluded = (
        [prefix if prefix.endswith("#") else f"{prefix}/#" for prefix in model.exclude] if discovers else []
    )
    for topic, tags in topics:
        yield TopicInput(
            peer=peer,
            filter=topic,
            device=device,
            tags=tags,
            excluded=excluded,
            discovers=discovers,
            where=where,
        )


def _peer(link: LinkSpec) -> str:
    return peer_name("mqtt", cast("MqttLink", link.model).url.address)
