"""Builds Home Assistant discovery messages for points published by rules with `home_assistant: true`."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import TYPE_CHECKING

from gateway.config.keys.publish import Publish
from gateway.config.site import Site
from gateway.config.tag import Tag
from gateway.config.tags.virtual import VirtualTag
from gateway.core.aggregates.meter import may_fall
from gateway.core.point import Layout, Point
from gateway.pipeline.commands.rules import command_spec
from gateway.pipeline.plan.rules import map_input_of
from gateway.pipeline.plan.subscriptions import rule_subscription
from gateway.pipeline.translate.indexed_layouts import IndexedLayouts
from gateway.pipeline.translate.match import attributes_of
from gateway.pipeline.translate.payload import Format
from gateway.pipeline.translate.translator import TranslationMap, compile_map
from gateway.uplink.mqtt.announcements import DiscoveryConsumer
from gateway.uplink.mqtt.config import MqttUplink

if TYPE_CHECKING:
    from gateway.pipeline.translate.home_assistant import Counting


def build_discovery(
    site: Site, layouts: Sequence[Layout], uplink: str
) -> tuple[dict[str, bytes], DiscoveryConsumer | None]:
    """Return the retained discovery messages by topic, and the consumer's topics.

    The result is empty if no rule of the uplink enables discovery.
    """
    model = site.uplinks[uplink].model
    rules = [rule for rule in site.publish if rule.uplink == uplink and rule.model.home_assistant]
    if not rules or not isinstance(model, MqttUplink):
        return {}, None
    listener = model.home_assistant
    from gateway.pipeline.translate.home_assistant import DiscoverySettings, Entity, discovery, step_buttons

    settings = DiscoverySettings(
        prefix=listener.prefix,
        gateway=site.public_name,
        status_topic=model.status_topic(site.public_name, site.site),
    )
    indexed = IndexedLayouts(layouts)
    commands = _command_topics(site, indexed, uplink)
    messages: dict[str, bytes] = {}
    seen: set[str] = set()
    for rule in rules:
        translator, selection = compile_map(map_input_of(site, rule)), rule_subscription(rule)
        for layout, columns in selection.select(indexed):
            plan = translator.plan(layout)
            topics = () if plan is None else plan.topics()
            for column, (topic, _) in zip(columns, topics, strict=True):
                point = layout.points[column]
                tag = site.devices[point.device].tags[point.tag].model
                write, overrides = tag.write, tag.home_assistant
                entity = Entity(
                    point=point,
                    attributes=attributes_of(layout, point),
                    state_topic=topic.decode(),
                    form=Format(rule.model.format),
                    value_field=_field(rule.model, "value"),
                    quality_field=_field(rule.model, "quality"),
                    command_topic=commands.get(point.name, "") if write else "",
                    command_kind=tag.traits().command_kind,
                    low=write.min if write else None,
                    high=write.max if write else None,
                    state_class=overrides.state_class if overrides else None,
                    device_class=overrides.device_class if overrides else None,
                    medium=_medium(tag),
                    counting=_counting(site, tag, point, layout),
                    time_field=_field(rule.model, "time"),
                    time_format=rule.model.time,
                )
                message = discovery(settings, entity)
                # the first rule that publishes a point wins
                if message is not None and point.name not in seen:
                    messages[message[0]] = message[1]
                    messages |= step_buttons(settings, entity)
                seen.add(point.name)
    return messages, DiscoveryConsumer(
        own=f"{settings.prefix}/+/{settings.node}/+/config", birth=listener.birth
    )


def _medium(tag: Tag) -> str:
    return "" if tag.has_own_meter_key or tag.meter is None else tag.meter.medium.removeprefix("hot-")


def _counting(site: Site, tag: Tag, point: Point, layout: Layout) -> Counting:
    """Return how a tag's values add up, if they are amounts. In doubt, they do not."""
    from gateway.pipeline.translate.home_assistant import Counting

    if not isinstance(tag, VirtualTag) or not (expression := tag.expr):
        return Counting.READINGS
    if tag.every is None and tag.while_ is None and tag.over is None:
        is_running_total = re.search(r"\bprev\b", expression) is not None
        if layout.is_of_spans and not is_running_total:
            return Counting.UNRELATED
        return _counting_of_inputs(site, point)
    if tag.over is not None or tag.late is not None:  # the spans overlap, or an earlier one is repeated
        return Counting.UNRELATED
    function = expression.lstrip("( ").partition("(")[0].strip()
    if function in {"first", "last"}:
        return _counting_of_inputs(site, point)
    if function not in {"delta", "total", "sum"}:
        return Counting.UNRELATED
    if tag.so_far:
        is_rising = _counting_of_inputs(site, point) is Counting.READINGS
        return Counting.READINGS if is_rising else Counting.UNRELATED
    return Counting.SPANS


def _counting_of_inputs(site: Site, point: Point) -> Counting:
    """Return whether a calculated total can only rise, by the terms of its sum and of theirs.

    If it can fall, a reset looks like any other fall. So it adds up only if none of its inputs restarts.
    """
    from gateway.pipeline.plan.calculated.linear_terms import linear_terms
    from gateway.pipeline.plan.calculated.written_expression import full_name, written_expression
    from gateway.pipeline.plan.meters import is_marked, matching_numbers
    from gateway.pipeline.translate.home_assistant import Counting

    can_fall = can_restart = False
    seen, pending = {point.name}, [site.devices[point.device].tags[point.tag]]
    while pending:
        spec = pending.pop()
        written = written_expression(spec.model) if isinstance(spec.model, VirtualTag) else None
        if may_fall(spec.point):
            can_fall = True
        elif written is None:
            can_restart |= not is_marked(spec.model)
        else:
            can_restart |= written.function not in {"", "first", "last"}
            for term, weight in linear_terms(written.tree):
                can_fall |= weight < 0
                if reference := written.reference(term):
                    inputs = list(matching_numbers(site, full_name(reference, spec.point.device)))
                    pending += [source for source in inputs if source.point.name not in seen]
                    seen.update(source.point.name for source in inputs)
                else:
                    can_restart = True
    if not can_fall:
        return Counting.READINGS
    return Counting.UNRELATED if can_restart else Counting.BALANCE


def _field(model: Publish, source: str) -> str:
    return next((name for name, field_source in model.fields.items() if field_source == source), "")


def _command_topics(site: Site, layouts: IndexedLayouts, uplink: str) -> dict[str, str]:
    """Return, by point, the command topics that accept bare values.

    Rules with a TTL are excluded, because Home Assistant does not timestamp its commands.
    """
    topics: dict[str, str] = {}
    for rule in site.commands:
        is_plain = rule.model.format in {"json", "raw"} and rule.model.binary is None
        is_plain &= not rule.model.has_one_topic
        if rule.uplink == uplink and is_plain and not rule.model.rule.ttl_ns:
            command_map = TranslationMap(
                gateway=site.public_name, site=site.site, commands=command_spec(rule)
            )
            for topic, point in compile_map(command_map, layouts).command_topics():
                topics.setdefault(point, topic.decode())
    return topics
