"""With `expect`, a download that moves variables gives neither wrong values nor wrong writes."""

from __future__ import annotations

import asyncio
import contextlib
from unittest.mock import patch

import pytest

from drivers.s7.cases import read_case
from drivers.s7.tools.simulate import SimulatedController
from drivers.s7.variable import Area
from gateway.config.load import load
from gateway.core.alarms import Alarms
from gateway.core.command import Assignment, Outcome, RejectionCause
from gateway.core.contracts.pulses import HELD_PULSES
from gateway.core.errors import ConfigError
from gateway.core.quality import GOOD, describe
from gateway.pipeline.plan.kinds import kinds
from tests.aio.memory import Network
from tests.drivers.controller_site import HEAD, command, overdue, reload, running
from tests.drivers.modbus.gateway_rig import in_virtual_time
from tests.drivers.s7.memory_plc import MemoryPlc, VirtualSite
from tests.drivers.s7.s7_site import parts_of

SITE = """links: {plc: {driver: s7, host: 127.0.0.1}}
devices:
  d:
    link: plc
    expect: {layout: {at: DB10.DBW6, values: [4711], covers: DB10}}
    tags:
      count: {at: DB10.DBW0, type: Int, scan: fast}
      done: {at: DB10.DBW2, type: Int, write: {}}
      horn: {at: DB10.DBX4.0, write: {pulse: 500ms}}
      other: {at: DB11.DBW0, type: Int, write: {}}
"""
EDITED = (
    SITE.replace("DBW6", "DBW10")
    .replace("DBX4", "DBX8")
    .replace("DBW2", "DBW6")
    .replace("10.DBW0", "10.DBW4")
)
PUBLISHED = """uplinks: {cloud: {kind: mqtt, url: "mqtt://127.0.0.1"}}
publish: [{match: "part/*", uplink: cloud, topic: "{device}"}]
"""
MISMATCH = (None, "bad/config-fault")
BUSY = 0x8302
INSERTED = bytes.fromhex("0384 003c")


@contextlib.asynccontextmanager
async def plant(folder, text=SITE, plc=None):
    plc = plc or MemoryPlc({10: bytes.fromhex("0107 0107 0000 1267"), 11: b"\0\5"})
    Network(lambda _wire, _data: None).install()  # a broker that never responds
    with patch("asyncio.open_connection", plc.open_connection):
        async with running(folder, text) as gateway:
            yield gateway, plc


def download(plc):
    """Insert two words at the start of the data block."""
    plc.blocks[10][:0] = INSERTED


def shown(gateway, tag):
    sample = gateway.hub.image.find("d", tag)
    return sample.value, describe(sample.quality)


@pytest.mark.slow
@in_virtual_time
async def test_a_recipe_writes_nothing_after_a_download(tmp_path):
    async with plant(tmp_path) as (gateway, plc):
        recipe = [Assignment(device="d", tag=tag, value=9) for tag in ("other", "done")]
        download(plc)
        result = await gateway.dispatcher.command_all(recipe, issuer="test")
        assert (result.outcome, plc.writes) == (Outcome.REJECTED, 0)
        assert result.reason.startswith("d/done: the map does not fit the device (layout)")
        del plc.blocks[10][:4]
        result = await gateway.dispatcher.command_all(recipe, issuer="test")
        assert (result.outcome, plc.writes) == (Outcome.SENT, 2)


@pytest.mark.slow
@in_virtual_time
async def test_a_download_between_the_last_scan_and_a_write(tmp_path):
    async with plant(tmp_path) as (gateway, plc):
        assert shown(gateway, "done") == (0x107, "good")
        download(plc)
        for tag, value in ("done", 9), ("horn", True):
            result = await command(gateway, tag, value)
            assert result.outcome is Outcome.REJECTED
            assert result.reason.endswith("(layout): found 263 at DB10.6.0, expected 4711")
        await asyncio.sleep(0.1)
        assert (plc.writes, overdue(gateway)) == (0, "")
        assert [shown(gateway, tag) for tag in ("count", "done", "other")] == [
            MISMATCH,
            MISMATCH,
            (5, "good"),
        ]
        assert "found 263" in "".join(text for link in gateway.links.components() for text in link.warnings)
        assert (await command(gateway, "other", 6)).outcome is Outcome.SENT
        del plc.blocks[10][:4]
        await asyncio.sleep(1.1)
        assert shown(gateway, "done") == (0x107, "good"), "without waiting for its slow scan"
        assert (await command(gateway, "done", 9)).outcome is Outcome.SENT


