"""Compiles a configuration without network or device I/O, and detects what has changed."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, TypeVar

import msgspec

from gateway.config.load import ConfigErrors
from gateway.config.model import uid_of
from gateway.config.models import ServerLink
from gateway.config.parsing.bounded_read import digest_of_file
from gateway.config.parsing.sources import Sources
from gateway.config.plugins.packages import PluginError
from gateway.config.referenced_files import Connection, MayStop, read_failures
from gateway.config.resolve.devices import scan_names
from gateway.config.resolve.loops import TopicLink
from gateway.config.server_events import event_point, server_events
from gateway.config.site import DeviceSpec, LinkSpec, Site
from gateway.config.tags.device_tags import filter_tags, summary_of
from gateway.config.tags.virtual import is_instantaneous
from gateway.core.driver import (
    AdaptingLink,
    CompiledLink,
    CompiledServer,
    IgnoringLink,
    KeepingLink,
    LinkDriver,
    ScheduledLink,
    SourceFilteringLink,
)
from gateway.core.errors import Problem
from gateway.core.identity import Uids
from gateway.core.point import Layout, Point, TemplatePoints
from gateway.pipeline.bridges.route import BridgePlan
from gateway.pipeline.commands.checks import Writable
from gateway.pipeline.commands.heartbeats import check_heartbeats
from gateway.pipeline.commands.rules import check_commands
from gateway.pipeline.commands.writables import Writables
from gateway.pipeline.flow.calculated.resettable_counters import CounterBlock
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan
from gateway.pipeline.flow.streams.stream import Stream
from gateway.pipeline.flow.uplink import ChecksLayouts, CompiledUplink
from gateway.pipeline.journal.copies import Copies
from gateway.pipeline.plan.bridges import compile_bridges
from gateway.pipeline.plan.calculated.expressions import Expressions, compile_expressions
from gateway.pipeline.plan.calculated.resettable_counters import resettable_counter_blocks
from gateway.pipeline.plan.disabled import DisabledLink, disabled_layouts
from gateway.pipeline.plan.history_rule import history_copies, history_streams
from gateway.pipeline.plan.partial_layouts import partial_layouts
from gateway.pipeline.plan.planners import PlanInput, Planners
from gateway.pipeline.plan.plugins import load_link_compiler, load_server_compiler
from gateway.pipeline.plan.presentation import (
    is_same_to_driver,
    keeps_identities,
    unchanged_devices,
    unchanged_tags,
    with_current_labels,
    with_current_uids,
)
from gateway.pipeline.plan.rules import check_rules
from gateway.pipeline.plan.stopped_connections import StoppedConnection, StoppedConnections
from gateway.pipeline.plan.uplink_plugins import compile_uplink

if TYPE_CHECKING:
    from gateway.pipeline.plan.calculated.window_groups import GroupedWindowTags
    from gateway.pipeline.windows.plan import WindowPlan
else:  # `help()` evaluates the annotations of structs
    WindowPlan = object

Plan = TypeVar("Plan")

CONFIGURATION_CHANGED: Final = "the configuration on disk has changed: reload the gateway"

_log = logging.getLogger("gateway.config")


def limit_source_filters(
    site: Site, links: Mapping[str, CompiledLink], virtual: VirtualPlan, windows: WindowPlan | None
) -> dict[str, CompiledLink]:
    """Return replacements for the links whose peers apply deadbands.

    Peers must not filter the tags that alarms, calculated tags and windows evaluate.
    """
    filtering = {
        name: link
        for name, link in links.items()
        if isinstance(link, SourceFilteringLink) and link.deadband_tags
    }
    inputs = set(_inputs(virtual, windows)) if filtering else set()

    def is_evaluated(name: str) -> bool:
        device, _, tag = name.partition("/")
        return name in inputs or site.devices[device].tags[tag].model.alarm is not None

    return {
        name: link.with_unfiltered(frozenset(filter(is_evaluated, link.deadband_tags)))
        for name, link in filtering.items()
    }


def _inputs(virtual: VirtualPlan, windows: WindowPlan | None) -> Iterator[str]:
    for point in virtual.points:
        yield from (source.tag for source in point.inputs)
    for group in () if windows is None else windows.groups:
        yield from (group.input_of(column).name for column in range(len(group.tags)))


class Link(msgspec.Struct):
    """A running link with its specification and driver."""

    spec: LinkSpec
    devices: tuple[object, ...]  # the specs it was built from, for change detection
    parts: CompiledLink
    driver: LinkDriver
    is_stopped: bool = False  # `parts` were compiled with an unusable file, and are never reused

    @property
    def task(self) -> str:
        """The name of the link's task."""
        return f"link {self.spec.name}"


