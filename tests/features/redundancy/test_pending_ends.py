"""Twenty alarms of a device clear at once on the standby of a pair.

If the standby has closed the device's link, the faults may still exist, so receivers must not see the alarms
clear until the active gateway confirms it. That also holds if the last health report predates the closing.
Neither gateway computes a health report for each alarm, which would stall a large site.
"""

from __future__ import annotations

import asyncio
from unittest import mock

import pytest
from msgspec.structs import replace

from gateway.core.alarms import AlarmState
from gateway.features.alarms.pair.pending_ends import PendingEnds
from gateway.features.alarms.saving.pair_state import End
from gateway.features.alarms.service import AlarmService
from gateway.pipeline.status.status import Status
from tests.features.redundancy.figures_rig import site
from tests.features.redundancy.rig import PairRig
from tests.support.virtual_time import run

pytestmark = [pytest.mark.slow, pytest.mark.simulation]

ENDED = [AlarmState(source="plc", condition=f"fault {number}") for number in range(20)]


@pytest.mark.parametrize("is_shared", [True, False])
def test_standby_leaves_alarms_of_a_closed_link_to_the_active_gateway(tmp_path, is_shared):
    def clear_on_standby(ports, outdated_report):
        model, ends = ports.host(Status).model, PendingEnds(ports)
        model._last = outdated_report
        with mock.patch.object(model, "report", wraps=model.report) as report:
            withheld = [state for state in ENDED if ends.record(state, replace(state, is_active=True))]
        assert withheld == ([] if is_shared else ENDED)  # a shared link stays open on the standby
        assert report.call_count <= 1

    async def publish_on_active(ports):
        model, ends = ports.host(Status).model, [End(state, 0) for state in ENDED]
        with mock.patch.object(model, "report", wraps=model.report) as report:
            handled = PendingEnds(ports).publish(ports.service(AlarmService), ends)
        assert len(handled) == len(ENDED)
        return report.call_count

    async def main():
        async with PairRig(tmp_path, site(is_shared=is_shared)) as rig:
            await asyncio.sleep(3)
            clear_on_standby(rig.ports(2), outdated_report=rig.ports(1).host(Status).model.report())
            health_reports = await rig[1].call(lambda: publish_on_active(rig.ports(1)))
            assert health_reports == 1

    run(main())
