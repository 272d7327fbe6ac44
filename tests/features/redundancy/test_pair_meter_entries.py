"""The entries of meters on three whole gateways in virtual time."""

from __future__ import annotations

import asyncio

import pytest

from gateway.core.meter_entries import MeterEntry
from gateway.features.consumption import sharing
from gateway.pipeline.status.entry_book import FILE
from gateway.pipeline.status.history import HistoryService
from tests.features.redundancy.rig import PairRig
from tests.support.virtual_time import run

pytestmark = [pytest.mark.slow, pytest.mark.simulation]
MOVE = MeterEntry(meter="plc/count", kind="tenant", day="2026-04-16", tenant="Newcomer")
SAME = MeterEntry(meter="plc/count", kind="same", day="2026-04-20")


async def change(rig, member, **entries):
    await rig.ports(member).host(HistoryService).with_entries(lambda book: book.change(entries))
    await asyncio.sleep(5)


async def stored(rig, member):
    return await rig.ports(member).host(HistoryService).with_entries(lambda book: dict(book.stored()))


def test_entries_and_withdrawals_are_shared_and_a_lost_file_returns(tmp_path):
    async def main():
        async with PairRig(tmp_path) as rig:
            await change(rig, 1, move=MOVE)
            await change(rig, 2, same=SAME)
            assert await stored(rig, 1) == await stored(rig, 2) == {"move": MOVE, "same": SAME}
            await rig[2].kill()
            await change(rig, 1, same=None)
            (rig[2].state / FILE).unlink()
            await rig[2].start()
            await asyncio.sleep(15)
            assert await stored(rig, 1) == await stored(rig, 2) == {"move": MOVE, "same": None}

    run(main())


def test_a_partner_without_the_feature_causes_a_warning_only_once_there_is_an_entry(tmp_path, monkeypatch):
    async def main():
        async with PairRig(tmp_path) as rig:
            await rig[2].kill()
            monkeypatch.setattr(sharing, "tables", lambda _: ())
            await rig[2].start()
            await asyncio.sleep(20)
            assert "meter entries" not in str(rig.service(1).health().warnings)
            await change(rig, 1, move=MOVE)
            await asyncio.sleep(20)
            assert "cannot share meter entries" in str(rig.service(1).health().warnings)

    run(main())