class CompiledSite(msgspec.Struct):
    """A compiled configuration, validated as far as possible without opening any connection."""

    site: Site
    links: dict[str, CompiledLink]  # client links only, with their enabled devices
    servers: dict[str, CompiledServer]
    uplinks: dict[str, CompiledUplink]
    expressions: Expressions
    virtual: VirtualPlan
    bridges: BridgePlan
    sources: Sources
    files: tuple[str, ...]  # digests of the files that links, callers and services name
    shown: tuple[Layout, ...]  # `layouts` with the current labels and attributes
    history: tuple[Stream, ...]  # streams recorded only for history
    history_copies: Copies
    writables: Mapping[str, Writable]
    notes: tuple[Layout, ...] = ()  # layouts for server notes and feature events
    tallies: tuple[CounterBlock, ...] = ()
    supplied: tuple[Layout, ...] = ()  # layouts of the devices whose values a feature supplies
    windows: WindowPlan | None = None
    plans: Mapping[str, object] = {}  # by feature name
    failures: tuple[Problem, ...] = ()  # features that failed to compile and are omitted from `site`
    adapted: frozenset[str] = frozenset()  # running links whose devices change without a restart
    disabled_links: Mapping[str, CompiledLink] = {}  # with only their disabled devices; they never run
    disabled: tuple[Layout, ...] = ()  # the layouts of the disabled devices
    stopped: Mapping[Connection, StoppedConnection] = {}  # compiled with unusable files, so they must not run
    credentials: Mapping[Path, str] = {}  # digests of keys, certificates and passwords, before their use

    def keeping_stopped(self) -> MayStop:
        """Return the `MayStop` of a reload that nobody has requested: only stopped connections stay so."""
        return frozenset(self.stopped).__contains__

    def is_edited(self) -> bool:
        """Return whether the configuration on disk differs, apart from repairs of stopped parts. Blocks."""
        repairable = {path for stopped in self.stopped.values() for path in stopped.files}
        return not self.sources.is_unchanged(repairable)

    def credentials_in_use(self) -> dict[Path, str]:
        """Return the `credentials` of the connections that are not stopped."""
        return {
            file.path: self.credentials[file.path]
            for file in self.site.files
            if file.connection is not None and file.connection not in self.stopped
        }

    def link_of(self, device: str) -> CompiledLink:
        """Return the compiled link that has a device, even if the device is disabled."""
        spec = self.site.devices[device]
        return (self.links if spec.is_enabled else self.disabled_links)[spec.link]

    def plan(self, kind: type[Plan]) -> Plan | None:
        """Return a feature's plan by its type, or None if the site has none."""
        return next((plan for plan in self.plans.values() if isinstance(plan, kind)), None)

    @property
    def layouts(self) -> list[Layout]:
        """The layouts of all tags: polled, supplied, calculated, windows and resettable counters."""
        return [
            *(layout for parts in self.links.values() for layout in parts.layouts),
            *self.disabled,
            *self.supplied,
            *self.virtual.layouts,
            *self._window_layouts,
            *(block.layout for block in self.tallies),
        ]

    @property
    def internal_layouts(self) -> tuple[Layout, ...]:
        """The layouts that belong to no driver, for reuse by the next `compile_site`."""
        return (
            *self.disabled,
            *self.supplied,
            *self.virtual.layouts,
            *self._window_layouts,
            *(block.layout for block in self.tallies),
            *self.notes,
        )

    @property
    def _window_layouts(self) -> tuple[Layout, ...]:
        return () if self.windows is None else tuple([group.layout for group in self.windows.groups])

    @property
    def journal_layouts(self) -> list[Layout]:
        """All layouts that can be journaled: `layouts` plus `notes`."""
        return [*self.layouts, *self.notes]