@pytest.mark.parametrize("is_moved_at_first", [True, False])
@pytest.mark.parametrize("request_number", range(1, 5))
@in_virtual_time
async def test_no_value_of_the_other_layout_is_good(tmp_path, request_number, is_moved_at_first):
    class Plc(MemoryPlc):
        def read_error(self, items):
            if self.reads == request_number:
                self.blocks[10].reverse()
            return 0

    right = bytes.fromhex("0007 0000 0000 1267")
    plc = Plc({10: right[::-1] if is_moved_at_first else right})
    expect = {"layout": {"at": "DB10.DBW6", "values": [[1, 4711]]}}
    site = VirtualSite(
        parts_of(tmp_path, {"n": {"at": "DB10.DBW0", "type": "Int"}}, scan="1s", expect=expect)
    )
    seen = []
    put = site.shown.put
    site.shown.put = lambda batch: (put(batch), seen.append(site.tag("n")))
    with patch("asyncio.open_connection", plc.open_connection):
        task = asyncio.create_task(site.driver.run())
        await asyncio.sleep(4.5)
        task.cancel()
        await asyncio.wait([task])
    assert set(seen) <= {(7, "good"), MISMATCH}
    assert seen[-1] == ((7, "good") if is_moved_at_first else MISMATCH)


@pytest.mark.slow
@pytest.mark.parametrize("remedy", ["undo", "edit", "rename", "restart and edit"])
@in_virtual_time
async def test_the_end_of_a_pulse_is_held_until_the_layout_is_right(tmp_path, remedy):
    async with contextlib.AsyncExitStack() as stack:
        gateway, plc = await stack.enter_async_context(plant(tmp_path, SITE + "alarms: {}"))
        await command(gateway, "horn", True)
        download(plc)
        moved = bytes(plc.blocks[10])
        await asyncio.sleep(0.6)
        assert "may still be on after its pulse: its end is held, because the map" in overdue(gateway)
        await asyncio.sleep(5.1)  # the period of the system alarms
        alarms = gateway._ports.service(Alarms).current()
        assert any(HELD_PULSES in alarm.name and alarm.is_active for alarm in alarms)
        plc.errors[4] = [BUSY] * 20
        await asyncio.sleep(30)
        assert plc.blocks[10] == moved, "not even while the words cannot be read"
        if remedy == "undo":
            del plc.blocks[10][:4]
        elif remedy == "edit":
            await reload(gateway, tmp_path, EDITED)
        elif remedy == "rename":
            await reload(gateway, tmp_path, EDITED.replace("horn: {", "siren: {uid: horn, "))
        else:
            await stack.aclose()
            gateway, _ = await stack.enter_async_context(plant(tmp_path, EDITED, plc))
        await asyncio.sleep(2.1)
        assert plc.blocks[10].removeprefix(INSERTED).hex(" ", 2) == "0107 0107 0000 1267"
        assert (plc.writes, overdue(gateway)) == (2 if remedy == "undo" else 3, "")


@pytest.mark.slow
@in_virtual_time
async def test_a_held_end_follows_the_uid_that_its_tag_had(tmp_path):
    async with plant(tmp_path, SITE.replace("horn: {", "horn: {uid: q7, ")) as (gateway, plc):
        await command(gateway, "horn", True)
        download(plc)
    async with plant(tmp_path, EDITED.replace("horn: {", "siren: {uid: q7, "), plc) as (gateway, plc):
        await asyncio.sleep(1)
        assert (plc.blocks[10][8], overdue(gateway)) == (0, "")


