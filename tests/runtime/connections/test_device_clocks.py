"""A running gateway applies `timestamps`, shows wrong device clocks, and shows links without values."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from gateway.aio.clock import SystemClock
from gateway.config.load import load
from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.driver import DeviceReport, DeviceState, LinkReport, LinkState
from gateway.core.quality import parse
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime.connections.link_monitor import effective_report
from gateway.runtime.runtime import Gateway
from tests.aio.memory import until
from tests.support.dead_port import dead_port

SITE = """
version: 1
gateway: {name: g}
http: {listen: "127.0.0.1:0"}
links:
  a: {driver: iec104, host: "127.0.0.1:%d"}
  b: {driver: dnp3, host: "127.0.0.2:%d", timestamps: gateway}
devices:
  default: {link: a, common_address: 1, tags: {u: {at: 1, type: float}}}
  own-key: {link: a, common_address: 2, timestamps: gateway, tags: {u: {at: 1, type: float}}}
  link-key: {link: b, remote: 10, tags: {u: {at: "ai:0"}}}
"""
HOUR_NS = 3600 * 10**9


def test_timestamps_key_selects_the_time_and_a_wrong_clock_is_reported(tmp_path: Path) -> None:
    async def main() -> None:
        config, clock = tmp_path / "gateway.yaml", SystemClock()
        config.write_text(SITE % ((dead_port(),) * 2))
        gateway = Gateway(config, state=tmp_path / "state", clock=clock)
        task = asyncio.create_task(gateway.run(load(config, kinds())))
        await until(lambda: hasattr(gateway, "status") and len(gateway.status.status().links) == 2)
        now_ns, times = clock.wall_ns(), {}
        for layout in gateway.compiled.layouts:
            batch = Batch(
                layout=layout, values=(1.0,), columns=(0,), kind=BatchKind.EVENT, cause=BatchCause.EVENT,
                received_ns=now_ns, source_time_ns=now_ns + HOUR_NS,
            )  # fmt: skip
            gateway.hub.put(batch)
            times[layout.device] = gateway.hub.image.snapshot(layout).view().source_ns
        assert times == {"default": (now_ns + HOUR_NS,), "own-key": (None,), "link-key": (None,)}
        policies = map(gateway.hub.source_times.policy_of, gateway.compiled.layouts)
        assert {each.link for each in policies if each.sends_backlog_first} == {"b"}
        a, b = gateway.status.status().links
        assert a.warning.startswith("the clock of default is 60 min ahead")
        assert not b.warning
        assert f"link a: {a.warning}" in gateway.status.health().warnings
        gateway._stop.set()
        assert await task == 0

    asyncio.run(main())


@pytest.mark.parametrize(
    ("states", "qualities", "expected"),
    [
        ((), (), LinkState.UP),
        (("demoted", "ok"), ("bad/comm-lost", "good"), LinkState.UP),
        (("demoted", "demoted"), ("bad/comm-lost",), LinkState.DOWN),
        (("degraded",), ("bad/no-such-address", "good"), LinkState.UP),
        (("degraded",), ("bad/invalid",), LinkState.UP),
        (("degraded",), ("bad/device-failure", "bad/not-yet-read"), LinkState.DOWN),
        (("unknown",), ("bad/comm-lost",), LinkState.CONNECTING),
        (("unknown",), ("bad/not-yet-read",), LinkState.UP),
    ],
)
def test_a_connected_link_is_up_only_if_a_device_delivers(
    states: tuple[DeviceState, ...], qualities: tuple[str, ...], expected: LinkState
) -> None:
    reasons = {"demoted": "why", "degraded": "why"}
    devices = [DeviceReport(name="d", state=state, reason=reasons.get(state, "")) for state in states]
    report = LinkReport(state=LinkState.UP, address="", devices=devices)
    effective = effective_report(report, [tuple(map(parse, qualities))])
    assert effective.state is expected
    assert bool(effective.reason) is (expected is not LinkState.UP)
