"""Finds the tags whose `write`, or whose address for writes, a rollback or a restore brings back."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence
from typing import Final

import msgspec

from gateway.config.site import Site
from gateway.core.changes.change_plan import Change, Consequence, Impact
from gateway.core.changes.outline import Outline, Succession

WHY_INHIBITED: Final = "a rollback or restore has brought its `write` or its address back"


class WriteFacts(msgspec.Struct, frozen=True):
    """What decides whether a change brings a `write` back, besides the outline."""

    exempt: list[str]  # the targets of bridges and handshakes, which an inhibit would stop
    served: dict[str, int]  # by tag, the number of its entries in `expose` that have `write`


def write_facts(site: Site) -> WriteFacts:
    """Describe who writes to the tags of a configuration."""
    bridged = (point for rule in site.bridge for point in rule.points)
    exempt = {target.name for point in bridged for target in (point.target, point.quality) if target}
    exempt.update(*(section.handshakes for section in site.feature_sections.values()))
    served = Counter(item.point.name for rule in site.expose for item in rule.points if item.model.write)
    return WriteFacts(sorted(exempt), dict(served))


def returning_writes(change: Change, detached: Collection[str], new: WriteFacts | None = None) -> list[str]:
    """Return the tags to inhibit after a rollback or restore.

    `detached` is as in `Holds`. `new` replaces the facts of the new description, which a backup may lack.
    """
    succession, old, new = change.succession, change.old(WriteFacts), new or change.new(WriteFacts)
    if new is None:
        return []
    predecessors, removed = {now: name for name, now in succession.tags.items()}, set(detached)

    def was_withdrawn(name: str) -> bool:
        before = predecessors.get(name, "")
        if (tag := succession.old.tag(before)) is None:
            identity = succession.new.identity(name)
            return identity in removed or identity.partition("/")[0] in removed
        return not tag.is_writable or (
            old is not None and old.served.get(before, 0) < new.served.get(name, 0)
        )

    return sorted(filter(was_withdrawn, _writable(succession.new).difference(new.exempt)))


def moved_writes(succession: Succession) -> set[str]:
    """Return the writable tags that get another address, or the name of a tag at another address.

    A restore inhibits them, also for bridges. A rollback does not: its addresses were in use a moment ago.
    """
    old, new = succession.old, succession.new
    predecessors = {now: name for name, now in succession.tags.items()}
    old_peers, new_peers = ({link.name: link.address for link in side.links} for side in (old, new))

    def has_moved(before: str, name: str) -> bool:
        if (tag := old.tag(before)) is None or not tag.address:
            return False
        old_link, new_link = (
            old.devices[before.partition("/")[0]].link,
            new.devices[name.partition("/")[0]].link,
        )
        is_same_peer = old_peers.get(old_link) == new_peers.get(new_link)
        return not (is_same_peer and succession.is_same_field_point(before, name))

    return {
        name
        for name in _writable(new)
        if has_moved(name, name) or has_moved(predecessors.get(name, ""), name)
    }


def _writable(outline: Outline) -> set[str]:
    devices = outline.devices.items()
    return {f"{name}/{tag}" for name, it in devices for tag, item in it.tags.items() if item.is_writable}


def write_consequences(names: Sequence[str]) -> list[Consequence]:
    """Return the warning about the result of `returning_writes`, unless that is empty."""
    entry = Consequence(
        subject="writes",
        impact=Impact.WARNING,
        summary="These tags return inhibited, because a rollback or restore brings their `write` or "
        "their earlier address back.",
        items=tuple(names),
        remedy="To allow commands to one, run `gateway release TAG`, or click Release on its page.",
    )
    return [entry] if names else []
