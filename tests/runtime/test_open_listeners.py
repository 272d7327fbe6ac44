"""For all drivers, a listener beyond loopback that takes writes or documents says who may connect."""

import asyncio
import json
from functools import partial

import pytest

from gateway.config.load import load
from gateway.pipeline.plan.advice.open_listeners import open_listeners
from gateway.pipeline.plan.kinds import kinds
from tests.simulation.gateway.machine import Machine
from tests.simulation.gateway.network import HOST
from tests.support.virtual_time import run

TLS = {"transport": "tls", "ca": "secret", "cert": "secret", "key_file": "secret"}
HTTPS = {"protocol": "http", "transport": "tls", "cert": "secret", "key_file": "secret"}
EXPOSED = {
    "modbus": ({"unit": 1}, {"at": "hr:0", "type": "int16"}),
    "dnp3": ({}, {"at": "ao:0"}),
    "iec104": ({"common_address": 1}, {"at": 1, "type": "scaled"}),
    "opcua": ({}, {}),
}
OPEN = {"opcua": {"security": "none", "anonymous": "operator"}}
STATED = {  # what says who may connect, besides `allow`
    "modbus": [TLS],
    "dnp3": [TLS, {"security": "secret"}, {"masters": {"main": {"remote": 1, "allow": "10.0.0.5"}}}],
    "iec104": [TLS, {"clients": {"main": "10.0.0.5"}}],
    "opcua": [{"security": "sign"}, {"anonymous": "viewer"}],
    "hl7": [TLS, HTTPS | {"ca": "secret"}, HTTPS | {"token_file": "secret"}],
    "dicom": [TLS, {"callers": {"CT1": ["10.0.0.5"]}}],
    "dicomweb": [{"clients": {"ct": {"token_file": "secret"}}}],
}
READ = bytes.fromhex("0001 0000 0006 01 03 0000 0001")


def site(folder, driver, *, name="door", write=True, **keys):
    entry = {"driver": driver, "listen": "0.0.0.0:5020", **OPEN.get(driver, {}), **keys}
    config = {"version": 1, "gateway": {"name": "gw"}, "alarms": {"own": True}}
    if driver not in EXPOSED:
        out = {"driver": "folder", "path": str(folder / "out")}
        documents = {"sources": {name: entry}, "destinations": {"out": out}, "routes": [{"to": "out"}]}
        return config | {"documents": documents}
    rule, point = EXPOSED[driver]
    role = "outstation" if driver == "dnp3" else "server"
    return config | {
        "links": {"memory": {"driver": "memory"}, name: entry | {"role": role}},
        "devices": {"pump": {"link": "memory", "tags": {"sp": {"type": "int", "write": {}}}}},
        "expose": [{"link": name, **rule, "points": {"pump/sp": point | {"write": write}}}],
    }


def is_open(folder, driver, **keys):
    (folder / "secret").write_text("0123456789abcdef" * 4)
    (folder / "gateway.yaml").write_text(json.dumps(site(folder, driver, **keys)))
    return bool(open_listeners(load(folder, kinds())))


@pytest.mark.parametrize("driver", STATED)
def test_a_listener_is_open_until_it_says_who_may_connect(tmp_path, driver):
    assert is_open(tmp_path, driver)
    assert is_open(tmp_path, driver, allow=[])
    assert is_open(tmp_path, driver, write=False) == (driver not in EXPOSED)
    ways = [{"allow": allow} for allow in ("any", ["any"], "10.0.0.5", ["10.0.0.0/24", "fd00::1"])]
    for keys in (*ways, {"listen": "127.0.0.1:5020"}, *STATED[driver]):
        assert not is_open(tmp_path, driver, **keys), keys


def test_an_inbox_and_https_without_a_login_are_open(tmp_path):
    assert is_open(tmp_path, "iec104", write=False, inbox=str(tmp_path))
    assert is_open(tmp_path, "hl7", **HTTPS)


async def is_served(request):
    reader, writer = await asyncio.open_connection(HOST, 5020)
    try:
        writer.write(request)
        return bool(await reader.read(100))
    except ConnectionError:
        return False
    finally:
        writer.close()


ADMISSION = b"\x0bMSH|^~\\&|HIS|CLINIC|GW||20260131080000+0000||ADT^A01|C1|P|2.5\r\x1c\r"
STARTDT = bytes.fromhex("68 04 07 00 00 00")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("driver", "hello"),
    [("modbus", READ), ("iec104", STARTDT), ("hl7", ADMISSION)],
    ids=["modbus", "iec104", "hl7"],
)
def test_an_open_listener_keeps_serving_with_an_alarm_but_cannot_be_changed(tmp_path, driver, hello):
    async def main():
        machine, changed = Machine(1, tmp_path), partial(site, tmp_path, driver)

        async def reload(config):
            machine.configure(json.dumps(config))
            return " ".join(await machine.reload())

        async def alarms():
            await asyncio.sleep(80)
            listed = (await machine.request("GET", "/v1/alarms")).json()["alarms"]
            return [
                alarm["text"] for alarm in listed if alarm["active"] and "open listeners" in alarm["name"]
            ]

        machine.configure(json.dumps(site(tmp_path, driver)))
        await machine.start()
        await asyncio.sleep(5)
        assert await is_served(hello)
        proposal = f"from any client. Since the gateway started, these have connected: {HOST}"
        assert [proposal in text for text in await alarms()] == [True]
        assert (await machine.request("GET", "/healthz")).status == 200

        assert not await reload(changed() | {"scan": {"lazy": "1m"}})
        assert proposal in await reload(changed(connections=5))
        assert not await reload(changed(allow="10.0.0.5"))
        await asyncio.sleep(5)
        assert not await is_served(hello)
        assert not await reload(changed(allow="any"))
        assert await alarms() == []
        assert await is_served(hello)
        assert not await reload(changed(allow="any", listen="0.0.0.0:5021"))  # it restarts the listener
        await asyncio.sleep(10)
        rejection = await reload(changed())
        assert "must state who may connect" in rejection
        assert proposal in rejection
        if driver in EXPOSED:
            assert not await reload(changed(write=False))
            assert "must state who may connect" in await reload(changed())
        assert await machine.stop() == 0

    run(main())
