"""`python -m gateway.fleet.installer`: like `gateway fleet install`, but loads no other command."""

from __future__ import annotations

import argparse
import shlex
import sys
from pathlib import Path

from gateway.aio.host.logs import set_up_logs
from gateway.disk.state_directory import INSTALLED_STATE
from gateway.fleet.errors import FleetError
from gateway.fleet.installer.installer import Installer
from gateway.fleet.installer.machine import Machine
from gateway.fleet.locations import Locations

if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="Install the update that the agent has requested.")
    parser.add_argument("--state", type=Path, default=INSTALLED_STATE)
    parser.add_argument("--config", type=Path)
    parser.add_argument("--restart", type=shlex.split, default=())
    given = parser.parse_args()
    set_up_logs()
    try:
        Installer(
            Machine.from_locations(
                Locations.from_state_dir(given.state, given.config), restart_command=given.restart
            )
        ).run()
    except FleetError as error:
        sys.exit(f"gateway: {error}")
