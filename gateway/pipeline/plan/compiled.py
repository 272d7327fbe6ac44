"""A configuration with everything worked out that needs no I/O on a wire, and what of it changed."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, TypeVar

import msgspec

from gateway.config.load import ConfigErrors
from gateway.config.packages import PluginFault
from gateway.config.site import LinkSpec, Site
from gateway.config.sources import Sources
from gateway.config.whole_file import digest_of_file
from gateway.core.driver import CompiledLink, CompiledServer, LinkDriver
from gateway.core.errors import Problem
from gateway.core.point import Layout, TemplatePoints
from gateway.pipeline.bridges.route import BridgePlan
from gateway.pipeline.commands.dispatcher import check_commands
from gateway.pipeline.commands.judgement import Writable
from gateway.pipeline.commands.writables import Writables
from gateway.pipeline.flow.hub import Stream
from gateway.pipeline.flow.resettable_counters import TallyBlock
from gateway.pipeline.flow.uplink import CompiledUplink
from gateway.pipeline.flow.virtual_plan import VirtualPlan
from gateway.pipeline.plan.bridges import compile_bridges
from gateway.pipeline.plan.expressions import Expressions, compile_expressions
from gateway.pipeline.plan.history_rule import history_streams
from gateway.pipeline.plan.notes import note_layouts
from gateway.pipeline.plan.planners import PlanInput, Planners
from gateway.pipeline.plan.plugins import client_of, server_of
from gateway.pipeline.plan.presentation import as_now, is_same_to_driver
from gateway.pipeline.plan.rules import check_rules
from gateway.pipeline.plan.tallies import tally_blocks
from gateway.pipeline.plan.uplink_plugins import compile_uplink
from gateway.pipeline.plan.virtual import compile_virtual

if TYPE_CHECKING:  # a site without windows does not load them
    from gateway.pipeline.plan.windows import Grouped
    from gateway.pipeline.windows.plan import WindowPlan

Plan = TypeVar("Plan")

_log = logging.getLogger("gateway.config")


class Link(msgspec.Struct):
    """One wire as it runs."""

    spec: LinkSpec
    devices: tuple[object, ...]  # the specs it was made from, to see whether they changed
    parts: CompiledLink
    driver: LinkDriver

    @property
    def task(self) -> str:
        """The name of its task."""
        return f"link {self.spec.name}"


class Compiled(msgspec.Struct):
    """A configuration with everything that can be found wrong before anything is opened."""

    site: Site
    links: dict[str, CompiledLink]  # servers are apart
    servers: dict[str, CompiledServer]
    uplinks: dict[str, CompiledUplink]
    expressions: Expressions
    virtual: VirtualPlan
    bridges: BridgePlan
    sources: Sources
    files: tuple[str, ...]  # digests of the files that links, callers and services name
    shown: tuple[Layout, ...]  # `layouts` with the texts and attributes of today
    history: tuple[Stream, ...]  # what history records by itself
    writables: Mapping[str, Writable]
    notes: tuple[Layout, ...] = ()  # of servers, and of the events of features
    tallies: tuple[TallyBlock, ...] = ()
    windows: WindowPlan | None = None
    plans: Mapping[str, object] = {}  # by the name of the feature
    failures: tuple[Problem, ...] = ()  # of features that could not compile, and that `site` leaves out

    def plan(self, kind: type[Plan]) -> Plan | None:
        """Return a feature's plan by its type, or None if the site has none."""
        return next((plan for plan in self.plans.values() if isinstance(plan, kind)), None)

    @property
    def layouts(self) -> list[Layout]:
        """Of all links, and those of calculated tags: what has values."""
        return [
            *(layout for parts in self.links.values() for layout in parts.layouts),
            *self.virtual.layouts,
            *self._window_layouts,
            *(block.layout for block in self.tallies),
        ]

    @property
    def own_layouts(self) -> tuple[Layout, ...]:
        """Those that no driver has: for the next `compile_site`."""
        return (
            *self.virtual.layouts,
            *self._window_layouts,
            *(block.layout for block in self.tallies),
            *self.notes,
        )

    @property
    def _window_layouts(self) -> tuple[Layout, ...]:
        return () if self.windows is None else tuple([group.layout for group in self.windows.groups])

    @property
    def journaled(self) -> list[Layout]:
        """The same, and those of what servers note."""
        return [*self.layouts, *self.notes]


