"""The health warnings for uplinks that deliver nothing, and for one that cannot be created."""

from __future__ import annotations

import asyncio
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from gateway.core.driver import LinkState
from gateway.core.errors import LinkError
from gateway.core.probation import Probation
from gateway.pipeline.delivery.deliveries import Deliveries
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.uplink import UplinkReport
from gateway.runtime.connections.running_uplink import RunningUplink
from gateway.runtime.connections.uplink_health import assess
from gateway.runtime.connections.uplinks import Uplinks

S = 1_000_000_000


class FakeUplink:
    """A fake uplink that is connected and acknowledges everything."""

    def __init__(self) -> None:
        self.is_connected = self.is_idle = True
        self.refusal = ""
        self.acknowledged = 0

    def report(self) -> UplinkReport:
        return UplinkReport(
            state=LinkState.UP if self.is_connected else LinkState.DOWN,
            address="",
            refusal=self.refusal,
            error="connection refused",
            acknowledged=self.acknowledged,
        )


class MonitoredUplinks:
    """Two uplinks, checked every second."""

    def __init__(self) -> None:
        self.now_ns = 0
        self.fakes = {"one": FakeUplink(), "two": FakeUplink()}
        host = {
            Deliveries: SimpleNamespace(
                lanes_of=lambda _name: [[]],
                for_consumer=lambda _name: [],
                listeners=SimpleNamespace(each_second=lambda *_, **__: None),
            ),
            Probation: Probation(),
            Hub: SimpleNamespace(take_throttled_count=lambda _streams: 0),
        }
        none: Any = None
        ports: Any = SimpleNamespace(
            clock=SimpleNamespace(monotonic_ns=lambda: self.now_ns),
            supervisor=SimpleNamespace(launch=None),
            run_in_thread=None,
            filesystem=None,
            state=Path(),
            host=host.get,
            service=lambda *_, **__: None,
        )
        self.uplinks = Uplinks(ports, committed=none, is_settled=none)
        self.uplinks._site = SimpleNamespace(pair=None)
        for name, uplink in self.fakes.items():
            self.uplinks._running[name] = RunningUplink(none, none, uplink)  # type: ignore[arg-type]  # a fake

    def after(self, seconds: int) -> tuple[str, ...]:
        """Advance by `seconds` and return the warnings."""
        for _ in range(seconds):
            self.now_ns += S
            self.uplinks.each_second()
        health = self.uplinks.health()
        assert not health.reasons, "values are safe on disk"
        return health.warnings


@pytest.fixture
def site() -> MonitoredUplinks:
    return MonitoredUplinks()


def test_an_uplink_that_delivers_nothing_is_reported_with_its_reason(site: MonitoredUplinks) -> None:
    assert site.after(60) == ()
    first, two = site.fakes.values()
    first.is_connected = False
    assert site.after(20) == (), "it may take a moment"
    assert site.after(20) == ("uplink one has been disconnected for 40 s: connection refused",)
    two.refusal = "not authorized"
    (warning,) = site.after(1)
    assert warning.startswith(
        "no uplink is delivering, values are buffered on disk: uplink one has been disconnected"
    )
    assert warning.endswith("uplink two is rejected: not authorized")
    no_store: Any = None
    assert assess(two.report(), 0, no_store)[1] == "rejected: not authorized"  # it follows "is down: "
    two.refusal, first.is_connected = "", True
    assert site.after(1) == ()


def test_broker_that_acknowledges_nothing_is_reported(site: MonitoredUplinks) -> None:
    site.fakes["two"].is_idle = False
    for _ in range(5):
        site.fakes["two"].acknowledged += 1
        assert site.after(20) == (), "slow, but it moves"
    assert site.after(31) == ("uplink two has received no acknowledgement for 50 s",)


def test_alarm_messages_are_sent_even_if_the_data_budget_is_used_up(
    site: MonitoredUplinks, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def main() -> None:
        sent: list[bytes] = []

        async def publish(_topic: bytes, payload: bytes) -> None:
            sent.append(payload)

        monkeypatch.setattr(FakeUplink, "publish_document", staticmethod(publish), raising=False)
        monkeypatch.setattr(site.uplinks._policy, "is_used_up", lambda _uplink: True)
        monkeypatch.setattr(site.uplinks._policy, "reason", lambda _uplink: "the data budget is used up")
        with pytest.raises(LinkError, match="data budget"):
            await site.uplinks.publish("one", b"t", b"a document")
        await site.uplinks.publish("one", b"t", b"an alarm", is_urgent=True)
        assert sent == [b"an alarm"]

    asyncio.run(main())
