"""The OPC UA client, built from a configuration, reading a server on a real port."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from gateway.aio.clock import SystemClock
from gateway.config.load import load
from gateway.core.command import Command, CommandResult
from gateway.pipeline.plan.compiled import compile_site
from tests.config.kinds import kinds
from tests.kit.recording_sink import RecordingSink
from tests.support.timeouts import scaled_timeout, slowness

SITE = """\
version: 1
gateway: {{name: g2}}
scan: {{fast: 50ms}}
links:
  press:
    driver: opcua
    url: "{url}"
    {waits}
    {more}
devices:
  d: {{link: press, defaults: {{scan: fast}}, tags: {{{tags}}}}}
"""
QUICK = "timeout: 1s\n    keep_alive: 200ms\n    reconnect: {min: 10ms, max: 100ms}"


class ReadingClient:
    """A running link and the current state of its points."""

    def __init__(
        self,
        folder: Path,
        url: str,
        tags: str,
        more: str = "security: none",
        clock: Any = None,
        sink: Any = None,
        waits: str = QUICK,
    ) -> None:
        """Create the link. `waits` holds its timeout settings; pass an empty string for the defaults."""
        self.folder = folder / "client"
        self.folder.mkdir(exist_ok=True)
        (self.folder / "gateway.yaml").write_text(SITE.format(url=url, tags=tags, more=more, waits=waits))
        compiled = compile_site(load(self.folder, kinds()))
        assert not compiled.links["press"].problems
        self.shown = RecordingSink()  # stays empty if the test passes its own sink
        self.parts: Any = compiled.links["press"]
        self._clock = clock or SystemClock()
        self.driver: Any = self.parts.make_driver(sink=sink or self.shown, clock=self._clock)
        self.driver.set_state_dir(self.folder)

    @property
    def trusted_dir(self) -> Path:
        """The directory of trusted server certificates."""
        return self.folder / "opcua" / "press" / "trusted"

    def value(self, tag: str) -> Any:
        """Return a tag's current value and quality."""
        return self.shown.points.get(f"d/{tag}")

    async def until(self, condition: Callable[[], object], seconds: float = 10) -> None:
        """Wait for `condition`. On timeout, fail with the points and the driver's report."""
        try:
            async with asyncio.timeout(scaled_timeout(seconds)):
                while not condition():  # noqa: ASYNC110 - there is nothing to wait on
                    await asyncio.sleep(0.01)
        except TimeoutError:
            report = self.driver.report(0)
            raise AssertionError(f"{self.shown.points} {report} {[*report.devices]}") from None

    def command(self, tag: str, value: Any) -> Command:
        """Return a write command."""
        return Command(
            id="c",
            device="d",
            tag=tag,
            value=value,
            issuer="test",
            received_ns=0,
            deadline_monotonic_ns=self._clock.monotonic_ns() + 10**10,
        )

    def write(self, tag: str, value: Any) -> Awaitable[CommandResult]:
        """Execute a write command as the gateway does."""
        result: Awaitable[CommandResult] = self.driver.execute(self.command(tag, value), lambda: None)
        return result


@asynccontextmanager
async def reading(*args: Any, **more: Any) -> AsyncIterator[ReadingClient]:
    """Run a client for the duration of the block. An exception in the driver fails the test."""
    if "clock" not in more:  # real time
        more.setdefault("waits", QUICK.replace("1s", f"{2 * slowness():.0f}s"))
    client = ReadingClient(*args, **more)
    async with asyncio.TaskGroup() as tasks:
        task = tasks.create_task(client.driver.run())
        yield client
        task.cancel()
