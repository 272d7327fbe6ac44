"""What people are told of a gateway's releases."""

from __future__ import annotations

import msgspec

from gateway.fleet.errors import FleetError
from gateway.fleet.locations import Locations
from gateway.fleet.releases.allowance import warning_of_allowance
from gateway.fleet.releases.launcher import STARTS_MAX, summary
from gateway.fleet.releases.releases import Releases


class Overview(msgspec.Struct, frozen=True):
    """Both are empty for a gateway without releases."""

    lines: tuple[tuple[str, str], ...] = ()  # heading and text
    findings: tuple[tuple[str, str], ...] = ()  # what is wrong, and what to do


def overview(locations: Locations) -> Overview:
    """Verifies the current release, as the launcher does. Raises `FleetError`."""
    releases = Releases(locations)
    state = releases.state()
    if state.current is None:
        return Overview()

    def title(release: str) -> str:
        try:
            about = releases.describe(release)
        except FleetError:
            return f"damaged ({release[:12]})"
        count = len(about.drivers)
        drivers = {0: "", 1: " with 1 driver"}.get(count, f" with {count} drivers")
        return f"{about.version}{drivers} ({release[:12]})"

    trial = f", on trial: {state.starts} of {STARTS_MAX} starts" if state.is_on_trial else ""
    lines = [("release", title(state.current) + trial)]
    if before := state.last_good if state.is_on_trial else state.previous:
        lines.append(("before", title(before)))
    if state.returned:
        lines.append(("given up", f"the last release on trial, because {state.returned}"))
    findings = []
    if wrong := releases.faults(state.current):
        found = f"the release is not what was signed: {summary(wrong)}"
        findings.append((found, "undo the change, or install the Debian package again"))
    if found := warning_of_allowance(locations):
        findings.append((found, "sudo gateway fleet release forbid-unsigned"))
    return Overview(tuple(lines), tuple(findings))
