"""Warnings about valid configurations in which values or commands never arrive."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final, Protocol, runtime_checkable

from gateway.config.resolve.selection import declared_tags
from gateway.config.site import CommandRule, ExposedPoint, Site
from gateway.core.errors import Problem
from gateway.core.formatting import first_few
from gateway.core.matching.command_topics import is_direct_method
from gateway.core.point import INTERNAL_PREFIX, Layout, ValueType
from gateway.core.values.point_kind import PointKind
from gateway.pipeline.plan.advice.overlapping_tags import overlapping_tags
from gateway.pipeline.plan.advice.served_numbers import unfit_ranges
from gateway.pipeline.plan.advice.unit_check import unit_problems
from gateway.pipeline.plan.compiled import CompiledSite
from gateway.pipeline.plan.planners import Planners
from gateway.pipeline.translate.indexed_layouts import IndexedLayouts
from gateway.pipeline.translate.match import Match

_NAMES_SHOWN: Final = 3


@runtime_checkable
class LinkWithUnreadTags(Protocol):
    """A compiled link whose settings may leave tags without a value."""

    def unread_tags(self) -> Iterable[Problem]:
        """Yield a warning that names such tags, and the setting that reads them."""
        ...


@runtime_checkable
class ServerWithAmbiguousWrites(Protocol):
    """A compiled server that rejects some writes, because its layout gives them two meanings."""

    @property
    def ambiguous_writes(self) -> Iterable[Problem]:
        """A warning for each such point."""
        ...


@runtime_checkable
class UplinkWithLayoutLimits(Protocol):
    """A compiled uplink whose receiver limits the number of its tables or columns."""

    def layout_warnings(self, site: Site, layouts: Iterable[Layout]) -> Iterable[Problem]:
        """Yield a warning for each rule whose values the receiver may not store."""
        ...


def dead_ends(compiled: CompiledSite) -> Iterator[Problem]:
    """Yield unused uplinks, stopped mappings, the warnings of features, and the features that failed."""
    site = compiled.site
    used = {rule.uplink for rule in site.publish} | {rule.uplink for rule in site.commands}
    used.update(*(section.uplinks for section in site.feature_sections.values()))
    for name, uplink in site.uplinks.items():
        if name not in used and not uplink.model.makes_documents:
            actual = f"uplink {name} without a publish rule, so no values are sent to it"
            yield Problem(uplink.path, actual, f"a rule under publish: with uplink: {name}")
    for part in compiled.uplinks.values():
        if isinstance(part, UplinkWithLayoutLimits):
            yield from part.layout_warnings(site, compiled.shown)
    for link in compiled.links.values():
        if isinstance(link, LinkWithUnreadTags):
            yield from link.unread_tags()
    for server in compiled.servers.values():
        if isinstance(server, ServerWithAmbiguousWrites):
            yield from server.ambiguous_writes
    yield from site.stopped_mappings()
    yield from site.undecided_ratios()
    yield from undeclared_switches(site)
    yield from unserved_types(site)
    yield from unfit_ranges(site)
    yield from unqueued_bools(compiled)
    yield from overlapping_tags(compiled)
    yield from unit_problems(site)
    planners = Planners(site)
    yield from planners.warnings(compiled.plans)
    yield from dict.fromkeys([*compiled.failures, *planners.failures])


def unqueued_bools(compiled: CompiledSite) -> Iterator[Problem]:
    """Yield a warning for each command rule without responses that covers plain bools without `queue`."""
    site = compiled.site
    rules = [rule for rule in site.commands if not _is_answered(site, rule)]
    if not rules:
        return
    indexed = IndexedLayouts(compiled.layouts)
    for rule in rules:
        match = Match(tuple(rule.model.match), tuple(rule.model.where.items()))
        points = (layout.points[column] for layout, columns in indexed.select(match) for column in columns)
        names = []
        for point in points:
            if point.writable and (device := site.devices.get(point.device)) is not None:
                tag = device.tags[point.tag].model
                if tag.write is not None and not tag.write.has_queue and tag.is_plain_bool:
                    names.append(point.name)
        if names:
            listed = ", ".join(names[:3]) + (f" and {len(names) - 3} more" if len(names) > 3 else "")
            found = (
                f'{listed} without queue: "off" is rejected while "on" is in progress, and the sender gets '
                "no response"
            )
            yield Problem(rule.path, found, "write: {queue: every} on each bool")


def _is_answered(site: Site, rule: CommandRule) -> bool:
    """Return whether senders learn the outcome. Home Assistant does not read a rule's responses."""
    model = rule.model
    if not model.has_one_topic and not model.rule.ttl_ns:
        published = (other.model for other in site.publish if other.uplink == rule.uplink)
        if any(other.home_assistant for other in published):
            return False
    return bool(model.reply) or is_direct_method(model.topic)


def undeclared_switches(site: Site) -> Iterator[Problem]:
    """Yield a warning for each integer of a plug-in that is commanded as a switch, and may be none."""
    for rule in site.expose:
        for exposed in rule.points:
            wire = exposed.model.wire_form(exposed.declared.type) if exposed.terms.is_ambiguous else None
            if wire is not None and wire.kind is PointKind.SWITCH:
                name = f"{exposed.device.removeprefix(INTERNAL_PREFIX)}/{exposed.declared.tag}"
                found = (
                    f"{name} on {rule.link}, an integer whose driver declares no kind: on writes 1, which "
                    "opens a double point, and the controls CLOSE and TRIP are rejected"
                )
                fix = (
                    "write: {min: 0, max: 1} on the tag, or for a double point expr: value == 2 with "
                    "result: bool and write: {expr: 2 if value else 1}"
                )
                yield Problem(exposed.path, found, fix)


def unserved_types(site: Site) -> Iterator[Problem]:
    """Yield a warning for the tags that each `expose` rule leaves out, and for those that can overflow."""
    for rule in site.expose:
        if rule.omitted:
            names = first_few(list(dict.fromkeys(rule.omitted)), _NAMES_SHOWN)
            is_native = any(exposed.model.supports_native for exposed in rule.points)
            fix = "native: true on each array" if is_native else "a tag for each element"
            found = f"arrays or structures that {rule.link} leaves out: {names}"
            yield Problem(rule.path, found, f"{fix}, or a pattern that does not match them")
        if unsigned := [exposed.point.name for exposed in rule.points if _is_narrowed(site, exposed)]:
            names = first_few(unsigned, _NAMES_SHOWN)
            found = f"unsigned 64-bit integers that {rule.link} serves as bad from 2^63: {names}"
            yield Problem(rule.path, found, "native: true on each of these tags")


def _is_narrowed(site: Site, exposed: ExposedPoint) -> bool:
    """Return whether an unsigned 64-bit tag is served as the server's default, signed integer."""
    point, model = exposed.declared, exposed.model
    if point.type is not ValueType.INT or point.native_type or not model.supports_native:
        return False
    device = site.devices.get(exposed.device)
    if device is None or model.wire_form(point.type) is not None:
        return False
    return declared_tags(device)[point.tag].model.point_native_type() is not None