def compile_site(
    site: Site, *, known: Mapping[str, Link] | None = None, layouts_known: Iterable[Layout] = ()
) -> Compiled:
    """Plan every link; links that did not change keep their parts. Raises `ConfigErrors`.

    `layouts_known` are those that no driver has, to be kept where they stay the same.
    """
    problems: list[Problem] = []
    layouts_known = tuple(layouts_known)
    files = _digests(site)  # before they are read: what changes meanwhile is seen next time
    links: dict[str, CompiledLink] = {}
    for name, spec in site.links.items():
        if spec.is_server:
            continue
        before = (known or {}).get(name)
        if before is not None and before.spec == spec and _is_same(before.devices, fingerprint(site, name)):
            links[name] = before.parts
            continue
        try:
            parts = client_of(spec.driver)(spec, site.devices_of(name), site.scans)
        except PluginFault as error:  # without its layouts all that follows would be noise
            fault = Problem(
                (*spec.path, "driver"), f"driver '{spec.driver}': {error}", "one that can plan this link"
            )
            raise ConfigErrors(site.located([fault])) from error
        problems.extend(parts.problems)
        links[name] = parts
    layouts = [layout for parts in links.values() for layout in parts.layouts]
    expressions = compile_expressions(site, layouts)
    problems.extend(expressions.problems)
    grouped = _grouped_windows(site, layouts_known)
    # Those of templates are of tags over time, and many: the others need not be held against them.
    layouts_known = [one for one in layouts_known if not isinstance(one.points, TemplatePoints)]
    read = [*layouts, *(one.layout for one in grouped)]
    virtual, found_virtual = compile_virtual(site, read, known=layouts_known)
    problems.extend(found_virtual)
    layouts.extend(virtual.layouts)
    windows = None
    if grouped:
        from gateway.pipeline.plan.windows import compile_windows

        windows, found_windows = compile_windows(site, grouped, [*read, *virtual.layouts], virtual)
        problems.extend(found_windows)
        layouts.extend(group.layout for group in windows.groups)
    tallies = tuple(tally_blocks(site, layouts, layouts_known))
    layouts.extend(block.layout for block in tallies)
    bridges, found_bridges = compile_bridges(site, layouts, virtual)
    problems.extend(found_bridges)
    shown = [as_now(layout, site) for layout in layouts]
    problems.extend(check_rules(site, shown))
    problems.extend(check_commands(site, shown))
    notes = tuple(note_layouts(site, layouts_known))
    servers: dict[str, CompiledServer] = {}
    for name, spec in site.links.items():
        if spec.is_server:
            servers[name] = server_of(spec.driver)(site, spec, [*layouts, *notes])
            problems.extend(servers[name].problems)
    uplinks = {name: compile_uplink(site, spec) for name, spec in site.uplinks.items()}
    problems.extend(problem for one in uplinks.values() for problem in one.problems)
    planners = Planners(site)
    of_features = planners.errors()
    if problems or of_features:
        raise ConfigErrors([*site.located(problems), *of_features])
    parts_of_links = (*links.values(), *servers.values())
    plans = planners.plans(PlanInput(site=site, layouts=layouts, notes=notes, links=parts_of_links))
    if planners.failures:
        for line in site.located(planners.failures):
            _log.warning("a part of the configuration does not run", extra={"reason": line})
        site = planners.remaining_site()
        files = _digests(site)
    return Compiled(
        site=site,
        links=links,
        servers=servers,
        uplinks=uplinks,
        expressions=expressions,
        virtual=virtual,
        bridges=bridges,
        sources=site.sources,
        files=files,
        shown=tuple(shown),
        history=tuple(history_streams(site, layouts, notes, windows)),
        writables=Writables(site, layouts),
        notes=notes,
        tallies=tallies,
        windows=windows,
        plans=plans,
        failures=tuple(planners.failures),
    )


def _grouped_windows(site: Site, known: Iterable[Layout]) -> Sequence[Grouped]:
    """Nothing is loaded for sites without tags over time."""
    if not site.has_windows:
        return ()
    from gateway.pipeline.plan.windows import group_windows

    return group_windows(site, known)


def says_the_same(compiled: Compiled) -> bool:
    """Whether all files that a configuration was made from, and those it names, are as they were."""
    site = compiled.site
    if not compiled.sources.say_the_same() or _digests(site) != compiled.files:
        return False
    uplinks = {name: compile_uplink(site, spec) for name, spec in site.uplinks.items()}
    return have_same_uplinks(uplinks, compiled.uplinks)


def have_same_uplinks(one: Mapping[str, CompiledUplink], other: Mapping[str, CompiledUplink]) -> bool:
    """Whether two configurations, and the files that they name, say the same of all uplinks."""
    return {name: each.made_from for name, each in one.items()} == {
        name: each.made_from for name, each in other.items()
    }


def fingerprint(site: Site, link: str) -> tuple[object, ...]:
    """What a link is made from, besides its own section."""
    devices = site.devices_of(link)
    classes = {tag.model.scan for device in devices for tag in device.tags.values()}
    of_devices = {file for device in devices for file in device.model.files()}
    files = tuple(map(digest_of_file, [*site.links[link].model.files(), *sorted(of_devices)]))
    return (tuple(devices), tuple(site.scans[name] for name in sorted(classes)), files)


def _is_same(before: tuple[Any, ...], now: tuple[Any, ...]) -> bool:
    return before[1:] == now[1:] and is_same_to_driver(before[0], now[0])


def _digests(site: Site) -> tuple[str, ...]:
    links = [file for spec in site.links.values() for file in spec.model.files()]
    devices = sorted({file for spec in site.devices.values() for file in spec.model.files()})
    tokens = [caller.model.token_file for caller in site.callers.values()]
    services = [str(site.directory / file) for item in site.feature_sections.values() for file in item.files]
    return tuple(map(digest_of_file, [*links, *devices, *tokens, *services]))
