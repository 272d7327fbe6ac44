"""What a CT ratio multiplies is listed in the plan, and an upgrade rescales only what is safe."""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime

import pytest

from gateway.config.resolve import ct_ratio
from tests.change.write_rig import A, B, play, plc, text

SERVER = {"links": {"scada": {"driver": "modbus", "role": "server", "listen": "127.0.0.1:5020"}}}
SERVED = {"meter/power": {"at": "hr:0", "type": "float32"}}
TWICE = {"twice": {"expr": "2 * meter/power"}, "again": {"expr": "twice + 0"}}
OTHER_EDIT = "journal: {history: {keep: 7d}}\n"
USERS = {
    "scale": ({"scale": 1.0}, {}, {}),
    "expr": ({"expr": "value"}, {}, {}),
    "alarm": ({"alarm": {"high": 100}}, {}, {}),
    "calculated alarm": ({}, TWICE | {"hot": {"expr": "again", "alarm": {"high": 100}}}, {}),
    "total with an alarm": ({}, {"all": {"expr": "sum(*/power)", "alarm": {"high": 100}}}, {}),
    "bridge": ({}, TWICE, {"bridge": [{"from": "x/again", "to": "plc/sp", "expr": "int(value)"}]}),
    "server": ({}, {}, SERVER | {"expose": [{"link": "scada", "unit": 1, "points": SERVED}]}),
}


def site_text(power=(), calculated=(), sections=(), *, ratio=40):
    register = {"at": "hr:0", "type": "uint16"}
    tags = {
        "power": register | {"unit": "KW"} | dict(power),
        "energy": register | {"unit": "KWH", "meter": {"medium": "energy"}},
        "voltage": register | {"unit": "V"},
    }
    meter = {"host": f"127.0.0.1:{A}", "unit": 1, "ct_ratio": ratio, "tags": tags}
    used = {"used": {"expr": "delta(meter/energy)", "every": "2m"}}
    devices = {"meter": meter, "plc": plc(B, unit="KW"), "x": {"tags": used | dict(calculated)}}
    return text(devices, **dict(sections))


async def value(site, name):
    points = (await site.request("GET", "/v1/points")).json()["points"]
    return next(point["value"] for point in points if point["name"] == name)


async def open_choices(site):
    return [line for line in (await site.request("GET", "/healthz")).json()["warnings"] if "CT ratio" in line]


def test_the_plan_lists_what_a_ratio_multiplies_and_what_not(tmp_path):
    async def story(site):
        await site.begin(site_text(ratio=1))
        assert await site.plan(site_text(), "CT ratios") == [
            ("note", "meter, by 40: power (KW), energy (KWH)"),
            ("note", "meter: voltage (V)"),
        ]
        await site.change(site_text())
        assert await site.plan(site_text(calculated=TWICE), "CT ratios") == []

    play(tmp_path, story)


@pytest.mark.parametrize("user", USERS)
def test_another_spelling_that_is_in_use_waits_for_a_choice(tmp_path, user):
    power, calculated, sections = USERS[user]

    async def story(site):
        await site.begin(site_text(power, calculated, sections))
        assert (await value(site, "meter/power"), await value(site, "meter/energy")) == (7, 280)
        assert ["meter/power in KW" in line for line in await open_choices(site)] == [True]
        for is_primary, expected in ((True, 7), (False, 280)):
            await site.change(site_text(power | {"primary": is_primary}, calculated, sections))
            assert (await value(site, "meter/power"), await open_choices(site)) == (expected, [])

    play(tmp_path, story)


@pytest.mark.parametrize("user", ["scale", "alarm", "server"])
def test_an_edit_never_rescales_a_tag_as_a_side_effect(tmp_path, user):
    async def story(site):
        plain, used = site_text(), site_text(*USERS[user])
        power, *rest = USERS[user]
        await site.begin(plain)
        for edit, stays in ((used, 280), (plain, 7)):
            site.configure(edit)
            assert ["meter/power" in reason for reason in await site.reload()] == [True]
            await asyncio.sleep(5)
            assert await value(site, "meter/power") == stays
            for step, how in ((edit, "restart"), (edit, "restart"), (edit + OTHER_EDIT, "reload")):
                await site.change(step, how)
                assert await value(site, "meter/power") == stays
                assert any("meter/power" in line for line in await open_choices(site))
            await site.change(site_text(power | {"primary": True}, *rest))
            assert (await value(site, "meter/power"), await open_choices(site)) == (7, [])
            await site.change(edit)

    play(tmp_path, story)


def test_an_upgrade_that_rescales_a_meter_counts_no_consumption(tmp_path, monkeypatch):
    source = site_text({"unit": "kW"}, (), {"journal": {"history": {"keep": "7d"}}}).replace(
        "type: uint16\n        unit: KWH", "type: float32\n        unit: KWH"
    )
    assert "float32" in source

    async def story(site):
        with monkeypatch.context() as patch:  # 0.6.0 knew only the standard spellings
            patch.setattr(ct_ratio, "electrical_unit", {"kW": ("k", "W"), "KWH": ("", ""), "V": ("", "")}.get)
            site.registers[A] = 0x4348  # 200.0
            await site.begin(source)
            await asyncio.sleep(150)
            assert await value(site, "meter/energy") == 200
            await site.stop()
        await site.start()
        used = {await asyncio.sleep(60) or await value(site, "x/used") for _ in range(5)}
        assert (await value(site, "meter/energy"), used - {None}) == (8000, {0})
        day = datetime.fromtimestamp(site.clock.wall_ns() / 1e9, UTC).date()
        table = (await site.request("GET", f"/v1/consumption?from={day}&to={day}")).json()
        assert [row["current"]["consumption"] for row in table["meters"]] == [0]

    play(tmp_path, story)
