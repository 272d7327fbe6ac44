"""Dry run of an unsaved configuration: its errors, and what a reload would restart."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import msgspec

from gateway.change.plan_text import one_line, rejection_reasons
from gateway.config.kinds import Kinds
from gateway.config.load import ConfigErrors, check
from gateway.config.site import Site
from gateway.core.changes.change_plan import Impact, Plan
from gateway.core.point import Layout
from gateway.pipeline.plan.advice.open_listeners import OpenListener, open_listeners
from gateway.pipeline.plan.changes.change_facts import describe
from gateway.pipeline.plan.compiled import CompiledSite, Link, compile_site
from gateway.pipeline.plan.trial.staged_secrets import staged_kinds


class Effect(msgspec.Struct, frozen=True, kw_only=True):
    """The changes that a reload would make, by component name."""

    restarts: tuple[str, ...] = ()  # links, servers and uplinks that would be closed and opened again
    begins: tuple[str, ...] = ()
    ends: tuple[str, ...] = ()
    at_next_start: tuple[str, ...] = ()  # sections that take effect only after a gateway restart
    tags_new: int = 0
    tags_gone: int = 0
    undelivered: tuple[str, ...] = ()  # the plan's warnings about backlogs, as text
    side_effects: tuple[str, ...] = ()  # its other warnings and what blocks the change, as text
    plan: Plan = ()  # what the change does to stored state

    def with_plan(self, plan: Plan) -> Effect:
        """Return a copy with the plan and the fields that are derived from it."""
        warnings = [entry for entry in plan if entry.impact is not Impact.NOTE]
        return msgspec.structs.replace(
            self,
            undelivered=tuple([one_line(entry) for entry in warnings if entry.subject == "backlogs"]),
            side_effects=tuple([one_line(entry) for entry in warnings if entry.subject != "backlogs"]),
            plan=plan,
        )


class ConfigDryRunResult(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a configuration dry run. Errors and warnings are formatted as by `gateway check`.

    `effect` is set only if there are no errors.
    """

    errors: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    unscaled: dict[str, str] = {}  # see `unscaled_floats`; formatted like errors
    open_listeners: tuple[OpenListener, ...] = ()
    version: str = ""
    effect: Effect | None = None
    description: bytes = b""  # packed, for the change plan; set together with `effect`

    @property
    def rejections(self) -> tuple[str, ...]:
        """Why a reload would be rejected: the errors, or else what the plan blocks."""
        return self.errors or rejection_reasons(() if self.effect is None else self.effect.plan)

    def relative_to(self, base_dir: Path) -> ConfigDryRunResult:
        """Return a copy with file paths in the messages made relative to `base_dir`."""
        start = f"{base_dir}/"

        def relative(line: str) -> str:
            return line.replace(start, "") if base_dir.is_absolute() else line.removeprefix(start)

        return msgspec.structs.replace(
            self,
            errors=tuple(map(relative, self.errors)),
            warnings=tuple(map(relative, self.warnings)),
            unscaled={place: relative(line) for place, line in self.unscaled.items()},
        )


class RunningSite(msgspec.Struct, frozen=True, kw_only=True):
    """The running configuration and its links."""

    compiled: CompiledSite
    site: Site
    links: Mapping[str, Link]
    layouts: tuple[Layout, ...]  # layouts that belong to no driver


def dry_run_config(
    path: Path,
    instead: Mapping[Path, bytes | None],
    *,
    state: Path,
    running: RunningSite | None = None,
    with_effect: bool = True,
) -> ConfigDryRunResult:
    """Validate the configuration at `path` with some files replaced. Nothing is written, opened or applied.

    For `instead`, see `staged_kinds`. The unchanged parts of `running` are reused, and the
    effect is relative to it.
    """
    with staged_kinds(state, instead) as kinds:
        return _dry_run(path, kinds, running, with_effect=with_effect)


def _dry_run(
    path: Path, kinds: Kinds, running: RunningSite | None, *, with_effect: bool
) -> ConfigDryRunResult:
    from gateway.pipeline.plan.advice.dead_ends import dead_ends
    from gateway.pipeline.plan.advice.served_numbers import unscaled_floats

    report = check(path, kinds, before=None if running is None else running.site)
    served, unscaled = report.site or report.exposures, {}
    if served is not None:
        unscaled = {place: served.located([problem])[0] for place, problem in unscaled_floats(served).items()}
    if report.site is None:
        return ConfigDryRunResult(errors=report.errors, warnings=report.warnings, unscaled=unscaled)
    links = {} if running is None else running.links
    layouts = () if running is None else running.layouts
    try:
        compiled = compile_site(report.site, known=links, layouts_known=layouts)
    except ConfigErrors as error:
        return ConfigDryRunResult(errors=error.errors, warnings=report.warnings, unscaled=unscaled)
    effect = _compare(running, compiled) if running is not None and with_effect else None
    return ConfigDryRunResult(
        warnings=(*report.warnings, *report.site.located(dead_ends(compiled))),
        unscaled=unscaled,
        open_listeners=open_listeners(report.site),
        version=report.site.version,
        effect=effect,
        description=b"" if effect is None else describe(compiled),
    )


def start_settings(site: Site) -> dict[str, object]:
    """Return the settings that a reload does not apply, by section."""
    journal = site.journal
    history = journal.history and journal.history.model_dump(exclude={"match", "report"})
    return {
        "journal": (journal.model_copy(update={"history": None}), history),
        "http": site.http,
        **{
            key: item.start_settings
            for key, item in site.feature_sections.items()
            if item.start_settings is not None
        },
    }


def sections_needing_restart(running: Mapping[str, object], site: Site) -> tuple[str, ...]:
    """Return the sections for which `site` needs a restart. `running` is from `start_settings`."""
    requested = start_settings(site)
    return tuple(name for name in {**requested, **running} if requested.get(name) != running.get(name))


def _compare(running: RunningSite, new: CompiledSite) -> Effect:
    before = running.compiled
    old_parts: dict[str, Any] = {f"link {name}": link.parts for name, link in running.links.items()}
    new_parts: dict[str, Any] = {f"link {name}": parts for name, parts in new.links.items()}
    is_same = {name: new_parts.get(name) is parts for name, parts in old_parts.items()}
    is_same |= {f"link {name}": True for name in new.adapted}
    for kind, old, now in (("server", before.servers, new.servers), ("uplink", before.uplinks, new.uplinks)):
        new_inputs = {f"{kind} {name}": component.made_from for name, component in now.items()}
        new_parts |= new_inputs
        for name, component in old.items():
            old_parts[f"{kind} {name}"] = component
            is_same[f"{kind} {name}"] = new_inputs.get(f"{kind} {name}") == component.made_from
    old_tags, new_tags = _tags(before), _tags(new)
    return Effect(
        restarts=tuple([name for name, same in is_same.items() if not same and name in new_parts]),
        begins=tuple([name for name in new_parts if name not in old_parts]),
        ends=tuple([name for name in old_parts if name not in new_parts]),
        at_next_start=sections_needing_restart(start_settings(running.site), new.site),
        tags_new=len(new_tags - old_tags),
        tags_gone=len(old_tags - new_tags),
    )


def _tags(compiled: CompiledSite) -> set[str]:
    return {point.name for layout in compiled.layouts if not layout.is_inner for point in layout.points}
