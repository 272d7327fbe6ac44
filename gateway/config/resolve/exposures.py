"""The `expose` section, which defines the points that each server exposes and their addresses."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator

import msgspec

from drivers.kinds import SHIPPED_DRIVERS
from gateway.config.faults import Collector, validate
from gateway.config.kinds import Kinds, ServerModels
from gateway.config.models import Exposed
from gateway.config.parsing.scalars import choice, format_value
from gateway.config.parsing.tree import FilePosition, Mapping, Node, Sequence, is_null, to_python, without
from gateway.config.resolve.calculated import Calculated
from gateway.config.resolve.links import Links
from gateway.config.resolve.selection import Selection, declared_tags
from gateway.config.site import DeviceSpec, ExposedPoint, ExposeRule, Path_, WriteTerms
from gateway.config.tag import Tag
from gateway.config.tag_parts import Write
from gateway.config.tags.repeat import shift_node
from gateway.core.errors import Problem
from gateway.core.point import INTERNAL_PREFIX, ValueType
from gateway.core.values.point_kind import PointKind, PointTraits

SHIFTED: tuple[str, ...] = ("at", "quality", "command_at")
"""Keys whose addresses increase by `stride` for each successive point that a pattern matches."""
_NO_TERMS = WriteTerms()


class Exposures:
    """Validates the `expose` section against the links and devices."""

    def __init__(
        self,
        *,
        selection: Selection,
        links: Links,
        kinds: Kinds,
        calculated: Calculated,
        is_declared: Callable[[str], bool],
        errors: Collector,
    ) -> None:
        """`is_declared(device/tag)` returns whether the tag is declared in the files,
        even if it is invalid.
        """
        self._selection = selection
        self._links = links
        self._servers = [name for name, spec in links.specs.items() if spec.is_server]
        self._kinds = kinds
        self._calculated = calculated
        self._is_declared = is_declared
        self._errors = errors
        self._shared_traits: dict[PointTraits, PointTraits] = {}  # a large site has few distinct ones
        self._shared_settings: dict[str, dict[str, object]] = {}

    def build(self, section: Node | None) -> tuple[ExposeRule, ...]:
        """Return the rules for the valid entries."""
        if section is None or is_null(section):
            return ()
        if not isinstance(section, Sequence):
            self._errors.add(
                (section.place, format_value(to_python(section)), "a list of {link: …, points: {…}}")
            )
            return ()
        rules = (self.rule(index, node, path=("expose", index)) for index, node in enumerate(section.items))
        return tuple(rule for rule in rules if rule is not None)

    def keys_of(self, driver: str) -> frozenset[str]:
        """Return the keys, other than `points`, that an entry can have for a driver's servers."""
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
        """Build the rule for one entry.

        For a generated entry, such as from a bridge, the paths refer to the original configuration.
        """
        if not isinstance(node, Mapping):
            self._errors.add((node.place, format_value(to_python(node)), "a mapping: link, points …"))
            return None
        models = self._models(node)
        if models is None:
            return None
        settings = without(node, "points")
        model, errors = validate(models.exposure, settings, to_python(settings), node.place)
        for error in errors:
            self._errors.add(error)
        points = node.items.get("points")
        if not isinstance(points, Mapping) or not points.items:
            position = node.place if points is None else points.place
            self._errors.add((position, "no points", "points: {device/tag: {at: …}}"))
            return None
        exposed: list[ExposedPoint] = []
        omitted: list[str] = []
        for key, child in points.items.items():
            own_path = (*path, "points", key) if point_path is None else point_path
            matched = list(self._points(key, points.places[key], child, models, own_path))
            supported_points = self._without_structures(matched, points.places[key])
            omitted.extend(point.point.name for point in matched if not _can_be_exposed(point))
            calculated = [
                self._with_calculated_point(exposed_point, expr_path or own_path)
                for exposed_point in supported_points
            ]
            server = "" if model is None else model.server  # without a model, the result is discarded below
            exposed.extend(
                self._with_resettable_counter(exposed_point, server, own_path) for exposed_point in calculated
            )
        if model is None or errors:
            return None
        return ExposeRule(
            index=index,
            link=model.link,
            model=model,
            points=tuple(exposed),
            path=path,
            omitted=tuple(omitted),
            stopped=tuple(_stopped_directions(exposed, model.link)),
        )

    def _has_plug_in(self, device: DeviceSpec) -> bool:
        link = self._links.specs.get(device.link)
        return link is not None and link.driver not in SHIPPED_DRIVERS

    def _without_structures(self, matched: list[ExposedPoint], position: FilePosition) -> list[ExposedPoint]:
        """Filter out structured points, which no server can expose.

        Report an error if no other points remain.
        """
        supported = [exposed_point for exposed_point in matched if _can_be_exposed(exposed_point)]
        if matched and not supported:
            name = f"{matched[0].point.name}, which is an array or a structure"
            native = ", or an array with native: true" if matched[0].model.supports_native else ""
            self._errors.add((position, name, f"a number, a bool or a string{native}"))
        return supported

    def _with_calculated_point(self, exposed_point: ExposedPoint, path: Path_) -> ExposedPoint:
        """Return the entry with its point replaced by the calculated point, if it has an `expr`."""
        expr, result = exposed_point.model.formula, exposed_point.model.result
        if expr is None:
            return exposed_point
        point = self._calculated.point(exposed_point.point, expr, result=result, deadband=0, path=path)
        kind = PointKind.of_type(point.type)  # the result means what its author intended
        terms = exposed_point.terms
        return msgspec.structs.replace(
            exposed_point,
            device=point.device,
            declared=point,
            declared_traits=msgspec.structs.replace(
                exposed_point.traits, type=point.type, kind=kind, command_kind=kind
            ),
            # without the limits, which are in the tag's unit
            terms=WriteTerms(has_expr=terms.has_expr, is_ambiguous=terms.is_ambiguous),
        )

    def _with_resettable_counter(self, exposed_point: ExposedPoint, server: str, path: Path_) -> ExposedPoint:
        """Return the entry with its point replaced by a resettable counter, if clients may clear it."""
        if not exposed_point.model.is_clearable or exposed_point.declared.type is not ValueType.INT:
            return exposed_point  # the server reports an unsuitable type
        point = self._calculated.resettable_counter(exposed_point.point, server, path)
        return msgspec.structs.replace(
            exposed_point, device=point.device, declared=point, declared_traits=None
        )

    def _models(self, node: Mapping) -> ServerModels | None:
        link = node.items.get("link")
        servers = self._servers
        if link is None:
            self._errors.add(
                (node.place, "no 'link'", f"link: {choice('', servers)}" if servers else "link:")
            )
            return None
        spec = self._links.specs.get(str(to_python(link)))
        if self._links.is_invalid(str(to_python(link))):
            return None
        if spec is None or not spec.is_server:
            problem = (
                f"no server link {format_value(to_python(link))}"
                if spec is None
                else f"link {spec.name}, which is not a server"
            )
            expected = choice(to_python(link), servers) if servers else "a link with role: server"
            self._errors.add((link.place, problem, expected))
            return None
        return self._kinds.drivers[spec.driver].server

    def _points(
        self,
        key: object,
        position: FilePosition,
        node: Node,
        models: ServerModels,
        path: tuple[str | int, ...],
    ) -> Iterator[ExposedPoint]:
        device, slash, tag = str(key).partition("/")
        if not isinstance(key, str) or not slash or "/" in tag:
            self._errors.add((position, format_value(key), "device/tag, or a pattern such as 'pump-*/speed'"))
            return
        if not isinstance(node, Mapping):
            self._errors.add((node.place, format_value(to_python(node)), "a mapping: at, type …"))
            return
        matched = [
            (spec, point, declared_tags(spec)[point.tag].model) for spec, point in self._selection.points(key)
        ]
        if not matched and not self._is_declared(key):
            found_text = f"{format_value(key)}, which no tag matches"
            self._errors.report_unmatched((position, found_text, "an existing device/tag"), device=device)
        stride = node.items.get("stride")
        by = to_python(stride) if stride is not None else 0
        if stride is not None and by and "*" in device and self._errors.may_be_discovered(device):
            found_text = f"a stride for {format_value(key)}, which matches discovered devices"
            expected = "one entry for each device, because addresses would shift as devices come and go"
            self._errors.add((stride.place, found_text, expected))
            return
        is_derived = "*" in key and "at" in node.items
        model: Exposed | None = None
        settings: dict[str, object] = {}
        for number, (spec, point, tag_model) in enumerate(matched):
            owner = point.device or spec.name
            if model is None or by:  # without a stride, all points share one model
                member = node
                if number and isinstance(by, int):
                    member = _shift_addresses(node, number * by)
                    at = node.items.get("at")
                    last = None if at is None else to_python(member.items["at"])
                    if (
                        at is not None
                        and (error := models.point.array_fault(to_python(at), last)) is not None
                    ):
                        found_text = f"{format_value(last)} for {owner}/{point.tag}, {error[0]}"
                        self._errors.add((at.place, found_text, f"fewer tags, or {error[1]}"))
                        return
                keys = to_python(member)
                model, errors = validate(models.point, member, keys, position)
                settings = {name: value for name, value in keys.items() if name not in {"at", "stride"}}
                settings = self._shared_settings.setdefault(repr(settings), settings)
                for point_error in errors:
                    self._errors.add(point_error)
                if model is None or errors:
                    return  # the remaining points would have the same error
            if model.write and not point.writable:
                write_position = node.places.get("write", position)
                self._errors.add(
                    (
                        write_position,
                        f"write for {owner}/{point.tag}, which is read-only",
                        "write: on the tag as well",
                    )
                )
            traits = tag_model.traits()
            yield ExposedPoint(
                device=owner,
                declared=point,
                model=model,
                path=path,
                declared_traits=self._shared_traits.setdefault(traits, traits),
                terms=_write_terms(tag_model, is_plug_in=self._has_plug_in(spec))
                if model.write
                else _NO_TERMS,
                settings=settings,
                step=number if is_derived else None,
            )


