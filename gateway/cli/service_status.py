"""`gateway service status`: what systemd knows of the gateway's units, what is wrong, and what to do."""

from __future__ import annotations

import contextlib
import os
from typing import Final

import msgspec

from gateway.cli.service_install import (
    CONSOLE_STATE,
    CONSOLE_UNIT,
    ENROL_UNIT,
    FLEET_UNITS,
    NAME,
    RESET_UNIT,
    STATE,
    STORAGE_STATE,
    STORAGE_UNIT,
    UNIT,
    Answer,
    HostSystem,
)
from gateway.disk.state_directory import CONSOLE, INSTALLED_CONFIG, INSTALLED_RUNTIME, INSTALLED_UPDATES
from gateway.terminal.hooks import collect
from gateway.terminal.parameters import EXIT_CONFIG

# The package's postinst creates it, and systemd removes it when the service stops.
OUTDATED: Final = INSTALLED_RUNTIME / "outdated"
_UP: Final = frozenset({"active", "reloading"})
_SHOWN: Final = (
    "LoadState ActiveState SubState Result ExecMainStatus NRestarts UnitFileState StatusText MainPID "
    "FragmentPath ActiveEnterTimestamp"
)


class Finding(msgspec.Struct, frozen=True):
    """Something that is not as it should be, and what to do."""

    found: str
    do: str


class Report(msgspec.Struct, frozen=True):
    """The report that `status` prints. It has no findings if the service is healthy."""

    lines: tuple[str, ...]
    findings: tuple[Finding, ...]


def look(host: HostSystem) -> Report:
    """Ask systemd, change nothing."""
    answer = host.run("systemctl", "show", UNIT, "--no-pager", *(f"-p{name}" for name in _SHOWN.split()))
    if answer.code:
        return Report((), (Finding(answer.text, "start it with what runs services here"),))
    properties = _properties(answer)
    if properties.get("LoadState") != "loaded":
        return Report(
            (f"{NAME} is not installed",), (Finding("no unit", "sudo gateway service install DIR"),)
        )
    fleet = _look_at_fleet(host)
    beside = [
        finding
        for unit in (CONSOLE_UNIT, STORAGE_UNIT, RESET_UNIT)
        for finding in _failures(unit, _show(host, unit))
    ]
    findings = (*_findings(properties), *_outdated(host), *beside, *_read_only(host), *fleet.findings)
    return Report((*_lines(properties), *fleet.lines), findings)


def _properties(answer: Answer) -> dict[str, str]:
    return dict(line.partition("=")[::2] for line in answer.text.splitlines() if "=" in line)


def _show(host: HostSystem, unit: str) -> dict[str, str]:
    return _properties(host.run("systemctl", "show", unit, "-pActiveState", "-pSubState"))


def _short_name(unit: str) -> str:
    return unit.removeprefix(f"{NAME}-").removesuffix(".service").replace("-", " ")


def _failures(unit: str, properties: dict[str, str]) -> list[Finding]:
    """Report a unit that has failed or waits for its next restart."""
    if properties.get("ActiveState") == "failed" or properties.get("SubState", "").startswith("auto-restart"):
        return [Finding(f"the {_short_name(unit)} fails", f"journalctl -u {unit} -n 20 --no-pager")]
    return []


def _read_only(host: HostSystem) -> list[Finding]:
    """Report state directories on a read-only file system: their services fail whenever they write."""
    directories = (STATE, CONSOLE_STATE, STORAGE_STATE, INSTALLED_UPDATES)
    return [
        Finding(
            f"{path} is on a read-only file system",
            "mount a writable one: docs/appliance.md, `Read-only system`",
        )
        for path in directories
        if host.at(path).exists() and os.statvfs(host.at(path)).f_flag & os.ST_RDONLY
    ]


