"""Load a configuration: every fault in one run, or a `Site`.

site = load(Path("configs/demo"), kinds)          # raises ConfigErrors with all of them
report = check(Path("configs/demo"), kinds)       # errors and warnings as lines for people
"""

from __future__ import annotations

import logging
from collections.abc import Iterable
from pathlib import Path
from typing import Final

import msgspec

from gateway.config.bridges import Bridges
from gateway.config.calculated import Calculated
from gateway.config.callers import callers
from gateway.config.credentials import FOLDER
from gateway.config.device_tags import tags_with
from gateway.config.device_texts import DeviceTexts
from gateway.config.devices import Devices
from gateway.config.exposures import Exposures
from gateway.config.faults import Collector
from gateway.config.files import MAIN_FILE, main_file, read_files
from gateway.config.found_tags import FoundTags
from gateway.config.journal import JournalSection
from gateway.config.kinds import Kinds
from gateway.config.known_devices import KnownDevices
from gateway.config.left_out import leave_out_calculated, leave_out_unfound
from gateway.config.links import Links, uplinks
from gateway.config.maps import Maps
from gateway.config.models import GatewaySection, HttpSection
from gateway.config.read_features import commands_with_leader, leave_out_tag_keys, read_sections
from gateway.config.reading import HostSections
from gateway.config.rules import Rules
from gateway.config.scalars import shown
from gateway.config.sections import read_console, read_scans, read_section
from gateway.config.site import Site
from gateway.config.sources import Sources
from gateway.config.tree import Mapping, place_of, plain, without
from gateway.config.version import version_of
from gateway.config.virtual import is_over_time
from gateway.core.errors import ConfigError, Problem

FORMAT_VERSION: Final = 1

_log = logging.getLogger("gateway.config")


class ConfigErrors(ConfigError):
    """Everything that is wrong with a configuration, a line each, in the order of files and lines."""

    def __init__(self, errors: Iterable[str], warnings: Iterable[str] = ()) -> None:
        self.errors = tuple(errors)
        self.warnings = tuple(warnings)
        super().__init__("\n".join(self.errors))


class Report(msgspec.Struct, frozen=True):
    """What `check` found, a line each: `file:line:column: found …, expected …`."""

    errors: tuple[str, ...]
    warnings: tuple[str, ...]
    site: Site | None = None
    left_out: tuple[str, ...] = ()  # of the warnings those about parts that do not run


def load(path: Path, kinds: Kinds, *, before: Site | None = None) -> Site:
    """The configuration in a file or in DIR/gateway.yaml. Raises `ConfigErrors` with every fault.

    `before`: what of it says the same is neither read nor checked again.
    """
    report = check(path, kinds, before=before)
    if report.site is None:
        raise ConfigErrors(report.errors, report.warnings)
    for line in () if kinds.tried or kinds.instead else report.left_out:
        _log.warning("a part of the configuration does not run", extra={"reason": line})
    return report.site


def check(path: Path, kinds: Kinds, *, before: Site | None = None) -> Report:
    """Every fault and every warning; never raises for what is wrong in a file. `before`: as for `load`."""
    faults = Collector()
    file = main_file(path)
    sources = Sources(None if before is None else before.sources, kinds.instead)
    try:
        root = read_files(file, faults, sources=sources)
    except ConfigError as error:
        return Report((f"{error} (a file, or a directory with {MAIN_FILE})",), ())
    faults.root = root
    faults.own_secrets = None if kinds.state is None else kinds.state(file.parent) / FOLDER
    maps = Maps.of_site(file, kinds.maps, sources)
    if faults.is_readable:
        maps.use(root, faults)
    if not faults.is_readable:
        return Report(_errors(faults, sources, kinds), tuple(faults.warnings()))
    found = FoundTags(None if kinds.state is None else kinds.state(file.parent), kinds.tried, sources)
    found.add_to(root, faults)
    site = _assemble(file, root, kinds, maps, found, faults, sources, before)
    errors = _errors(faults, sources, kinds)
    return Report(errors, tuple(faults.warnings()), None if errors else site, tuple(faults.left_out))


def _errors(faults: Collector, sources: Sources, kinds: Kinds) -> tuple[str, ...]:
    if not faults:
        return ()
    from gateway.config.secrets_in_errors import hide_in_errors  # it imports every section's model

    return hide_in_errors(faults.errors(), sources.read, kinds)


