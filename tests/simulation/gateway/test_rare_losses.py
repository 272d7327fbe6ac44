"""Rare interruptions of a whole gateway, after which data is delivered, marked or listed as lost."""

from __future__ import annotations

import asyncio
import json
import re
import struct
from contextlib import closing, suppress
from functools import partial

import msgspec
import pytest

from gateway.uplink.mqtt import compiled
from tests.drivers.hl7.receivers import message
from tests.simulation.gateway.small_site import LineDevice, SmallSite
from tests.support.virtual_time import run

pytestmark = [pytest.mark.slow, pytest.mark.simulation]

UPLINKS = {"broker": {"kind": "mqtt", "url": "mqtt://127.0.0.1:1883"}}
SCANNER = {
    "links": {"line": {"driver": "text", "host": "127.0.0.1:4001"}},
    "devices": {"scanner": {"link": "line", "stale_after": "never", "tags": {"code": {"type": "int"}}}},
    "uplinks": UPLINKS,
    "publish": [{"uplink": "broker", "topic": "{tag}", "retain": True}],
}


@pytest.mark.parametrize(("is_lost", "may_read"), [(False, True), (True, True), (False, False)])
def test_a_retained_message_is_restored_unless_the_broker_is_known_to_have_it(tmp_path, is_lost, may_read):
    async def story():
        scanner = LineDevice()
        async with SmallSite(tmp_path, SCANNER).running({4001: scanner.serve}) as site:
            broker, site.broker.may_read_status = site.broker, may_read
            await scanner.send(17)
            first, broker.messages = json.loads(broker.retained["code"]), []
            broker.disconnect(loses_retained=is_lost)
            await asyncio.sleep(30)
            repeats = [(item["v"], item["t"], item["q"]) for _, item in broker.messages]
            assert repeats == [(17, first["t"], "uncertain/possible-repeat")] * (is_lost or not may_read)
            assert json.loads(broker.retained["code"])["v"] == 17

            broker.messages = []
            broker.disconnect(loses_retained=True)
            await asyncio.sleep(0.01)
            await scanner.send(18, wait_s=60)  # it restores the topic by itself
            assert [(item["v"], item["q"]) for _, item in broker.messages] == [(18, "good")]
            assert not await site.losses()

    run(story())


@pytest.mark.parametrize(("is_lost", "may_read"), [(False, True), (True, True), (False, False)])
@pytest.mark.parametrize("is_record", [False, True], ids=["before the start", "record"])
def test_retained_messages_that_cannot_be_restored_are_a_listed_loss(tmp_path, is_record, is_lost, may_read):
    records = [{"name": "part", "trigger": "scanner/code", "on": "message", "match": "scanner/code"}]
    rule = {"uplink": "broker", "topic": "{tag}", "retain": True, "match": "part/*"}
    config = SCANNER | {"records": records, "publish": [rule]} if is_record else SCANNER

    async def story():
        scanner = LineDevice()
        async with SmallSite(tmp_path, config).running({4001: scanner.serve}) as site:
            site.broker.may_read_status = may_read
            await scanner.send(17)
            assert json.loads(site.broker.retained["code"])["v"] == 17
            if not is_record:
                await site.restart("stop")
            site.broker.disconnect(loses_retained=is_lost)
            await asyncio.sleep(10)
            assert await site.losses() == [("rule", "unretained")] * is_lost

    run(story())


@pytest.mark.parametrize("name", ["gw", "renamed"])
def test_a_broker_that_is_emptied_during_a_stop_is_a_listed_loss(tmp_path, monkeypatch, name):
    async def story():
        scanner = LineDevice()
        async with SmallSite(tmp_path, SCANNER).running({4001: scanner.serve}) as site:
            await scanner.send(17)
            await site.machine.stop()
            if name == "gw":
                site.broker.retained.clear()
            file = site.machine.config / "gateway.yaml"
            site.machine.configure(file.read_text().replace('"gw"', f'"{name}"'))
            monkeypatch.setattr("tests.simulation.gateway.small_site.STATUS", f"gateway/{name}/status")
            await site.machine.start()
            await asyncio.sleep(10)
            assert await site.losses() == [("rule", "unretained")] * (name == "gw")

    run(story())


def test_a_retained_message_is_restored_if_the_broker_returns_to_an_earlier_save(tmp_path):
    async def story():
        scanner = LineDevice()
        async with SmallSite(tmp_path, SCANNER).running({4001: scanner.serve}) as site:
            await scanner.send(1)
            site.broker.disconnect(loses_retained=False)
            saved = dict(site.broker.retained)
            await asyncio.sleep(30)
            await scanner.send(3)
            site.broker.disconnect(loses_retained=True)
            site.broker.retained = saved
            await asyncio.sleep(30)
            assert json.loads(site.broker.retained["code"])["v"] == 3

    run(story())