def _outdated(host: HostSystem) -> list[Finding]:
    """Report a process that an upgrade of the package has left running."""
    try:
        upgraded_ns = host.at(OUTDATED).lstat().st_mtime_ns
    except OSError:
        return []
    with contextlib.suppress(OSError):  # a gateway that restarts itself opens a new socket
        if host.at(INSTALLED_RUNTIME / CONSOLE).lstat().st_mtime_ns > upgraded_ns:
            return []
    return [
        Finding(
            "the previous version still runs: the installed one did not accept the configuration",
            f"sudo gateway check {INSTALLED_CONFIG}; correct it, then: systemctl restart {NAME}",
        )
    ]


def _look_at_fleet(host: HostSystem) -> Report:
    """Report on the units that install updates, and add the reports of features."""
    units = {unit: _show(host, unit) for unit in (*FLEET_UNITS, ENROL_UNIT)}
    running = [
        _short_name(unit) for unit, properties in units.items() if properties.get("ActiveState") in _UP
    ]
    findings = [finding for unit, properties in units.items() for finding in _failures(unit, properties)]
    lines = [("fleet", f"running: {', '.join(running) or 'nothing'}")]
    errors: list[str] = []
    reports = collect(lambda hooks: hooks.service_reports(host.root), errors.append)
    lines[:0] = [line for report in reports for line in report.lines]
    findings[:0] = [Finding(*finding) for report in reports for finding in report.findings]
    findings += [Finding(error, f"journalctl -u {NAME} -p err -n 20 --no-pager") for error in errors]
    if not (reports or running or findings):
        return Report((), ())
    return Report(tuple(f"  {heading:<9} {text}" for heading, text in lines), tuple(findings))


def _lines(properties: dict[str, str]) -> list[str]:
    state = {"active": "runs", "reloading": "runs", "failed": "has failed", "inactive": "is stopped"}.get(
        properties.get("ActiveState", ""),
        f"is {properties.get('ActiveState')} ({properties.get('SubState')})",
    )
    text = properties.get("StatusText", "")
    lines = [f"{NAME} {state}{f': {text}' if text else ''}"]
    lines.append(
        f"  unit      {properties.get('FragmentPath')}, {properties.get('UnitFileState') or 'unknown'}"
    )
    if properties.get("ActiveState") in _UP:
        lines.append(f"  since     {properties.get('ActiveEnterTimestamp')}, pid {properties.get('MainPID')}")
    lines.append(
        f"  restarts  {properties.get('NRestarts')} by systemd since it was started by hand or at boot"
    )
    return lines


def _findings(properties: dict[str, str]) -> list[Finding]:
    errors = f"journalctl -u {NAME} -p err -n 20 --no-pager"
    active, result, code = (
        properties.get("ActiveState"),
        properties.get("Result"),
        properties.get("ExecMainStatus"),
    )
    found: list[Finding] = []
    if code == str(EXIT_CONFIG) and active not in _UP:
        found.append(
            Finding("the configuration is wrong", f"{errors}; mend it, then: systemctl restart {NAME}")
        )
    elif active == "failed":
        found.append(
            Finding(f"it failed: {result}, exit {code}", f"{errors}; then: systemctl restart {NAME}")
        )
    elif active == "inactive":
        found.append(Finding("it is stopped", f"systemctl start {NAME}"))
    elif active == "activating" and properties.get("SubState") == "auto-restart":
        found.append(Finding(f"it ends again and again: {result}, exit {code}", errors))
    elif active in _UP and "; " in properties.get("StatusText", ""):
        found.append(
            Finding(properties["StatusText"].split("; ", 1)[1], "docs/operation.md, `When things break`")
        )
    elif active in _UP and "does not answer" in properties.get("StatusText", ""):
        found.append(Finding(properties["StatusText"], "look at the disk: dmesg, free space, smartctl"))
    if properties.get("UnitFileState") not in {"enabled", "enabled-runtime", "static"}:
        found.append(Finding("it does not start at boot", f"systemctl enable {NAME}"))
    return found
