"""The review of a change names what a renamed or removed tag leaves behind."""

from __future__ import annotations

import asyncio
import json

from gateway.aio.clock import SystemClock
from gateway.api.ports import Configuration
from gateway.config.load import load
from gateway.core.alarms import Alarms
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime.runtime import Gateway
from tests.support.dead_port import dead_port
from tests.support.timeouts import scaled_timeout

SITE = """
version: 1
gateway: {name: g}
http: {listen: "127.0.0.1:0"}
journal: {history: {keep: 1d}}
links: {bus: {driver: modbus, host: "127.0.0.1:PORT"}}
devices:
  oven: {link: bus, unit: 1, tags: {heat: {at: "hr:0", type: int16, alarm: {high: 5}}}}
  fan: {link: bus, unit: 2, tags: {speed: {at: "hr:0", type: int16, alarm: {high: 5}}}}
uplinks: {cloud: {kind: mqtt, url: "mqtt://127.0.0.1:PORT"}}
publish: [{uplink: cloud, topic: "p/{device}/{tag}", retain: true}]
""".replace("PORT", str(dead_port()))


def run(tmp_path, text, scenario):
    config = tmp_path / "gateway.yaml"
    config.write_text(text)

    async def main():
        gateway = Gateway(config, state=tmp_path / "state", clock=SystemClock())
        task = asyncio.create_task(gateway.run(load(config, kinds())))
        try:
            async with asyncio.timeout(scaled_timeout(20)):
                while not gateway._is_started:  # noqa: ASYNC110 - there is no event to wait for
                    await asyncio.sleep(0.005)
            return await scenario(gateway._ports.host(Configuration), gateway._ports.service(Alarms))
        finally:
            gateway.stop()
            await task

    return asyncio.run(main())


async def side_effects(configuration, text):
    return (await configuration.try_out({"gateway.yaml": text.encode()})).effect.side_effects


async def removals(_configuration, alarms):
    changes, _ = await alarms.history_since(0)
    return [(item.name, item.removed_while) for item in changes if item.removed_while]


def test_a_rename_is_announced_and_recorded(tmp_path):
    folder = tmp_path / "state/features/dashboards"
    (folder / "trend-views").mkdir(parents=True)
    for file, item in {
        "a": {"name": "Heat", "widgets": [{"kind": "value", "tags": ["oven/heat"]}]},
        "b": {"name": "List", "widgets": [{"kind": "alarms", "device": "oven"}]},
        "c": {"name": "Other", "widgets": [{"kind": "value", "tags": ["fan/speed"]}, {"kind": "alarms"}]},
        "trend-views/a": {"name": "Both", "tags": ["fan/speed", "oven/heat"], "span_ms": 1000},
        "trend-views/b": {"name": "Other", "tags": ["fan/speed"], "span_ms": 1000},
    }.items():
        (folder / f"{file}.json").write_text(json.dumps(item))
    renamed = SITE.replace("oven", "kiln")

    async def rename(configuration, alarms):
        for name in ("oven/heat:high", "fan/speed:high"):
            assert await alarms.take_out_of_service(name, by="erik", comment="repair") == ""
        assert await side_effects(configuration, SITE + "# a comment\n") == ()
        warnings = "\n".join(await side_effects(configuration, renamed))
        for items in (
            "device oven -> kiln: add `uid: oven`",
            "oven/heat:high (out of service)",
            "Heat, List",
            "Both",
            "p/oven/heat",
        ):
            assert f": {items}." in warnings
        (tmp_path / "gateway.yaml").write_text(renamed)
        await configuration.reload()
        return await removals(configuration, alarms)

    first = run(tmp_path, SITE, rename)
    assert first == [("oven/heat:high", "out of service")]
    after_restart = run(tmp_path, renamed.replace("speed", "rpm"), removals)
    assert after_restart == [*first, ("fan/speed:high", "out of service")]


def test_a_feature_that_cannot_check_is_reported(tmp_path):
    (tmp_path / "state/features").mkdir(parents=True)
    (tmp_path / "state/features/dashboards").write_text("not a directory")
    warnings = run(tmp_path, SITE, lambda config, _: side_effects(config, SITE.replace("heat", "t")))
    assert any(text.startswith("Cannot check how this change affects dashboards: ") for text in warnings)
    assert any("p/oven/heat" in text for text in warnings)
