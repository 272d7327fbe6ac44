"""What is said of uplinks that deliver nothing, and of one that cannot be made."""

from __future__ import annotations

import asyncio
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from gateway.core.driver import LinkState
from gateway.core.errors import LinkError
from gateway.pipeline.delivery.deliveries import Deliveries
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.uplink import UplinkReport
from gateway.runtime.uplinks import RunningUplink, Uplinks

S = 1_000_000_000


class Far:
    """Connected, and acknowledges whatever is sent."""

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


class Site:
    """Two uplinks, looked at each second."""

    def __init__(self) -> None:
        self.now_ns = 0
        self.far = {"one": Far(), "two": Far()}
        host = {
            Deliveries: SimpleNamespace(lanes_of=lambda _name: [[]], of=lambda _name: []),
            Hub: SimpleNamespace(take_spared=lambda _streams: 0),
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
        for name, far in self.far.items():
            self.uplinks._running[name] = RunningUplink(none, none, far)  # type: ignore[arg-type]  # a stand-in

    def after(self, seconds: int) -> tuple[str, ...]:
        """What is said after so long."""
        for _ in range(seconds):
            self.now_ns += S
            self.uplinks.each_second()
        health = self.uplinks.health()
        assert not health.reasons, "values are safe on disk"
        return health.warnings


@pytest.fixture
def site() -> Site:
    return Site()


def test_an_uplink_that_delivers_nothing_is_named_with_its_reason(site: Site) -> None:
    assert site.after(60) == ()
    one, two = site.far.values()
    one.is_connected = False
    assert site.after(20) == (), "it may take a moment"
    assert site.after(20) == ("uplink one is not connected for 40 s: connection refused",)
    two.refusal = "not authorized"
    (said,) = site.after(1)
    assert said.startswith("nothing is delivered, values wait on disk: uplink one is not connected")
    assert said.endswith("uplink two is refused: not authorized")
    two.refusal, one.is_connected = "", True
    assert site.after(1) == ()


def test_a_broker_that_acknowledges_nothing_is_no_delivery(site: Site) -> None:
    site.far["two"].is_idle = False
    for _ in range(5):
        site.far["two"].acknowledged += 1
        assert site.after(20) == (), "slow, but it moves"
    assert site.after(31) == ("uplink two gets no acknowledgement for 50 s",)


def test_messages_about_alarms_go_though_the_data_budget_is_used_up(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def main() -> None:
        sent: list[bytes] = []

        async def publish(_topic: bytes, payload: bytes) -> None:
            sent.append(payload)

        monkeypatch.setattr(Far, "publish_document", staticmethod(publish), raising=False)
        monkeypatch.setattr(site.uplinks._policy, "is_used_up", lambda _uplink: True)
        monkeypatch.setattr(site.uplinks._policy, "reason", lambda _uplink: "the data budget is used up")
        with pytest.raises(LinkError, match="data budget"):
            await site.uplinks.publish("one", b"t", b"a document")
        await site.uplinks.publish("one", b"t", b"an alarm", is_urgent=True)
        assert sent == [b"an alarm"]

    asyncio.run(main())
