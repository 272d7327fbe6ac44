"""Loads a configuration and returns a `Site`, or reports all errors in one run.

`load(path, kinds)` raises `ConfigErrors` with all errors. `check(path, kinds)` returns errors and warnings as
human-readable lines.
"""

from __future__ import annotations

import logging
from collections import abc
from collections.abc import Iterable
from functools import partial
from pathlib import Path
from typing import Final

import msgspec

from gateway.config.credentials import FOLDER
from gateway.config.faults import Collector, UnreadableFile
from gateway.config.files import MAIN_FILE, main_file, read_files
from gateway.config.keys.journal import JournalSection
from gateway.config.kinds import Kinds
from gateway.config.mapfiles.maps import Maps
from gateway.config.models import GatewaySection, HttpSection
from gateway.config.parsing.device_texts import DeviceTexts
from gateway.config.parsing.scalars import format_value
from gateway.config.parsing.sources import Sources
from gateway.config.parsing.tree import Mapping, position_of, to_python, without
from gateway.config.permissions import describe_denial
from gateway.config.referenced_files import MayStop, no_connection
from gateway.config.resolve.calculated import Calculated
from gateway.config.resolve.callers import callers
from gateway.config.resolve.ct_ratio import controlling_respelled
from gateway.config.resolve.device_cache import DeviceCache
from gateway.config.resolve.device_patterns import DevicePatterns
from gateway.config.resolve.devices import Devices
from gateway.config.resolve.discovered_tags import DiscoveredTags
from gateway.config.resolve.exposures import Exposures
from gateway.config.resolve.identities import check_devices, check_receivers, check_rules
from gateway.config.resolve.left_out import leave_out_calculated, leave_out_undiscovered
from gateway.config.resolve.links import Links, uplinks
from gateway.config.resolve.plugin_functions import check_functions, uses_of
from gateway.config.resolve.read_features import leave_out_tag_keys, read_sections, runnable_command_rules
from gateway.config.resolve.reading import HostSections
from gateway.config.resolve.result_types import settle_result_types
from gateway.config.resolve.rules import Rules
from gateway.config.resolve.sections import read_console, read_scans, read_section
from gateway.config.resolve.served_tables import ValidExposures
from gateway.config.resolve.supplied import read_supplies
from gateway.config.resolve.templates import merge_maps
from gateway.config.site import BridgeRule, ExposeRule, Habits, Site
from gateway.config.tags.device_tags import filter_tags
from gateway.config.tags.version import version_of
from gateway.config.tags.virtual import is_over_time
from gateway.core.errors import ConfigError, Problem
from gateway.shipped_features import PAIR_SECTION

FORMAT_VERSION: Final = 1

_log = logging.getLogger("gateway.config")


class ConfigErrors(ConfigError):
    """All errors of a configuration, one per line, sorted by file and line."""

    def __init__(self, errors: Iterable[str], warnings: Iterable[str] = ()) -> None:
        self.errors = tuple(errors)
        self.warnings = tuple(warnings)
        super().__init__("\n".join(self.errors))


class Report(msgspec.Struct, frozen=True):
    """The result of `check`. Each error or warning is one line: `file:line:column: found …, expected …`."""

    errors: tuple[str, ...]
    warnings: tuple[str, ...]
    site: Site | None = None
    left_out: tuple[str, ...] = ()  # the warnings about parts that do not run
    missing: tuple[str, ...] = ()  # see `Collector.missing`
    unreadable_files: dict[str, UnreadableFile] = {}  # by error
    exposures: ValidExposures | None = None  # instead of `site`, if the files could be read


def load(
    path: Path,
    kinds: Kinds,
    *,
    before: Site | None = None,
    awaits_devices: bool = False,
    may_stop: MayStop = no_connection,
    ratios: abc.Mapping[str, bool] | None = None,
) -> Site:
    """Load the configuration from a file or from DIR/gateway.yaml. Raise `ConfigErrors` listing all errors.

    Parts that are unchanged since the previous configuration `before` are not parsed or validated again.
    With `awaits_devices`, references may match no tag, as for devices that are still to be discovered.
    `may_stop` selects the links and uplinks that an unusable file stops, instead of being an error.
    `ratios` is as `Holds.ratios`.
    """
    report = check(
        path, kinds, before=before, awaits_devices=awaits_devices, may_stop=may_stop, ratios=ratios
    )
    if report.site is None:
        raise ConfigErrors(report.errors, report.warnings)
    for line in () if kinds.tried or kinds.instead or awaits_devices else report.left_out:
        _log.warning("part of the configuration is skipped", extra={"reason": line})
    return report.site


def check(
    path: Path,
    kinds: Kinds,
    *,
    before: Site | None = None,
    awaits_devices: bool = False,
    may_stop: MayStop = no_connection,
    ratios: abc.Mapping[str, bool] | None = None,
) -> Report:
    """Validate a configuration and report all errors and warnings. Never raises for invalid content.

    The options are as for `load`.
    """
    attempt = partial(_check, path, kinds, before, awaits_devices=awaits_devices, may_stop=may_stop)
    report = attempt(held := dict(ratios or {}))
    controlling = () if report.site is None else controlling_respelled(report.site)
    return attempt(dict.fromkeys(controlling, False) | held) if controlling else report


