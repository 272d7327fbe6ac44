"""Keeps desired values with their tags when devices or tags are renamed. Does no I/O.

A replica belongs to its topic, because the peer there has its history. A desired value belongs to the
identity of its tag, so it moves to another path or replica when names change.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Final

from gateway.core.changes.write_meaning import WriteMeaning
from gateway.core.crdt.conflict_resolution import BothChanged, ResolvedValue, read, write
from gateway.features.shadows.meanings import DesiredMeanings
from gateway.features.shadows.other_side import PeerSync, SavedSide
from gateway.features.shadows.plan import PlannedShadow
from gateway.features.shadows.storage import DetachedValue, Owner, SavedShadows
from gateway.features.shadows.writer import RENAMED

_DESIRED: Final = "desired/"


class DeviceReplicas:
    """The replicas of all device shadows, including those whose topic is no longer configured."""

    def __init__(self, saved: SavedShadows, restore: Callable[[SavedSide | None], PeerSync]) -> None:
        """`restore(None)` creates an empty replica. Keys are those of `SavedShadows.sides`."""
        self._restore: Final = restore
        self.sides: Final = {
            key: restore(side) for key, side in saved.sides.items() if key not in saved.files
        }
        self.meanings: Final = {key: DesiredMeanings(saved.meanings.get(key, {})) for key in self.sides}
        self.owners: Final = dict(saved.owners)
        self.detached: Final = dict(saved.detached)
        self._plans: dict[str, PlannedShadow] = {}

    def apply(self, plans: Iterable[PlannedShadow], now_ms: int, *, since_ms: int) -> None:
        """Give each plan a replica, with the desired values of its tags. `since_ms` dates new meanings."""
        self._plans = {plan.key: plan for plan in plans}
        places = {
            identity: (plan, tag)
            for plan in self._plans.values()
            for tag in plan.tags
            if (identity := plan.owner.identity(tag))
        }
        for key in self.sides:
            self._detach(key, places, now_ms)
        for key, plan in self._plans.items():
            if key not in self.sides:
                self.sides[key], self.meanings[key] = self._restore(None), DesiredMeanings({})
            self.owners[key] = plan.owner
            if plan.owner == Owner(key):
                del self.owners[key]
            rules = {_DESIRED + tag: synced.both_changed for tag, synced in plan.tags.items()}
            self.sides[key].set_policies(rules, now_ms)
            replica = self.sides[key].replica
            for tag, synced in plan.tags.items():
                if synced.meaning is not None:
                    self.meanings[key].configure(replica, tag, synced.both_changed, synced.meaning, since_ms)
        for identity in sorted(self.detached.keys() & places.keys()):
            self._attach(self.detached.pop(identity), *places[identity])
        self._drop_unused_replicas()

    def accepted(self) -> dict[str, WriteMeaning | None]:
        """Return the meaning for which each desired value was set, by identity."""
        found = {identity: value.meaning for identity, value in self.detached.items()}
        for key, plan in self._plans.items():
            for tag in filter(plan.tags.__contains__, self._desired(key)):
                replica, rule = self.sides[key].replica, plan.tags[tag].both_changed
                found[plan.owner.identity(tag)] = self.meanings[key].accepted_for(replica, tag, rule)
        return found

    def discard(self, identities: Collection[str]) -> None:
        """Delete detached values."""
        for identity in identities:
            self.detached.pop(identity, None)
        self._drop_unused_replicas()

    def _drop_unused_replicas(self) -> None:
        """Keep a replica while its topic may return, or else the peer's copy would count as a new change."""
        shadows = {plan.owner.shadow for plan in self._plans.values()}
        shadows.update(identity.rpartition(" ")[0] for identity in self.detached)
        for key in [key for key in self.sides if self.owners.get(key, Owner(key)).shadow not in shadows]:
            del self.sides[key]
            del self.meanings[key]
            self.owners.pop(key, None)

    def _desired(self, key: str) -> Iterator[str]:
        """Yield the tags that have a desired value in a replica."""
        side = self.sides[key]
        for tag in dict.fromkeys(path.split("/")[1] for path in side.replica if path.startswith(_DESIRED)):
            if read(side.replica, _DESIRED + tag, side.policy(_DESIRED + tag, "ask")) is not None:
                yield tag

    def _detach(self, key: str, places: dict[str, tuple[PlannedShadow, str]], now_ms: int) -> None:
        """Take out the values whose path no longer stands for their tag."""
        side, owner, plan = self.sides[key], self.owners.get(key, Owner(key)), self._plans.get(key)
        if plan is not None and plan.owner == owner:
            return
        for tag in list(self._desired(key)):
            identity, path = owner.identity(tag), _DESIRED + tag
            if plan is not None and identity == plan.owner.identity(tag):
                continue
            rule: BothChanged = "ask"
            if identity in places:
                target, name = places[identity]
                rule = target.tags[name].both_changed
            rule = side.policy(path, rule)
            if identity and (value := read(side.replica, path, rule)) is not None:
                self.detached[identity] = _detached(
                    value, self.meanings[key].accepted_for(side.replica, tag, rule)
                )
            write(side.replica, path, None, rule, now_ms)

    def _attach(self, value: DetachedValue, plan: PlannedShadow, tag: str) -> None:
        replica, path, rule = self.sides[plan.key].replica, _DESIRED + tag, plan.tags[tag].both_changed
        if (current := read(replica, path, rule)) is not None and current.at_ms >= value.at_ms:
            return
        self.meanings[plan.key].assign(tag, value.choices, value.meaning)
        for index, choice in enumerate(value.choices):
            site = f"{RENAMED}{index + 1}-{replica.site}"
            write(replica, path, choice, rule, value.at_ms, site=site, decides=not index)


def _detached(value: ResolvedValue, meaning: WriteMeaning | None) -> DetachedValue:
    choices = [None if change.is_removed else change.value for change in value.choices]
    return DetachedValue(choices or [value.value], value.at_ms, meaning)
