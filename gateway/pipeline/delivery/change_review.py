"""The part of the change plan that says what happens to the values that are waiting."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from gateway.core.changes.change_plan import Change, Consequence, Impact
from gateway.core.changes.outline import Succession
from gateway.core.formatting import format_count
from gateway.pipeline.delivery.assignment import Assignment, assign
from gateway.pipeline.delivery.deliveries import Deliveries
from gateway.pipeline.flow.outboxes.renamed_layout import REMOVED_SUFFIX
from gateway.pipeline.plan.consumers import BufferLimits, Consumer, DeliveryFacts
from gateway.pipeline.plan.subscriptions import Subscription


class _Outcome(NamedTuple):
    text: str
    remedy: str = ""
    items: tuple[str, ...] = ()
    impact: Impact = Impact.WARNING


_WAIT: Final = "To avoid this, apply the change after they are delivered."
_REMOVED: Final = (
    "This change removes it, so they will not be delivered. They stay on disk within the buffer's limits, and"
    " are delivered if you restore it."
)
_SMALLER_BUFFER: Final = _Outcome(
    "They exceed the new limits of their buffer, so the oldest will be dropped once the change is confirmed.",
    _WAIT,
)


def backlog_consequences(deliveries: Deliveries, change: Change) -> Iterator[Consequence]:
    """Yield a consequence for each consumer whose backlog is at risk, or goes elsewhere."""
    facts, before = change.new(DeliveryFacts), deliveries.consumers.assignment
    waiting = [(item, records) for item, _, records in deliveries.backlogs() if records]
    stranded = deliveries.stranded.by_stream()
    if facts is None or not (waiting or stranded):
        return
    after = assign(before, facts.consumers)
    limits: dict[str, list[BufferLimits]] = {}
    for limit in facts.limits:
        limits.setdefault(f"{after.keys[limit.consumer]} {limit.rule}", []).append(limit)
    tags = _changed_tags(change.succession)
    counts: Counter[tuple[str, _Outcome]] = Counter()
    for item, records in waiting:
        if (old := before.consumer(item.name)) is None:
            continue
        outcomes = list(_outcomes(item, old, after, tags))
        if any(deliveries.exceeds(item.name, limit) for limit in limits.get(item.name, ())):
            outcomes.append(_SMALLER_BUFFER)
        for outcome in outcomes:
            counts[item.taker if old.is_server else f"uplink {old.name}", outcome] += records
    for stream, records in [*((item.name, records) for item, records in waiting), *stranded.items()]:
        holder, new = before.holders.get(before.owner(stream)), after.consumer(stream)
        if holder and new and not new.is_server and holder.consumer.receiver != new.receiver:
            outcome = _Outcome(
                f"This change sends them to a different address: {new.receiver.describe(new.name)}.",
                "If they must not go there, give the new receiver its own uplink name and keep the old uplink"
                " until they are delivered.",
            )
            counts[holder.consumer.receiver.describe(holder.consumer.name), outcome] += records
    for (consumer, outcome), count in counts.items():
        amount = format_count(count, "record")
        yield Consequence(
            subject="backlogs",
            impact=outcome.impact,
            summary=f"Values are waiting for {consumer} (up to {amount}). {outcome.text}",
            items=outcome.items,
            remedy=outcome.remedy,
        )


class _ChangedTag(NamedTuple):
    successor: str | None
    is_taken: bool  # its name now belongs to another tag
    has_new_unit: bool
    is_defined: bool  # a Sparkplug birth has a metric for its values


def _changed_tags(succession: Succession) -> dict[str, _ChangedTag]:
    changed = {}
    for device, outline in succession.old.devices.items():
        if succession.devices.get(device) == device and outline == succession.new.devices[device]:
            continue
        for tag, old in outline.tags.items():
            name = f"{device}/{tag}"
            now = succession.tags.get(name)
            if succession.is_undecided(name):  # its values keep their recorded name
                now = f"{device if succession.is_undecided(device) else succession.devices.get(device)}/{tag}"
            new = succession.new.tag(now or "")
            is_taken = now != name and succession.new.tag(name) is not None
            has_new_unit = new is not None and old.unit not in {"", new.unit}
            is_followed = now == name or is_taken or succession.keeps_identity(name, now)
            is_defined = new is not None and new.type is old.type and is_followed and not has_new_unit
            if is_taken or not is_defined:
                changed[name] = _ChangedTag(now, is_taken, has_new_unit, is_defined)
    return changed


def _outcomes(
    item: Subscription, old: Consumer, after: Assignment, tags: Mapping[str, _ChangedTag]
) -> Iterator[_Outcome]:
    new, is_kept = after.consumer(item.name), after.successor(item.name) is not None
    if new is None or (new.is_server and not is_kept):
        uid = old.identity.rpartition(" ")[2]
        yield _Outcome(_REMOVED, "" if new else f"If it was renamed, add `uid: {uid}` to it.")
        return
    if new.name != old.name:
        yield _Outcome(f"They follow it to its new name, {new.name.rpartition(' ')[2]}.", impact=Impact.NOTE)
    if new.is_server and (heir := after.successors.get(item.name)):
        yield _Outcome(f"They go to the client group {after.split(heir)[1]}.", impact=Impact.NOTE)
    if item.rule is None or item.match is None:
        return
    tags = {name: tag for name, tag in tags.items() if item.match.covers(*name.split("/", 1))}
    if taken := [f"{name} → {tag.successor or 'removed'}" for name, tag in tags.items() if tag.is_taken]:
        yield _Outcome(
            "Some names will belong to other tags, so their values are sent under the new name of their own"
            f" tag, or with the suffix `{REMOVED_SUFFIX}`.",
            _WAIT,
            tuple(taken),
        )
    if unsendable := [
        name
        for name, tag in tags.items()
        if (not tag.is_defined if new.kind == "sparkplug" else item.rule.model.table and tag.has_new_unit)
    ]:
        yield _Outcome(
            "It cannot send the values of tags whose name, type or unit is gone: they will be set aside as"
            " rejected messages until you restore the tags or discard the values.",
            _WAIT,
            tuple(unsendable),
        )
