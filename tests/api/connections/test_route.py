"""`POST /config/test`: roles, audit, limits, the child process, and plug-ins without a test."""

from __future__ import annotations

import asyncio
import functools
import json
from pathlib import Path

import pytest

from gateway.api.connections.result import Order, Reply
from gateway.api.management import connection_tests
from gateway.api.request import Caller
from gateway.core.contracts import connection_test as contract
from gateway.core.plugin import DriverPlugin
from gateway.core.role import Role
from gateway.pipeline.plan.plugins import driver_plugin
from tests.api.connections.connection_rig import BANNER, assert_result, body_of, recording, running
from tests.support.dead_port import dead_port
from tests.support.declared_limits import reaches

pytestmark = pytest.mark.slow


def modbus(address):
    return {"driver": "modbus", "host": address}


def test_a_test_runs_in_a_child_is_audited_and_saves_nothing(tmp_path):
    async def main():
        address = f"127.0.0.1:{dead_port()}"
        async with running(tmp_path, has_child=True) as rig:
            before = (rig.folder / "gateway.yaml").read_bytes()
            assert_result(await rig.new("links.l", modbus(address)), "failed", address, "refused")
            assert (await rig.request("GET /config/draft"))[0] == 404
            assert (rig.folder / "gateway.yaml").read_bytes() == before
            started, ended = rig.audit()
            assert (started["did"], started["whom"]) == ("test-connection", "links.l")
            assert "erik" in started["by"]
            assert ended["did"] == "test-connection-failed"
            assert address in ended["whom"]

    asyncio.run(main())


def test_bad_requests_open_no_connection(tmp_path):
    async def main(peer):
        async with running(tmp_path) as rig:
            body = body_of("links.l", {"links.l": modbus(peer.address)})
            operator = Caller(name="olga", role=Role.OPERATOR)
            assert (await rig.request("POST /config/test", body, operator))[0] == 403
            assert (await rig.request("POST /config/test", {**body, "path": ["links", "other"]}))[0] == 404
            assert (await rig.request("POST /config/test", {**body, "path": ["links"] * 9}))[0] == 400
            invalid = body_of("links.l", {"links.l": {**modbus(peer.address), "timeout": "soon"}})
            code, problem = await rig.request("POST /config/test", invalid)
            assert (code, problem["faults"][0]["path"]) == (422, ["links", "l", "timeout"])
            uplink = {"kind": "mqtt", "url": f"mqtt://{peer.address}", "username": "u"}
            protected = body_of(
                "uplinks.u", {"uplinks.u": {**uplink, "password_file": "../state/sessions.json"}}
            )
            assert (await rig.request("POST /config/test", protected))[0] == 403

    with recording() as peer:
        asyncio.run(main(peer))
    assert not peer.connections


@reaches("gateway.api.management.connection_tests.TESTS_MAX")
def test_concurrent_tests_are_limited(tmp_path, monkeypatch):
    async def main():
        started, release = asyncio.Semaphore(0), asyncio.Event()

        async def wait(_order):
            started.release()
            await release.wait()
            return Reply()

        async with running(tmp_path, has_child=True) as rig:
            monkeypatch.setattr(connection_tests, "run_in_child", wait)
            request = functools.partial(rig.request, "POST /config/test", body_of("links.l"))
            tasks = [asyncio.create_task(request()) for _ in range(connection_tests.TESTS_MAX)]
            for _ in tasks:
                await started.acquire()
            assert (await request())[0] == 503
            release.set()
            await asyncio.gather(*tasks)
            assert (await request())[0] == 404

    asyncio.run(main())


@reaches("gateway.api.connections.result.DEADLINE_S")
@reaches("gateway.api.management.connection_tests.PROCESS_S_MAX")
def test_the_deadlines_end_a_test(tmp_path, monkeypatch):
    async def main(peer):
        uplink = {"kind": "mqtt", "url": f"mqtt://{peer.address}"}
        async with running(tmp_path) as rig:
            monkeypatch.setattr(connection_tests, "Order", functools.partial(Order, deadline_s=0.2))
            assert_result(await rig.new("uplinks.u", uplink), "failed", "did not end within 0.2 s")
        async with running(tmp_path, has_child=True) as rig:
            monkeypatch.setattr(connection_tests, "PROCESS_S_MAX", 0.01)
            assert_result(await rig.new("uplinks.u", uplink), "failed", "did not end within 0.01 s")

    with recording() as peer:
        asyncio.run(main(peer))


