"""Moves the states of alarms to the names of a new configuration, and keeps those without an owner.

A state follows the identity of its tag or device. If the address has changed, the alarm is neither silenced
nor acknowledged, because it may now be that of other equipment.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from gateway.core.alarms import CONNECTION_PART, FLOOD, AlarmState
from gateway.core.identity import match
from gateway.core.probation import Probation
from gateway.disk.ownerless import Ownerless
from gateway.features.alarms.evaluation.register import UNSHELVED
from gateway.features.alarms.evaluation.reported import SavedFault
from gateway.features.alarms.plan import AlarmPlan
from gateway.features.alarms.saving.storage import KeptAlarm, Owner, SavedAlarms

_IN_SERVICE: Final[Mapping[str, Any]] = {
    **UNSHELVED,
    "is_out_of_service": False,
    "comment": "",
    "comment_by": "",
    "changed_by": "",
}


class Renames(NamedTuple):
    """The names of the listed alarms that only get another name. That is no event in the history."""

    old: Collection[str] = ()
    new: Collection[str] = ()


class Reassignment(NamedTuple):
    """The alarm list under the names of a new configuration."""

    states: dict[str, AlarmState]
    faults: list[SavedFault]
    changed: list[str]  # the alarms whose state has left or arrived
    renames: Renames


class AlarmOwners:
    """Knows to which tags and devices the listed alarms belong."""

    def __init__(
        self, probation: Probation, ownerless: Ownerless | None, on_discard: Callable[[], None]
    ) -> None:
        self._probation: Final = probation
        self._ownerless: Final = ownerless
        self._on_discard: Final = on_discard
        self._plan: AlarmPlan | None = None
        self.kept: tuple[KeptAlarm, ...] = ()
        probation.on_end(self._discard_displaced)

    def annotate(self, saved: SavedAlarms, *, is_complete: bool = False) -> SavedAlarms:
        """Add the owners to a list: with `is_complete` all, otherwise those that a restart needs."""
        plan = self._plan
        if plan is None:
            return saved
        owners = {
            state.source: _owner(plan, state.source)
            for state in saved.alarms
            if is_complete or self.kept or _is_quiet(state) or _identity(plan, state.source) != state.source
        }
        links = plan.points.links.values() if any(owner.place for owner in owners.values()) else ()
        return replace(saved, owners=owners, links=tuple(links), kept=self.kept)

    def reassign(self, saved: SavedAlarms, plan: AlarmPlan, now_ns: int) -> Reassignment:
        """Switch to a plan. `saved` is the list of the previous configuration or run."""
        self._plan = plan
        parts = {fault.name: fault.part for fault in saved.faults}
        listed = [
            KeptAlarm(
                state, saved.owners.get(state.source, Owner(state.source)), now_ns, parts.get(state.name)
            )
            for state in saved.alarms
        ]
        assignment = _Assignment(plan, saved)
        for item in listed:
            assignment.add_listed(item)
        for item in saved.kept:
            is_recent = 0 <= now_ns - item.since_ns <= plan.shelve_max_ns
            assignment.add_kept(item, is_recent=is_recent)
        self.kept = tuple(assignment.kept)
        if not self._probation.is_active:
            self._discard_displaced()
        if self._ownerless is not None:
            identities = {item.owner.identity for item in self.kept} - self._owned()
            self._ownerless.report("alarm states", identities, self._discard)
        before, states = {state.name: state for state in saved.alarms}, assignment.states
        changed = [name for name in before | states if before.get(name) != states.get(name)]
        renamed = assignment.renamed
        return Reassignment(states, assignment.faults, changed, Renames(set(renamed), set(renamed.values())))

    def _owned(self) -> set[str]:
        plan = self._plan
        return {item.owner.identity for item in self.kept if plan and plan.points.owner(item.owner.identity)}

    def _discard_displaced(self) -> None:
        """Delete what was kept only for a rollback: the tag exists, but without this alarm or address."""
        self._discard(self._owned())

    def _discard(self, identities: Collection[str]) -> None:
        if identities:
            self.kept = tuple([item for item in self.kept if item.owner.identity not in identities])
            self._on_discard()


class _Assignment:
    """Collects the states of a plan's alarms, and those for which it has no alarm."""

    def __init__(self, plan: AlarmPlan, saved: SavedAlarms) -> None:
        self._plan: Final = plan
        self._configured: Final = (
            {spec.name for spec in plan.specs()} if saved.alarms or saved.kept else set()
        )
        self._links: Final = match(saved.links, plan.points.links.values()) if saved.links else {}
        self.states: Final[dict[str, AlarmState]] = {}
        self.faults: Final[list[SavedFault]] = []
        self.kept: Final[list[KeptAlarm]] = []
        self.renamed: Final[dict[str, str]] = {}

    def add_listed(self, item: KeptAlarm) -> None:
        plan, owner, name = self._plan, item.owner, item.state.source
        is_system = name in plan.fault_devices and name not in plan.points.devices
        if is_system or " " in name or item.state.condition == FLOOD:
            # System alarms are raised again under a new name.
            if _identity(plan, name) == owner.identity and self._exists(item, name):
                self._put(item, item.state)
            return
        source = plan.points.owner(owner.identity)
        has_address = owner.place is not None and (owner.place.address or "/" not in name)
        if source is None and has_address and plan.points.of(name) and not self._has_moved(owner, name):
            source = name  # only its `uid` has changed
        if source is None or not self._exists(item, source):
            self.kept.append(item)
        elif _is_quiet(item.state) and self._has_moved(owner, source):
            self.kept.append(item)
            if item.state.is_retained:
                self._put(item, _unacknowledged(replace(item.state, source=source, **_IN_SERVICE)))
        else:
            self._put(item, state := replace(item.state, source=source))
            if source != name:
                self.renamed[item.state.name] = state.name

    def add_kept(self, item: KeptAlarm, *, is_recent: bool) -> None:
        """Return a state to its owner. An acknowledgement that is not recent may be of another occurrence."""
        source = self._plan.points.owner(item.owner.identity)
        if source is None or not self._exists(item, source) or self._has_moved(item.owner, source):
            self.kept.append(item)
        else:
            state = replace(item.state, source=source)
            self._put(item, state if is_recent else _unacknowledged(state))

    def _put(self, item: KeptAlarm, state: AlarmState) -> None:
        """Add a state. If the alarm already has one, add only what the operator has done."""
        newer = self.states.get(state.name)
        if newer is None:
            if item.part is not None:
                self.faults.append(SavedFault(state.name, item.part))
            self.states[state.name] = state
            return
        if state.is_silenced_by_operator and not newer.is_silenced_by_operator:
            newer = replace(newer, **{field: getattr(state, field) for field in _IN_SERVICE})
        if state.is_acknowledged and state.onset_sequence == newer.onset_sequence:
            newer = replace(newer, is_acknowledged=True)
        self.states[state.name] = newer

    def _exists(self, item: KeptAlarm, source: str) -> bool:
        if item.part == CONNECTION_PART:
            return source in self._plan.linked_devices
        if item.part is not None:
            return source in self._plan.fault_devices
        return f"{source}:{item.state.condition}" in self._configured

    def _has_moved(self, owner: Owner, source: str) -> bool:
        """Return whether a source has another link, unit or address. A corrected host is the same link."""
        old, new = owner.place, self._plan.points.of(source)
        if old is None or new is None:
            return False
        is_same_link = old.link.address == new.link.address or self._links.get(old.link.name) == new.link.name
        return not is_same_link or (old.station, old.address) != (new.station, new.address)


def with_current_owners(saved: SavedAlarms, sources: Iterable[str], plan: AlarmPlan) -> SavedAlarms:
    """Assign sources of which only the name was stored to the devices that have the name now."""
    return replace(saved, owners={source: _owner(plan, source) for source in sources} | saved.owners)


def _identity(plan: AlarmPlan, source: str) -> str:
    return plan.components.get(source) or plan.points.identity(source)


def _owner(plan: AlarmPlan, source: str) -> Owner:
    return Owner(_identity(plan, source), plan.points.of(source))


def _is_quiet(state: AlarmState) -> bool:
    return state.is_acknowledged or state.is_silenced_by_operator


def _unacknowledged(state: AlarmState) -> AlarmState:
    return replace(state, is_acknowledged=False, is_confirmed=False) if state.is_active else state
