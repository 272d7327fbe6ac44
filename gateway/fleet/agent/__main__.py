"""`python -m gateway.fleet.agent`: runs the agent without loading the rest of the command line, to save
memory.
"""

from __future__ import annotations

import argparse
import sys
from pathlib import Path

from gateway.aio.host.process import run_process
from gateway.fleet.agent.process import run_agent
from gateway.fleet.errors import FleetError
from gateway.fleet.locations import Locations
from gateway.terminal.locate import machine_state_dir


def main() -> None:
    """Run the agent. Exits with status 1 if it cannot run."""
    parser = argparse.ArgumentParser(prog="python -m gateway.fleet.agent", description="Run the fleet agent.")
    parser.add_argument("--state", type=Path, metavar="DIR", help="state directory of the gateway")
    state = parser.parse_args().state or machine_state_dir()
    try:
        run_process(lambda: run_agent(Locations.from_state_dir(state.absolute())), is_small=True)
    except FleetError as error:
        sys.exit(f"gateway: {error}")


if __name__ == "__main__":
    main()
