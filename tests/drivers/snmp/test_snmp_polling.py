"""The SNMP driver against a simulated agent, in virtual time."""

import asyncio
import struct

import pytest

from drivers.snmp.wire import syntax
from gateway.core import quality as q
from gateway.core.driver import LinkState
from gateway.core.encoding import ber
from tests.drivers.http.http_rig import in_virtual_time, reasons
from tests.drivers.snmp.snmp_rig import BASE, polling

LOST = (None, q.BAD | q.COMM_LOST)
TEN = {f"{BASE}.{n}.0": n for n in range(10)}
TEN_TAGS = {"d": {"tags": {f"t{n}": {"at": f"{BASE}.{n}.0"} for n in range(10)}}}


def text(content):
    return ber.encode(ber.OCTETS, content)


def date(digits):
    return text(bytes.fromhex(digits))


def test_every_type(tmp_path):
    cases = [  # the agent's value, the tag's keys, and the value or the reason for a bad quality
        (-(2**31), {}, -(2**31)),
        (ber.encode(ber.INTEGER, (-10).to_bytes(8, signed=True)), {}, -10),
        (ber.encode(0x42, 2**32 - 1), {}, 2**32 - 1),
        (ber.encode(syntax.TICKS, 2**31), {}, 2**31),
        (ber.encode(syntax.COUNTER32, 2**31 + 5), {"type": "counter32"}, 2**31 + 5),
        (b"\x41\x04\xff\xff\xff\xff", {"type": "counter32"}, 2**32 - 1),  # without the leading zero
        (ber.encode(syntax.COUNTER64, 2**64 - 1), {"type": "counter64"}, 2**64 - 1),
        (ber.encode(syntax.OPAQUE, b"\x9f\x78\4" + struct.pack(">f", 1.5)), {"type": "float"}, 1.5),
        (ber.encode(syntax.OPAQUE, b"\x9f\x78\4" + struct.pack(">f", 0.1)), {"type": "float"}, 0.1),
        (ber.encode(syntax.OPAQUE, b"\x9f\x78\4\x7f\x7f\xff\xff"), {"type": "float"}, 3.4028235e38),
        (text(b" 0.15\n"), {"type": "float"}, 0.15),
        (1, {"type": "bool"}, True),
        (2, {"type": "bool"}, False),
        (text("Küche\0".encode()), {"type": "string"}, "Küche"),
        (text(b"K\xfcche"), {"type": "string", "encoding": "latin-1"}, "Küche"),
        (text(b"\2\0\xff"), {"type": "hex"}, "02:00:ff"),
        (b"\x40\4\x7f\0\0\1", {"type": "string"}, "127.0.0.1"),
        (ber.encode(ber.OID, ber.encode_oid(BASE)), {"type": "string"}, BASE),
        (text(b"K\xfcche"), {"type": "string"}, (q.INVALID,)),
        (0, {"type": "bool"}, (q.INVALID,)),
        (-1, {"invalid": [-1], "scale": 2}, (q.INVALID,)),
        (text(b"0.15"), {}, (q.CONFIG_FAULT,)),
        (text(b"n/a"), {"type": "float"}, (q.CONFIG_FAULT,)),
        (7, {"type": "string"}, (q.CONFIG_FAULT,)),
        (ber.encode(syntax.COUNTER64, 2**32), {"type": "counter32"}, (q.CONFIG_FAULT,)),
        (ber.encode(ber.OID, ber.encode_oid("2.999.3")), {"type": "string"}, "2.999.3"),
        (ber.encode(ber.INTEGER, (-2).to_bytes(9, signed=True)), {}, -2),
        (ber.encode(syntax.GAUGE32, 2**32 + 5), {}, (q.DEVICE_FAILURE,)),
        (b"\2\0", {}, (q.DEVICE_FAILURE,)),
        (text("机房\0".encode("gbk")), {"type": "string", "encoding": "gbk"}, "机房"),
        (date("07ea0101001e0f06 2b052d"), {"type": "datetime"}, "2025-12-31T18:45:15.600Z"),
        (
            date("07ea07010c000000"),
            {"type": "datetime", "time_zone": "Europe/Berlin"},
            "2026-07-01T10:00:00Z",
        ),
        (date("07ea0101001e0f06"), {"type": "datetime"}, (q.CONFIG_FAULT,)),
        (date("0000010100000000"), {"type": "datetime"}, (q.INVALID,)),
        (date("07ea021e00000000 2b0000"), {"type": "datetime"}, (q.INVALID,)),
        (b"\x81\0", {}, (q.NO_SUCH_ADDRESS,)),
        (b"\x5e\1\0", {}, (q.DEVICE_FAILURE,)),  # an unknown type
    ]
    objects = {f"{BASE}.{n}.0": case[0] for n, case in enumerate(cases)}
    tags = {f"t{n}": {"at": f".{BASE}.{n}.0", **case[1]} for n, case in enumerate(cases)}

    async def main():
        async with polling(tmp_path, objects, {"d": {"tags": tags}}) as (_, disk, report):
            for n, (*_, value) in enumerate(cases):
                expected = (None, q.BAD | value[0]) if isinstance(value, tuple) else (value, q.GOOD)
                assert repr(disk.last(f"d/t{n}")) == repr(expected), cases[n]
            assert reasons(report())["d"].startswith(f"t18 at {BASE}.18.0: found bytes that are not utf-8")

    in_virtual_time(main)


