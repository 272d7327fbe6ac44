"""`gateway check`: reports the errors and warnings of a configuration."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click
import msgspec

from gateway.core.formatting import format_count
from gateway.disk.state_directory import INSTALLED_STATE, default_state_dir, is_installed
from gateway.terminal.control_options import state_option
from gateway.terminal.hooks import collect
from gateway.terminal.json_output import emit, is_json, json_option
from gateway.terminal.parameters import EXIT_CONFIG, config_argument, plugins_option
from gateway.terminal.text import echo

if TYPE_CHECKING:
    from gateway.config.site import Site
    from gateway.core.changes.change_plan import Plan
    from gateway.pipeline.plan.compiled import CompiledSite

_LOCATED: Final = re.compile(r"(.+?):(\d+):(\d+): (.*)", re.DOTALL)


@click.command(short_help="Check a configuration for errors.")
@config_argument
@click.option(
    "--against-running", is_flag=True, help="Also show what a reload would do to the running gateway's state."
)
@state_option(default="that of DIR, or with --against-running, your running gateway's")
@plugins_option
@json_option
def check(config: Path, state: Path | None, *, against_running: bool) -> None:
    """Check the configuration in DIR for errors.

    Reports all errors with file, line and column, without opening any connection. The exit code is 78 if
    there are errors. Run as root, it also checks that the gateway's user can read each file.

    With --against-running, the running gateway lists what the configuration would do to its history,
    backlogs, served addresses and other state. Nothing is applied. The exit code is also 78 if a reload would
    be rejected.
    """
    from gateway.change.plan_text import plan_lines, rejection_reasons
    from gateway.config.load import ConfigErrors
    from gateway.config.load import check as check_config
    from gateway.config.plugin_files.declarations import plugin_files
    from gateway.config.referenced_files import empty_password_warnings
    from gateway.config.resolve.device_patterns import describe_patterns
    from gateway.config.resolve.discovered_tags import describe_discovered
    from gateway.core.driver import LinkWithWarnings
    from gateway.pipeline.plan.advice.dead_ends import dead_ends
    from gateway.pipeline.plan.advice.security_warnings import security_warnings
    from gateway.pipeline.plan.compiled import compile_site
    from gateway.pipeline.plan.kinds import kinds
    from gateway.pipeline.plan.plugins import plugin_errors
    from gateway.pipeline.plan.uplink_plugins import uplink_errors
    from gateway.terminal.locate import find_state_dir

    is_state_of_site = state is not None and not against_running
    if against_running:
        state = state or find_state_dir(may_skip_local=False)
    report = check_config(config, kinds(state=state))
    errors = list(report.errors)
    files = plugin_files()
    warnings = [*plugin_errors(), *uplink_errors(), *report.warnings]
    warnings += [line for file in files for line in file.errors() if not any(line in old for old in warnings)]
    notes = [f"plug-in file {file.summary()} (note)" for file in files]
    if report.site is not None:
        try:
            compiled = compile_site(report.site)
            notes += _remarks(compiled)
            for link in compiled.links.values():
                warnings += link.warnings if isinstance(link, LinkWithWarnings) else ()
            warnings += report.site.located(dead_ends(compiled))
        except ConfigErrors as config_errors:
            errors += config_errors.errors
    if report.site is not None:
        warnings += report.site.located(security_warnings(report.site))
        site = report.site
        warnings += empty_password_warnings(site.files)
        warnings += () if errors else _unusable_tls_files(site)  # an error may name the same file
        of_next_start = _check_next_start(site, state, is_state_of_site=is_state_of_site)
        errors += of_next_start[0]
        warnings += of_next_start[1]
        state = state or default_state_dir(config)
        warnings += collect(lambda hooks: site.located(hooks.warnings(site, state)))
        notes += describe_patterns(site, state)
        notes += (f"{note} (note)" for note in collect(lambda hooks: hooks.notes(site)))
    plan: Plan = ()
    if against_running and not errors:
        from gateway.terminal.plan_client import request_plan

        plan = request_plan(compiled, state)
    is_ok = not errors and not rejection_reasons(plan)
    if is_json():
        valid = None if errors else report.site
        emit(
            {
                "ok": is_ok,
                "errors": [_message_record(str(line)) for line in errors],
                "warnings": [_message_record(str(line)) for line in warnings],
                "notes": [*notes, *(describe_discovered(valid.devices.values()) if valid else ())],
                "version": valid and valid.version,
                "counts": valid and {f"{name.replace(' ', '_')}s": count for count, name in _counts(valid)},
                **({"plan": [msgspec.structs.asdict(entry) for entry in plan]} if against_running else {}),
            }
        )
        raise SystemExit(0 if is_ok else EXIT_CONFIG)
    for line in warnings:
        echo(f"{line} (warning)")
    for line in errors:
        echo(line)
    if errors:
        echo(f"{len(errors)} {'error' if len(errors) == 1 else 'errors'}", err=True)
        raise SystemExit(EXIT_CONFIG)
    assert report.site is not None
    for line in (*notes, *describe_discovered(report.site.devices.values())):
        echo(line)
    echo(f"{config}: no errors: {summary(report.site)} (version {report.site.version})")
    for line in ("", *plan_lines(plan)) if against_running else ():
        echo(line)
    if not is_ok:
        raise SystemExit(EXIT_CONFIG)


def _unusable_tls_files(site: Site) -> Iterator[str]:
    """Yield a warning for each unusable certificate or key."""
    from gateway.aio.tls_check import tls_references

    for reference in tls_references(site.files):
        if fault := reference.fault():
            yield f"{reference.place}: {fault}"


def _check_next_start(
    site: Site, state: Path | None, *, is_state_of_site: bool
) -> tuple[list[str], list[str]]:
    """Return the errors and the warnings about what the gateway's user and its state directory will meet."""
    from gateway.cli.planning.service_access import denied_to_service
    from gateway.config.credentials import is_service_directory
    from gateway.pipeline.status.state_in_memory import memory_warnings

    if (state is None or is_installed(state)) and is_service_directory(site.directory.resolve()):
        state, is_state_of_site = INSTALLED_STATE, True
    state = state or default_state_dir(site.directory)
    if not os.access(state, os.F_OK):  # no gateway has run with it
        return [], []
    warnings = list(memory_warnings(site, state)) if site.journal.in_memory == "warn" else []
    denied = denied_to_service(site, state)
    # any other directory may be root's own copy, which no gateway runs
    return (denied, warnings) if is_state_of_site else ([], [*denied, *warnings])


