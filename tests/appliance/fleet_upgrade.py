"""A fleet member of the previous release updates to this version and back: `script/test all appliance`."""

from __future__ import annotations

import sys
from pathlib import Path

from gateway.fleet.releases.building import describe_release
from script.releases import PREVIOUS_RELEASE
from tests.appliance.appliance import WAIT_S, CheckTable
from tests.appliance.machine import until
from tests.appliance.member import UNITS
from tests.appliance.released import released_package
from tests.appliance.site import ApplianceMember, running_site
from tests.appliance.updates import Updates


def add_package(site: ApplianceMember, package: Path) -> str:
    """Add the release in a Debian package to the repository, and return its version."""
    work = site.work / package.stem
    work.mkdir()
    folder, version, needs, formats = describe_release(package, work)
    site.repository.add("release", "gateway", version, folder, needs=needs, formats=formats)
    return version


def update_to(site: ApplianceMember, version: str) -> str:
    site.outcome(site.publish(version, watch_s=10), "kept")
    site.runs(version)
    for unit in ("edge-gateway-console", *UNITS[:2]):
        until(
            lambda unit=unit: site.release_of(unit) == site.linked_release(),
            f"{unit} follows",
            within_s=WAIT_S,
        )
    return f"{version} is kept, and all units run it"


def main(package: str, commit: str) -> int:
    old_package, table = released_package(commit, "--extras", "storage,fleet"), CheckTable()
    with running_site(old_package) as site:
        old, new = add_package(site, old_package), add_package(site, Path(package))
        for label, step in {
            f"the package of {commit}": site.install,
            "pairing": site.pairs,
            "update": lambda: update_to(site, new),
            "back": lambda: update_to(site, old),
            "all of this lost nothing": Updates(site).loses_nothing,
        }.items():
            table.check(label, step)
            if table.failed:
                print(site.machine.log("-n", "100", "-o", "short", unit="edge-gateway*"))
                break
    print(f"test-appliance, in a fleet from {commit}: {'FAILED' if table.failed else 'passed'}")
    return 1 if table.failed else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1], PREVIOUS_RELEASE))
