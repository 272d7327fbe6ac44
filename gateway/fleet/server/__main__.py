"""`python -m gateway.fleet.server [--state DIR]`: like `gateway fleet serve`, but loads no other command."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path

from gateway.disk.state_directory import state_directory
from gateway.fleet.errors import FleetError
from gateway.fleet.server.main import serve_fleet

if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="python -m gateway.fleet.server")
    parser.add_argument("--state", type=Path, default=state_directory(), metavar="DIR")
    try:
        serve_fleet(parser.parse_args().state)
    except FleetError as error:
        sys.exit(str(error))
