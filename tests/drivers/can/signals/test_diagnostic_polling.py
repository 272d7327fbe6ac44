"""The manual's OBD-II and UDS example, and tags in messages that only the gateway sends."""

import asyncio
import re
from pathlib import Path

import pytest

from drivers.can.wire.frame import EXTENDED
from gateway.core.quality import describe
from tests.drivers.can.gateway_rig import CanSite
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow

PAGE = Path(__file__).parents[4] / "drivers/can/signals/README.md"


def test_the_example_polls_two_values(tmp_path, monkeypatch):
    example = PAGE.read_text().partition("## Diagnostic responses")[2].split("```")[1]
    messages, tags = (re.findall(r"^ {6}(.*\})", part, re.MULTILINE) for part in example.split("    tags:"))
    site = CanSite(tmp_path, monkeypatch, f"messages: {{{', '.join(messages)}}}, tags: {{{', '.join(tags)}}}")

    async def main():
        async with site.running():
            await asyncio.sleep(2)
            assert sorted(site.sent()) == ["02010c0000000000"] * 2 + ["0322f40d00000000"] * 2
            site.receive(0x7E8, "04 41 0C 1A F8 55 55 55")
            site.receive(0x7E8, "04 62 F4 0D 32 55 55 55")
            site.receive(0x7E8, "03 7F 22 31 55 55 55 55")  # a negative response
            await asyncio.sleep(1.1)
            readings = [site.gateway._core.read("box", tag) for tag in ("rpm", "speed")]
            assert [(one.value, describe(one.quality)) for one in readings] == [(1726, "good"), (50, "good")]

    run(main())


def test_a_command_to_an_engine_is_write_only(tmp_path, monkeypatch):
    target = 'target: {at: "pgn:0:8|16@1+ (0.125,0)", write: {every: 100ms, for: 1s}}'
    tags = f'source: 0, tags: {{speed: {{at: "spn:190"}}, {target}}}'
    site = CanSite(tmp_path, monkeypatch, tags, link=", address: 0xF9")

    async def check_after(seconds):
        for _ in range(seconds):
            site.receive(0x0CF00400 | EXTENDED, "F1 FF FF E0 2E FF FF FF")
            await asyncio.sleep(1)
        attention = site.gateway.status.status().attention
        assert (attention.faulty_tags, attention.neutral_tags) == (0, {"write_only": 1})

    async def main():
        async with site.running():
            await check_after(40)
            assert (await site.write(target=1200)).outcome.is_confirmed
            await check_after(20)

    run(main())
