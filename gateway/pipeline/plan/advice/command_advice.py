"""Recommends `queue` for bools whose senders do not learn that a command was rejected as busy."""

from __future__ import annotations

from collections.abc import Iterator

from gateway.config.site import CommandRule, Site
from gateway.core.errors import Problem
from gateway.core.matching.command_topics import is_direct_method
from gateway.pipeline.plan.compiled import Compiled
from gateway.pipeline.translate.indexed_layouts import IndexedLayouts
from gateway.pipeline.translate.match import Match


def unqueued_bools(compiled: Compiled) -> Iterator[Problem]:
    """Yield a warning for each command rule without responses that covers plain bools without `queue`."""
    site = compiled.site
    rules = [rule for rule in site.commands if not _is_answered(site, rule)]
    if not rules:
        return
    indexed = IndexedLayouts(compiled.layouts)
    for rule in rules:
        match = Match(tuple(rule.model.match), tuple(rule.model.where.items()))
        points = (layout.points[column] for layout, columns in indexed.select(match) for column in columns)
        names = []
        for point in points:
            if point.writable and (device := site.devices.get(point.device)) is not None:
                tag = device.tags[point.tag].model
                if tag.write is not None and not tag.write.has_queue and tag.is_plain_bool:
                    names.append(point.name)
        if names:
            listed = ", ".join(names[:3]) + (f" and {len(names) - 3} more" if len(names) > 3 else "")
            found = (
                f'{listed} without queue: "off" is rejected while "on" is in progress, and the sender gets '
                "no response"
            )
            yield Problem(rule.path, found, "write: {queue: every} on each bool")


def _is_answered(site: Site, rule: CommandRule) -> bool:
    """Return whether senders learn the outcome. Home Assistant does not read a rule's responses."""
    model = rule.model
    if not model.has_one_topic and model.rule.ttl_ns is None:
        published = (other.model for other in site.publish if other.uplink == rule.uplink)
        if any(other.home_assistant for other in published):
            return False
    return bool(model.reply) or is_direct_method(model.topic)