def test_an_error_status_affects_only_its_object(tmp_path):
    async def main():
        async with polling(tmp_path, TEN, TEN_TAGS) as (agent, disk, report):
            agent.failing = f"{BASE}.3.0"
            await asyncio.sleep(2)
            expected = [(None, q.BAD | q.DEVICE_FAILURE) if n == 3 else (n, q.GOOD) for n in range(10)]
            assert [disk.last(f"d/t{n}") for n in range(10)] == expected
            assert reasons(report())["d"] == f"t3 at {BASE}.3.0: the agent returns the error genErr"
            agent.repair()
            agent.requests.clear()
            await asyncio.sleep(3)
            assert (disk.last("d/t3"), len(agent.requests)) == ((3, q.GOOD), 2 + 1 + 1)

    in_virtual_time(main)


def test_a_dead_agent_fails_all_its_devices_together(tmp_path):
    devices = {f"p{n}": {"index": n, "tags": {"t": {"at": f"{BASE}.{{index}}"}}} for n in range(48)}

    async def main():
        async with polling(tmp_path, {f"{BASE}.{n}": n for n in range(48)}, devices) as (agent, disk, report):
            assert [disk.last(f"p{n}/t")[0] for n in range(48)] == list(range(48))
            assert report.offline_reason("p1") == ""
            agent.is_silent = True
            await asyncio.sleep(7.1)
            assert {disk.last(f"{name}/t") for name in devices} == {LOST}
            assert report().state is LinkState.DOWN
            assert "no response within 2 s" in report().reason
            assert "no response within 2 s" in report.offline_reason("p1")

    in_virtual_time(main)


def test_an_object_that_hangs_fails_only_its_device(tmp_path):
    devices = {name: {"tags": {"t": {"at": f"{BASE}.{n}.0"}}} for n, name in enumerate("ab")}

    async def main():
        async with polling(tmp_path, TEN, devices) as (agent, disk, report):
            agent.ignored = f"{BASE}.0.0"
            await asyncio.sleep(20)
            assert (disk.last("a/t"), set(disk.history("b/t"))) == (LOST, {(1, q.GOOD)})
            assert "responds, but not to the request" in reasons(report())["a"]
            assert report().state is LinkState.UP

    in_virtual_time(main)


def without_a_name(response):
    """Replace the bindings by an empty SEQUENCE."""
    version, community, (kind, pdu) = ber.split(ber.split(response)[0][1])
    pdu = b"".join(ber.encode(*element) for element in ber.split(pdu)[:3]) + b"\x30\2\x30\0"
    return ber.encode(ber.SEQUENCE, ber.encode(*version) + ber.encode(*community) + ber.encode(kind, pdu))