def compile_site(
    site: Site,
    *,
    known: Mapping[str, Link] | None = None,
    layouts_known: Iterable[Layout] = (),
    kept: CompiledSite | None = None,
) -> CompiledSite:
    """Compile a site, reusing the compiled parts of unchanged links. Raises `ConfigErrors`.

    `layouts_known` are the previous non-driver layouts, which are reused if unchanged. `kept` is the running
    site, with the same configuration: its running connections keep the files that they have loaded.
    """
    problems: list[Problem] = []
    layouts_known = tuple(layouts_known)
    in_use = {} if kept is None else kept.credentials_in_use()
    files = _digests(site, in_use)  # hash before reading, so that a concurrent change is detected next time
    credentials = {file.path: digest_of_file(str(file.path)) for file in site.files if file.is_for_login}
    credentials |= in_use
    stopped = StoppedConnections(site)
    links: dict[str, CompiledLink] = {}
    adapted: set[str] = set()
    disabled = {
        name: _compile_link(site, spec, devices)
        for name, spec in site.links.items()
        if (devices := site.disabled_devices_of(name))
    }
    for name, spec in site.links.items():
        if spec.is_server:
            continue
        before = (known or {}).get(name)
        if (
            before is not None
            and not before.is_stopped
            and (reused := _reuse(before, site, spec) if kept is None else before.parts) is not None
        ):
            links[name] = reused
            problems.extend(reused.problems)
            adapted.update(() if reused is before.parts else (name,))
            continue
        devices = site.enabled_devices_of(name)
        if name in disabled and not devices:
            links[name] = DisabledLink(spec)
            continue
        parts = _ignoring_disabled(_compile_link(site, spec, devices), site)
        problems.extend(parts.problems)
        links[name] = parts
    problems += [item for parts in disabled.values() for item in parts.problems if item not in problems]
    unread = tuple(disabled_layouts(disabled.values(), layouts_known))
    layouts = [*(layout for parts in links.values() for layout in parts.layouts), *unread]
    expressions = compile_expressions(site, layouts)
    problems.extend(expressions.problems)
    supplied = tuple(supplied_layouts(site, layouts_known))
    layouts.extend(supplied)
    # A reused layout keeps its values, but a calculated result belongs to its identity.
    outdated = {layout for layout in layouts_known if not keeps_identities(layout, site)}
    grouped = _grouped_windows(site, [layout for layout in layouts_known if layout not in outdated])
    # Template layouts belong to window tags and are numerous, so skip them in the comparisons below.
    layouts_known = [layout for layout in layouts_known if not isinstance(layout.points, TemplatePoints)]
    read = [*layouts, *(group.layout for group in grouped)]
    reusable = [layout for layout in layouts_known if layout not in outdated]
    virtual, virtual_problems = _compile_calculated(site, read, reusable, grouped)
    problems.extend(virtual_problems)
    layouts.extend(virtual.layouts)
    windows = None
    if grouped:
        from gateway.pipeline.plan.calculated.windows import compile_windows
        from gateway.pipeline.plan.gap_effects import with_lowered_inputs

        windows, window_problems = compile_windows(site, grouped, [*read, *virtual.layouts], virtual)
        problems.extend(window_problems)
        layouts.extend(group.layout for group in windows.groups)
        virtual = virtual if problems else with_lowered_inputs(virtual, windows)
    counter_blocks = tuple(resettable_counter_blocks(site, layouts, layouts_known))
    layouts.extend(block.layout for block in counter_blocks)
    bridges, bridge_problems = compile_bridges(site, layouts, virtual, links | disabled)
    problems.extend(bridge_problems)
    current_layouts = [with_current_uids(with_current_labels(layout, site), site) for layout in layouts]
    problems.extend(check_rules(site, current_layouts))
    problems.extend(check_commands(site, current_layouts))
    problems.extend(check_heartbeats(site))
    if topic_links := [link for link in links.values() if isinstance(link, TopicLink)]:
        from gateway.pipeline.plan.loops import check_loops

        problems.extend(check_loops(site, topic_links, current_layouts, virtual, windows))
    notes = tuple(note_layouts(site, layouts_known))
    servers: dict[str, CompiledServer] = {}
    for name, spec in site.links.items():
        if spec.is_server:
            servers[name] = load_server_compiler(spec.driver)(site, spec, [*layouts, *notes])
            problems.extend(servers[name].problems)
    uplinks = {
        name: compile_uplink(site, spec)
        if kept is None or Connection("uplink", name) in kept.stopped
        else kept.uplinks[name]
        for name, spec in site.uplinks.items()
    }
    problems.extend(problem for uplink in uplinks.values() for problem in uplink.problems)
    for uplink in uplinks.values():
        if isinstance(uplink, ChecksLayouts):
            partial = partial_layouts(links.values(), virtual, counter_blocks)
            shown = [now for layout, now in zip(layouts, current_layouts, strict=True) if layout in partial]
            problems.extend(uplink.layout_problems(site, current_layouts, set(shown)))
    problems = stopped.without_stopping(problems)
    planners = Planners(site)
    feature_errors = planners.errors()
    if problems or feature_errors:
        raise ConfigErrors([*site.located(problems), *feature_errors])
    links |= limit_source_filters(site, links, virtual, windows)
    parts_of_links = (*links.values(), *disabled.values(), *servers.values())
    plans = planners.plans(
        PlanInput(
            site=site, layouts=layouts, notes=notes, links=parts_of_links, virtual=virtual, windows=windows
        )
    )
    if planners.failures:
        for line in site.located(planners.failures):
            _log.warning(
                "part of the configuration failed to compile and is disabled", extra={"reason": line}
            )
        site = planners.remaining_site()
        files = _digests(site, in_use)
    return CompiledSite(
        site=site,
        links=links,
        servers=servers,
        uplinks=uplinks,
        expressions=expressions,
        virtual=virtual,
        bridges=bridges,
        sources=site.sources,
        files=files,
        shown=tuple(current_layouts),
        history=tuple(history_streams(site, layouts, notes, windows)),
        history_copies=history_copies(site, layouts),
        writables=Writables(site, layouts),
        notes=notes,
        tallies=counter_blocks,
        supplied=supplied,
        windows=windows,
        plans=plans,
        failures=tuple(planners.failures),
        adapted=frozenset(adapted),
        disabled_links=disabled,
        disabled=unread,
        stopped=stopped.result(),
        credentials=credentials,
    )


