"""Finds the devices and tags that would get the stored state of another field point along with its name.

Swapped names and swapped addresses give the same file, so only a `uid` can say which is meant.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Final, NamedTuple

import msgspec

from gateway.config.model import takes_uid
from gateway.config.site import Site, TagSpec
from gateway.config.tags.device_tags import summary_of
from gateway.core.changes.change_plan import Change, Consequence, Impact
from gateway.core.changes.outline import DeviceOutline, Outline, Succession
from gateway.core.identity import Entry
from gateway.core.point import INTERNAL_PREFIX
from gateway.pipeline.plan.changes.calculation_changes import CalculationFacts
from gateway.pipeline.plan.changes.changed_names import as_yaml
from gateway.pipeline.plan.changes.history_facts import HistoryFacts

_REMEMBERED: Final = 20_000
_AMBIGUOUS: Final = (
    "A name that moves to another address would take the history, totals and substitute values of its"
    " previous address along."
)
_SET_ASIDE: Final = (
    "These names have moved to another address. Their earlier history, totals and substitute values are set"
    " aside, and their totals have started again."
)


class WithoutUid(msgspec.Struct, frozen=True):
    """The entries in which the user cannot write a `uid`: discovered ones, and those of some plug-ins."""

    devices: list[str]
    tags: dict[str, list[str]]  # by device


class Origins(msgspec.Struct, frozen=True):
    """The last addresses of removed and reused identities. This is a stored format."""

    addresses: dict[str, str] = {}  # by identity, oldest first
    reused: dict[str, tuple[str, ...]] = {}  # the missing `uid` lines, by identity

    def consequences(self, known: Collection[str] = ()) -> list[Consequence]:
        """Return the entry of the plan. It blocks a change that reuses other identities than `known`."""
        if not self.reused:
            return []
        is_known = all(name in known for name in self.reused)
        entry = Consequence(
            subject="reused names",
            impact=Impact.WARNING if is_known else Impact.BLOCKED,
            summary=_SET_ASIDE if is_known else _AMBIGUOUS,
            items=tuple(dict.fromkeys(line for lines in self.reused.values() for line in lines)),
            remedy="If you changed the names, add these lines. If you corrected the addresses, give each"
            " entry its own name as `uid` instead.",
        )
        return [entry]


class _Siblings(NamedTuple):
    """All devices, or the tags of one device, before and after a change."""

    old: Mapping[str, Entry]
    new: Mapping[str, Entry]
    successors: Mapping[str, str]
    device: str = ""  # the new name of the tags' device
    prefix: str = ""  # of their identities


def without_uid(site: Site) -> WithoutUid:
    """Return the facts for `origins_after`."""
    specs = site.devices.values()
    tags = {spec.name: sorted(spec.found.union(summary_of(spec.tags, _with_own_key))) for spec in specs}
    return WithoutUid(
        [spec.name for spec in specs if spec.pattern or not takes_uid(spec.model.__class__)],
        {device: names for device, names in tags.items() if names},
    )


def origins_after(origins: Origins, change: Change, substituted: Collection[str]) -> Origins:
    """Return the origins once a change is applied. `substituted` are the identities with such a value."""
    exempt, has_history = change.new(WithoutUid) or WithoutUid([], {}), change.old(HistoryFacts) is not None
    calculations = change.old(CalculationFacts) or CalculationFacts([])
    with_state = {*origins.addresses, *substituted, *(name.partition("/")[0] for name in substituted)}
    with_state.update(device for group in calculations.groups for device in group.devices.values())
    addresses, reused = dict(origins.addresses), dict[str, tuple[str, ...]]()
    for siblings in _siblings(change.succession, {name.rpartition("/")[0] for name in origins.reused}):
        prefix = siblings.prefix
        skipped = set(exempt.tags.get(siblings.device, ()) if prefix else exempt.devices)
        found = {prefix + name: lines for name, lines in _reused(siblings, origins) if name not in skipped}
        if has_history or not with_state.isdisjoint(found):
            reused |= found  # all of them, because a single `uid` would clash with a name
        for entry in siblings.old.values():
            identity = prefix + entry.identity
            if identity in reused or (entry.address and (has_history or identity in with_state)):
                addresses.setdefault(identity, entry.address)
        for identity in {prefix + entry.identity for entry in siblings.new.values()}.difference(reused):
            addresses.pop(identity, None)
    return Origins(dict(list(addresses.items())[-_REMEMBERED:]), reused)


def _reused(siblings: _Siblings, origins: Origins) -> Iterator[tuple[str, tuple[str, ...]]]:
    """Yield each identity that has come from another field point, with the lines that correct that."""
    old, new, successors, device, prefix = siblings
    holders = {entry.identity: entry for entry in old.values()}
    predecessors = {now: old[name].identity for name, now in successors.items()}
    occupied = {entry.address for entry in new.values()}
    taken = {*holders, *(entry.identity for entry in new.values())}
    shifted = _shifted(siblings)

    def label(name: str) -> str:
        return f"tag {device}/{name}" if device else f"device {name}"

    def line(name: str, uid: str) -> str:
        return f"{label(name)}: add `uid: {as_yaml(uid)}`"

    def remaining(lines: tuple[str, ...]) -> Iterator[str]:
        for text in lines:
            head, colon, rest = text.partition(": add ")
            name = head.partition("/" if device else " ")[2]
            if (now := successors.get(name, name)) in new:
                yield label(now) + colon + rest

    for name, entry in new.items():
        identity = entry.identity
        holder, origin = holders.get(name), origins.addresses.get(prefix + identity)
        # Only a new `uid` is an answer: a rename merely writes the identity that the entry already had.
        is_unanswered = entry.uid != name and (predecessors.get(name) == identity or name in shifted)
        if is_unanswered and entry.address != origin and prefix + identity in origins.reused:
            yield identity, tuple(remaining(origins.reused[prefix + identity]))
        if entry.uid or entry.address == origin or (device or name).startswith(INTERNAL_PREFIX):
            continue
        if predecessors.get(name) == name or name in shifted:
            continue
        if holder is None and (origin is None or not (name in predecessors or origin in occupied)):
            continue  # new, or a replacement of the removed entry
        if holder is not None and holder.uid == holder.name:
            continue  # a correction of addresses is undone
        unused = name
        while unused in taken or prefix + unused in origins.addresses:
            unused += "-new"
        lines = [line(name, predecessors.get(name, unused))]
        if holder is not None and holder.name in successors:
            lines.append(line(successors[holder.name], name))
        yield name, tuple(lines)


def _shifted(siblings: _Siblings) -> set[str]:
    """Return the names that all stay and move on by a place, as when a register map was off by one."""
    old, new, successors = siblings[:3]
    shifted: set[str] = set()
    for name in (old.keys() & new.keys()).difference(successors.values()):
        chain = [name]
        while chain[-1] in successors:
            chain.append(successors[chain[-1]])
        if chain[-1] in old and not any(old[item].uid or new[item].uid for item in chain):
            shifted.update(chain)
    return shifted


def _siblings(succession: Succession, included: Collection[str]) -> Iterator[_Siblings]:
    """Yield the devices, and the tags of each one whose tags change or whose identity is in `included`."""
    old, new = succession.old, succession.new
    yield _Siblings(_devices(old), _devices(new), succession.devices)
    for name, now in succession.devices.items():
        before, after = old.devices[name], new.devices[now]
        identity = after.uid or now
        if before.tags != after.tags or identity in included:
            moves = ((tag, succession.tags.get(f"{name}/{tag}", "").partition("/")) for tag in before.tags)
            successors = {tag: successor for tag, (device, _, successor) in moves if device == now}
            yield _Siblings(_tags(before), _tags(after), successors, now, f"{identity}/")


def _devices(outline: Outline) -> dict[str, Entry]:
    peers = {link.name: link.address or link.name for link in outline.links}
    return {
        name: Entry(name, item.uid, item.link and f"{peers.get(item.link, item.link)} {item.station}")
        for name, item in outline.devices.items()
    }


def _tags(device: DeviceOutline) -> dict[str, Entry]:
    return {name: Entry(name, tag.uid, tag.address) for name, tag in device.tags.items()}


def _with_own_key(specs: Mapping[str, TagSpec]) -> list[str]:
    return [name for name, spec in specs.items() if not takes_uid(spec.model.__class__)]
