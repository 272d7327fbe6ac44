"""A reload waits for a write that takes several requests, and for a recipe, before it closes the link."""

from __future__ import annotations

import asyncio

import pytest

from gateway.aio.clock import SystemClock
from gateway.config.load import load
from gateway.core.command import Assignment, Outcome
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.translate.commands.command import ParsedCommand
from gateway.runtime import runtime
from gateway.runtime.connections import links
from tests.aio.memory import until
from tests.drivers.s7 import memory_plc
from tests.support.timeouts import scaled_timeout

CONFIG = """
version: 1
gateway: {name: g}
http: {listen: "127.0.0.1:0"}
links: {plc: {driver: s7, host: 127.0.0.1, timeout: 60s}}
devices:
  d:
    link: plc
    tags:
      table: {at: DB1.0.0, type: "Array[0..299] of Int", write: {queue: every}}
      step: {at: DB1.DBW%d, type: Int, write: {}}
"""


@pytest.mark.parametrize(
    "ending", ["finishes", "finishes late", "finishes a recipe", "times out", "shutdown"]
)
def test_reload_during_a_write(tmp_path, monkeypatch, caplog, ending):
    caplog.set_level("INFO", "gateway.links")
    config, plc = tmp_path / "gateway.yaml", memory_plc.MemoryPlc({1: bytes(604)})
    config.write_text(CONFIG % 600)
    paused, resume = asyncio.Event(), asyncio.Event()

    async def drain(_writer):
        if plc.writes and not paused.is_set():  # once, after the first request of the write
            paused.set()
            await resume.wait()

    def close(_writer):
        plc.reader.feed_eof()
        resume.set()

    monkeypatch.setattr(asyncio, "open_connection", plc.open_connection)
    monkeypatch.setattr(memory_plc._Writer, "drain", drain)
    monkeypatch.setattr(memory_plc._Writer, "close", close)
    monkeypatch.setattr(links, "FINISH_COMMANDS_S", 0.05 if ending == "times out" else 300)
    monkeypatch.setattr(links, "START_QUEUED_S", 300 if ending == "finishes" else 0)
    finishes = ending.startswith("finishes")

    async def main():
        gateway = runtime.Gateway(config, state=tmp_path / "state", clock=SystemClock())
        running = asyncio.create_task(gateway.run(load(config, kinds())))
        await until(lambda: plc.reads and gateway._is_started)

        def write(tag, value):
            parsed = ParsedCommand(
                device="d", tag=tag, value=value, id=None, issued_ns=None, ttl_ns=None, reply_topic=None
            )
            return gateway.dispatcher.execute(parsed, issuer="test")

        writing = asyncio.create_task(write("table", [0x0101] * 300))
        await until(lambda: plc.writes or writing.done())
        assert not writing.done(), writing.result()
        if ending == "finishes a recipe":
            values = [
                Assignment(device="d", tag="table", value=[0x0101] * 300),
                Assignment(device="d", tag="step", value=0),
            ]
            waiting = asyncio.create_task(gateway.dispatcher.command_all(values, issuer="test"))
        elif finishes:
            waiting = asyncio.create_task(write("table", [0x0101] * 300))
        config.write_text(CONFIG % 602)
        reloading = asyncio.create_task(gateway._reloader.reload())
        if ending == "finishes a recipe":
            await until(lambda: "reload waits for recipes" in caplog.messages)
            assert not gateway.links.offline_reason("d"), "a stop is still possible"
            resume.set()
        elif ending != "times out":
            await until(lambda: gateway.links.offline_reason("d"))
            assert (await write("step", 1)).reason == "d is offline: a reload is closing its link"
            (resume if finishes else gateway._stop).set()
        result = await writing
        if finishes:
            queued = await waiting
            assert queued.outcome is (Outcome.REJECTED if ending == "finishes late" else Outcome.SENT), queued
            assert (result.outcome, plc.blocks[1][:600]) == (Outcome.SENT, b"\1" * 600)
        else:
            assert result.outcome is Outcome.UNKNOWN
            assert "a part of the value may have been written" in result.reason
        await reloading
        if ending != "shutdown":
            await until(lambda: not gateway.links.offline_reason("d"))
            assert (await write("step", 1)).outcome is Outcome.SENT
            assert plc.blocks[1][600:] == b"\0\0\0\1"
        gateway._stop.set()
        assert await running == 0
        assert plc.connections == (1 if ending == "shutdown" else 2)

    async def bounded():
        async with asyncio.timeout(scaled_timeout(8)):
            await main()

    asyncio.run(bounded())
