"""A control centre's burst of set-points waits, and health warns of those above the limit."""

import pytest

from drivers.iec104.wire.terms import TypeId
from tests.drivers.iec104.driver_rig import CON, run_with_server
from tests.support.declared_limits import reaches

BURST = 200


@reaches("drivers.iec104.serving.operating.IN_PROGRESS_MAX")
@pytest.mark.parametrize("limit", [None, 1])
def test_a_burst_is_confirmed_up_to_the_limit(tmp_path, monkeypatch, limit):
    if limit:
        monkeypatch.setattr("drivers.iec104.serving.operating.IN_PROGRESS_MAX", limit)

    async def work(site, master):
        def confirmations():
            return [item for item in master.inbox if (item.type_id, item.cause) == (TypeId.C_SE_NC_1, CON)]

        for number in range(BURST):
            master.request(TypeId.C_SE_NC_1, number / 10, 0, address=3)
        await master.until(lambda: len(confirmations()) == BURST)
        warnings = site.gateway._core.commands.health().warnings
        assert any(item.negative for item in confirmations()) == bool(limit)
        assert ("too many were waiting" in str(warnings)) == bool(limit)

    run_with_server(tmp_path, work)
