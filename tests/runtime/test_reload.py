"""Reloading a running gateway: reading the files does not block the event loop."""

from __future__ import annotations

import asyncio
import gc
import threading
from pathlib import Path
from typing import Any, Self

import pytest

from gateway.aio.clock import SystemClock
from gateway.config.load import load
from gateway.config.site import Site
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime import config_loader, runtime
from tests.aio.memory import until
from tests.support.dead_port import dead_port
from tests.support.timeouts import scaled_timeout

CONFIG = """
version: 1
gateway: {name: g%s}
http: {listen: "127.0.0.1:0"}
"""


def test_event_loop_keeps_running_while_a_configuration_is_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    config = tmp_path / "gateway.yaml"
    config.write_text(CONFIG % 1)
    started, gate = threading.Event(), threading.Event()

    def slow(path: Path, known_kinds: object, *, before: Site, **options: Any) -> Site:
        started.set()
        assert gate.wait(scaled_timeout(8))
        return load(path, known_kinds, before=before, **options)  # type: ignore[arg-type]  # as it was called

    async def main() -> tuple[str, int]:
        gateway = runtime.Gateway(config, state=tmp_path / "state", clock=SystemClock())
        task = asyncio.get_running_loop().create_task(gateway.run(load(config, kinds())))
        await until(lambda: "maintenance" in gateway._supervisor._tasks)
        monkeypatch.setattr(config_loader, "load", slow)
        config.write_text(CONFIG % 2)
        gateway._reloader.request()
        await until(started.is_set)  # the loop keeps running while the configuration is being read
        assert gateway.site.name == "g1"
        gate.set()
        await until(lambda: gateway.site.name == "g2")
        gateway._stop.set()
        return gateway.site.name, await task

    assert asyncio.run(main()) == ("g2", 0)


PLANT = """
version: 1
gateway: {name: g}
http: {listen: "127.0.0.1:0"}
journal: {history: {keep: 1d}}
links: {l: {driver: modbus, host: "127.0.0.1:%d"}, k: {driver: modbus, host: "127.0.0.2:%d"}}
uplinks: {b: {kind: mqtt, url: "mqtt://127.0.0.1:%d", username: u, password_file: secret}}
publish: [{uplink: b, topic: "x/{device}", match: ["*/*"]}]
include: [more/*.yaml]
"""
DEVICE = 'devices: {%s: {link: %s, unit: 1, tags: {a: {at: "hr:0", type: uint16, unit: %s}}}}\n'


class Reloading:
    """A running gateway whose configuration files the test can change."""

    def __init__(self, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.directory = directory
        self.loads = 0
        (directory / "more").mkdir()
        port = dead_port("127.0.0.2")
        self.write("gateway.yaml", PLANT % (port, port, port))
        self.write("more/d.yaml", DEVICE % ("d", "l", "A"))
        self.write("more/e.yaml", DEVICE % ("e", "k", "A"))
        self.write("secret", "one")

        def counted(path: Path, known_kinds: object, *, before: Site, **options: Any) -> Site:
            self.loads += 1
            return load(path, known_kinds, before=before, **options)  # type: ignore[arg-type]  # as it was called

        monkeypatch.setattr(config_loader, "load", counted)

    def write(self, name: str, text: str) -> None:
        (self.directory / name).write_text(text)

    async def __aenter__(self) -> Self:
        self.gateway = runtime.Gateway(self.directory, state=self.directory / "state", clock=SystemClock())
        running = self.gateway.run(load(self.directory, kinds()))
        self.task = asyncio.get_running_loop().create_task(running)
        await until(lambda: "maintenance" in self.gateway._supervisor._tasks)
        return self

    async def __aexit__(self, *_: object) -> None:
        self.gateway._stop.set()
        assert await self.task == 0

    async def reload(self) -> int:
        """Reload, and return how many times the files were parsed."""
        before = self.loads
        self.gateway._reloader.request()
        await until(lambda: not self.gateway._reloader.requested)
        return self.loads - before


def test_files_are_parsed_again_only_if_one_of_them_changed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def main() -> None:
        async with Reloading(tmp_path, monkeypatch) as site:
            assert await site.reload() == 0
            site.write("more/d.yaml", DEVICE % ("d", "l", "A") + "# a note\n")
            assert await site.reload() == 1
            assert await site.reload() == 0
            site.write("secret", "two")
            assert await site.reload() == 1
            assert await site.reload() == 0
            site.write("more/f.yaml", DEVICE % ("f", "l", "A"))
            assert await site.reload() == 1
            assert "f" in site.gateway.site.devices
            site.write("more/f.yaml", "no: [")
            assert await site.reload() == 1
            assert site.gateway.status.refused
            site.write("more/f.yaml", DEVICE % ("f", "l", "A"))
            assert await site.reload() == 0
            assert not site.gateway.status.refused
            (tmp_path / "more/f.yaml").unlink()
            assert await site.reload() == 1
            assert set(site.gateway.site.devices) == {"d", "e"}

    asyncio.run(main())


@pytest.mark.integration
def test_reload_releases_the_previous_configuration(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def sites() -> int:
        return sum(item.directory == tmp_path for item in gc.get_objects() if type(item) is Site)

    async def main() -> None:
        async with Reloading(tmp_path, monkeypatch) as site:
            unchanged = site.gateway.site.devices["e"]
            for unit in "BCD":
                site.write("more/d.yaml", DEVICE % ("d", "l", unit))
                assert await site.reload() == 1
            assert site.gateway.site.devices["e"] is unchanged  # unchanged parts are reused
            await until(lambda: sites() == 1)  # the history's thread switches to the new tags afterwards

    asyncio.run(main())
