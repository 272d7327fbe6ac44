"""What the plan says about served addresses, and how the console and a shadow treat a blocked plan."""

from __future__ import annotations

import json

import pytest

from gateway.api.management.service import ManagementService
from gateway.api.request import Caller, Listener, Request
from gateway.core.role import Role
from gateway.features.shadows.configuration import CONFIRM, staged_files
from tests.change.write_rig import KW, A, B, play, plc, text

BOTH, SECOND = {"a": plc(A), "b": plc(B)}, {"b": plc(B)}
MOVE = "hr:0 from a/sp to b/sp"
SUBJECT = "served addresses"


def served(devices, servers=None, points=None, driver="modbus", **sections):
    servers = servers or {"s": "127.0.0.1:1502"}
    links = {name: {"driver": driver, "role": "server", "listen": at} for name, at in servers.items()}
    points = points or {"*/sp": {"at": "hr:0", "type": "float32", "stride": 2}}
    rule = {"unit": 1, "points": points} if driver == "modbus" else {"points": {"*/*": {}}}
    return text(devices, links=links, expose=[{"link": name, **rule} for name in servers], **sections)


def test_a_renamed_server_is_recognised_by_its_port(tmp_path):
    async def story(site):
        await site.begin(served(BOTH))
        moved = served(SECOND, {"t": "127.0.0.2:1502"})
        site.configure(moved)
        assert MOVE in str(await site.reload())
        await site.change(moved, "restart")
        assert MOVE in str((await site.request("GET", "/healthz")).json())

    play(tmp_path, story)


def test_servers_that_share_a_port_are_recognised_by_their_hosts(tmp_path):
    async def story(site):
        await site.begin(served(BOTH))
        site.configure(served(SECOND, {"new": "127.0.0.2:1502", "t": "127.0.0.1:1502"}))
        [reason] = await site.reload()
        assert "server t " in reason

    play(tmp_path, story)


@pytest.mark.parametrize(("driver", "address"), [("modbus", "unit 1 hr:0"), ("opcua", "ns=1;s=a/sp")])
def test_the_plan_lists_addresses_with_another_host_unit_or_type(tmp_path, driver, address):
    async def story(site):
        await site.begin(served(BOTH, driver=driver))
        for device, item in [
            (plc(B, host="127.0.0.2"), "a/sp on the link a"),
            (plc(A, **KW), "a/sp changes from W to kW"),
            (plc(A, scale=0.5), "a/sp changes from int to float"),
        ]:
            plan = await site.plan(served(BOTH | {"a": device}, driver=driver), SUBJECT)
            assert plan == [("warning", f"{address}: {item}")]
        assert await site.plan(served(BOTH | {"a": plc(A, deadband=1)}, driver=driver), SUBJECT) == []

    play(tmp_path, story)


@pytest.mark.parametrize(("tag", "keys"), [("c/twice", {}), ("b/sp", {"expr": "value + c/twice"})])
def test_the_plan_follows_a_unit_through_calculated_tags(tmp_path, tag, keys):
    devices = BOTH | {"c": {"tags": {"twice": {"expr": "2 * a/sp"}}}}
    points = {tag: {"at": "hr:0", "type": "float32", **keys}}

    async def story(site):
        await site.begin(served(devices, points=points))
        plan = await site.plan(served(devices | {"a": plc(A, **KW)}, points=points), SUBJECT)
        assert plan == [("warning", "unit 1 hr:0: a/sp changes from W to kW")]

    play(tmp_path, story)


def test_the_console_responds_to_a_blocked_plan_with_422(tmp_path):
    async def apply(site, source):
        request = Request(
            method="POST",
            path="/config/apply",
            body=json.dumps({"files": {"gateway.yaml": source}}).encode(),
            content_type="application/json",
            if_match="*",
            caller=Caller(name="erik", role=Role.ENGINEER),
            listener=Listener.API,
        )
        [service] = site.gateway.services.find(ManagementService)
        return await site.call(lambda: service._get_resources().router.respond(request))

    async def story(site):
        await site.begin(served(BOTH))
        response = await apply(site, served(SECOND))
        assert response.code == 422
        assert MOVE in response.body.decode()
        assert (site.config / "gateway.yaml").read_text() == served(BOTH)
        assert list(site.gateway.site.devices) == ["a", "b"]
        assert (await apply(site, served({"a": plc(A)}))).code < 300

    play(tmp_path, story)


def test_a_shadow_does_not_stage_a_blocked_configuration(tmp_path):
    sync = [{"configuration": True, "uplink": "u", "topic": "config"}]

    async def story(site):
        await site.begin(served(BOTH, sync=sync))
        await site.desire("config", {"gateway.yaml": served({"a": plc(A)}, sync=sync)})
        assert await site.deltas() == CONFIRM
        await site.desire("config", {"gateway.yaml": served(SECOND, sync=sync)})
        assert MOVE in await site.deltas()
        assert not staged_files(site.state)
        response = await site.request("POST", "/v1/configuration/change?timeout_s=60")
        assert "no valid desired configuration" in str(response.json())
        assert list(site.gateway.site.devices) == ["a", "b"]

    play(tmp_path, story)
