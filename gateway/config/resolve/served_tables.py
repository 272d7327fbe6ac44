"""Builds the `ServedTable` of a site."""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping

import msgspec

from gateway.config.models import EventServerLink, ServerLink
from gateway.config.resolve.calculated import CalculatedTag, ResettableCounterTag
from gateway.config.resolve.outlines import outline_of, outline_without_tags
from gateway.config.server_events import server_events, status_points
from gateway.config.site import DeviceSpec, ExposedPoint, ExposeRule, Site
from gateway.config.tag import Tag
from gateway.core.changes.served_table import HELD_PREFIX, EventSource, Row, ServedTable
from gateway.core.errors import Problem
from gateway.core.point import INTERNAL_PREFIX, Priority


def served_table(site: Site) -> ServedTable:
    """Return the numbered addresses of all servers, including those of bridges."""
    links = {name: spec.model for name, spec in site.links.items() if isinstance(spec.model, ServerLink)}
    servers = {name: rows for name, link in links.items() if (rows := tuple(_rows(site, name, link)))}
    if not servers:
        return ServedTable()
    devices = dict.fromkeys(row.tag.partition("/")[0] for rows in servers.values() for row in rows)
    outline = outline_without_tags(site)
    outline.devices.update(outline_of(site, devices).devices)
    return ServedTable(
        outline=outline,
        servers=servers,
        accepted={name: tuple(links[name].accept_moves.split()) for name in servers},
    )


def served_version(site: Site) -> str:
    """Return `site.version` with a digest of the order of the served tags, which decides their addresses."""
    rules = filter(is_numbered, site.expose)
    # Another separator than up to 0.6.0, whose tables lack `Row.is_urgent` and must be renewed.
    order = "".join([f"{point.device}/{point.declared.tag}|" for rule in rules for point in rule.points])
    return f"{site.version} {hashlib.sha256(order.encode()).hexdigest()[:16]}"


def session_settings(site: Site, server: str) -> str:
    """Return a digest of the settings that a server with events cannot change while clients are connected."""
    rules = site.exposed_on(server)
    stations = sorted({repr(rule.model) for rule in rules if rule.points})
    clears = sorted({rule.model.server for rule in rules for item in rule.points if item.model.is_clearable})
    return hashlib.sha256(repr((site.links[server].model, stations, clears)).encode()).hexdigest()[:16]


def is_numbered(rule: ExposeRule) -> bool:
    """Return whether a rule's points have addresses. Otherwise clients find them by name."""
    return bool(rule.points) and hasattr(rule.points[0].model, "at")


def numbered_points(site: Site, server: str) -> list[tuple[ExposeRule, ExposedPoint]]:
    """Return the points of a server in the order of its rows."""
    return [(rule, point) for rule in site.exposed_on(server) if is_numbered(rule) for point in rule.points]


class ValidExposures(msgspec.Struct, frozen=True, kw_only=True):
    """The served points that are known although a configuration has errors. The fields are as in `Site`."""

    expose: tuple[ExposeRule, ...]
    devices: Mapping[str, DeviceSpec]
    located: Callable[[Iterable[Problem]], list[str]]


def source_tag(site: Site | ValidExposures, exposed: ExposedPoint) -> str:
    """Return the configured tag from which an exposed point takes its values, as `device/tag`."""
    device, tag = exposed.device, exposed.declared.tag
    while device.startswith(INTERNAL_PREFIX) and not device.startswith(HELD_PREFIX):
        model = site.devices[device].tags[tag].model
        assert isinstance(model, CalculatedTag | ResettableCounterTag)
        device, _, tag = model.source.partition("/")
    return f"{device}/{tag}"


def source_of(site: Site, exposed: ExposedPoint) -> tuple[DeviceSpec, Tag]:
    """Return the device and the model of `source_tag`."""
    device, _, tag = source_tag(site, exposed).partition("/")
    return site.devices[device], site.devices[device].tags[tag].model


def _rows(site: Site, server: str, link: ServerLink) -> Iterator[Row]:
    consumers = link.consumers() if isinstance(link, EventServerLink) else ()
    notes: dict[int, dict[str, str]] = {}
    for event in server_events(site.exposed_on(server) if consumers else ()):
        notes.setdefault(id(event.exposed), {})[event.note] = event.point.name
    occurrences: Counter[tuple[str, str]] = Counter()
    status = status_points(site.exposed_on(server) if consumers else ())
    for rule, exposed in numbered_points(site, server):
        model, events = exposed.model, []
        if isinstance(link, EventServerLink):
            names = {"": f"{exposed.device}/{exposed.declared.tag}"} if model.has_events else {}
            for kind, name in (names | notes.get(id(exposed), {})).items():
                groups = [group for group in consumers if link.delivers_to(group, rule.model, model, kind)]
                key = rule.model.server, name
                events.append(EventSource(kind, name, occurrences[key], tuple(groups)))
                occurrences[key] += 1
        yield Row(
            source_tag(site, exposed),
            link.spans_of(rule.model, model),
            exposed.step,
            model.stride,
            exposed.declared.type,
            _form(exposed) if events else "",
            tuple(events),
            bool(events) and (exposed.declared.priority is Priority.ALARM or exposed.point.name in status),
        )


def _form(exposed: ExposedPoint) -> str:
    model = exposed.model
    wire = model.wire_form(exposed.declared.type)
    coding = "" if wire is None else f"{wire.kind.name} {wire.type.name} {wire.scale} {wire.full_scale}"
    return f"{exposed.traits.kind.name} {coding} {model.is_clearable} {model.expr}"