def _remarks(compiled: CompiledSite) -> Iterator[str]:
    from gateway.pipeline.flow.uplink import HasRemark

    for kind, parts in (("link", compiled.links), ("uplink", compiled.uplinks)):
        for name, part in parts.items():
            if isinstance(part, HasRemark) and (remark := part.remark()):
                yield f"{kind} {name}: {remark} (note)"


def summary(site: Site) -> str:
    """Return a line such as `1 link, 3 devices, 28 tags, 2 publish rules`. Counts of 0 are omitted."""
    parts = [format_count(count, name) for count, name in _counts(site) if count]
    parts += collect(lambda hooks: hooks.remarks(site))
    return ", ".join(parts) or "nothing is configured yet"


def _counts(site: Site) -> tuple[tuple[int, str], ...]:
    from gateway.core.point import INTERNAL_PREFIX

    devices = [device for device in site.devices.values() if not device.name.startswith(INTERNAL_PREFIX)]
    return (
        (len(site.links), "link"),
        (len(devices), "device"),
        (sum(len(device.tags) for device in devices), "tag"),
        (len(site.publish), "publish rule"),
        (len(site.commands), "command rule"),
        (len(site.bridge), "bridge"),
        *collect(lambda hooks: hooks.counts(site)),
    )


def _message_record(message: str) -> dict[str, object]:
    """Split `FILE:LINE:COLUMN: TEXT` into its fields. The position is null if the message has none."""
    if match := _LOCATED.fullmatch(message):
        return {"file": match[1], "line": int(match[2]), "column": int(match[3]), "message": match[4]}
    return {"file": None, "line": None, "column": None, "message": message}
