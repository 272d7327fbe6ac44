"""What a configuration would come to that is not on disk yet: its faults, and what a reload would restart."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import msgspec

from gateway.config.load import ConfigErrors, check
from gateway.config.site import Site
from gateway.core.point import Layout
from gateway.pipeline.plan.compiled import Compiled, Link, compile_site
from gateway.pipeline.plan.dead_ends import dead_ends
from gateway.pipeline.plan.kinds import kinds


class Effect(msgspec.Struct, frozen=True, kw_only=True):
    """What a reload would do, by name."""

    restarts: tuple[str, ...] = ()  # links, servers and uplinks that would be closed and opened again
    begins: tuple[str, ...] = ()
    ends: tuple[str, ...] = ()
    at_next_start: tuple[str, ...] = ()  # sections that hold from the next start on
    tags_new: int = 0
    tags_gone: int = 0


class TrialResult(msgspec.Struct, frozen=True, kw_only=True):
    """Errors and warnings are lines as `gateway check` prints them. Without an error there is an effect."""

    errors: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    version: str = ""
    effect: Effect | None = None

    def below(self, home: Path) -> TrialResult:
        """The same, with files by their names below `home`."""
        start = f"{home}/"
        errors, warnings = (
            tuple(
                [
                    line.replace(start, "") if home.is_absolute() else line.removeprefix(start)
                    for line in lines
                ]
            )
            for lines in (self.errors, self.warnings)
        )
        return msgspec.structs.replace(self, errors=errors, warnings=warnings)


class RunningSite(msgspec.Struct, frozen=True, kw_only=True):
    """What runs now."""

    compiled: Compiled
    site: Site
    links: Mapping[str, Link]
    layouts: tuple[Layout, ...]  # that no driver has


def try_out(
    path: Path, instead: Mapping[Path, bytes | None], *, state: Path, running: RunningSite | None = None
) -> TrialResult:
    """The configuration in `path` with other files; nothing is written, opened or taken over.

    `instead`: as for `Sources`. `running`: to say what would restart.
    """
    before = None if running is None else running.site
    report = check(path, kinds(state=state, instead=instead), before=before)
    if report.site is None:
        return TrialResult(errors=report.errors, warnings=report.warnings)
    links = {} if running is None else running.links
    layouts = () if running is None else running.layouts
    try:
        compiled = compile_site(report.site, known=links, layouts_known=layouts)
    except ConfigErrors as found:
        return TrialResult(errors=found.errors, warnings=report.warnings)
    effect = None if running is None else _effect(running, compiled)
    warnings = (*report.warnings, *report.site.located(dead_ends(compiled)))
    return TrialResult(warnings=warnings, version=report.site.version, effect=effect)


def start_settings(site: Site) -> dict[str, object]:
    """Return the settings that a reload does not apply, by section."""
    journal = site.journal
    history = journal.history and (journal.history.keep_ns, journal.history.max_bytes)
    return {
        "journal": (journal.model_copy(update={"history": None}), history),
        "http": site.http,
        **{
            key: item.start_settings
            for key, item in site.feature_sections.items()
            if item.start_settings is not None
        },
    }


def changed_at_start(running: Mapping[str, object], site: Site) -> tuple[str, ...]:
    """Return the sections for which `site` needs a restart. `running` is from `start_settings`."""
    wanted = start_settings(site)
    return tuple(name for name in {**wanted, **running} if wanted.get(name) != running.get(name))


def _effect(running: RunningSite, new: Compiled) -> Effect:
    before = running.compiled
    old_parts: dict[str, Any] = {f"link {name}": link.parts for name, link in running.links.items()}
    new_parts: dict[str, Any] = {f"link {name}": parts for name, parts in new.links.items()}
    is_same = {name: new_parts.get(name) is parts for name, parts in old_parts.items()}
    for word, old, now in (("server", before.servers, new.servers), ("uplink", before.uplinks, new.uplinks)):
        made = {f"{word} {name}": one.made_from for name, one in now.items()}
        new_parts |= made
        for name, one in old.items():
            old_parts[f"{word} {name}"] = one
            is_same[f"{word} {name}"] = made.get(f"{word} {name}") == one.made_from
    old_tags, new_tags = _tags(before), _tags(new)
    return Effect(
        restarts=tuple([name for name, same in is_same.items() if not same and name in new_parts]),
        begins=tuple([name for name in new_parts if name not in old_parts]),
        ends=tuple([name for name in old_parts if name not in new_parts]),
        at_next_start=changed_at_start(start_settings(running.site), new.site),
        tags_new=len(new_tags - old_tags),
        tags_gone=len(old_tags - new_tags),
    )


def _tags(compiled: Compiled) -> set[str]:
    return {point.name for layout in compiled.layouts if not layout.is_inner for point in layout.points}
