"""Reads the `alarms` section and validates its rules against the site's tags, uplinks and topics."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator
from typing import Final

import msgspec

from gateway.config.faults import locate, missing_key
from gateway.config.parsing.tree import FilePosition, Node, walk
from gateway.config.resolve.reading import SectionReader
from gateway.config.resolve.selection import declared_tags
from gateway.config.resolve.topics import TopicUse, render_topic
from gateway.config.site import UplinkSpec
from gateway.config.site_section import EventRule
from gateway.core.alarms import EVENTS
from gateway.core.point import Point, Priority, ValueType
from gateway.features.alarms.config import (
    ActiveListSpec,
    AlarmCommands,
    AlarmPublish,
    AlarmRule,
    AlarmsSection,
    AlarmsSpec,
)
from gateway.pipeline.plan.consumers import account_of
from gateway.pipeline.plan.receivers import receiver_of

PLACEHOLDERS: Final = ("site", "gateway", "device", "tag", "condition", "priority")
"""The placeholders that an alarm topic can contain."""
_CHANGES: Final = Point(device=EVENTS, tag="changes", type=ValueType.STRING, priority=Priority.ALARM)


class _Translator(msgspec.Struct, frozen=True):
    """Implements `EventRule.translator`. Unlike a closure, it compares equal after a reload."""

    rule: AlarmRule
    gateway: str
    site: str

    def __call__(self) -> Callable[..., list[tuple[bytes, bytes]]]:
        from gateway.features.alarms.publishing.events import AlarmMessages  # only a running gateway needs it

        return AlarmMessages(self.rule, {"gateway": self.gateway, "site": self.site}).messages


def read_alarms(reading: SectionReader) -> AlarmsSpec | None:
    """Return the section with its valid `publish` rules."""
    section = reading.model(AlarmsSection)
    if section is None:
        return None
    rules = tuple(_publish_rules(reading, section))
    for index, model in enumerate(section.commands):
        _check_commands(reading, model, list(walk(reading.node, ("commands", index)))[-1])
        reading.result.uplinks.add(model.uplink)
    names = reading.host.topics.names
    for rule in rules:
        reading.result.uplinks.add(rule.uplink)
        translator = _Translator(rule, names["gateway"], names.get("site", ""))
        reading.result.events.append(
            EventRule(
                index=rule.index,
                stream=_stream_name(rule),
                uplink=rule.uplink,
                qos=rule.qos,
                point=_CHANGES,
                translator=translator,
            )
        )
    lists = tuple(_active_lists(reading, section.active_topic, rules))
    reading.result.retained += [(item.uplink, item.topic) for item in lists]
    return AlarmsSpec(section=section, rules=rules, active_lists=lists)


def _active_lists(
    reading: SectionReader, text: str, rules: tuple[AlarmRule, ...]
) -> Iterator[ActiveListSpec]:
    """Yield a list for each broker that gets alarms.

    New sites have the key before they have an uplink, so a broker that forbids the topic is only a warning.
    """
    topics, position = reading.host.topics, locate(reading.node, ("active_topic",), reading.node.place)
    if not text or not topics.check_fixed(text, position):
        return
    topic, brokers = render_topic(text, topics.names), dict[str, list[AlarmRule]]()
    uplinks: dict[str, UplinkSpec] = {}
    for rule in rules:
        uplink = topics.uplink(rule.uplink, reading.node)
        if uplink is not None and uplink.model.retains_messages:
            broker = uplink.model.broker() or uplink.name
            uplinks.setdefault(broker, uplink)
            brokers.setdefault(broker, []).append(rule)
    for broker, uplink in uplinks.items():
        if (problem := uplink.model.topic_problem(topic, "alarms")) is not None:
            reading.faults.warn((position, *problem), note=f"uplink {uplink.name} gets no list of alarms")
            continue
        topics.claim(uplink, topic, TopicUse(position, "active alarms", "alarms"))
        yield ActiveListSpec(
            uplink=uplink.name, topic=topic, gateway=topics.names["gateway"], rules=tuple(brokers[broker])
        )


def _stream_name(rule: AlarmRule) -> str:
    """Return the rule's name in the journal. It has a single space, unlike that of any publish rule."""
    return f"{rule.uplink} alarms:{rule.model.topic.replace(' ', '%20')}"