def test_a_plug_in_without_a_working_test_never_passes(tmp_path, monkeypatch):
    async def silent(_test):
        pass

    async def crashing(test):
        test.steps.begin("Handshake")
        raise KeyError(BANNER)

    async def main(peer):
        plugin = type(driver_plugin("modbus"))
        async with running(tmp_path) as rig:
            monkeypatch.setattr(plugin, "connection_tester", DriverPlugin.connection_tester)
            result = await rig.new("links.l", modbus(peer.address))
            assert_result(result, "incomplete", f"connected to {peer.address}", "has no connection test")
            assert await peer.wait_for_connections() == [b""]
            assert_result(await rig.new("links.l", modbus(f"127.0.0.1:{dead_port()}")), "failed", "refused")
            assert_result(await rig.new("uplinks.u", {"kind": "documents"}), "incomplete")
            monkeypatch.setattr(plugin, "connection_tester", lambda *_: contract.Tester(run=silent))
            assert_result(await rig.new("links.l", modbus(peer.address)), "incomplete", "reported nothing")
            monkeypatch.setattr(plugin, "connection_tester", lambda *_: contract.Tester(run=crashing))
            result = await rig.new("links.l", modbus(peer.address))
            assert_result(result, "failed", "Handshake", "KeyError")
            assert "Classified" not in str(result)

    with recording() as peer:
        asyncio.run(main(peer))


ENTRIES = {
    "modbus": ("links.l", '{"driver": "modbus", "host": "%s"}', {"unit": 1}),
    "rtu": (
        "links.l",
        '{"driver": "modbus", "transport": "rtu_over_tcp", "host": "%s", "timeout": "200ms"}',
        {"unit": 1},
    ),
    "dnp3": ("links.l", '{"driver": "dnp3", "host": "%s", "timeout": "200ms"}', {"remote": 10}),
    "iec104": ("links.l", '{"driver": "iec104", "host": "%s"}', None),
    "rtos": (
        "links.l",
        '{"driver": "rtos", "transport": "serial_over_tcp", "host": "%s", "timeout": "50ms"}',
        None,
    ),
    "mqtt": ("uplinks.u", '{"kind": "mqtt", "url": "mqtt://%s"}', None),
    "mqtts": ("uplinks.u", '{"kind": "mqtt", "url": "mqtts://%s"}', None),
    "mail": ("notify.server", '{"server": "%s", "from": "g@plant.example"}', None),
    "webhook": ("notify.to.r", '{"webhook": "http://%s/hook"}', None),
}
SLOW_ENTRIES = {
    "s7": ("links.l", '{"driver": "s7", "host": "%s"}', None),
    "opcua": (
        "links.l",
        '{"driver": "opcua", "url": "opc.tcp://%s", "security": "none", "timeout": "500ms"}',
        None,
    ),
    "fhir": ("documents.destinations.d", '{"driver": "fhir", "url": "http://%s/r4"}', None),
    "dicom": ("documents.destinations.d", '{"driver": "dicom", "host": "%s", "title": "A"}', None),
}


@pytest.mark.parametrize("entries", [ENTRIES, pytest.param(SLOW_ENTRIES, marks=pytest.mark.integration)])
def test_the_banner_of_another_service_fails_and_is_not_shown(tmp_path, entries):
    async def main(peer):
        async with running(tmp_path) as rig:
            for name, (path, text, device) in entries.items():
                value = json.loads(text % peer.address)
                result = await (rig.device(value, device) if device else rig.new(path, value, send=True))
                assert result["outcome"] == "failed", (name, result)
                for leak in ("SSH", "Classified", "53 53", "5353", "unexpected"):
                    assert leak not in str(result), (name, result)

    with recording(greeting=BANNER) as peer:
        asyncio.run(main(peer))


def test_an_error_has_its_field_if_the_site_was_started_with_a_relative_path(tmp_path, monkeypatch):
    async def main():
        async with running(Path()) as rig:
            body = body_of("uplinks.u", {"uplinks.u": {"kind": "mqtt", "url": "127.0.0.1"}})
            _, problem = await rig.request("POST /config/test", body)
            [fault] = problem["faults"]
            assert (fault["file"], fault.get("path")) == ("gateway.yaml", ["uplinks", "u", "url"])

    monkeypatch.chdir(tmp_path)
    asyncio.run(main())