@pytest.mark.slow
@in_virtual_time
async def test_expect_applies_to_an_end_that_was_stored_before_it(tmp_path):
    unchecked = "\n".join(line for line in SITE.splitlines() if "expect" not in line)
    async with plant(tmp_path, unchecked) as (gateway, plc):
        await command(gateway, "horn", True)
        plc.is_mute = True
    download(plc)
    plc.is_mute = False
    async with plant(tmp_path, SITE, plc) as (gateway, plc):
        assert (plc.writes, "is held" in overdue(gateway)) == (1, True)


@pytest.mark.slow
@in_virtual_time
async def test_doubt_rejects_a_command_but_does_not_delay_an_end(tmp_path):
    async with plant(tmp_path) as (gateway, plc):
        await command(gateway, "horn", True)
        assert (await command(gateway, "horn", False)).cause is RejectionCause.BUSY
        plc.errors[4] = [BUSY] * 1000
        await asyncio.sleep(0.52)
        assert (plc.blocks[10][4], overdue(gateway)) == (0, "")
        assert "cannot read DB10.6.0 to check" in (await command(gateway, "done", 1)).reason
        await asyncio.sleep(1)
        assert (plc.writes, shown(gateway, "count")) == (2, (None, "bad/device-failure"))


@pytest.mark.slow
@in_virtual_time
async def test_a_record_is_not_acknowledged_in_another_layout(tmp_path):
    record = "records: [{name: part, trigger: d/count, on: change, match: [d/other], acknowledge: d/done}]\n"
    async with plant(tmp_path, SITE + record + PUBLISHED) as (_gateway, plc):
        plc.blocks[10][1] = 8
        await asyncio.sleep(3)
        assert plc.blocks[10][:4].hex() == "01080108"
        download(plc)
        moved = bytes(plc.blocks[10])
        await asyncio.sleep(30)
        assert plc.blocks[10] == moved


@in_virtual_time
async def test_a_long_scan_does_not_hold_back_its_values(tmp_path):
    tags = {f"n{db}": {"at": f"DB{db}.0.0", "type": "Int"} for db in range(1, 61)}
    expect = {"layout": {"at": "DB1.0.0", "values": [0]}}
    plc = MemoryPlc({db: bytes(2) for db in range(1, 61)})
    plc.delay_s = 0.1
    site = VirtualSite(parts_of(tmp_path, tags, scan="60s", max_items=1, expect=expect))
    with patch("asyncio.open_connection", plc.open_connection):
        task = asyncio.create_task(site.driver.run())
        await asyncio.sleep(4)
        assert (site.tag("n1"), site.tag("n60")) == ((0, "good"), None)
        await asyncio.sleep(8)
        assert site.tag("n60") == (0, "good")
        task.cancel()
        await asyncio.wait([task])


def test_simulator_cases_and_plan_know_the_words(tmp_path):
    tags = {"n": {"at": "DB10.DBW0", "type": "Int"}, "version": {"at": "DB10.DBW2", "type": "Int"}}
    parts = parts_of(
        tmp_path, tags, expect={"layout": {"at": "DB10.2.0", "values": [4711, [1, 2]]}, "x": None}
    )
    controller = SimulatedController(parts)
    controller.move(12.3)
    assert controller.memory[Area.DATA_BLOCK, 10][2:].hex() == "12670002"
    for data, is_good in ("0007", True), ("0007 1267 0001", True), ("0007 1267 0003", False):
        assert (read_case(parts, {"DB10.DBB0": bytes.fromhex(data)})["n"] == (7, GOOD)) is is_good
    assert parts.reports().endswith("2 requests")


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("DB10.DBW6", "DB10.DBD6", "a word in a data block"),
        ("DB10.DBW6", "DB10.6.1", "a word in a data block"),
        ("covers: DB10", "covers: DB10.DBW0", "a data block such as DB10"),
    ],
)
def test_invalid_entries(tmp_path, old, new, message):
    (tmp_path / "gateway.yaml").write_text(HEAD + SITE.replace(old, new))
    with pytest.raises(ConfigError, match=message):
        load(tmp_path, kinds())
