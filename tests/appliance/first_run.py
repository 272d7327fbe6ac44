"""A fresh Debian installs the standard package from a signed apt repository and runs the demo
and the plant.
"""

from __future__ import annotations

import sys
import tempfile
from functools import partial
from pathlib import Path

from tests.appliance.appliance import CheckTable
from tests.appliance.apt_source import AptSource, signing_keys
from tests.appliance.machine import Machine, cached_root
from tests.packages.demos import run_demo, run_plant_demo


def main() -> int:
    table = CheckTable()
    with tempfile.TemporaryDirectory(prefix="edge-gateway-first-run-") as work, signing_keys():
        machine = Machine(cached_root()[0], Path(work))
        source = AptSource(machine, Path(work))
        gateway = partial(machine.run, "runuser", "-u", "nobody", "--", "gateway", within_s=900)
        try:
            machine.boot()
            table.check("apt accepts the repository", source.is_accepted)
            table.check("apt refuses a modified one", source.rejects_changes)
            table.check("a version is never replaced", source.keeps_a_version)
            table.check("the package installs", source.installs)
            table.check("the demo, beside the service", partial(run_demo, gateway))
            table.check("the plant", partial(run_plant_demo, gateway))
        finally:
            machine.shut_down()
    print(f"test-appliance, first run: {'FAILED' if table.failed else 'passed'}")
    return 1 if table.failed else 0


if __name__ == "__main__":
    sys.exit(main())
