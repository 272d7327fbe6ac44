"""Fill an outbox with messages that the receiver has rejected."""

from __future__ import annotations

from gateway.kit.mqtt.wire.terms import Version
from gateway.runtime.connections.uplink_health import pending_work
from tests.uplink.mqtt.strict_broker import Strict, scan, site


async def reject_three(directory):
    directory.mkdir(exist_ok=True)
    async with site(directory, Strict("t/1"), version=Version.V5) as (rig, store):
        await scan(rig, 3)
        assert pending_work(0, store) == (3, "messages")
        assert pending_work(2, store) == (5, "batches and messages")
