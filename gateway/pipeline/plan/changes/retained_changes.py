"""The part of the change plan that names the retained topics and Home Assistant entities to be cleared."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from gateway.config.site import Site
from gateway.core.changes.change_plan import Change, Consequence, Impact
from gateway.pipeline.translate.match import Match


class RetainingRules(msgspec.Struct, frozen=True):
    """The topic, `match` and `home_assistant` of each rule that leaves messages at its broker."""

    rules: list[tuple[str, tuple[str, ...], bool]] = []


def retaining_rules(site: Site) -> RetainingRules | None:
    """Return the facts of a site. The topics themselves would be too many to store at each start."""
    models = [rule.model for rule in site.publish if rule.model.retain or rule.model.home_assistant]
    rules = [(model.topic, tuple(model.match), model.home_assistant) for model in models]
    return RetainingRules(rules) if rules else None


def retained_consequences(change: Change) -> Iterator[Consequence]:
    """Yield the topics that lose their rule, device or tag. Other placeholders are not filled in."""
    old, new = change.succession.old, change.succession.new
    remaining = {topic for topic, _, _ in (change.new(RetainingRules) or RetainingRules()).rules}
    rules = (change.old(RetainingRules) or RetainingRules()).rules
    gone = [
        (device, tag)
        for device, item in (old.devices.items() if rules else ())
        if item != new.devices.get(device)
        for tag in item.tags
        if new.tag(f"{device}/{tag}") is None
    ]
    topics: set[str] = set()
    has_entities = False
    for topic, patterns, is_announced in rules:
        match = Match(patterns)
        stale = {
            topic.replace("{device}", device).replace("{tag}", tag)
            for device, tag in gone
            if match.covers(device, tag)
            and ("{tag}" in topic or ("{device}" in topic and device not in new.devices))
        }
        has_entities |= is_announced and bool(stale)
        topics |= stale if topic in remaining else {topic}
    if topics:
        entities = ", and the Home Assistant entities of the old names" if has_entities else ""
        yield Consequence(
            subject="retained topics",
            impact=Impact.WARNING,
            summary=f"Once the change is confirmed, the gateway clears these retained topics{entities}.",
            items=tuple(sorted(topics)),
            remedy="Update their subscribers. An uplink that is removed clears nothing.",
        )