def _assemble(
    file: Path,
    root: Mapping,
    kinds: Kinds,
    maps: Maps,
    found: FoundTags,
    faults: Collector,
    sources: Sources,
    before: Site | None,
) -> Site | None:
    _version(root, faults)
    gateway = read_section(GatewaySection, "gateway", root, faults)
    http = read_section(HttpSection, "http", root, faults)
    journal = read_section(JournalSection, "journal", root, faults)
    console = read_console(root, faults)
    scans = read_scans(root, faults)
    links = Links(section=root.items.get("links"), kinds=kinds, faults=faults)
    known = KnownDevices(
        DeviceTexts() if before is None else before.texts, {} if before is None else before.devices, scans
    )
    devices = Devices(
        root=root,
        kinds=kinds,
        links=links,
        scans=scans,
        maps=maps,
        attributes={} if gateway is None else gateway.attributes,
        faults=faults,
        known=known,
        found=found,
    )
    specs = devices.build()
    leave_out_calculated(specs, devices.tags_written(links.left_out), faults)
    leave_out_unfound(specs, faults)
    uplink_specs, uplink_names = uplinks(root.items.get("uplinks"), kinds, faults)
    names = {"gateway": gateway.name} if gateway is not None else {"gateway": "gateway", "site": "site"}
    if gateway is not None and gateway.site is not None:
        names["site"] = gateway.site
    rules = Rules(
        names=names,
        devices=specs,
        uplinks=uplink_specs,
        uplink_names=uplink_names,
        is_whole=devices.is_whole,
        attributes=devices.attribute_names(),
        faults=faults,
    )
    publish = rules.publish(root.items.get("publish"))
    http_callers = (
        {} if http is None else callers(http.commands, root.items.get("http"), rules.selection, faults)
    )
    commands = rules.commands(root.items.get("commands"))
    calculated = Calculated(specs)
    has_windows = any(tags_with(one.tags, is_over_time) for one in specs.values())
    if has_windows:
        from gateway.config.windows import add_moments  # for sites that have them

        add_moments(specs, calculated)
    exposures = Exposures(
        devices=specs,
        links=links,
        kinds=kinds,
        calculated=calculated,
        is_written=devices.is_written,
        faults=faults,
    )
    expose = exposures.build(root.items.get("expose"))
    bridges = Bridges(
        devices=specs,
        links=links,
        exposures=exposures,
        calculated=calculated,
        is_written=devices.is_written,
        faults=faults,
    )
    bridge, shown_there = bridges.build(root.items.get("bridge"))
    rules.history(None if journal is None else journal.history, root.items.get("journal"))
    host = HostSections(
        root=root,
        directory=file.parent,
        kinds=kinds,
        sources=sources,
        faults=faults,
        gateway=gateway,
        selection=rules.selection,
        topics=rules.topics,
        publish=publish,
        commands=commands,
        expose=expose,
    )
    locator = _Locator(root, devices.effective, faults.templates)
    already_left_out = len(faults.left_out)
    sections, unusable = read_sections(host)
    commands = commands_with_leader(host, sections, unusable)
    leave_out_tag_keys(specs, locator.root, faults)
    if gateway is None or http is None or journal is None or console is None or faults:
        return None
    return Site(
        version=version_of(root, known.entry),
        name=gateway.name,
        site=gateway.site or "",
        time_zone=gateway.time_zone,
        directory=file.parent,
        http=http.listen,
        callers=http_callers,
        journal=journal,
        links=links.specs,
        scans=scans,
        devices={**specs, **calculated.devices},
        has_windows=has_windows,
        uplinks=uplink_specs,
        publish=publish,
        commands=commands,
        expose=(*expose, *shown_there),
        bridge=bridge,
        console=console,
        feature_sections=sections,
        sections=frozenset(map(str, root.items)).difference(unusable),
        left_out_sections=frozenset(unusable),
        left_out=tuple(faults.left_out[already_left_out:]),
        sources=sources,
        texts=DeviceTexts() if links.left_out else known.texts(),
        locate=locator,
    )


class _Locator:
    """Turns problems of other rooms into lines; holds the tree, so drop the site once all is compiled."""

    def __init__(self, root: Mapping, devices: Mapping, templates: dict[str, Mapping]) -> None:
        self.root = without(root)
        self.root.put("devices", root.places.get("devices", root.place), devices)
        self._templates = templates

    def __call__(self, problems: Iterable[Problem]) -> list[str]:
        faults = Collector()
        faults.templates = self._templates
        for problem in problems:
            is_device = problem.path[:1] == ("devices",) and len(problem.path) > 1
            device = str(problem.path[1]) if is_device else None
            faults.add((place_of(self.root, problem.path), problem.found, problem.expected), device=device)
        return faults.errors()


def _version(root: Mapping, faults: Collector) -> None:
    node = root.items.get("version")
    if node is None:
        faults.add((root.place, "no 'version'", f"version: {FORMAT_VERSION}"))
    elif plain(node) is True or plain(node) != FORMAT_VERSION:
        faults.add(
            (
                node.place,
                f"version {shown(plain(node)).removeprefix('the number ')}",
                f"version: {FORMAT_VERSION}",
            )
        )
