"""A reload that coincides with a stop starts nothing that the stop has already ended."""

from __future__ import annotations

import asyncio

import pytest

from gateway.config.load import load
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime.runtime import Gateway
from tests.aio.memory import until

CONFIG = 'version: 1\ngateway: {name: %s}\nhttp: {listen: "127.0.0.1:0"}\n'


@pytest.mark.parametrize("name", ["old", "new"], ids=["unchanged", "changed"])
def test_stopped_services_stay_stopped(tmp_path, monkeypatch, name):
    config = tmp_path / "gateway.yaml"
    config.write_text(CONFIG % "old")

    async def main():
        gateway = Gateway(config, state=tmp_path / "state")
        drain, restarted = gateway._drain, []

        async def drain_and_reload():
            await drain()
            config.write_text(CONFIG % name)
            gateway._reloader.request()
            for _ in range(100):  # each step of the reload in this worker lets it run further
                await gateway._loading.run(lambda: None)
            restarted.extend(gateway.services.running())

        monkeypatch.setattr(gateway, "_drain", drain_and_reload)
        running = asyncio.create_task(gateway.run(load(config, kinds())))
        await until(lambda: gateway.is_started)
        gateway.stop()
        assert (await running, gateway.site.name, restarted) == (0, "old", [])

    asyncio.run(main())
