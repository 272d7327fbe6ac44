"""Gives recorded values the current name and unit of their tag."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping
from functools import cached_property
from typing import Final

import msgspec

from gateway.core.aggregates.meter import may_fall
from gateway.core.changes.outline import TagOutline
from gateway.core.changes.past_points import NO_MOMENT, PastPoint
from gateway.core.consumption import MeterFacts, MeterInputs, RemovedMeter
from gateway.core.identity import Identities, Uids
from gateway.core.point import NUMBER_TYPES, Layout, Point, ValueType
from gateway.pipeline.translate.stored_units import stored_conversion
from gateway.pipeline.views.tag_lineage import Lineage, RemovedTag

_REMOVED: Final = "-removed"  # appended to the name of a removed tag if another tag has that name


class HistoryNames:
    """Implements `PastNames` for one configuration. Use it on one thread."""

    def __init__(
        self,
        uids: Mapping[str, Uids],
        tags_of: Callable[[str], Mapping[str, TagOutline]],
        lineage: Lineage,
        inputs_of: Callable[[str], MeterInputs] = lambda _: MeterInputs(),
        meters: Mapping[str, MeterFacts] | None = None,
    ) -> None:
        """`uids` has every configured device, and `tags_of` returns the tags of one of them.

        Without a configuration, the stored `meters` take the place of `inputs_of`.
        """
        self._uids: Final = uids
        self._identities: Final = Identities({name: item for name, item in uids.items() if item})
        self._tags_of: Final = tags_of
        self._lineage: Final = lineage
        self._inputs_of: Final = inputs_of
        self._meters: Final = lineage.meters | dict(meters or {})

    def meter_inputs(self, name: str) -> MeterInputs:
        """Return the inputs of a tag that is calculated from several counters, or with a variable factor."""
        facts = self._meters.get(self.identity_of(name))
        if facts is None or facts.inputs is None:
            return self._inputs_of(name)
        return facts.inputs.renamed(self._current_name)

    def former_inputs(self, name: str) -> list[tuple[int, MeterInputs]]:
        """Return a meter's earlier inputs, oldest first, each after the time until which it had them."""
        former = self._lineage.former_inputs.get(self.identity_of(name), ())
        return [(until_ns, inputs.renamed(self._current_name)) for until_ns, inputs in former]

    def rescaled_ns(self, name: str) -> int:
        """Return when the scaling or calculation of a tag last changed, or 0."""
        return max(self._lineage.rescalings.get(self.identity_of(name), ()), default=0)

    def removed_meters(self) -> list[RemovedMeter]:
        """Return the meters that have left the configuration, under the names that queries accept."""

        def names(identities: Iterable[str]) -> tuple[str, ...]:
            return tuple([known[0] for known in map(self._look_up, identities) if known is not None])

        meters = []
        for identity, stored in self._lineage.meters.items():
            if (removed := self._lineage.removed.get(identity)) is not None:
                device, _, tag = self._removed_names[identity].partition("/")
                point = Point(device=device, tag=tag, type=removed.type, unit=removed.unit)
                facts = msgspec.structs.replace(
                    stored,
                    sources=names(stored.sources),
                    overlaps=names(stored.overlaps),
                    flat=stored.flat or identity.partition("/")[0],
                )
                meters.append(RemovedMeter(point, facts, removed.removed_ns))
        return meters

    def identity_of(self, name: str) -> str:
        """Return the identity of a configured or removed tag."""
        return self._removed_by_name.get(name) or self._identities.of(name)

    def name_and_unit(self, identity: str) -> tuple[str, str] | None:
        """Return the name and unit under which an identity appears, or None if it is unknown."""
        known = self._look_up(identity)
        return None if known is None else (known[0], known[1].unit)

    def devices(self, stored: str) -> Iterable[str]:
        """Return the devices under which the tags of a stored device name or identity can appear."""
        return (stored, self._device(stored, stored), *self._other_devices.get(stored, ()))

    def name(self, layout: Layout, point: Point) -> tuple[str, str]:
        """Return the device and tag under which a stored point appears."""
        device, _, tag = self._resolve(layout, point)[0].partition("/")
        return device, tag

    def point(self, layout: Layout, point: Point) -> Point:
        """Return a stored point with its tag's name, and in its unit if the values can be converted."""
        name, now = self._resolve(layout, point)
        identity = layout.identity(point.tag)
        identity = self._lineage.merged.get(identity, identity)
        removals_ns = self._lineage.absences.get(identity, ())
        redefinitions_ns = self._lineage.redefinitions.get(identity, ())
        wrong, right = self._lineage.corrected_units.get(identity, (None, ""))
        if point.unit == wrong and (now is None or now.unit != wrong):
            point = msgspec.structs.replace(point, unit=right)
        if isinstance(now, RemovedTag):
            removals_ns = tuple(sorted((*removals_ns, now.removed_ns)))
        type_, unit = (point.type, point.unit) if now is None else (now.type, now.unit)
        if (name, type_, unit) == (point.name, point.type, point.unit) and not (
            removals_ns or redefinitions_ns
        ):
            return point
        device, _, tag = name.partition("/")
        fields = msgspec.structs.asdict(point)
        fields |= {"device": device, "tag": tag, "removals_ns": removals_ns}
        moves_ns = self._lineage.link_moves.get(identity, ())
        rescalings_ns = self._lineage.rescalings.get(identity, ())
        fields |= {"redefinitions_ns": redefinitions_ns, "moves_ns": moves_ns, "rescalings_ns": rescalings_ns}
        fields["moments"] = tuple([self._lineage.moments.get(at_ns, NO_MOMENT) for at_ns in redefinitions_ns])
        if not is_convertible((point.type, point.unit), (type_, unit)):
            return PastPoint(**fields, is_superseded=True)
        if unit == point.unit:
            return PastPoint(**fields)
        return PastPoint(  # without the range, deadband and labels, which are in the recorded unit
            device=device,
            tag=tag,
            type=ValueType.FLOAT,
            unit=unit,
            low=-math.inf if may_fall(point) else None,
            priority=point.priority,
            conversion=stored_conversion(point.unit, unit),
            removals_ns=removals_ns,
            redefinitions_ns=redefinitions_ns,
            moments=fields["moments"],
            moves_ns=moves_ns,
            rescalings_ns=rescalings_ns,
        )

    def _resolve(self, layout: Layout, point: Point) -> tuple[str, TagOutline | RemovedTag | None]:
        if point.device and point.device != layout.device:
            return point.name, None
        identity = layout.identity(point.tag)
        if (known := self._look_up(identity)) is not None:
            return known
        device = self._device(identity.partition("/")[0], layout.device)
        return self._free_name(f"{device}/{point.tag}", self._removed_by_name), None

    def _look_up(self, identity: str) -> tuple[str, TagOutline | RemovedTag] | None:
        identity = self._lineage.merged.get(identity, identity)
        name = self._identities.name_of(identity)
        if name is not None and (tag := self._tag(name)) is not None:
            return name, tag
        removed = self._lineage.removed.get(identity)
        return None if removed is None else (self._removed_names[identity], removed)

    def _current_name(self, identity: str) -> str:
        return (self._look_up(identity) or (identity,))[0]

    def _tag(self, name: str) -> TagOutline | None:
        device, _, tag = name.partition("/")
        return self._tags_of(device).get(tag) if device in self._uids else None

    def _device(self, identity: str, last_name: str) -> str:
        name = self._identities.name_of(identity)
        return name if name is not None and name in self._uids else last_name

    def _free_name(self, name: str, taken: Mapping[str, str]) -> str:
        while name in taken or self._tag(name) is not None:
            name += _REMOVED
        return name

    @cached_property
    def _removed_by_name(self) -> dict[str, str]:
        identities: dict[str, str] = {}
        for identity, removed in reversed(self._lineage.removed.items()):
            device, _, tag = removed.name.partition("/")
            name = f"{self._device(identity.partition('/')[0], device)}/{tag}"
            identities[self._free_name(name, identities)] = identity
        return identities

    @cached_property
    def _removed_names(self) -> dict[str, str]:
        return {identity: name for name, identity in self._removed_by_name.items()}

    @cached_property
    def _other_devices(self) -> dict[str, set[str]]:
        devices: dict[str, set[str]] = {}
        for identity in (*self._lineage.merged, *self._lineage.removed):
            if (known := self._look_up(identity)) is not None:
                devices.setdefault(identity.partition("/")[0], set()).add(known[0].partition("/")[0])
        return devices


def is_convertible(old: tuple[ValueType, str], new: tuple[ValueType, str]) -> bool:
    """Return whether values of one type and unit continue in the same series as those of another."""
    if old[0] in NUMBER_TYPES and new[0] in NUMBER_TYPES:
        return old[1] == new[1] or stored_conversion(old[1], new[1]) is not None
    return old == new
