"""A pattern never gives a served address to another field point unless the user accepts that."""

from __future__ import annotations

import asyncio
import re

import pytest
from click.testing import CliRunner

from drivers.modbus.server_link import ModbusServerLink
from gateway.cli.addresses import addresses
from gateway.runtime import probation_monitor
from tests.pipeline.delivery.served.rig import play, point, text

pytestmark = pytest.mark.slow

DRIVERS = pytest.mark.parametrize("driver", ["modbus", "iec104", "dnp3"])
HOW = pytest.mark.parametrize("how", ["reload", "restart"])
WITHOUT_SECOND = {"p1": 1, "p3": 3}
ALL = {1: 1, 2: 2, 3: 3}


def command(site, name):
    result = CliRunner().invoke(addresses, [name, "--config", str(site.config), "--state", str(site.state)])
    assert result.exit_code == 0, result.output


async def accepting(site, pumps):
    site.configure(text("modbus", pumps))
    [code] = set(re.findall(r"accept_moves: (\w+)", " ".join(await site.reload())))
    return {"accept_moves": code}


@DRIVERS
def test_a_reload_is_rejected_until_the_addresses_are_pinned(tmp_path, driver):
    async def story(site):
        await site.begin(text(driver))
        site.configure(text(driver, {"p0": 9, **WITHOUT_SECOND}))
        reasons = " ".join(await site.reload())
        assert "2 from p2/sp to p1/sp" in reasons
        assert "gateway addresses pin" in reasons
        assert await site.visit(driver) == ALL
        command(site, "pin")
        assert await site.reload() == ()
        await site.advance()
        assert await site.visit(driver) == {1: 1, 3: 3, 4: 9}

    play(tmp_path, story)


@pytest.mark.diagonal
@DRIVERS
@pytest.mark.parametrize(("remedy", "at"), [("accept", 2), ("pin", 3)])
def test_after_a_start_only_the_moved_addresses_are_out_of_service(tmp_path, driver, remedy, at):
    async def story(site):
        await site.begin(text(driver))
        for number, how in enumerate(["restart", "reload", "restart"]):
            await site.change(text(driver, WITHOUT_SECOND, tag={"deadband": number / 10}), how)
            assert await site.visit(driver, write_to=2) == {1: 1, 2: None}
        await site.visit(driver, write_to=1)
        assert (site.written, site.events[2]) == ([1], [])
        assert "2 from p2/sp to p3/sp" in str((await site.health())["warnings"])
        command(site, remedy)
        assert await site.reload() == ()
        await site.advance()
        assert await site.visit(driver, write_to=at) == {1: 1, at: 3}
        assert site.written == [1, 3]
        assert "moved" not in str(await site.health())

    play(tmp_path, story)


def test_a_moved_bridge_with_an_expression_raises_an_alarm(tmp_path):
    to = {"point": "s/ao:1", "stride": 1, "write": True, "command_class": 1}
    bridge = {"from": "p*/sp", "expr": "value + 1", "to": to}
    sections = {"expose": [], "bridge": [bridge], "alarms": {}}

    async def story(site):
        await site.begin(text("dnp3", **sections))
        await site.change(text("dnp3", WITHOUT_SECOND, **sections), "restart")
        assert await site.visit("dnp3", write_to=2) == {1: 1, 2: None}
        assert not site.written
        await asyncio.sleep(40)
        assert "ao:2 from p2/sp to p3/sp" in str((await site.request("GET", "/v1/alarms")).json())

    play(tmp_path, story)


@HOW
def test_an_accepted_move_is_applied_and_its_rollback_is_not_blocked(tmp_path, monkeypatch, how):
    async def story(site):
        await site.begin(text("modbus"))
        link = await accepting(site, WITHOUT_SECOND)
        site.configure(text("modbus", {"p2": 2, "p3": 3}, link=link))
        assert await site.reload(), "the code accepts no other move"
        monkeypatch.setattr(probation_monitor, "is_on_probation", lambda: True)
        await site.change(text("modbus", WITHOUT_SECOND, link=link))
        assert await site.visit("modbus") == {1: 1, 2: 3}
        await site.change(text("modbus"), how)
        assert await site.visit("modbus") == ALL

    play(tmp_path, story)