def current_problems(compiled: CompiledSite, connection: Connection) -> Sequence[Problem]:
    """Compile a link or uplink again with the files on disk, and return its problems. Blocks."""
    site, name = compiled.site, connection.name
    if connection.kind == "uplink":
        return compile_uplink(site, site.uplinks[name]).problems
    spec = site.links[name]
    if spec.is_server:
        return load_server_compiler(spec.driver)(site, spec, compiled.journal_layouts).problems
    return _compile_link(site, spec, site.enabled_devices_of(name) or site.disabled_devices_of(name)).problems


def _compile_link(site: Site, spec: LinkSpec, devices: Sequence[DeviceSpec]) -> CompiledLink:
    try:
        return load_link_compiler(spec.driver)(spec, devices, site.scans)
    except PluginError as error:  # stop here: without its layouts, later errors would be noise
        found, expected = f"driver '{spec.driver}': {error}", "a driver that can compile this link"
        raise ConfigErrors(site.located([Problem((*spec.path, "driver"), found, expected)])) from error


def _ignoring_disabled(parts: CompiledLink, site: Site) -> CompiledLink:
    devices = site.disabled_devices_of(parts.link.name)
    return parts.ignoring(devices) if devices and isinstance(parts, IgnoringLink) else parts


def _compile_calculated(
    site: Site, read: list[Layout], known: list[Layout], windows: Iterable[GroupedWindowTags]
) -> tuple[VirtualPlan, list[Problem]]:
    if not any(filter_tags(device.tags, is_instantaneous) for device in site.devices.values()):
        return VirtualPlan(), []
    from gateway.pipeline.plan.calculated.virtual import compile_virtual

    return compile_virtual(site, read, known=known, windows=windows)


def _grouped_windows(site: Site, previous: Iterable[Layout]) -> Sequence[GroupedWindowTags]:
    """Group the site's window tags. The windows module is imported only if there are any."""
    if not site.has_windows:
        return ()
    from gateway.pipeline.plan.calculated.window_groups import group_windows

    return group_windows(site, previous)


def is_unchanged_on_disk(compiled: CompiledSite) -> bool:
    """Return whether the configuration's source files and the files it refers to are unchanged."""
    site = compiled.site
    if not compiled.sources.is_unchanged() or _digests(site, {}) != compiled.files:
        return False
    uplinks = {name: compile_uplink(site, spec) for name, spec in site.uplinks.items()}
    return have_same_uplinks(uplinks, compiled.uplinks)


def describe_change_on_disk(compiled: CompiledSite) -> str | None:
    """Return why `is_unchanged_on_disk` is false, with the remedy, or None if it is true. Blocks."""
    if is_unchanged_on_disk(compiled):
        return None
    files = [file for file in compiled.site.needed_files() if file.connection not in compiled.stopped]
    if failures := read_failures(files):
        return f"{failures[0].file.path} cannot be read: repair it"
    if compiled.sources.is_unchanged():
        return "a file that the configuration refers to has changed: reload the gateway"
    return CONFIGURATION_CHANGED