def _check(
    path: Path,
    kinds: Kinds,
    before: Site | None,
    ratios: abc.Mapping[str, bool],
    *,
    awaits_devices: bool,
    may_stop: MayStop,
) -> Report:
    collector = Collector()
    if awaits_devices:
        collector.device_prefixes.add("")
    file = main_file(path)
    sources = Sources(None if before is None else before.sources, kinds.instead)
    try:
        root = read_files(file, collector, sources=sources)
    except ConfigError as error:
        return Report((f"{error} (a file, or a directory with {MAIN_FILE})",), ())
    collector.root, collector.may_stop = root, may_stop
    collector.console_secrets_dir = None if kinds.state is None else kinds.state(file.parent) / FOLDER
    collector.staged_secrets.update(kinds.staged_secrets)
    maps = Maps.of_site(file, kinds.maps, sources)
    if collector.is_readable:
        maps.use(root, collector)
    if not collector.is_readable:
        _report_denials(root, sources, collector)
        errors = _errors(collector, sources, kinds)
        return Report(errors, tuple(collector.warnings()), unreadable_files=collector.unreadable_files)
    merge_maps(root, maps, kinds)
    state = None if kinds.state is None else kinds.state(file.parent)
    patterns = DevicePatterns(state, kinds, sources, collector)
    patterns.add_to(root)
    discovered = DiscoveredTags(state, kinds, sources)
    discovered.add_to(root, collector)
    site = _assemble(file, root, kinds, maps, discovered, patterns, collector, sources, before, ratios)
    errors = _errors(collector, sources, kinds)
    return Report(
        errors,
        tuple(collector.warnings()),
        None if errors or isinstance(site, ValidExposures) else site,
        tuple(collector.left_out),
        tuple(dict.fromkeys(collector.missing)),
        collector.unreadable_files,
        site if isinstance(site, ValidExposures) else None,
    )


def _report_denials(root: Mapping, sources: Sources, collector: Collector) -> None:
    """Warn about each directory whose included files, maps or discovered tags could not be listed."""
    for directory in sorted(sources.denied):
        if directory.name not in {FOLDER, "lost+found"}:  # these belong to root, and hold no configuration
            problem = f"{directory}, which cannot be read ({describe_denial(directory, 'read')})"
            collector.leave_out((root.place, problem, "a readable directory: its files are skipped"))


def _errors(collector: Collector, sources: Sources, kinds: Kinds) -> tuple[str, ...]:
    if not collector:
        return ()
    # imported lazily, as it imports every section's model
    from gateway.config.secrets.secrets_in_errors import hide_in_errors

    return hide_in_errors(collector.errors(), sources.read, kinds)


