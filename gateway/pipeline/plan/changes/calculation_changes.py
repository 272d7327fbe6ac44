"""Says what a configuration change does to totals, detectors and open windows."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import msgspec

from gateway.core.changes.change_plan import Change, Consequence, Impact
from gateway.core.point import INTERNAL_PREFIX, ValueType
from gateway.disk.ownerless import KEEP_DAYS
from gateway.pipeline.flow.calculated.virtual_plan import StateKey
from gateway.pipeline.plan.compiled import CompiledSite
from gateway.pipeline.translate.stored_units import convert_stored, corrected_unit, is_unit_changed

_TOTALS: Final = "totals"
_WINDOWS: Final = "open windows"
_OWNERLESS: Final = (
    "These {} lose their tag. Under another name, they start again.",
    f"Their state is kept for {KEEP_DAYS} days. After a rename, add `uid: OLD-NAME`.",
)
_RESTARTED: Final = ("These {} start again, because their calculation or the unit of an input changes.", "")
_STEP_LEFT_OUT: Final = (
    "An input of these tags changes. The step between its last old reading and its first new one is left out."
)
_MISCOUNTED: Final = (
    "These {} continue with the same expression, although a unit changes.",
    "Check that the expression gives the unit of the total. Changing the expression restarts it at `start`.",
)
_RELABELLED: Final = (
    "An input gets another unit but keeps its scaling. What these windows have so far is converted.",
    "If the old unit was only a wrong label, add `corrected_unit: {from: OLD, to: NEW}` to that input.",
)


class _Group(msgspec.Struct, frozen=True, array_like=True):
    subject: str
    keys: dict[str, StateKey]  # by tag name
    devices: dict[str, str]  # the devices that have these tags: identity by name
    places: dict[str, str] = {}  # as in `WindowGroup`, by device name


class CalculationFacts(msgspec.Struct, frozen=True):
    """The calculated tags that have state."""

    groups: list[_Group]
    corrected_units: dict[str, tuple[str, str]] = {}  # the wrong and the right unit of totals, by name

    def by_identity(self) -> dict[tuple[str, str, str], tuple[str, StateKey]]:
        """Return the name and key of each tag, by subject and the identities of device and tag."""
        return {
            (group.subject, owner, key.identity): (
                f"{device}/{tag}",
                key.at_place(group.places.get(device, "")),
            )
            for group in self.groups
            for device, owner in group.devices.items()
            for tag, key in group.keys.items()
        }


def calculation_facts(compiled: CompiledSite) -> CalculationFacts | None:
    """Describe the totals, detectors and windows of a configuration."""
    shared: dict[object, _Group] = {}
    for group in () if compiled.windows is None else compiled.windows.groups:
        key = id(group.keys), id(group.layout.index)
        if key not in shared:
            shared[key] = _Group(_WINDOWS, dict(zip(group.layout.index, group.keys, strict=True)), {})
        shared[key].devices[group.layout.device] = group.identity
        shared[key].places[group.layout.device] = group.place
    for virtual in compiled.virtual.points:
        point, subject = virtual.shown.point, _TOTALS if virtual.detector is None else "detectors"
        if virtual.key is not None and virtual.is_saved and not point.device.startswith(INTERNAL_PREFIX):
            devices = {point.device: compiled.site.identities.of(point.device)}
            shared.setdefault((subject, point.device), _Group(subject, {}, devices)).keys[point.tag] = (
                virtual.key
            )
    points = compiled.virtual.points
    corrections = {p.shown.point.name: p.unit_correction for p in points if p.is_total and p.unit_correction}
    return CalculationFacts(list(shared.values()), corrections) if shared else None


def calculation_consequences(change: Change) -> Iterator[Consequence]:
    """Yield the state that loses its tag, starts again, changes its unit or leaves out a step."""
    old, new = change.old(CalculationFacts), change.new(CalculationFacts) or CalculationFacts([])
    if old is None:
        return
    is_same = old == new  # the unit of a total is in the outline
    changed = CalculationFacts([group for group in old.groups if group.subject == _TOTALS or not is_same])
    remaining = new.by_identity() if changed.groups else {}
    items: dict[tuple[str, tuple[str, str]], list[str]] = {}
    counters: list[str] = []
    for identity, (old_name, old_key) in changed.by_identity().items():
        subject = identity[0]
        if identity not in remaining:
            if not any(map(change.finds_state, (old_name, old_name.partition("/")[0]))):
                items.setdefault((subject, _OWNERLESS), []).append(old_name)
            continue
        name, key = remaining[identity]
        pairs = dict.fromkeys(zip(key.earlier_units(old_key), key.units, strict=False))
        units = [f"an input changes from {a} to {b}" for a, b in pairs if is_unit_changed(a, b)]
        factor = _unit_factor(subject, old_key, key) if units else 1
        if factor is None or not key.is_same_calculation(old_key.signature, old_key.basis):
            items.setdefault((subject, _RESTARTED), []).append(name)
        elif factor != 1 and old_key.origin == key.origin:
            line = f"{name}: {units[0]} (factor {factor:g})"
            items.setdefault(("window units", _RELABELLED), []).append(line)
        elif subject == _TOTALS and (units := [*units, *_own_unit_change(change, old_name, name)]):
            items.setdefault((subject, _MISCOUNTED), []).append(f"{name}: {', '.join(units)}")
        elif key.is_input_changed(old_key) and (subject == _TOTALS or key.signature.startswith("delta")):
            counters.append(name)
    if counters:
        yield Consequence(
            subject="counters", impact=Impact.NOTE, summary=_STEP_LEFT_OUT, items=tuple(counters)
        )
    for (subject, (summary, remedy)), names in items.items():
        yield Consequence(
            subject=subject,
            impact=Impact.WARNING,
            summary=summary.format(subject),
            items=tuple(names),
            remedy=remedy,
        )


def _unit_factor(subject: str, old: StateKey, new: StateKey) -> float | None:
    """Return the factor with which state continues after an input's unit changes, or None if it does not."""
    if subject != _WINDOWS:
        return 1 if subject == _TOTALS else None
    from gateway.pipeline.windows.unit_changes import span_factor  # only sites with windows load it

    is_sliding = " over " in new.signature  # it has no saved span
    return None if is_sliding else span_factor(old, new)


def _own_unit_change(change: Change, old_name: str, name: str) -> Iterator[str]:
    old, new = change.succession.old.tag(old_name), change.succession.new.tag(name)
    if old is None or new is None or old.unit == new.unit:
        return
    facts = change.new(CalculationFacts)
    unit = corrected_unit(old.unit, facts.corrected_units.get(name) if facts else None)
    if is_unit_changed(unit, new.unit):
        is_converted = new.type is ValueType.FLOAT and convert_stored(0, unit, new.unit) is not None
        yield f"its value {'is' if is_converted else 'is not'} converted from {unit} to {new.unit}"