def have_same_uplinks(uplinks: Mapping[str, CompiledUplink], other: Mapping[str, CompiledUplink]) -> bool:
    """Return whether two configurations, including the files they refer to, define identical uplinks."""
    return {name: uplink.made_from for name, uplink in uplinks.items()} == {
        name: uplink.made_from for name, uplink in other.items()
    }


def fingerprint(site: Site, link: str) -> tuple[object, ...]:
    """Return a link's inputs other than its own section: devices, scan classes and file digests."""
    devices = site.devices_of(link)
    classes = {scan for device in devices for scan in summary_of(device.tags, scan_names)}
    of_devices = {file for device in devices for file in device.model.files()}
    files = tuple(map(digest_of_file, [*site.links[link].model.files(), *sorted(of_devices)]))
    return (tuple(devices), tuple(site.scans[name] for name in sorted(classes)), files)


def has_same_settings(link: Link, site: Site) -> bool:
    """Return whether a site has a running link with the same section and files, whatever its devices."""
    name = link.spec.name
    if site.disabled_devices_of(name) and not site.enabled_devices_of(name):
        return False  # it is closed
    return site.links.get(name) == link.spec and fingerprint(site, name)[2] == link.devices[2]


def _is_same(before: tuple[Any, ...], now: tuple[Any, ...]) -> bool:
    return before[1:] == now[1:] and is_same_to_driver(before[0], now[0])


def _reuse(link: Link, site: Site, spec: LinkSpec) -> CompiledLink | None:
    """Return the compiled link with which a running link can continue, or None if it must restart."""
    if link.spec != spec:
        return None
    inputs, parts = fingerprint(site, spec.name), link.parts
    if _is_same(link.devices, inputs):
        return parts
    before: tuple[Any, ...] = link.devices
    if not isinstance(parts, AdaptingLink) or before[2] != inputs[2]:  # a file has changed
        return None
    devices = site.enabled_devices_of(spec.name)
    if not devices and site.disabled_devices_of(spec.name):
        return None
    adapting = parts.with_scans(site.scans) if isinstance(parts, ScheduledLink) else parts
    unchanged = unchanged_devices(before[0], devices)
    adapted = adapting.with_devices(devices, unchanged)
    keeping: object = adapted
    if isinstance(keeping, KeepingLink):
        keeping.kept_tags = unchanged_tags(before[0], [new for new in devices if new.name not in unchanged])
    return None if adapted is None else _ignoring_disabled(adapted, site)


def _digests(site: Site, in_use: Mapping[Path, str]) -> tuple[str, ...]:
    links = [file for spec in site.links.values() for file in spec.model.files()]
    devices = sorted({file for spec in site.devices.values() for file in spec.model.files()})
    tokens = [caller.model.token_file for caller in site.callers.values()]
    services = [str(site.directory / file) for item in site.feature_sections.values() for file in item.files]
    files = (*links, *devices, *tokens, *services)
    return tuple([in_use.get(Path(file)) or digest_of_file(file) for file in files])


def supplied_layouts(site: Site, previous: Iterable[Layout]) -> Iterator[Layout]:
    """Yield one layout for each supplied device, reusing unchanged ones from `previous`."""
    before = {layout.device: layout for layout in previous if layout.device in site.supplied_devices}
    for name in site.supplied_devices:
        device, known = site.devices[name], before.get(name)
        points = tuple([tag.point for tag in device.tags.values()])
        if known is not None and (known.points, known.attributes) == (points, device.attributes):
            yield known
        else:
            yield Layout(device=name, scan="", points=points, attributes=device.attributes)


def note_layouts(site: Site, previous: Iterable[Layout]) -> Iterator[Layout]:
    """Yield the layouts for notes and events, reusing unchanged ones from `previous`."""
    before = {layout.points: layout for layout in previous}
    points_by_device: dict[str, list[Point]] = {}
    for server_note in server_events(site.expose):
        points_by_device.setdefault(server_note.point.device, []).append(server_note.point)
    for device, points in points_by_device.items():
        yield before.get(tuple(points)) or Layout(device=device, scan="", points=points)
    for link in site.links.values():
        model = link.model
        if site.journal.history is not None and isinstance(model, ServerLink) and model.records_events:
            point, uids = (
                event_point(link.name),
                Uids(event_point(uid_of(model)).device if uid_of(model) else ""),
            )
            layout = before.get((point,))
            if layout is None or layout.uids != uids:
                layout = Layout(device=point.device, scan="", points=[point], uids=uids)
            yield layout
    for point in dict.fromkeys(rule.point for rule in site.events):
        yield before.get((point,)) or Layout(device=point.device, scan="", points=[point])
