"""The review predicts where a change sends waiting values, and the reload does the same."""

from __future__ import annotations

import asyncio
import json
from types import SimpleNamespace

import pytest

from gateway.aio.clock import SystemClock
from gateway.api.ports import Configuration
from gateway.config.load import load
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.plan.receivers import receiver_of
from gateway.runtime.runtime import Gateway
from tests.support.dead_port import dead_port
from tests.support.timeouts import scaled_timeout

pytestmark = pytest.mark.slow

SITE = """
version: 1
gateway: {name: g}
http: {listen: "127.0.0.1:0"}
devices: {oven: {host: "127.0.0.1:PORT", unit: 1, tags: {heat: {at: "hr:0", type: int16}}}}
"""
REMOVED, REDIRECTED = "This change removes it", "This change sends them to a different address: uplink"


async def until(condition) -> None:
    async with asyncio.timeout(scaled_timeout(20)):
        while not condition():  # noqa: ASYNC110 - there is no event to wait for
            await asyncio.sleep(0.005)


# Each step has its uplinks as "name address topic", the warning, and the uplink that gets the first backlog.
@pytest.mark.parametrize(
    "steps",
    [
        [("u2 A t", "", "u2"), ("vendor B v", REMOVED, None), ("u2 A t", "", "u2")],
        [("u2 A v", "", "u2")],
        [("u2 B t", f"{REDIRECTED} u2 at B", "u2"), ("plant A t", f"{REDIRECTED} plant at A", "plant")],
        [("plant B t", f"{REDIRECTED} plant at B", "plant")],
        [("vendor B v", REMOVED, None), ("v2 B v", "", None), ("v2 B v, plant A t", "", "plant")],
        [("vendor B v", REMOVED, None), ("vendor B v, plant C t", f"{REDIRECTED} plant at", "plant")],
        [("old A t, plant B v", "", "old"), ("plant A t", "", "plant")],
        [("old A t, plant B v", "", "old"), ("plant B v", REMOVED, None)],
        [("old A t, plant B t", "", "old")],
    ],
    ids=lambda steps: " then ".join(step[0] for step in steps),
)
def test_review_and_reload_agree(steps, tmp_path, caplog):
    config, urls = tmp_path / "gateway.yaml", {name: f"mqtt://127.0.0.1:{dead_port()}" for name in "ABC"}
    base = SITE.replace("PORT", str(dead_port()))

    def text(uplinks: str) -> bytes:
        entries = [entry.split() for entry in uplinks.split(",")]
        models = {
            name: {"kind": "mqtt", "url": urls[address], "status": False} for name, address, _ in entries
        }
        rules = [{"uplink": name, "topic": topic} for name, _, topic in entries]
        return f"{base}uplinks: {json.dumps(models)}\npublish: {json.dumps(rules)}\n".encode()

    async def change(gateway: Gateway) -> None:
        await until(lambda: gateway._is_started)
        deliveries, configuration = gateway._core.deliveries, gateway._ports.host(Configuration)

        def waiting() -> dict[str, str]:
            return {item.name: item.taker for item, _, records in deliveries.backlogs() if records}

        await until(waiting)  # the tag's bad quality
        for uplinks, warning, taker in steps:
            effect = (await configuration.try_out({"gateway.yaml": text(uplinks)})).effect
            review = " ".join(effect.undelivered).replace(urls["A"], "A").replace(urls["B"], "B")
            assert warning in review if warning else not review
            caplog.clear()
            config.write_bytes(text(uplinks))
            await configuration.reload()
            assert waiting().get("plant t */*") == taker
            assert ("different receiver" in caplog.text) == (REDIRECTED in review)

    async def main() -> None:
        gateway = Gateway(config, state=tmp_path / "state", clock=SystemClock())
        task = asyncio.create_task(gateway.run(load(config, kinds())))
        try:
            await change(gateway)
        finally:
            gateway.stop()
            await task

    config.write_bytes(text("plant A t"))
    asyncio.run(main())


def test_receiver_hides_secrets_and_ignores_credentials():
    first, same, other = (
        receiver_of(SimpleNamespace(url=url))
        for url in ("https://u:p@h:1/a?key=s", "https://u:q@h:1/a?key=s", "https://h:1/b")
    )
    assert first.address == other.address == "https://h:1"
    assert first == same != other
    assert receiver_of(SimpleNamespace(brokers=("b:1", "a:1"))).describe("k") == "uplink k at a:1, b:1"
    assert receiver_of(object()).describe("k") == "uplink k"