@HOW
def test_renames_additions_and_explicit_addresses_are_applied(tmp_path, how):
    async def story(site):
        await site.begin(text("modbus"))
        await site.change(text("modbus", {"p2": 1, "p1": 2, "px": 3, "p4": 4}, server="t"), how)
        assert await site.visit("modbus") == ALL | {4: 4}
        await site.change(text("modbus", points={"p3/sp": point("modbus", 1)}), how)
        assert await site.visit("modbus") == {1: 3}

    play(tmp_path, story)


@pytest.mark.parametrize("section", ["devices", "tags", "template"])
def test_another_order_is_a_move(tmp_path, section):
    def ordered(direction, **keys):
        if section == "devices":
            return text("modbus", dict([("p1", 1), ("p2", 2)][::direction]), **keys)
        tags = {"tags": {name: {"at": f"{name}:0", "type": "int16"} for name in ["hr", "ir"][::direction]}}
        device = {"link": "bus", "unit": 1} | (tags if section == "tags" else {"use": "t"})
        templates = {} if section == "tags" else {"t": tags}
        points = {"*/*": point("modbus", 1, stride=1)}
        return text("modbus", points=points, devices={"p1": device}, templates=templates, **keys)

    async def story(site):
        await site.begin(ordered(1))
        assert await site.visit("modbus") == {1: 1, 2: 2 if section == "devices" else 1}
        site.configure(ordered(-1))
        assert "gateway addresses pin" in str(await site.reload())
        await site.change(ordered(-1), "restart")
        assert await site.visit("modbus") == {1: None, 2: None}
        for keys in ({}, {"link": {"connections": 5}}):  # the second reload reuses the devices
            await site.change(ordered(1, **keys))
            assert None not in (await site.visit("modbus")).values()

    play(tmp_path, story)


def test_the_same_names_for_other_field_points_are_a_move(tmp_path):
    async def story(site):
        await site.begin(text("modbus"))
        await site.change(text("modbus", {"p1": 2, "p2": 1, "p3": 3}, server="t"), "restart")
        assert await site.visit("modbus") == {1: None, 2: None, 3: 3}

    play(tmp_path, story)


@pytest.mark.parametrize("is_damaged", [False, True])
def test_without_a_table_the_file_is_accepted(tmp_path, is_damaged):
    async def story(site):
        await site.begin(text("modbus"))
        await site.stop()
        file = site.state / "served-addresses"
        file.write_bytes(b"damaged") if is_damaged else file.unlink()
        site.configure(text("modbus", WITHOUT_SECOND))
        await site.start()
        await site.advance()
        assert await site.visit("modbus") == {1: 1, 2: 3}
        assert ("cannot check whether" in str(await site.health())) is is_damaged

    play(tmp_path, story)


def test_the_plan_lists_node_ids(tmp_path):
    async def story(site):
        await site.begin(text("opcua", points={"*/*": {}}))
        review = await site.review(text("opcua", {"px": 1, "p1": 2, "p3": 3}, {"*/*": {}}))
        assert "ns=1;s=p1/sp becomes ns=1;s=px/sp" in review
        assert "ns=1;s=p1/sp serves another field point" in review
        assert "s=p3" not in review

    play(tmp_path, story)


@HOW
def test_events_follow_a_renamed_server_that_keeps_only_its_port(tmp_path, how):
    async def story(site):
        await site.begin(text("iec104", link={"listen": "127.0.0.2:2404"}))
        await site.change(text("iec104", server="t"), how)
        await site.visit("iec104")
        assert site.received(1) == site.series(1000)

    play(tmp_path, story)


def test_a_server_that_declares_no_spans_is_protected_against_moves(tmp_path, monkeypatch):
    async def story(site):
        await site.begin(text("modbus"))
        await site.change(text("modbus", {"p1": 2, "p2": 1, "p3": 3}, server="t"), "restart")
        assert await site.visit("modbus") == {1: None, 2: None, 3: 3}

    monkeypatch.delattr(ModbusServerLink, "spans_of")
    play(tmp_path, story)
