"""Discovered tags are persisted once they are valid, and never faster than a gateway can reload."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Mapping
from pathlib import Path
from typing import Any

import pytest

from gateway.config.discovered_tags import discovered_tags_path, parse_discovered
from gateway.core.errors import ConfigError
from gateway.disk.filesystem import RealFileSystem
from gateway.runtime.discovered_tags import SPAN_NS, UPDATES_MAX, DiscoveredTagsWriter
from tests.aio.memory import LoopClock
from tests.virtual_time import now_ns, run


class Gateway:
    """The parts of a gateway that the writer depends on."""

    def __init__(self, state: Path) -> None:
        self.state = state
        self.is_as_loaded = True
        self.refused = ""
        self.reloads_ns: list[int] = []
        self.tasks: list[asyncio.Task[None]] = []
        self.writer = DiscoveredTagsWriter(
            state,
            filesystem=RealFileSystem(),
            clock=LoopClock(),
            launch=self.launch,
            run_in_thread=self.run_at_once,
            is_as_loaded=lambda: self.is_as_loaded,
            try_out=self.try_out,
            reload=lambda: self.reloads_ns.append(now_ns()),
        )

    def launch(self, name: str, work: Coroutine[Any, Any, None]) -> None:
        self.tasks.append(asyncio.get_running_loop().create_task(work, name=name))

    async def run_at_once(self, work: Callable[[], str]) -> str:
        return work()

    def try_out(self, files: Mapping[str, bytes]) -> None:
        assert not discovered_tags_path(self.state, "press").exists() or self.reloads_ns
        if self.refused and self.refused.encode() in files["press"]:
            raise ConfigError("two tags with one topic")

    async def find(self, *names: str) -> list[str]:
        """Report discovered tags, and return the tags that are persisted afterwards."""
        self.writer.submit("press", [(name, {"at": f"s={name}"}) for name in names])
        await asyncio.gather(*self.tasks)
        path = discovered_tags_path(self.state, "press")
        return [*parse_discovered(path.read_bytes()).tags] if path.exists() else []


def test_only_new_and_valid_tags_are_applied(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    async def main() -> None:
        gateway = Gateway(tmp_path)
        gateway.refused = "bad"
        assert await gateway.find("a", "bad") == []
        assert "discovered tags rejected" in caplog.text
        assert await gateway.find("a") == ["a"]
        assert await gateway.find("a") == ["a"]
        assert len(gateway.reloads_ns) == 1
        gateway.is_as_loaded = False
        assert await gateway.find("a", "b") == ["a"]
        assert "deferred until the next reload" in caplog.text
        gateway.is_as_loaded = True
        assert await gateway.find("a", "b") == ["a", "b"]
        assert len(gateway.reloads_ns) == 2

    run(main())


def test_reloads_are_rate_limited_for_a_server_that_changes_constantly(tmp_path: Path) -> None:
    async def main() -> None:
        gateway = Gateway(tmp_path)
        for number in range(3 * UPDATES_MAX):
            assert await gateway.find(f"t{number}") == [f"t{number}"]
        first, *_, last = gateway.reloads_ns
        assert len(gateway.reloads_ns) == 3 * UPDATES_MAX
        assert last - first >= 2 * SPAN_NS

    run(main())