@pytest.mark.parametrize("edit", [lambda response: response[:-3], lambda _: b"hello", without_a_name])
def test_malformed_responses_give_no_value_until_they_end(tmp_path, edit):
    async def main():
        async with polling(tmp_path, TEN, TEN_TAGS) as (agent, disk, report):
            agent.edit = edit
            await asyncio.sleep(7.1)
            assert disk.last("d/t1") == ((None, q.BAD | q.DEVICE_FAILURE) if edit is without_a_name else LOST)
            assert "not valid SNMP" in reasons(report())["d"]
            agent.repair()
            await asyncio.sleep(3)
            assert disk.last("d/t1") == (1, q.GOOD)

    in_virtual_time(main)


@pytest.mark.diagonal
@pytest.mark.parametrize("event", ["restart", "discontinuity"])
@pytest.mark.parametrize("size", [1, 20])
def test_a_rate_starts_again_after_the_counter_jumps(tmp_path, event, size):
    tag = {"at": f"{BASE}.1.0", "type": "counter32", "rate": "3s", "discontinuity": f"{BASE}.2.0"}

    async def main():
        async with polling(tmp_path, TEN, {"d": {"tags": {"t": tag}}}, max_objects=size) as (agent, disk, _):
            for second in range(1, 16):
                agent.put(f"{BASE}.1.0", 1 + 100 * second + 10**6 * (second >= 8))
                if second == 8 and event == "restart":
                    agent.started_s += 500
                elif second == 8:
                    agent.put(f"{BASE}.2.0", 99)
                await asyncio.sleep(1)
            rates = [value and round(value, -1) for value, _ in disk.history("d/t")]
            assert rates[-11:-5] + rates[-4:] == [100] * 3 + [None] * 3 + [100] * 4

    in_virtual_time(main)


@pytest.mark.parametrize(
    ("kind", "counts", "is_warned"),
    [
        (syntax.GAUGE32, [50, 60, 40, 70, 30, 80, 20, 90], True),
        (ber.INTEGER, [50, 60, 40, 70, 30, 80, 20, 90], True),
        (syntax.GAUGE32, [10, 20, 30, 0, 10, 20, 30, 40], False),  # a counter of the wrong type, cleared once
        (syntax.COUNTER32, [50, 60, 40, 70, 30, 80, 20, 90], False),
    ],
)
def test_the_rate_of_a_gauge_has_a_warning(tmp_path, kind, counts, is_warned):
    oid = f"{BASE}.1.0"
    devices = {"d": {"tags": {"t": {"at": oid, "type": "counter32", "rate": "1s"}}}}

    async def main():
        async with polling(tmp_path, {oid: ber.encode(kind, 0)}, devices) as (agent, disk, report):
            for count in counts:
                agent.put(oid, ber.encode(kind, count))
                await asyncio.sleep(1)
            assert (f"d/t at {oid}: found a value that rises and falls" in report().warning) == is_warned
            await asyncio.sleep(3600)
            assert (disk.last("d/t"), report().warning) == ((0, q.GOOD), "")

    in_virtual_time(main)


def test_the_status_names_an_uptime_that_prevents_a_rate(tmp_path):
    tag = {"at": f"{BASE}.1.0", "type": "counter32", "rate": "3s"}

    async def main():
        async with polling(tmp_path, TEN, {"d": {"tags": {"t": tag}}}) as (agent, disk, report):
            for _ in range(5):
                agent.started_s -= 9  # sysUpTime counts milliseconds
                await asyncio.sleep(1)
            assert disk.last("d/t") == (None, q.BAD | q.NOT_YET_READ)
            assert "sysUpTime does not advance" in reasons(report())["d"]
            await asyncio.sleep(5)
            assert disk.last("d/t") == (0, q.GOOD)
            assert not reasons(report()).get("d")

    in_virtual_time(main)


def test_the_range_of_an_unscaled_tag_is_checked(tmp_path):
    async def main():
        async with polling(tmp_path, {"1.3.6.1.2.1.33.1.2.4.0": 255}, {"d": {"use": "ups-mib"}}) as (
            _,
            disk,
            _,
        ):
            assert disk.last("d/battery-charge") == (255, q.UNCERTAIN | q.OUT_OF_RANGE)

    in_virtual_time(main)