def test_a_paced_value_is_retained_after_a_crash(tmp_path, monkeypatch):
    settings = compiled.MqttSettings
    paced = partial(msgspec.structs.replace, retain_interval_ns=60 * 10**9)  # longer than a cursor waits
    monkeypatch.setattr(compiled, "MqttSettings", lambda **keys: paced(settings(**keys)))

    async def story():
        scanner = LineDevice()
        async with SmallSite(tmp_path, SCANNER).running({4001: scanner.serve}) as site:
            await asyncio.sleep(80)
            await scanner.send(17)
            await scanner.send(18, wait_s=40)
            assert json.loads(site.broker.retained["code"])["v"] == 17
            await site.restart("kill")
            assert json.loads(site.broker.retained["code"])["v"] == 18

    run(story())


@pytest.mark.parametrize("is_away", [False, True], ids=["delivered", "backlog"])
@pytest.mark.parametrize("fraction_s", [0, 0.5], ids=["whole seconds", "fractions"])
def test_events_with_one_timestamp_are_all_stored_across_crashes(tmp_path, is_away, fraction_s):
    device = {
        "link": "line",
        "stale_after": "never",
        "time": "at",
        "tags": {"code": {"at": "code", "type": "int"}},
    }
    config = {
        "links": {"line": {"driver": "text", "host": "127.0.0.1:4001"}},
        "devices": {"scanner": device},
        "uplinks": {"db": {"kind": "influx", "url": "http://127.0.0.1:8086", "database": "p"}},
        "publish": [{"uplink": "db"}],
    }
    points, database = {}, {"status": b"204 No Content"}

    async def serve_database(reader, writer):
        with closing(writer), suppress(EOFError, OSError):
            while True:
                length = re.search(rb"(?i)content-length: (\d+)", await reader.readuntil(b"\r\n\r\n"))
                body = await reader.readexactly(int(length[1]) if length else 0)
                for code, rest, time_ns in re.findall(rb"code=(\d+)i(.*) (\d+)", body):
                    if database["status"].startswith(b"204"):
                        points[int(time_ns)] = int(code), b"possible-repeat" in rest
                writer.write(b"HTTP/1.1 %b\r\nContent-Length: 0\r\n\r\n" % database["status"])

    async def story():
        scanner = LineDevice()
        async with SmallSite(tmp_path, config).running({4001: scanner.serve, 8086: serve_database}) as site:
            time_s = site.machine.clock.wall_ns() // 10**9 - fraction_s
            await scanner.send(json.dumps({"code": 1, "at": time_s}), wait_s=90)
            for code in (2, 3):
                database["status"] = b"503 Away" if is_away else b"204 No Content"
                if not is_away:
                    await site.restart("kill")
                await scanner.send(json.dumps({"code": code, "at": time_s}), wait_s=90)
                await site.machine.kill()
                database["status"] = b"204 No Content"
                await site.machine.start()
                await asyncio.sleep(90)
            await scanner.send(json.dumps({"code": 4, "at": time_s + 1}))
            now_s = site.machine.clock.wall_ns() // 10**9 + 1
            await scanner.send(json.dumps({"code": 5, "at": now_s}), wait_s=5)
        assert [points[at] for at in sorted(points)] == [(n, is_away and n in {2, 3}) for n in range(1, 6)]
        assert (min(points), max(points)) == (int(10 * time_s) * 10**8, now_s * 10**9)

    run(story())


@pytest.mark.parametrize("is_connected", [False, True])
def test_lines_that_wait_for_a_full_disk_at_a_stop_are_delivered_or_listed(tmp_path, is_connected):
    async def story():
        scanner = LineDevice()
        async with SmallSite(tmp_path, SCANNER).running({4001: scanner.serve}) as site:
            site.machine.disk.fill()
            for code in (1, 2, 3):
                await scanner.send(code)
            if not is_connected:
                site.machine.network.set(1883, "refuse")
            await site.machine.stop()
            site.machine.disk.free()
            await site.machine.start()
            await asyncio.sleep(5)
            has_all = {item["v"] for _, item in site.broker.messages} >= {1, 2, 3}
            assert (has_all, await site.losses()) == (
                is_connected,
                [("rule", "unstored")] * (not is_connected),
            )

    run(story())


