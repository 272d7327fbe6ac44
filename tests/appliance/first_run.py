"""The package on a Debian that has never seen it runs the demo and the plant: `script/test all appliance`."""

from __future__ import annotations

import shutil
import sys
import tempfile
from functools import partial
from pathlib import Path

from tests.appliance.appliance import Table
from tests.appliance.machine import Machine, cached_root
from tests.packages.building import build, the
from tests.packages.demos import runs_the_demo, runs_the_plant


def installs(machine: Machine) -> str:
    machine.apt("install", "/srv/new.deb")
    assert machine.show("ActiveState") == "active", machine.log()
    return machine.run("gateway", "--version").strip()


def main(package: str = "") -> int:
    """`package`: one with the usual extras; without it, one is built."""
    table = Table()
    with tempfile.TemporaryDirectory(prefix="edge-gateway-first-run-") as work:
        machine = Machine(cached_root()[0], Path(work))
        shutil.copy(package or the(build(Path(work), "--fast"), "*.deb"), machine.root / "srv/new.deb")
        gateway = partial(machine.run, "runuser", "-u", "nobody", "--", "gateway", within_s=900)
        try:
            machine.boot()
            table.check("the package installs", partial(installs, machine))
            table.check("the demo, beside the service", partial(runs_the_demo, gateway))
            table.check("the plant", partial(runs_the_plant, gateway))
        finally:
            machine.end()
    print(f"test-appliance, first run: {'FAILED' if table.failed else 'passed'}")
    return 1 if table.failed else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
