"""SocketCAN and J1939 of a real Linux kernel as peers. One boot runs all of `linux_scenarios.py`."""

from __future__ import annotations

import json

import pytest

from tests.drivers.can.linux_guest import GuestUnavailableError, run_in_guest
from tests.drivers.can.linux_scenarios import MARK, SCENARIOS
from tests.support.peers import in_ci, require_x86

pytestmark = [pytest.mark.interop, pytest.mark.long, pytest.mark.timeout(1800)]


@pytest.fixture(scope="module")
def console(tmp_path_factory: pytest.TempPathFactory) -> str:
    require_x86("the guest with SocketCAN")
    try:
        return run_in_guest("tests.drivers.can.linux_scenarios", tmp_path_factory.mktemp("guest"))
    except GuestUnavailableError as error:
        if in_ci():
            raise
        pytest.skip(str(error))


@pytest.mark.parametrize("scenario", [scenario.__name__ for scenario in SCENARIOS])
def test_on_a_real_kernel(console: str, scenario: str) -> None:
    lines = [line.removeprefix(MARK) for line in console.splitlines() if line.startswith(MARK)]
    failures = dict(map(json.loads, lines))
    if failure := failures.get(scenario, f"the guest did not finish it:\n{console[-4000:]}"):
        pytest.fail(failure, pytrace=False)