async def serve_slowly(reader, writer):
    with closing(writer), suppress(EOFError, OSError):
        while True:
            number, _, _, unit, function, _, count = struct.unpack(">HHHBBHH", await reader.readexactly(12))
            await asyncio.sleep(0.7)
            writer.write(
                struct.pack(f">HHHBBB{2 * count}x", number, 0, 3 + 2 * count, unit, function, 2 * count)
            )


@pytest.mark.parametrize(("how", "after_s"), [("kill", 2), ("kill", 20), ("stop", 2)])
def test_the_row_of_a_scan_that_a_crash_interrupts_is_listed(tmp_path, how, after_s):
    tags = {f"t{n}": {"at": f"hr:{200 * n}", "type": "uint16"} for n in range(10)}
    rule = {"topic": "{device}", "report": {"on": "scan"}, "format": "template", "template": "1"}
    config = {
        "scan": {"normal": "1h"},
        "links": {"plc": {"driver": "modbus", "host": "127.0.0.1:5020", "timeout": "2s"}},
        "devices": {"oven": {"link": "plc", "unit": 1, "tags": tags}},
        "uplinks": UPLINKS,
        "publish": [{"uplink": "broker", **rule}],
    }

    async def story():
        async with SmallSite(tmp_path, config).running({5020: serve_slowly}) as site:
            await asyncio.sleep(after_s)
            await getattr(site.machine, how)()
            expected = [] if site.broker.messages else [("rule", "interrupted")]
            assert bool(expected) == ((how, after_s) == ("kill", 2))
            await site.machine.start()
            await asyncio.sleep(20)
            assert await site.losses() == expected
            await site.restart("stop")
            assert await site.losses() == expected
            assert (await site.machine.request("POST", "/v1/losses/acknowledge?by=test")).status == 200
            await site.restart("stop")
            assert await site.losses() == []

    run(story())


class Laboratory:
    """Commits each message, and sends application acknowledgements to the gateway's source."""

    config = {  # noqa: RUF012
        "documents": {
            "sources": {"his": {"driver": "hl7", "listen": "127.0.0.1:2575"}},
            "destinations": {"lab": {"driver": "hl7", "host": "127.0.0.1:2576", "timeout": "1m"}},
            "routes": [{"to": ["lab"]}],
        }
    }
    order = message(1, accept="AL", application="AL")

    def __init__(self):
        self.received = []

    async def serve(self, reader, writer):
        with closing(writer), suppress(EOFError, OSError):
            while True:
                self.received.append(await reader.readuntil(b"\x1c\r"))
                writer.write(b"\x0b" + self.acknowledgement("CA", 0) + b"\x1c\r")

    def acknowledgement(self, code, number, control_id="C1"):
        header = f"MSH|^~\\&|LAB||GW||2026010112000{number}||ACK|X{number}|P|2.5"
        return f"{header}\rMSA|{code}|{control_id}\r".encode()

    async def send(self, data):
        _, writer = await asyncio.open_connection("127.0.0.1", 2575)
        with closing(writer):
            writer.write(b"\x0b" + data + b"\x1c\r")
            await asyncio.sleep(3)


@pytest.mark.parametrize(
    ("code", "control_id", "is_lost"), [("AE", "C1", True), ("AA", "C1", False), ("AE", "other", False)]
)
def test_a_rejection_after_a_restart_is_listed(tmp_path, code, control_id, is_lost):
    async def story():
        lab = Laboratory()
        async with SmallSite(tmp_path, lab.config).running({2576: lab.serve}) as site:
            await lab.send(lab.order)
            await site.restart("stop")
            await site.restart("stop")
            await lab.send(lab.acknowledgement(code, 1, control_id))
            assert await site.losses() == [("destination", "rejected")] * is_lost
            assert len(lab.received) == 1 + (control_id == "other")

    run(story())


@pytest.mark.parametrize("is_same", [True, False], ids=["same bytes", "another AA"])
def test_a_repeated_aa_hides_no_rejection_of_the_next_message_with_its_id(tmp_path, is_same):
    async def story():
        lab = Laboratory()
        async with SmallSite(tmp_path, lab.config).running({2576: lab.serve}) as site:
            await lab.send(lab.order)
            await lab.send(lab.acknowledgement("AA", 1))
            await lab.send(lab.order + b"NTE|1||second\r")
            await lab.send(lab.acknowledgement("AA", 1 if is_same else 2))
            for _ in range(2):
                await lab.send(lab.acknowledgement("AE", 3))
            status = (await site.machine.request("GET", "/v1/status")).json()
            assert status["services"]["documents"]["destinations"][0]["refused"] == is_same
            assert [loss["records"] for loss in status.get("losses", ())] == [1] * (not is_same)

    run(story())
