"""The section `expose`: which points show on which server, and where."""

from __future__ import annotations

from collections.abc import Callable, Iterator

import msgspec

from gateway.config.calculated import Calculated
from gateway.config.device_tags import declared_points
from gateway.config.faults import Collector, validate
from gateway.config.kinds import Kinds, ServerModels
from gateway.config.links import Links
from gateway.config.models import Exposed
from gateway.config.repeat import shifted
from gateway.config.scalars import choice, shown
from gateway.config.site import DeviceSpec, ExposedPoint, ExposeRule, Path_
from gateway.config.tree import FilePosition, Mapping, Node, Sequence, is_null, plain, without
from gateway.core.pattern import glob
from gateway.core.point import Point, ValueType

SHIFTED: tuple[str, ...] = ("at", "quality", "command_at")
"""Keys with addresses, which grow by `stride` from one point of a pattern to the next."""


class Exposures:
    """Checks the section against links and devices."""

    def __init__(
        self,
        *,
        devices: dict[str, DeviceSpec],
        links: Links,
        kinds: Kinds,
        calculated: Calculated,
        is_written: Callable[[str], bool],
        faults: Collector,
    ) -> None:
        """`is_written(device/tag)`: whether there is such a tag, or would be if it had no fault."""
        self._devices = devices
        self._links = links
        self._kinds = kinds
        self._calculated = calculated
        self._is_written = is_written
        self._faults = faults

    def build(self, section: Node | None) -> tuple[ExposeRule, ...]:
        """The entries without a fault."""
        if section is None or is_null(section):
            return ()
        if not isinstance(section, Sequence):
            self._faults.add((section.place, shown(plain(section)), "a list of {link: …, points: {…}}"))
            return ()
        rules = (self.rule(index, node, path=("expose", index)) for index, node in enumerate(section.items))
        return tuple(rule for rule in rules if rule is not None)

    def keys_of(self, driver: str) -> frozenset[str]:
        """What an entry says besides its points, on servers of a driver."""
        models = self._kinds.drivers[driver].server
        fields = {} if models is None else models.exposure.model_fields
        return frozenset(field.alias or name for name, field in fields.items())

    def rule(
        self,
        index: int,
        node: Node,
        *,
        path: Path_,
        point_path: Path_ | None = None,
        expr_path: Path_ | None = None,
    ) -> ExposeRule | None:
        """One entry. Where it was written as something else, the paths lead to what it was made from."""
        if not isinstance(node, Mapping):
            self._faults.add((node.place, shown(plain(node)), "a mapping: link, points …"))
            return None
        models = self._models(node)
        if models is None:
            return None
        own = without(node, "points")
        model, found = validate(models.exposure, own, plain(own), node.place)
        for fault in found:
            self._faults.add(fault)
        points = node.items.get("points")
        if not isinstance(points, Mapping) or not points.items:
            place = node.place if points is None else points.place
            self._faults.add((place, "no points", "points: {device/tag: {at: …}}"))
            return None
        exposed: list[ExposedPoint] = []
        for key, child in points.items.items():
            own_path = (*path, "points", key) if point_path is None else point_path
            matched = list(self._points(key, points.places[key], child, models, own_path))
            found_points = self._without_structures(matched, points.places[key])
            made = [self._calculated_of(one, expr_path or own_path) for one in found_points]
            server = "" if model is None else model.server  # then nothing comes of it
            exposed.extend(self._tallied(one, server, own_path) for one in made)
        if model is None or found:
            return None
        return ExposeRule(index=index, link=model.link, model=model, points=tuple(exposed), path=path)

    def _without_structures(self, matched: list[ExposedPoint], place: FilePosition) -> list[ExposedPoint]:
        """No server shows them. A pattern leaves them out; an entry that has nothing else is a fault."""
        found = [one for one in matched if one.declared.type is not ValueType.STRUCTURE or one.model.expr]
        if matched and not found:
            name = f"{matched[0].point.name}, which is an array or a structure"
            self._faults.add((place, name, "a number, a switch or a text"))
        return found

    def _calculated_of(self, one: ExposedPoint, path: Path_) -> ExposedPoint:
        """With the point that its `expr` makes, where it has one."""
        expr, result = one.model.expr, one.model.result
        if expr is None:
            return one
        point = self._calculated.point(one.point, expr, result=result, deadband=0, path=path)
        return msgspec.structs.replace(one, device=point.device, declared=point)

    def _tallied(self, one: ExposedPoint, server: str, path: Path_) -> ExposedPoint:
        """With the point that counts from the last clear, where clients may clear it."""
        if not one.model.is_clearable or one.declared.type is not ValueType.INT:
            return one  # the server says what is wrong with its type
        point = self._calculated.tally(one.point, server, path)
        return msgspec.structs.replace(one, device=point.device, declared=point)

    def _models(self, node: Mapping) -> ServerModels | None:
        link = node.items.get("link")
        servers = [name for name, spec in self._links.specs.items() if spec.is_server]
        if link is None:
            self._faults.add(
                (node.place, "no 'link'", f"link: {choice('', servers)}" if servers else "link:")
            )
            return None
        spec = self._links.specs.get(str(plain(link)))
        if self._links.has_faults(str(plain(link))):
            return None
        if spec is None or not spec.is_server:
            found = (
                f"no server link {shown(plain(link))}"
                if spec is None
                else f"link {spec.name}, which is no server"
            )
            expected = choice(plain(link), servers) if servers else "a link with role: server"
            self._faults.add((link.place, found, expected))
            return None
        return self._kinds.drivers[spec.driver].server

    def _points(
        self, key: object, place: FilePosition, node: Node, models: ServerModels, path: tuple[str | int, ...]
    ) -> Iterator[ExposedPoint]:
        device, slash, tag = str(key).partition("/")
        if not isinstance(key, str) or not slash or "/" in tag:
            self._faults.add((place, shown(key), "device/tag, or a pattern such as 'pump-*/speed'"))
            return
        if not isinstance(node, Mapping):
            self._faults.add((node.place, shown(plain(node)), "a mapping: at, type …"))
            return
        matched = list(self._matching(device, tag))
        if not matched and not self._is_written(key):
            found_text = f"{shown(key)}, which no tag matches"
            self._faults.unmatched((place, found_text, "device/tag of a tag that is there"), device=device)
        stride = node.items.get("stride")
        by = plain(stride) if stride is not None else 0
        model: Exposed | None = None
        for number, (owner, point) in enumerate(matched):
            if model is None or by:  # without a stride all of them say the same
                member = node
                if number and isinstance(by, int):
                    member = _moved(node, number * by)
                    at = node.items.get("at")
                    last = None if at is None else plain(member.items["at"])
                    if at is not None and (wrong := models.point.array_fault(plain(at), last)) is not None:
                        found_text = f"{shown(last)} for {owner}/{point.tag}, {wrong[0]}"
                        self._faults.add((at.place, found_text, f"fewer points, or {wrong[1]}"))
                        return
                model, found = validate(models.point, member, plain(member), place)
                for fault in found:
                    self._faults.add(fault)
                if model is None or found:
                    return  # the others have the same fault
            if model.write and not point.writable:
                where = node.places.get("write", place)
                self._faults.add(
                    (where, f"write for {owner}/{point.tag}, which is read-only", "write: at the tag too")
                )
            yield ExposedPoint(device=owner, declared=point, model=model, path=path)

    def _matching(self, device: str, tag: str) -> Iterator[tuple[str, Point]]:
        devices, tags = glob(device), glob(tag)
        for name, spec in self._devices.items():
            if devices.fullmatch(name):
                yield from (
                    (one.device or name, one) for one in declared_points(spec.tags) if tags.fullmatch(one.tag)
                )


def _moved(node: Mapping, by: int) -> Mapping:
    member = Mapping(node.place)
    for name, child in node.items.items():
        member.put(name, node.places[name], shifted(child, by) if name in SHIFTED else child)
    return member
