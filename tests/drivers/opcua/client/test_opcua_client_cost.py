"""A received value costs the gateway half of what asyncua's own handler needs for it, at most."""

import pytest

from tests.drivers.opcua.client_costs import measure_clients
from tests.peers import require

RATIO_MAX = 0.5


@pytest.mark.interop
@pytest.mark.long
@pytest.mark.timeout(300)
def test_a_received_value_costs_half_of_asyncuas():
    require("asyncua")
    ours_us, theirs_us = measure_clients()
    assert 0 < ours_us < RATIO_MAX * theirs_us