def _assemble(
    file: Path,
    root: Mapping,
    kinds: Kinds,
    maps: Maps,
    discovered: DiscoveredTags,
    patterns: DevicePatterns,
    collector: Collector,
    sources: Sources,
    before: Site | None,
    ratios: abc.Mapping[str, bool],
) -> Site | ValidExposures:
    _version(root, collector)
    gateway = read_section(GatewaySection, "gateway", root, collector)
    http = read_section(HttpSection, "http", root, collector)
    journal = read_section(JournalSection, "journal", root, collector)
    console = read_console(root, collector)
    scans = read_scans(root, collector)
    links = Links(
        section=root.items.get("links"),
        kinds=kinds,
        errors=collector,
        gateway="" if gateway is None else gateway.name,
        pair=_pair_name(root),
    )
    known_devices = DeviceCache(
        DeviceTexts() if before is None else before.texts,
        {} if before is None else before.written_devices or before.devices,
        scans,
    )
    devices = Devices(
        root=root,
        kinds=kinds,
        links=links,
        scans=scans,
        maps=maps,
        attributes={} if gateway is None else gateway.attributes,
        time_zone=None if gateway is None else gateway.time_zone,
        errors=collector,
        known=known_devices,
        discovered=discovered,
        patterns=patterns,
        ratios=ratios,
    )
    specs = devices.build()
    leave_out_calculated(specs, devices.declared_tags(links.left_out), collector)
    leave_out_undiscovered(specs, collector)
    settle_result_types([specs, devices.pattern_specs], devices.effective, collector)
    is_complete = devices.is_complete
    supplies = read_supplies(root, specs, is_complete=is_complete, errors=collector)
    supplied = {device.name: device for supply in supplies.values() for device in supply.devices}
    specs = {**specs, **supplied}
    uplink_specs, uplink_names = uplinks(root.items.get("uplinks"), kinds, collector)
    names = {"gateway": gateway.name} if gateway is not None else {"gateway": "gateway", "site": "site"}
    if gateway is not None and gateway.site is not None:
        names["site"] = gateway.site
    names["gateway"] = _pair_name(root) or names["gateway"]
    rules = Rules(
        names=names,
        devices=specs,
        uplinks=uplink_specs,
        uplink_names=uplink_names,
        is_whole=is_complete and all(supply.is_complete for supply in supplies.values()),
        attributes=devices.attribute_names(),
        errors=collector,
    )
    publish = rules.publish(root.items.get("publish"))
    check_devices({**specs, **devices.pattern_specs}, root, devices.effective, collector)
    check_receivers(uplink_specs.values(), links.specs.values(), collector)
    check_rules(publish, collector)
    http_callers = (
        {} if http is None else callers(http.commands, root.items.get("http"), rules.selection, collector)
    )
    commands = rules.commands(root.items.get("commands"))
    calculated = Calculated()
    has_windows = any(filter_tags(spec.tags, is_over_time) for spec in specs.values())
    if has_windows:
        from gateway.config.resolve.windows import (
            add_instantaneous_tags,  # imported only for sites with time windows
        )

        add_instantaneous_tags(specs, calculated)
    exposures = Exposures(
        selection=rules.selection,
        links=links,
        kinds=kinds,
        calculated=calculated,
        is_declared=devices.is_declared,
        errors=collector,
    )
    expose = exposures.build(root.items.get("expose"))
    bridge: tuple[BridgeRule, ...] = ()
    server_bridges: tuple[ExposeRule, ...] = ()
    if "bridge" in root.items:
        from gateway.config.resolve.bridges import Bridges

        bridges = Bridges(
            devices=specs,
            selection=rules.selection,
            links=links,
            exposures=exposures,
            calculated=calculated,
            is_declared=devices.is_declared,
            errors=collector,
        )
        bridge, server_bridges = bridges.build(root.items["bridge"])
    rules.history(None if journal is None else journal.history, root.items.get("journal"))
    host = HostSections(
        root=root,
        directory=file.parent,
        kinds=kinds,
        sources=sources,
        faults=collector,
        gateway=gateway,
        selection=rules.selection,
        topics=rules.topics,
        publish=publish,
        commands=commands,
        expose=expose,
        supplies=supplies,
    )
    locator = _Locator(root, devices.effective, collector.templates)
    already_left_out = len(collector.left_out)
    sections, unusable = read_sections(host)
    commands = runnable_command_rules(host, sections, unusable)
    leave_out_tag_keys(specs, locator.root, collector)
    _report_denials(root, sources, collector)
    collector.plugin_functions += uses_of(
        locator.root, links.specs, (*specs.values(), *devices.pattern_specs.values())
    )
    state = () if kinds.state is None else (kinds.state(file.parent),)
    plugin_files = check_functions(collector, (file.parent, *state))
    if gateway is None or http is None or journal is None or console is None or collector:
        return ValidExposures(
            expose=(*expose, *server_bridges), devices={**specs, **calculated.devices}, located=locator
        )
    return Site(
        version=version_of(root, known_devices.entry),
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
        device_patterns=devices.pattern_specs,
        habits={
            name: Habits(file.name, file.about.settings, file.about.link_settings, file.about.replaced_by)
            for name, file in (maps.extended_maps | maps.loaded_maps).items()
        },
        supplied_devices=tuple(supplied),
        has_windows=has_windows,
        uplinks=uplink_specs,
        publish=publish,
        commands=commands,
        expose=(*expose, *server_bridges),
        bridge=bridge,
        console=console,
        feature_sections=sections,
        sections=frozenset(map(str, root.items)).difference(unusable),
        left_out_sections=frozenset(unusable),
        left_out=tuple(collector.left_out[already_left_out:]),
        skipped=collector.skipped,
        files=tuple(collector.referenced_files),
        plugin_files=plugin_files,
        may_stop=collector.may_stop,
        console_secrets_dir=collector.console_secrets_dir,
        sources=sources,
        texts=DeviceTexts() if links.left_out else known_devices.texts(),
        locate=locator,
    )


class _Locator:
    """Formats problems from other packages as messages with file positions.

    It holds the YAML tree, so release the site once everything is compiled.
    """

    def __init__(self, root: Mapping, devices: Mapping, templates: dict[str, Mapping]) -> None:
        self.root = without(root)
        self.root.put("devices", root.places.get("devices", root.place), devices)
        self._templates = templates

    def __call__(self, problems: Iterable[Problem]) -> list[str]:
        collector = Collector()
        collector.templates = self._templates
        for problem in problems:
            is_device = problem.path[:1] == ("devices",) and len(problem.path) > 1
            device = str(problem.path[1]) if is_device else None
            collector.add(
                (position_of(self.root, problem.path), problem.found, problem.expected), device=device
            )
        return collector.errors()


def _version(root: Mapping, collector: Collector) -> None:
    node = root.items.get("version")
    if node is None:
        collector.add((root.place, "no 'version'", f"version: {FORMAT_VERSION}"))
    elif to_python(node) is True or to_python(node) != FORMAT_VERSION:
        collector.add(
            (
                node.place,
                f"version {format_value(to_python(node)).removeprefix('the number ')}",
                f"version: {FORMAT_VERSION}",
            )
        )


def _pair_name(root: Mapping) -> str:
    """Return the name of the redundant pair, or an empty string. Its section is validated later."""
    pair = root.items.get(PAIR_SECTION)
    return str(to_python(pair.items["name"])) if isinstance(pair, Mapping) and "name" in pair.items else ""
