"""A received value costs the gateway at most half of what it costs in asyncua's own handler."""

import pytest

from tests.drivers.opcua.client_costs import measure_clients
from tests.support.peers import require

RATIO_MAX = 0.5


@pytest.mark.interop
@pytest.mark.timeout(300)
def test_a_received_value_costs_half_of_asyncuas():
    require("asyncua")
    ours_us, theirs_us = measure_clients()
    assert 0 < ours_us < RATIO_MAX * theirs_us