def _publish_rules(reading: SectionReader, section: AlarmsSection) -> Iterator[AlarmRule]:
    topics = reading.host.topics
    for index, written in enumerate(section.publish):
        node = list(walk(reading.node, ("publish", index)))[-1]
        position = locate(node, ("topic",), node.place)
        is_valid = reading.host.selection.check(node, written.match)
        uplink = _uplink_with_topics(reading, node, written.uplink)
        model = written
        if not model.topic and uplink is not None:
            model = model.model_copy(update={"topic": uplink.model.alarm_topic})
            if not model.topic:
                reading.faults.add((node.place, *missing_key(AlarmPublish, ("topic",))))
        is_valid &= bool(model.topic) and topics.check(model.topic, position, known=PLACEHOLDERS)
        if uplink is not None and is_valid:
            _claim_topics(reading, uplink, model, position)
            qos = model.qos if model.qos is not None else getattr(uplink.model, "qos", 1)
            receiver = _receiver_digest(uplink, model)
            yield AlarmRule(index=index, uplink=model.uplink, model=model, qos=qos, receiver=receiver)


def _receiver_digest(uplink: UplinkSpec, model: AlarmPublish) -> str:
    address = receiver_of(uplink.model).digest or uplink.name
    parts = (uplink.kind, address, account_of(uplink.model), model.topic, model.priority, *model.match)
    return hashlib.sha256("\n".join(parts).encode()).hexdigest()[:16]


def _check_commands(reading: SectionReader, model: AlarmCommands, node: Node) -> None:
    topics = reading.host.topics
    uplink = _uplink_with_topics(reading, node, model.uplink)
    if uplink is not None and not uplink.model.takes_commands:
        description = f"an uplink of kind {uplink.kind}, which receives no commands"
        reading.faults.add((locate(node, ("uplink",), node.place), description, "an uplink such as mqtt"))
        return
    for key, purpose, text in (("topic", "commands", model.topic), ("reply", "reply", model.reply)):
        position = locate(node, (key,), node.place)
        if text and topics.check_fixed(text, position) and uplink is not None:
            topics.claim(uplink, render_topic(text, topics.names), TopicUse(position, purpose, "alarms"))
            if key == "topic":
                topics.count_subscription(uplink, text, position)


def _uplink_with_topics(reading: SectionReader, node: Node, name: str) -> UplinkSpec | None:
    """Return the uplink that a rule names, or None if the rule cannot use it."""
    uplink = reading.host.topics.uplink(name, node)
    if uplink is not None and uplink.model.rule_keys("publish") is not None and not uplink.model.alarm_topic:
        description = f"an uplink of kind {uplink.kind}, whose protocol has no alarms"
        reading.faults.add(
            (locate(node, ("uplink",), node.place), description, "an uplink with topics, such as mqtt")
        )
        return None
    return uplink


def _claim_topics(
    reading: SectionReader, uplink: UplinkSpec, model: AlarmPublish, position: FilePosition
) -> None:
    """Claim a rule's topics. Alarms may share one, because each message names its alarm."""
    topics, use = reading.host.topics, TopicUse(position, "alarms", "alarms")
    for device, tags in reading.host.selection.matching(model.match):
        specs = declared_tags(device)
        claimed: set[tuple[str, ...]] = set()  # the placeholder values of the topics of this device
        for tag in tags:
            alarm = specs[tag].model.alarm
            for condition, priority in () if alarm is None else alarm.conditions():
                names = {"device": device.name, "tag": tag, "condition": condition, "priority": priority}
                key = tuple([value for name, value in names.items() if f"{{{name}}}" in model.topic])
                if key not in claimed:
                    claimed.add(key)
                    topics.claim(uplink, render_topic(model.topic, {**topics.names, **names}), use)
