"""Build the agent with a test program from `desk/`, using the address and undefined behaviour sanitisers."""

import subprocess
from pathlib import Path

from tests.firmware_bridge.agent_board import AGENT, SANITISERS, SOURCES, STRICT, object_file
from tests.support.peers import require
from tests.system.waiting import ROOT

DESK = ROOT / "tests" / "firmware_bridge" / "desk"


def desk_program(folder: Path, name: str, *, without: str) -> Path:
    """Build the program and return its path.

    `without` is the source file that the program includes directly, to access its internals.
    """
    program = folder / name
    sources = [
        DESK / f"{name}.c",
        object_file(DESK / "port.c"),
        object_file(DESK / "flash.c"),
        *(object_file(path) for path in SOURCES if path.name != without),
    ]
    subprocess.run([require("gcc"), *STRICT, *SANITISERS, f"-I{AGENT}", "-o", program, *sources], check=True)
    return program
