"""The agent's ports to systems that cannot run here.

They are compiled without warnings against declarations written from public manuals, and run on stand-ins.
This does not show that they run on the real systems.
"""

import subprocess

import pytest

from tests.firmware_bridge.agent_board import AGENT, SANITISERS, SOURCES, STRICT, object_file
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import ROOT

DECLARATIONS = ROOT / "tests" / "firmware_bridge" / "declarations"

pytestmark = pytest.mark.interop


@pytest.mark.parametrize("system", ["zephyr", "freertos", "vxworks", "qnx"])
def test_port_compiles_and_runs_on_a_stand_in(system, tmp_path):
    headers = DECLARATIONS / system
    options = [
        "-D_GNU_SOURCE",
        "-DEDGE_FREERTOS_HEAP_STATS",
        f"-I{AGENT}",
        "-isystem",
        headers,
        "-Wl,--wrap=open",
    ]
    sources = [headers / "standin.c", *(AGENT / "ports" / system).glob("*.c"), *map(object_file, SOURCES)]
    program = tmp_path / system
    subprocess.run([require("gcc"), *STRICT, *options, *SANITISERS, "-o", program, *sources], check=True)
    done = subprocess.run([program], capture_output=True, text=True, timeout=scaled_timeout(20), check=False)
    assert not done.returncode, done.stderr
