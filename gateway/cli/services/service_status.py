"""`gateway service status`: reports the state of the gateway's systemd units, with problems and suggested
fixes.
"""

from __future__ import annotations

import contextlib
import os
from datetime import datetime
from typing import Final

import msgspec

from gateway.cli.services.service_install import (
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
    CommandOutput,
    HostSystem,
)
from gateway.disk.state_directory import CONSOLE, INSTALLED_CONFIG, INSTALLED_RUNTIME, INSTALLED_UPDATES
from gateway.terminal.hooks import collect
from gateway.terminal.parameters import EXIT_CONFIG

# The package's postinst creates it, and systemd removes it when the service stops.
OUTDATED: Final = INSTALLED_RUNTIME / "outdated"
_UP: Final = frozenset({"active", "reloading"})
_PROPERTIES: Final = (
    "LoadState ActiveState SubState Result ExecMainStatus NRestarts UnitFileState StatusText MainPID "
    "FragmentPath ActiveEnterTimestamp"
)


class Finding(msgspec.Struct, frozen=True):
    """A problem and its suggested fix."""

    found: str
    do: str


class Report(msgspec.Struct, frozen=True):
    """The report that `status` prints. It has no findings if the service is healthy."""

    lines: tuple[str, ...]
    findings: tuple[Finding, ...]
    unit: dict[str, object] | None = None  # the state of the gateway's unit; None if it is not installed
    details: tuple[dict[str, str], ...] = ()  # what features and the fleet's units report


def service_report(host: HostSystem) -> Report:
    """Query systemd and return the status report. Changes nothing."""
    output = host.run("systemctl", "show", UNIT, "--no-pager", *(f"-p{name}" for name in _PROPERTIES.split()))
    if output.code:
        return Report((), (Finding(output.text, "start the gateway with this system's service manager"),))
    properties = _properties(output)
    if properties.get("LoadState") != "loaded":
        return Report(
            (f"{NAME} is not installed",), (Finding("no unit", "sudo gateway service install DIR"),)
        )
    fleet = _fleet_report(host)
    companion_findings = [
        finding
        for unit in (CONSOLE_UNIT, STORAGE_UNIT, RESET_UNIT)
        for finding in _failures(unit, _show(host, unit))
    ]
    findings = (
        *_findings(properties),
        *_check_outdated_process(host),
        *companion_findings,
        *_read_only(host),
        *fleet.findings,
    )
    return Report((*_lines(properties), *fleet.lines), findings, _unit_record(properties), fleet.details)


def _properties(output: CommandOutput) -> dict[str, str]:
    return dict(line.partition("=")[::2] for line in output.text.splitlines() if "=" in line)


def _show(host: HostSystem, unit: str) -> dict[str, str]:
    return _properties(host.run("systemctl", "show", unit, "-pActiveState", "-pSubState"))


def _short_name(unit: str) -> str:
    return unit.removeprefix(f"{NAME}-").removesuffix(".service").replace("-", " ")


def _failures(unit: str, properties: dict[str, str]) -> list[Finding]:
    """Return a finding if a unit has failed or is waiting to be restarted."""
    if properties.get("ActiveState") == "failed" or properties.get("SubState", "").startswith("auto-restart"):
        return [Finding(f"the {_short_name(unit)} is failing", f"journalctl -u {unit} -n 20 --no-pager")]
    return []


def _read_only(host: HostSystem) -> list[Finding]:
    """Report state directories on a read-only file system: their services fail whenever they write."""
    directories = (STATE, CONSOLE_STATE, STORAGE_STATE, INSTALLED_UPDATES)
    return [
        Finding(
            f"{path} is on a read-only file system",
            "mount a writable file system: docs/start/appliance.md, `Read-only system`",
        )
        for path in directories
        if host.at(path).exists() and os.statvfs(host.at(path)).f_flag & os.ST_RDONLY
    ]


def _check_outdated_process(host: HostSystem) -> list[Finding]:
    """Return a finding if the old process is still running after a package upgrade."""
    try:
        upgraded_ns = host.at(OUTDATED).lstat().st_mtime_ns
    except OSError:
        return []
    with contextlib.suppress(OSError):  # a gateway that restarts itself opens a new socket
        if host.at(INSTALLED_RUNTIME / CONSOLE).lstat().st_mtime_ns > upgraded_ns:
            return []
    return [
        Finding(
            "the previous version is still running: the installed version rejected the configuration",
            f"sudo gateway check {INSTALLED_CONFIG}; correct it, then: systemctl restart {NAME}",
        )
    ]


def _fleet_report(host: HostSystem) -> Report:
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
    return Report(
        tuple(f"  {heading:<9} {text}" for heading, text in lines),
        tuple(findings),
        details=tuple({"about": heading, "text": text} for heading, text in lines),
    )


def _unit_record(properties: dict[str, str]) -> dict[str, object]:
    def number(name: str) -> int | None:
        return int(text) if (text := properties.get(name, "")).isdecimal() else None

    is_up = properties.get("ActiveState") in _UP
    try:  # such as `Fri 2026-05-01 12:00:00 CEST`, in the machine's time zone
        since = datetime.fromisoformat("T".join(properties.get("ActiveEnterTimestamp", "").split()[1:3]))
    except ValueError:
        since = None
    return {
        "state": properties.get("ActiveState"),
        "substate": properties.get("SubState"),
        "status": properties.get("StatusText", ""),
        "file": properties.get("FragmentPath"),
        "file_state": properties.get("UnitFileState"),
        "since": since.astimezone().isoformat() if is_up and since else None,
        "pid": number("MainPID") if is_up else None,
        "restarts": number("NRestarts"),
    }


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
    lines.append(f"  restarts  {properties.get('NRestarts')} by systemd since the last manual start or boot")
    return lines


def _findings(properties: dict[str, str]) -> list[Finding]:
    errors = f"journalctl -u {NAME} -p err -n 20 --no-pager"
    active, result, code = (
        properties.get("ActiveState"),
        properties.get("Result"),
        properties.get("ExecMainStatus"),
    )
    findings: list[Finding] = []
    if code == str(EXIT_CONFIG) and active not in _UP:
        findings.append(
            Finding("the configuration is invalid", f"{errors}; fix it, then: systemctl restart {NAME}")
        )
    elif active == "failed":
        findings.append(
            Finding(f"the service failed: {result}, exit {code}", f"{errors}; then: systemctl restart {NAME}")
        )
    elif active == "inactive":
        findings.append(Finding("the service is stopped", f"systemctl start {NAME}"))
    elif active == "activating" and properties.get("SubState") == "auto-restart":
        findings.append(Finding(f"the service keeps exiting: {result}, exit {code}", errors))
    elif active == "activating" and properties.get("StatusText", "").startswith("disk failure:"):
        findings.append(Finding(properties["StatusText"], "check the disk: dmesg, free space, smartctl"))
    elif active in _UP and "; " in properties.get("StatusText", ""):
        findings.append(
            Finding(
                properties["StatusText"].split("; ", 1)[1], "docs/operate/operation.md, `When things break`"
            )
        )
    elif active in _UP and "does not answer" in properties.get("StatusText", ""):
        findings.append(Finding(properties["StatusText"], "check the disk: dmesg, free space, smartctl"))
    if properties.get("UnitFileState") not in {"enabled", "enabled-runtime", "static"}:
        findings.append(Finding("the service is not enabled at boot", f"systemctl enable {NAME}"))
    return findings
