"""After a start, the server's history is read from the point where the journal ends."""

import asyncio
from types import SimpleNamespace

import pytest

pytest.importorskip("asyncua", reason="the client runs on it")

from drivers.opcua.client.backfill.last_values import LOOK_BACK_NS, last_stop, restore_last_values
from gateway.core.point import Point, ValueType
from gateway.pipeline.status.history import HistoryService
from tests.pipeline.journal.historian_model import PUMP, HistoryModel
from tests.pipeline.journal.support import SECOND_NS as S
from tests.support.timeouts import scaled_timeout

HOUR = 3600 * S


@pytest.mark.parametrize("ahead_ns", [0, -2 * HOUR, 26 * HOUR], ids=["same clock", "behind", "ahead"])
def test_backfill_resumes_after_last_value_by_server_clock(ahead_ns):
    async def main():
        past = HistoryModel()
        for number in range(200):
            source_ns = past.clock.wall_ns() + ahead_ns
            past.put(PUMP, (float(number), 0.0), source_ns=source_ns, columns=(0, 1))
            past.wait(S)
        stopped_ns = past.clock.wall_ns()
        past.restart(HOUR)
        past.bench.journal.commit()
        service = HistoryService(past.bench.journal, clock=past.clock)
        recorded, quiet = [
            SimpleNamespace(
                point=Point(device=PUMP.device, tag=tag, type=ValueType.FLOAT),
                call=None,
                source_ns=0,
                source_value=None,
            )
            for tag in ("t0", "quiet")
        ]
        try:
            async with asyncio.timeout(scaled_timeout(20)):
                lost_ns = await last_stop(service, past.clock.wall_ns())
                assert abs(lost_ns - stopped_ns) < 2 * S
                await restore_last_values(
                    [recorded, quiet], service, lost_ns=lost_ns, ahead_ns=ahead_ns, silence_ns=0, is_new=False
                )
        finally:
            service.close()
        assert (recorded.source_ns, recorded.source_value) == (source_ns, 199.0)
        assert abs(quiet.source_ns - (stopped_ns + ahead_ns - LOOK_BACK_NS)) < 2 * S

    asyncio.run(main())