def _write_terms(tag: Tag, *, is_plug_in: bool) -> WriteTerms:
    write = tag.write
    if write is None:
        return _NO_TERMS
    return WriteTerms(
        low=-math.inf if write.min is None else write.min,
        high=math.inf if write.max is None else write.max,
        has_expr=write.expr is not None,
        is_ambiguous=is_plug_in and _is_ambiguous(tag, write),
    )


def _is_ambiguous(tag: Tag, write: Write) -> bool:
    """Return whether a tag is an integer of which neither the driver nor the user has stated the meaning."""
    is_declared = type(tag).device_traits is not Tag.device_traits
    is_converted = write.expr is not None or tag.convert is not None or tag.scale is not None
    is_binary = (write.min, write.max) == (0, 1)
    return tag.value_type() is ValueType.INT and not (is_declared or is_converted or is_binary)


def _stopped_directions(points: Iterable[ExposedPoint], link: str) -> Iterator[Problem]:
    for exposed in points:
        model = exposed.model
        if (wire := model.wire_form(exposed.declared.type)) is not None:
            name = f"{exposed.device.removeprefix(INTERNAL_PREFIX)}/{exposed.declared.tag} on {link}"
            yield from exposed.conversion(wire).stopped(
                name, exposed.path, reads=not model.command_only, writes=model.write
            )


def _shift_addresses(node: Mapping, by: int) -> Mapping:
    member = Mapping(node.place)
    for name, child in node.items.items():
        member.put(name, node.places[name], shift_node(child, by) if name in SHIFTED else child)
    return member


def _can_be_exposed(point: ExposedPoint) -> bool:
    if point.declared.type is not ValueType.STRUCTURE or point.model.expr:
        return True
    return point.model.supports_native and point.declared.native_type is not None
