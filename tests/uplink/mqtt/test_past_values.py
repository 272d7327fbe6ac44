"""Values read later from a device's own history are marked as historical and never retained."""

from __future__ import annotations

import asyncio

from gateway.core.batch import BatchCause
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry
from tests.support.virtual_time import run
from tests.uplink.mqtt.simulated import Broker, Outbox, Rig


class Recorded(Outbox):
    """An outbox in which every second record is historical. Each message shows whether it was marked."""

    def take(self) -> DeliveryEntry | None:
        entry: DeliveryEntry | None = super().take()
        if entry is not None and entry.batch.seq % 2:
            entry.batch.cause = BatchCause.HISTORY
        return entry

    def message(self, batch, *, historical):
        return [(b"t/%d" % batch.seq, b"%d %d" % (batch.seq, historical))]


def test_historical_values_are_marked_and_not_retained(monkeypatch):
    monkeypatch.setattr("tests.uplink.mqtt.simulated.Outbox", Recorded)

    async def main() -> None:
        broker = Broker()
        async with Rig(broker, retain=True) as rig:
            rig.outbox.offer(4)
            await asyncio.sleep(5)
        payloads = [payload for _, topic, payload in broker.messages if topic.startswith("t/")]
        assert payloads == [b"1 1", b"2 0", b"3 1", b"4 0"]
        assert [topic for topic in broker.retained if topic.startswith("t/")] == ["t/2", "t/4"]

    run(main())
