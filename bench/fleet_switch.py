"""How long values stand still during a switch of the release, beside a plain restart, on a booted Debian.

It needs what `script/test-appliance` needs. The plant is read every 100 ms; the time is the longest
without a value at a subscriber.
"""

from __future__ import annotations

import os
import statistics
import subprocess
from pathlib import Path

from bench.rig import ROOT, RigError
from bench.rows import Figures
from tests.appliance import machine
from tests.appliance.site import Site, running_site

RUNS = 3
# Prints the CPU time of the launcher's verification: with every file read, and as at later starts.
VERIFY = """
import os, sys, time
sys.path.insert(0, "/opt/edge-gateway")
import launcher
release = launcher.linked(sys.path[0], "current")
os.unlink(f"{sys.path[0]}/releases/{release}.verified")
for _ in range(2):
    began = time.process_time()
    assert not launcher.faults(sys.path[0], release)
    print(time.process_time() - began)
"""


def fleet_switch(folder: Path) -> Figures:
    """Builds the Debian package first."""
    if os.geteuid() != 0 or machine.missing():
        raise RigError(f"it needs root, and the packages {', '.join(sorted(set(machine.PROGRAMS.values())))}")
    subprocess.run([ROOT / "script/package", "--fast", "--output", folder], check=True, capture_output=True)
    try:
        return measure(next(folder.glob("*.deb")))
    except AssertionError as error:
        raise RigError(str(error)) from error


def measure(package: Path) -> Figures:
    """Medians. Restarts and switches take turns."""
    with running_site(package) as site:
        # A container has a boot id of its own, which hardened units do not see: the launcher would take each
        # start for the first one after a boot.
        site.machine.run("umount", "/proc/sys/kernel/random/boot_id")
        site.install()
        alone_s = statistics.median(_restart_s(site) for _ in range(RUNS))
        site.pairs()
        site.add_release("")
        _restart_s(site)  # from here on all units run a release
        turns = [(_switch_s(site, str(2 + run)), _restart_s(site)) for run in range(RUNS)]
        whole_s, later_s = map(float, site.machine.run("python3", "-IB", "-c", VERIFY).split())
    switch_s, restart_s = (statistics.median(times) for times in zip(*turns, strict=True))
    figures = Figures(row="fleet switch")
    figures.extra |= {"restart x": switch_s / restart_s, "restart in no fleet x": switch_s / alone_s}
    figures.lines += [
        f"no value for {switch_s:.2f} s at a switch, {restart_s:.2f} s at a restart",
        f"in no fleet, without the launcher: {alone_s:.2f} s at a restart",
        f"the launcher's verification: {whole_s:.2f} s of CPU after a boot, {later_s:.3f} s later",
    ]
    return figures


def _restart_s(site: Site) -> float:
    site.flows()
    since = len(site.heard())
    site.machine.run("systemctl", "restart", "edge-gateway")
    site.flows()
    return site.standstill_s(since)


def _switch_s(site: Site, version: str) -> float:
    site.add_release(version)
    since = len(site.heard())
    site.outcome(site.publish(version, watch_s=8), "kept")
    site.runs(version)
    return site.standstill_s(since)
