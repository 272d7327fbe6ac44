"""The server's conversions, and its writes to devices that apply them late."""

from __future__ import annotations

import asyncio

import pytest

from gateway.config.load import load
from gateway.core import quality as q
from gateway.core.batch import Batch
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from tests.drivers.modbus.gateway_rig import HEAD, LatePlc, in_virtual_time, request, running

pytestmark = pytest.mark.slow

SITE = """
links:
  plc: {driver: modbus, host: 127.0.0.1}
  hmi: {driver: modbus, role: server, listen: "127.0.0.1:0"}
devices:
  d:
    link: plc
    unit: 1
    tags:
      jog: {at: "co:0", write: {queue: every}}
      lamp: {at: "co:1", write: {}}
      horn: {at: "di:2", write: {at: "co:3", pulse: 100ms}}
      speed: {at: "hr:10", type: uint16, write: {max: 3000}}
      ratio: {at: "hr:11", type: uint16, scale: 0.01, write: {max: 0.85}}
expose: [{link: hmi, unit: 1, points: {%s}}]
"""
WORD = ", ".join(
    f"d/{tag}: {{at: 'hr:0', bit: {n}, write: true}}" for n, tag in enumerate(["jog", "lamp", "horn"])
)
JOG_ON, JOG_OFF, LAMP_ON = "05 0000 ff00", "05 0000 0000", "05 0001 ff00"
SPEED = "d/speed: {at: 'hr:0', write: true, type: %s}"
RATIO = "d/ratio: {at: 'hr:0', write: true, type: %s}"
BOTH = RATIO % "uint16, scale: 0.1" + ", d/speed: {at: 'hr:1', type: float32, write: true}"


@pytest.mark.parametrize(
    ("points", "requests", "writes"),
    [
        (WORD, ["06 0000 0001", "06 0000 0000"], [JOG_ON, JOG_OFF]),
        (WORD, ["16 0000 fffe 0001", "16 0000 fffd 0002"], [JOG_ON, LAMP_ON]),
        (WORD, ["06 0000 0004", "06 0000 0006"], ["05 0003 ff00", "05 0003 0000", LAMP_ON]),
        (SPEED % "uint16", ["16 0000 fffe 0001", "16 0000 fffd 0002"], ["06 000a 0001", "06 000a 0003"]),
        (
            "d/jog: {at: 'hr:0', bit: 0, write: true, expr: not value, result: bool}",
            ["06 0000 0000", "06 0000 0001"],
            [JOG_ON, JOG_OFF],
        ),
        (SPEED % "float32", ["10 0000 0002 04 44bb8000"], ["06 000a 05dc"]),
        (RATIO % "float32", ["10 0000 0002 04 3f59999a"], ["06 000b 0055"]),
        (RATIO % "uint16, scale: 0.1", ["06 0000 0009"], ["06 000b 0055"]),
        (SPEED % "uint16, scale: {raw: [0, 27648], eu: [0, 100]}", ["06 0000 2066"], ["06 000a 001e"]),
        (
            RATIO % "uint16, scale: {table: [[0, 0.1], [10, 0.2], [20, 0.8]]}",
            ["06 0000 000f"],
            ["06 000b 0032"],
        ),
    ],
)
@in_virtual_time
async def test_confirmed_requests_reach_the_device(tmp_path, points, requests, writes):
    plc = LatePlc(1)
    async with running(tmp_path, SITE % points, plc) as gateway:
        for pdu in requests:
            assert pdu.startswith(await request(gateway, pdu))
        assert plc.writes() == writes


@in_virtual_time
async def test_client_reads_its_own_bits_and_may_pipeline_writes(tmp_path):
    plc = LatePlc(0.02)
    async with running(tmp_path, SITE % WORD, plc) as gateway:
        await request(gateway, "06 0000 0002")
        assert await request(gateway, "03 0000 0001") == "0302 0002"
        await request(gateway, "06 0000 0003", "06 0000 0002")
        assert plc.writes() == [LAMP_ON, JOG_ON, JOG_OFF]


@pytest.mark.parametrize(
    ("pdus", "response", "writes"),
    [
        (["06 0000 0002"], "8604", []),
        (["06 0000 0002"] * 2, "06 0000 0002", [JOG_OFF, LAMP_ON]),
        (["06 0000 0000"], "06 0000 0000", [JOG_OFF]),
        (["06 0000 0003"], "06 0000 0003", [JOG_ON, LAMP_ON]),
    ],
)
@in_virtual_time
async def test_bits_that_were_read_too_early_undo_no_write(tmp_path, pdus, response, writes):
    plc = LatePlc(1)
    async with running(tmp_path, SITE % WORD, plc) as gateway:
        await request(gateway, "06 0000 0001")
        assert await request(gateway, "03 0000 0001", *pdus) == response
        assert plc.writes() == [JOG_ON, *writes]


@in_virtual_time
async def test_mask_write_of_whole_points_needs_no_reading(tmp_path):
    plc = LatePlc()
    del plc.words[10]
    async with running(
        tmp_path, SITE % (WORD + ", d/speed: {at: 'hr:0', bit: 3, expr: value > 0, result: bool}"), plc
    ) as gateway:
        assert await request(gateway, "03 0000 0001") == "8304"
        await request(gateway, "16 0000 fffe 0001")
        assert plc.writes() == [JOG_ON]


