"""Decides which tags of a configuration the stored overrides apply to.

Every override follows the identity of its tag. An inhibit or block also holds for the outputs that the tag
has had, whichever tag addresses them now. If the tag is gone, it follows the tags that took over its
outputs. If it had no address, it holds for the tags that are new on its link.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Final, NamedTuple

import msgspec

from gateway.config.resolve.field_points import FieldPoints
from gateway.core.changes.removal import name_list
from gateway.core.point import Point, Value, ValueType
from gateway.pipeline.commands.interventions import Intervention, Kind
from gateway.pipeline.flow.values.overrides import OUT_OF_SERVICE, OverrideValue, mark_substituted
from gateway.pipeline.translate.stored_units import convert_stored, is_unit_changed

_RECENT_PLACES: Final = 15  # remembered in addition to the first
_TYPES: Final = {bool: ValueType.BOOL, int: ValueType.INT, float: ValueType.FLOAT, str: ValueType.STRING}


class Target(NamedTuple):
    """The tags of one override, by their current names."""

    owner: str | None  # has its identity
    readers: tuple[str, ...] = ()  # have an address that the owner has left
    heirs: tuple[str, ...] = ()  # the readers, and the tags that write to an output that the owner has left
    aliases: tuple[str, ...] = ()  # write to the owner's current output

    @property
    def names(self) -> tuple[str, ...]:
        """The tags under which the override is listed and can be released."""
        return self.heirs if self.owner is None else (self.owner, *self.heirs)


class OverrideTargets:
    """The active overrides by the names of one configuration."""

    def __init__(self, points: FieldPoints | None, find: Callable[[str], Point | None]) -> None:
        """`find` returns a point by name. Without `points`, names are identities and have no place."""
        self._points: Final = points
        self._find: Final = find
        self._targets: dict[Intervention, Target] = {}
        self._by_name: dict[str, list[Intervention]] = {}
        self._unplaced: dict[Intervention, str] = {}  # with the name of the device, if that remains

    def identity(self, name: str) -> str:
        """Return the identity of a tag."""
        return name if self._points is None else self._points.identity(name)

    def activate(self, active: Iterable[Intervention]) -> None:
        """Replace the active overrides."""
        self._targets, self._by_name = {override: self.of(override) for override in active}, {}
        for override in sorted(self._targets, key=lambda override: not override.overrides_value):
            target = self._targets[override]
            for name in dict.fromkeys((*target.names, *target.aliases)):
                self._by_name.setdefault(name, []).append(override)
        if self._points is not None:
            self._points.follow(
                place for item in self._targets if item.blocks_commands for place in item.places
            )
            self._unplaced = {
                item: self._points.owner(item.tag.partition("/")[0]) or ""
                for item, target in self._targets.items()
                if item.blocks_commands and not (target.owner or item.places or item.has_no_output)
                if self._point_of(item) is None
            }

    def _point_of(self, override: Intervention) -> Point | None:
        """Return the point with an override's identity, even one that only a driver declares."""
        name = None if self._points is None else self._points.identities.name_of(override.tag)
        return None if name is None else self._find(name)

    def of(self, override: Intervention) -> Target:
        """Return the tags of an override."""
        if override not in self._targets:
            return self._resolve(override)
        return self._targets[override]

    def _resolve(self, override: Intervention) -> Target:
        points = self._points
        if points is None:
            return Target(None if self._find(override.tag) is None else override.tag)
        owner = points.owner(override.tag)
        readers, writers, aliases = list[str](), list[str](), list[str]()
        if owner is None and override.blocks_commands:  # its tag may have a provisional identity
            name = points.written_identities.name_of(override.tag)
            owner = name if name is not None and points.tag(name) is not None else None
        if owner is None:  # a tag that was renamed by hand may have moved since
            writers += filter(None, map(points.owner, override.successors))
        for place in override.places:
            names = list(points.writers(place))
            (aliases if owner in names else writers).extend(names)
            if override.overrides_value and (
                owner is None or points.of(owner) != msgspec.structs.replace(place, resolved=())
            ):
                names = list(points.readers(place))
                readers += () if owner in names else names

        def others(names: list[str]) -> tuple[str, ...]:
            return tuple(dict.fromkeys(name for name in names if name != owner))

        return Target(owner, others(readers), others(readers + writers), others(aliases))

    def name(self, override: Intervention) -> str:
        """Return the name under which an override is reported. Without any tag, it is the identity."""
        return next(iter(self.of(override).names), override.tag)

    def with_current_place(self, override: Intervention) -> Intervention:
        """Add the place that the tag has now. If it has returned to one, remove those in between."""
        names = self.of(override).names if override.blocks_commands else ()
        place = self._points.of(names[0]) if names and self._points is not None else None
        if place is None or not place.address:
            point = self._point_of(override) if override.blocks_commands and not override.places else None
            if point is None:
                return override
            known = self._points.known_tags(place.link) if self._points and place and point.writable else None
            return msgspec.structs.replace(override, has_no_output=not point.writable, known_tags=known)
        earlier = (old.resolved for old in override.places if place.is_same_variable(old))
        place = msgspec.structs.replace(place, resolved=self._resolved_outputs(override) or next(earlier, ()))
        # the address that a discovered variable has left belongs to another variable
        places = tuple([place if place.is_same_variable(old) else old for old in override.places])
        if place not in places:
            places = (*places, place)
            places = (places[0], *places[1:][-_RECENT_PLACES:])
        elif self.of(override).owner is not None:
            places = places[: places.index(place) + 1]
        return msgspec.structs.replace(override, places=places, successors=self._successors(override))

    def has_new_outputs(self, override: Intervention) -> bool:
        """Return whether a link has resolved the tag to outputs that `with_current_place` would add."""
        outputs = self._resolved_outputs(override)
        return bool(outputs) and all(place.resolved != outputs for place in override.places)

    def _resolved_outputs(self, override: Intervention) -> tuple[str, ...]:
        names = self.of(override).names if override.blocks_commands else ()
        return self._points.resolved_outputs(names[0]) if names and self._points is not None else ()

    def _covers_resolved_output(self, override: Intervention, name: str) -> bool:
        """Return whether a tag resolves to a current or earlier output of an inhibit or block."""
        points = self._points
        if points is None or not override.blocks_commands or not points.resolved_outputs(name):
            return False
        outputs = [
            (place.link, points.followed_outputs(place, name) or place.resolved or place.outputs)
            for place in override.places
        ]
        outputs += [
            (current.link, points.resolved_outputs(other))
            for other in self.of(override).names
            if (current := points.of(other)) is not None
        ]
        return any(points.resolves_to(name, link, texts) for link, texts in outputs)

    def _covers_former_output(self, override: Intervention, name: str) -> bool:
        """Return whether a tag also sets an output that the tag of an inhibit or block has left.

        `OverlapGuard` protects the current output, whose value it can know.
        """
        points, owner = self._points, self.of(override).owner
        if points is None or not override.blocks_commands:
            return False
        current = None if owner is None else points.of(owner)
        former = (place for place in override.places if current is None or place.outputs != current.outputs)
        return any(points.also_sets(name, place) for place in former)

    def _covers_heartbeat(self, override: Intervention, name: str) -> bool:
        """Return whether `name` is a heartbeat whose own address is an output of an inhibit or block."""
        points = self._points
        if points is None or not override.blocks_commands:
            return False
        return any(points.heartbeat_sets(name, place) for place in override.places)

    def _successors(self, override: Intervention) -> tuple[str, ...]:
        """Return the identities that an override follows in place of its own. Later heirs are not added."""
        target = self.of(override)
        if target.owner is not None:
            return ()
        heirs = tuple(map(self.identity, target.heirs))
        return (
            override.successors if override.successors and set(override.successors) <= set(heirs) else heirs
        )

    def for_tag(self, name: str) -> tuple[Intervention, ...]:
        """Return the overrides that apply to a tag, those of its value first."""
        return tuple(self._by_name.get(name, ()))

    def releasable_as(self, name: str) -> list[Intervention]:
        """Return the overrides that a release of `name` ends. That of another tag needs a second release."""
        targets = self._targets.items()
        own = [
            override
            for override, target in targets
            if name == target.owner or (target.owner is None and name in target.heirs)
        ]
        return own or [
            override
            for override, target in targets
            if name in target.heirs or (target.owner is None and name == override.tag)
        ]

    def rejection_reason(self, name: str) -> str:
        """Return why writes to a tag are blocked, or "" if they are not."""
        for override in reversed(self._by_name.get(name, ())):
            if override.blocks_commands:
                target = self.of(override)
                if name in target.names:
                    return f"{name} is {override.describe()}"
                return f"{name} writes to the output of {target.owner}, which is {override.describe()}"
        for override in self._targets:  # not cached: each session resolves its addresses
            if (
                self._covers_resolved_output(override, name)
                or self._covers_former_output(override, name)
                or self._covers_heartbeat(override, name)
            ):
                return f"{name} writes to the output of {self.name(override)}, which is {override.describe()}"
        for override in self._unplaced:
            if self._may_be_former_tag(override, name):
                return f"{name} may be the former {override.tag}, which is {override.describe()}"
        return ""

    def _may_be_former_tag(self, override: Intervention, name: str) -> bool:
        """Return whether a tag can be that of an inhibit or block which has neither a tag nor an address."""
        device, _, tag = name.partition("/")
        known, is_same_device = override.known_tags, self._unplaced[override] == device
        if known is None or self._points is None:  # an earlier release has stored it
            return is_same_device or override.tag.endswith(f"/{tag}")
        is_near = is_same_device or self._points.is_on_link(name, known.link)
        return is_near and not known.has(self.identity(name))

    def substitute(self, override: Intervention) -> Value:
        """Return a substituted value as its tag shows it now, or None if it cannot be shown."""
        owner = self.of(override).owner
        point = None if owner is None else self._find(owner)
        return None if point is None else substitute_as(override, point.type, point.unit)

    def overridden_values(self) -> dict[str, OverrideValue]:
        """Return the value and quality of each tag whose value is overridden."""
        values: dict[str, OverrideValue] = {}
        for override, target in self._targets.items():
            values.update(dict.fromkeys(target.readers, OUT_OF_SERVICE))
            if target.owner is not None and override.kind is Kind.OUT_OF_SERVICE:
                values[target.owner] = OUT_OF_SERVICE
            elif target.owner is not None and (value := self.substitute(override)) is not None:
                values[target.owner] = mark_substituted(value)
        return values

    def warnings(self) -> Iterator[str]:
        """Yield a warning if an inhibit or block has neither a tag nor a known output."""
        if names := list(dict.fromkeys(item.tag for item in self._unplaced)):
            scope = " and to ".join(dict.fromkeys(map(self._describe_scope, self._unplaced)))
            yield (
                f"commands to {scope} are rejected, because these inhibits and blocks have no tag and no"
                f" stored address: {name_list(names)}. After a rename, add `uid: OLD-NAME`; otherwise run"
                f" `gateway release {names[0]}`"
            )

    def _describe_scope(self, override: Intervention) -> str:
        """Name the tags for which `_may_be_former_tag` is true."""
        if override.known_tags is not None:
            return f"new tags of the link {override.known_tags.link.name}"
        return " and to ".join(filter(None, [self._unplaced[override], "tags of the same name"]))

    def notices(self) -> Iterator[str]:
        """Yield the overrides that do not simply apply to their tag."""
        targets = [(item, target) for item, target in self._targets.items() if item not in self._unplaced]
        if names := [item.tag for item, target in targets if item.blocks_commands and not target.names]:
            yield f"inhibits and blocks without a tag, kept until `gateway release`: {name_list(names)}"
        if moved := [f"{name} (of {item.tag})" for item, target in targets for name in target.heirs]:
            yield f"inhibits and blocks that hold for the tag that now has the address: {name_list(moved)}"
        if unfit := [
            target.owner
            for item, target in targets
            if target.owner and not item.blocks_commands and self.substitute(item) is None
        ]:
            yield f"substitute values not in effect, because type or unit changed: {name_list(unfit)}"


def substitute_as(override: Intervention, value_type: ValueType, unit: str) -> Value:
    """Return a substituted value in another type and unit, or None if it has no equivalent."""
    value = override.value
    if isinstance(value, int | float) and not isinstance(value, bool):
        if is_unit_changed(override.unit, unit):
            value = convert_stored(value, override.unit, unit)
        if value is not None and value_type is ValueType.FLOAT:
            return float(value)
        if isinstance(value, float) and value.is_integer():
            value = int(value)
    return value if _TYPES.get(type(value)) is value_type else None
