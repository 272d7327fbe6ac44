"""Unit tests of the C agent under the sanitisers, on a fake system whose time and tasks the test controls."""

import re
import subprocess

import pytest

from tests.firmware_bridge.damage import damaged_messages
from tests.firmware_bridge.desk_program import DESK, desk_program
from tests.support.timeouts import scaled_timeout

INCLUDED_SOURCES = {"checks": "agent.c", "updates": "images.c"}
CHECKS = [
    (name, check)
    for name in INCLUDED_SOURCES
    for check in re.findall(r"CHECK\((\w+)\),", (DESK / f"{name}.c").read_text())
]

pytestmark = pytest.mark.interop


@pytest.fixture(scope="module")
def programs(tmp_path_factory):
    folder = tmp_path_factory.mktemp("desk")
    return {name: desk_program(folder, name, without=source) for name, source in INCLUDED_SOURCES.items()}


@pytest.mark.parametrize(("name", "check"), CHECKS)
def test_c_unit_check_passes(programs, name, check):
    done = subprocess.run(
        [programs[name], check], capture_output=True, text=True, timeout=scaled_timeout(20), check=False
    )
    assert not done.returncode, done.stderr


def test_corrupted_messages_get_an_error_or_no_response():
    """`script/torture --boards 1000000` runs more iterations."""
    summary = damaged_messages(20_000, seed=7, within_s=scaled_timeout(20))
    responses, changes, from_lines, uploads, trials = (int(number) for number in re.findall(r"\d+", summary))
    assert responses > 10_000
    assert changes > 100
    assert from_lines > 500
    assert uploads > 50
    assert trials > 2