@in_virtual_time
async def test_all_values_are_checked_before_the_first_is_written(tmp_path):
    plc = LatePlc()
    async with running(tmp_path, SITE % BOTH, plc) as gateway:
        for speed in "457a0000", "3fc00000", "7fc00000":  # 4000, 1.5 and NaN
            assert await request(gateway, f"10 0000 0003 06 0001 {speed}") == "9003"
        assert plc.writes() == []
        del plc.words[10]
        assert await request(gateway, "10 0000 0003 06 0001 3f800000") == "9004"
        assert plc.writes() == ["06 000b 000a", "06 000a 0001"]


@in_virtual_time
async def test_command_only_point_does_not_fail_a_read(tmp_path):
    plc = LatePlc()
    del plc.words[10]
    async with running(tmp_path, SITE % (SPEED % "uint16, command_only: true"), plc) as gateway:
        plc.words[10] = 0
        assert await request(gateway, "03 0000 0001") == "0302 0000"
        assert await request(gateway, "16 0000 fffe 0001") == "9602"
        assert await request(gateway, "06 0000 0005") == "06 0000 0005"
        assert plc.words[10] == 5


@in_virtual_time
async def test_held_value_is_the_last_one_that_fitted_whether_or_not_it_was_read(tmp_path):
    plc = LatePlc()
    plc.network.is_listening = False
    async with running(tmp_path, SITE % (SPEED % "int16, bad: hold, quality: 'hr:1'"), plc) as gateway:
        assert await request(gateway, "03 0000 0002") == "0304 0000 0002"
        assert await request(gateway, "03 0000 0001") == "830b", "nothing would mark the 0 as bad"
        plc.network.is_listening = True
        for value in [1, 2, 3] + [40000] * 20:
            plc.words[10] = value
            gateway.links.read_now("d")
            await asyncio.sleep(0.1)
        assert await request(gateway, "03 0000 0002") == "0304 0003 0002"
        plc.words[10] = 4
        gateway.links.read_now("d")
        await asyncio.sleep(0.1)
        plc.disconnect()
        await asyncio.sleep(5)
        assert await request(gateway, "03 0000 0002") == "0304 0004 0002"
    assert not gateway.hub.image.snapshot(gateway.hub.image.place("d", "speed")[0]).watchers


@pytest.mark.parametrize(
    ("points", "response", "writes", "failures"),
    [
        (SPEED % "uint16", "9604", [], ["d/speed"]),
        (SPEED % "uint16, bad: {value: 1000}", "9604", [], ["d/speed"]),
        (WORD, "16 0000 fffe 0001", [JOG_ON], []),
    ],
)
@in_virtual_time
async def test_mask_write_needs_only_the_values_that_it_keeps(tmp_path, points, response, writes, failures):
    plc = LatePlc()
    del plc.words[1], plc.words[10]
    async with running(tmp_path, SITE % points, plc) as gateway:
        assert await request(gateway, "16 0000 fffe 0001") == response
        assert plc.writes() == writes
        assert [failure.tag for failure in gateway.dispatcher.status().failures] == failures


STATION = """
links:
  rtu: {driver: iec104, host: 127.0.0.1}
  hmi: {driver: modbus, role: server, listen: "127.0.0.1:0"}
devices: {d: {link: rtu, common_address: 1, tags: {t: {at: 1, type: %s}}}}
expose: [{link: hmi, unit: 1, points: {d/t: {%s}}}]
"""
REGISTER = "at: 'hr:0', type: uint16"


@pytest.mark.parametrize(
    ("kind", "keys", "value", "quality", "expected"),
    [
        ("double", "at: 'co:0'", 1, q.GOOD, b"\0"),
        ("double", "at: 'co:0'", 2, q.GOOD, b"\1"),
        ("double", "at: 'co:0'", 3, q.GOOD, 4),
        ("double", REGISTER, 3, q.GOOD, b"\0\3"),
        ("counter", "at: 'hr:0', type: uint32", -(2**31), q.GOOD, b"\x80\0"),
        ("float", REGISTER + ", scale: 0.1", 21.25, q.GOOD, b"\0\xd5"),
        ("step", REGISTER, 9, q.UNCERTAIN | q.COMM_LOST, 11),
        ("step", REGISTER, 9, q.UNCERTAIN | q.NOT_YET_READ, 11),
    ],
)
def test_values_are_served_by_kind_and_quality(tmp_path, kind, keys, value, quality, expected):
    (tmp_path / "gateway.yaml").write_text(HEAD + STATION % (kind, keys))
    server = compile_site(load(tmp_path, kinds())).servers["hmi"]
    (table,) = server.units[1].maps.values()
    layout = table.points()[0].layout
    image = Image([layout])
    image.update(Batch(layout=layout, values=(value,), quality=quality, received_ns=1, monotonic_ns=1))
    assert table.read(0, 1, image.snapshot, 1) == expected


@pytest.mark.parametrize(
    ("kind", "keys", "written"),
    [("double", "at: 'co:0'", (False, True)), ("double", REGISTER, (1, 2)), ("step", REGISTER, (1, 2))],
)
def test_double_points_and_steps_get_their_codes(tmp_path, kind, keys, written):
    (tmp_path / "gateway.yaml").write_text(HEAD + STATION % (kind + ", write: {}", keys + ", write: true"))
    (table,) = compile_site(load(tmp_path, kinds())).servers["hmi"].units[1].maps.values()
    assert [table.points()[0].conversion.from_wire(value) for value in written] == [1, 2]
