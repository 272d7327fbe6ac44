"""Problems that users of other gateways and brokers met on slow, unreliable and metered network links.

In virtual time.
"""

from __future__ import annotations

import asyncio
from collections import Counter

import pytest

from gateway.core.point import Priority
from gateway.core.quality import BAD, COMM_LOST, GOOD
from gateway.pipeline.flow.outboxes.outbox import Replay
from gateway.pipeline.flow.reporting.report import ReportOn, ReportPolicy
from gateway.pipeline.flow.streams.stream import Stream
from gateway.pipeline.flow.uplink import Route
from gateway.uplink.rate_limiter import RateLimiter
from tests.pipeline.flow import hub_rig
from tests.pipeline.flow.hub_rig import S
from tests.pipeline.flow.outbox_rig import Setup
from tests.support.virtual_time import now_ns, run
from tests.uplink.mqtt.simulated import Broker, Rig

pytestmark = pytest.mark.slow

BACKLOG = 1_000  # messages of 100 bytes: 40 s on a 20 kbit/s link


class Stored(Setup):
    """A real outbox and journal with a backlog, attached to the uplink of a rig."""

    def __init__(self, rig: Rig, replay: Replay) -> None:
        super().__init__(replay)
        self._uplink = rig.uplink
        for _ in range(BACKLOG):
            self.offer()
        route = Route(rule=0, messages=self._message, qos=1, retain=False, live_first=replay.live_first)
        rig.uplink.connect_outboxes([[self.outbox]], lambda _stream, _layout: (route,))

    def _wake(self) -> None:
        self._uplink.wake()

    @staticmethod
    def _message(batch, *, historical):
        return [(b"t/0", b"%d " % batch.seq + b"." * 90)]

    async def work(self, for_s: int) -> None:
        """Do the work of the journal's threads for `for_s` seconds."""
        for _ in range(10 * for_s):
            self.bench.journal.commit()
            self.thread.step()
            await asyncio.sleep(0.1)


@pytest.mark.parametrize("live_first", [True, False])
def test_new_values_need_not_wait_for_the_backlog_of_an_outage(*, live_first: bool) -> None:
    """Azure/iotedge#2486: after twelve days offline, a million stored messages were sent first."""

    async def main() -> None:
        broker = Broker()
        rig = Rig(broker, bits_per_s=20_000, latency_s=0.1)
        stored = Stored(rig, Replay(live_first=live_first))
        async with rig:
            read_s = {}
            for _ in range(60):
                _epoch, number = stored.offer()
                read_s[number] = now_ns() / S - broker.started_s
                await stored.work(1)
            await stored.work(5)
        came_s = {int(payload.split()[0]): at_s for at_s, topic, payload in broker.messages if topic == "t/0"}
        assert sorted(broker.values()["t/0"]) == list(range(1, BACKLOG + 61)), "all of them, each once"
        longest_s = max(came_s[number] - at_s for number, at_s in read_s.items())
        assert longest_s < 3 if live_first else longest_s > 30

    run(main())


def test_the_backlog_of_an_outage_does_not_flood_the_broker() -> None:
    """eclipse-mosquitto/mosquitto#1359: after reconnecting, a bridge sent 20,000 queued messages at once."""

    async def main() -> None:
        broker = Broker()
        rig = Rig(broker, pace=RateLimiter(messages_per_s=50))
        stored = Stored(rig, Replay())
        async with rig:
            await stored.work(25)
        assert broker.values()["t/0"] == list(range(1, BACKLOG + 1))
        assert max(Counter(int(at_s) for at_s, _, _ in broker.messages).values()) <= 50

    run(main())


@pytest.mark.parametrize("on", [ReportOn.CHANGE, ReportOn.SCAN])
@pytest.mark.parametrize("last", [(3, GOOD), (None, BAD | COMM_LOST)], ids=["a value", "the device is gone"])
@pytest.mark.parametrize("limit", ["report: min", "on_slow_line: min"])
def test_rate_limit_drops_intermediate_values_but_never_the_last(on, last, limit) -> None:
    """node-red/node-red#5183: of three consecutive messages, only the first was delivered."""
    layout = hub_rig.layout(count=1)
    policy = ReportPolicy(on=on, min_ns=60 * S if limit == "report: min" else 0)
    stream = Stream(name="rule", policy=policy, lane=Priority.NORMAL, columns={layout: (0,)})
    rig = hub_rig.Rig(stream, layouts=(layout,))
    rig.put(layout, 1)
    if limit == "on_slow_line: min":
        rig.hub.throttle({"rule": 60 * S})
    for value, quality in ((20, GOOD), last):
        rig.run_until(rig.clock.now_ns + S)
        rig.put(layout, value, quality=quality)
    rig.run_until(rig.clock.now_ns + 60 * S)
    sent = [(value, quality) for _, _, batch in rig.journal.records for _, value, quality, _ in batch.rows()]
    assert sent == [(1, GOOD), last]


@pytest.mark.parametrize(
    ("keys", "messages"),
    [({}, 60), ({"status_every_ns": 1_200 * S}, 3), ({"status_topic": b""}, 0)],
    ids=["each minute", "status_every", "status: false"],
)
def test_status_message_interval_is_configurable(keys, messages) -> None:
    """thingsboard/thingsboard-gateway#506: statistics were sent every 5 s and used up the user's quota."""

    async def main() -> None:
        broker = Broker()
        async with Rig(broker, **keys):
            await asyncio.sleep(3_590)
        assert [topic for _, topic, _ in broker.messages] == ["status"] * messages

    run(main())
