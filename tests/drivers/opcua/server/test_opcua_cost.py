"""A notification costs at most a tenth of what it costs in asyncua's server."""

import pytest

from tests.drivers.opcua.costs import measure
from tests.support.peers import require

RATIO_MAX = 0.1


@pytest.mark.interop
@pytest.mark.timeout(300)
def test_a_notification_costs_a_tenth_of_asyncuas():
    require("asyncua")
    asyncua_result = measure("asyncua", 300)
    gateway_result = measure("ours", 1000)
    assert gateway_result.notifications > asyncua_result.notifications > 0
    assert gateway_result.us < RATIO_MAX * asyncua_result.us
