"""Records whose rejected messages exceed their buffer are dropped once, with the right reason."""

from __future__ import annotations

import asyncio

import pytest

from gateway.core.health.accounting import DropReason
from gateway.kit.mqtt.wire.terms import Version
from gateway.pipeline.delivery.rejected_changes import RejectedBuffer
from tests.support.virtual_time import run
from tests.uplink.mqtt.strict_broker import Strict, scan, site


@pytest.mark.parametrize(
    ("buffer", "reason"),
    [
        (RejectedBuffer("b", max_bytes=1), DropReason.BUFFER_FULL),
        (RejectedBuffer("b", keep_ns=10**10), DropReason.TOO_OLD),
        (RejectedBuffer("b", keep_ns=10**10, is_keep_configured=True), DropReason.EXPIRED),
    ],
)
def test_a_trimmed_record_is_dropped(tmp_path, buffer, reason):
    async def main():
        async with site(tmp_path, Strict("t/1"), buffer, version=Version.V5) as (rig, store):
            await scan(rig, 3)
            await asyncio.sleep(70)
            assert (store.counts.set_aside, store.counts.dropped) == (0, {reason: 3})

    run(main())
