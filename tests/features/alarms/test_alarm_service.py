"""Alarms of a configuration from the hub to the list, to uplinks and to the disk, whatever that does."""

from __future__ import annotations

import errno
from pathlib import Path

import msgspec
import pytest

from gateway.core.alarms import AlarmPriority, Fault
from gateway.core.point import Priority
from gateway.core.quality import BAD, COMM_LOST
from gateway.features.alarms.api import routes
from gateway.features.alarms.config import alarms_of
from gateway.features.alarms.events import AlarmMessages
from gateway.features.alarms.payloads import AlarmList, AlarmsDone
from gateway.features.alarms.plan import AlarmPlan
from tests.api.v1_rig import ports_with, router_of, send
from tests.disk.faulty import Crash, FaultyFileSystem
from tests.features.alarms.alarm_rig import PUBLISH, SITE, STATE, Room, compiled
from tests.loaded_modules import COMPILE_SITE, assert_not_loaded, modules_loaded_by
from tests.virtual_time import run


def test_what_a_configuration_says_is_raised_listed_and_sent(tmp_path: Path) -> None:
    site = compiled(tmp_path)

    async def main() -> None:
        room = await Room(FaultyFileSystem()).started(site)
        heard: list[str] = []
        end = room.service.subscribe(lambda state: heard.append(state.name))
        room.scan()
        room.scan(level=91, mode=2, door=True)
        assert list(room.listed()) == ["tank/mode:state", "tank/door:state", "tank/level:high"]
        assert room.listed()["tank/level:high"].text == "Feed tank above 90 %"
        room.scan(level=89)
        room.scan(quality=BAD | COMM_LOST)
        assert room.listed()["tank/level:high"].is_active
        assert not room.listed()["tank/mode:state"].is_active
        end()
        await room.seconds(31)
        assert next(iter(room.listed())) == "tank:silent"
        room.scan(level=50)
        await room.seconds(1)
        assert not room.listed()["tank:silent"].is_active
        assert [one["name"] for one in (await room.sent())][: len(heard)] == heard
        assert {lane for lane, _, _ in room.rig.paper.records} == {Priority.ALARM}
        [rule] = alarms_of(site.site).rules
        say = AlarmMessages(rule, {"gateway": "gw", "site": "north"}).messages
        topics = [
            topic for _, _, batch in room.rig.paper.records for topic, _ in say(batch, historical=False)
        ]
        assert b"a/tank/level/high" in topics
        assert b"a/tank/silent" in topics  # without a tag there is no level for it

    run(main())


def test_an_acknowledgement_that_was_confirmed_is_there_after_any_power_cut(tmp_path: Path) -> None:
    site = compiled(tmp_path)

    async def acknowledge(room: Room) -> str:
        room.scan(level=95)
        await room.seconds(2)  # the alarm itself is saved by then
        return await room.service.acknowledge("tank/level:high", by="anna", comment="seen")

    async def after(disk: FaultyFileSystem, *, is_confirmed: bool) -> None:
        for seed in range(4):
            state = (await Room(disk.after_crash(seed)).started(site)).listed()["tank/level:high"]
            assert state.is_active
            assert state.is_acknowledged or not is_confirmed

    async def main() -> None:
        disk = FaultyFileSystem()
        assert await acknowledge(await Room(disk).started(site)) == ""
        await after(disk, is_confirmed=True)
        saved = next(at for at, path in disk.renamed if path == STATE / "alarms")
        assert saved + 2 < len(disk.operations)
        for crash_at in range(saved + 2, len(disk.operations) + 1):
            broken = FaultyFileSystem()
            broken.crash_at = crash_at
            with pytest.raises(Crash):
                await acknowledge(await Room(broken).started(site))
            await after(broken, is_confirmed=False)

    run(main())


def test_a_full_disk_refuses_what_people_do_and_goes_on_watching(tmp_path: Path) -> None:
    site = compiled(tmp_path)

    async def main() -> None:
        disk = FaultyFileSystem()
        room = await Room(disk).started(site)
        room.scan(level=95)
        disk.sync_error = errno.ENOSPC
        why = await room.service.acknowledge("tank/level:high", by="anna")
        assert "nothing was changed" in why
        assert not room.listed()["tank/level:high"].is_acknowledged
        await room.seconds(1)
        assert "not kept" in room.service.health().warnings[0]
        room.scan(level=50)
        disk.sync_error = 0
        assert await room.service.acknowledge("tank/level:high", by="anna") == ""
        assert room.listed() == {}
        await room.seconds(2)
        assert room.service.health().warnings == ()

    run(main())


def test_what_the_plant_does_while_the_disk_writes_is_not_acknowledged_unseen(tmp_path: Path) -> None:
    site = compiled(tmp_path)

    async def main() -> None:
        room = await Room(FaultyFileSystem()).started(site)
        room.scan(level=95)
        room.before_write = lambda: room.scan(level=50)
        assert await room.service.acknowledge("tank/level:high", by="anna") == ""
        assert room.listed() == {}

        room.scan(level=95)

        def comes_again() -> None:
            room.scan(level=50)
            room.scan(level=95)

        room.before_write = comes_again
        assert "again" in await room.service.acknowledge("tank/level:high", by="anna")
        assert not room.listed()["tank/level:high"].is_acknowledged

    run(main())


def test_changes_wait_while_the_journal_takes_nothing(tmp_path: Path) -> None:
    site = compiled(tmp_path)

    async def main() -> None:
        room = await Room(FaultyFileSystem()).started(site)
        room.scan(level=95)
        await room.sent()
        room.rig.paper.blocked = True
        assert await room.service.acknowledge("tank/level:high", by="anna") == ""
        assert await room.service.comment("tank/level:high", "valve stuck", by="ben") == ""
        assert [one["state"] for one in (await room.sent())] == ["active"]
        room.rig.paper.blocked = False
        await room.seconds(1)
        assert [one["state"] for one in (await room.sent())] == ["active", "acknowledged", "acknowledged"]
        assert ((await room.sent())[-1]["comment"], (await room.sent())[-1]["by"]) == ("valve stuck", "ben")

    run(main())


def test_faults_that_devices_report_are_alarms_for_as_long_as_they_report_them(tmp_path: Path) -> None:
    site = compiled(tmp_path)
    assert site.plan(AlarmPlan) is not None
    site.plans = {
        "alarms": msgspec.structs.replace(site.plan(AlarmPlan), fault_devices=frozenset({"engine"}))
    }
    hot = Fault(code="spn 110 fmi 0", text="Coolant too hot", priority=AlarmPriority.URGENT)
    low = Fault(code="spn 100 fmi 1", text="Oil pressure low")

    async def main() -> None:
        disk = FaultyFileSystem()
        room = await Room(disk).started(site)
        for _ in range(3):
            room.service.report("engine", [hot, low], part="ecu 0")
            room.service.report("engine", [low], part="ecu 3")
        assert list(room.listed()) == [
            "engine:ecu 0 spn 110 fmi 0",
            "engine:ecu 0 spn 100 fmi 1",
            "engine:ecu 3 spn 100 fmi 1",
        ]
        assert len(await room.sent()) == 3
        room.service.lost("engine")
        assert {one.quality for one in room.listed().values()} == {BAD | COMM_LOST}
        await room.seconds(2)
        after = await Room(disk.after_crash(1)).started(site)
        after.service.report("engine", [low], part="ecu 0")
        found = {name: one.is_active for name, one in after.listed().items()}
        assert found == {
            "engine:ecu 0 spn 110 fmi 0": False,
            "engine:ecu 0 spn 100 fmi 1": True,
            "engine:ecu 3 spn 100 fmi 1": True,
        }
        assert await after.service.acknowledge("engine:ecu 0 spn 110 fmi 0", by="anna") == ""
        await after.seconds(1)
        assert after.service.find("engine:ecu 0 spn 110 fmi 0") is None
        after.use(compiled(tmp_path))  # without the engine
        await after.service.reload(after.plan)
        assert after.listed() == {}

    run(main())


def test_a_reload_keeps_states_and_ends_alarms_that_are_gone(tmp_path: Path) -> None:
    site = compiled(tmp_path)

    async def main() -> None:
        room = await Room(FaultyFileSystem()).started(site)
        room.scan(level=95, door=True)
        await room.service.acknowledge("tank/level:high", by="anna")
        (tmp_path / "gateway.yaml").write_text((SITE + PUBLISH).replace("when: true, ", "when: false, "))
        text = (SITE + PUBLISH).replace("high: 90, ", "high: {limit: 90, priority: urgent}, ")
        room.use(compiled(tmp_path, text.replace(", alarm: {when: true, text: Door open, latch: true}", "")))
        await room.service.reload(room.plan)
        [state] = room.listed().values()
        assert (state.name, state.is_acknowledged, state.priority) == (
            "tank/level:high",
            True,
            AlarmPriority.URGENT,
        )
        gone = (await room.sent())[-1]
        assert (gone["name"], gone["state"]) == ("tank/door:state", "normal")
        assert gone["comment"] == "the configuration has it no longer"

    run(main())


def test_people_ask_over_the_socket_for_one_or_many(tmp_path: Path) -> None:
    site = compiled(tmp_path)

    async def main() -> None:
        room = await Room(FaultyFileSystem()).started(site)
        room.scan(level=95, door=True, mode=2)

        async def ask(method: bytes, query: str = "", who: str = "anna") -> tuple[int, bytes]:
            router = router_of(routes(ports_with(room.service)))
            response = send(router, method.decode(), f"/v1/alarms?{query}", who=who)
            await room.settle()
            return (await response).code, (await response).body

        code, body = await ask(b"GET", who="")
        assert (code, len(msgspec.json.decode(body, type=AlarmList).alarms)) == (200, 3)
        assert (await ask(b"PUT", "do=acknowledge&name=tank", who=""))[0] == 403
        assert (await ask(b"PUT", "do=shelve&name=tank&why=works"))[0] == 400  # until when?
        code, body = await ask(b"PUT", "do=shelve&for=1h&name=tank&why=+")
        assert (code, b"why: found none, expected the reason" in body) == (400, True)
        assert (await ask(b"PUT", "do=destroy&name=tank"))[0] == 400
        assert (await ask(b"PUT", "do=acknowledge"))[0] == 400
        code, body = await ask(
            b"PUT", "do=acknowledge&name=tank/level&name=nobody&name=tank/mode:state&why=seen"
        )
        done = msgspec.json.decode(body, type=AlarmsDone)
        assert [one.name for one in done.alarms] == ["tank/level:high", "tank/mode:state"]
        assert "no alarm nobody" in done.refused[0]
        assert (await ask(b"PUT", "do=acknowledge&name=tank/l*"))[0] == 409
        code, body = await ask(b"PUT", "do=shelve&for=1h&name=tank&why=works")
        names = {one.name for one in msgspec.json.decode(body, type=AlarmsDone).alarms}
        assert names == {
            "tank:silent",
            "tank/level:high",
            "tank/level:low",
            "tank/door:state",
            "tank/mode:state",
        }
        room.scan()  # silenced: nobody is told
        assert (await room.sent())[-1]["state"] == "shelved"
        count = len(await room.sent())
        room.scan(level=95)
        assert len(await room.sent()) == count

    run(main())


def test_a_site_without_alarms_has_no_engine(tmp_path: Path) -> None:
    text = "\n".join(
        line.split(", alarm:")[0] + "}" if ", alarm:" in line else line for line in SITE.splitlines()
    )
    assert (
        compiled(tmp_path, text.replace("    alarm: {silent: 30s, priority: urgent}\n", "")).plan(AlarmPlan)
        is None
    )


def test_a_damaged_file_is_told_and_the_list_begins_anew(tmp_path: Path) -> None:
    site = compiled(tmp_path)

    async def main() -> None:
        disk = FaultyFileSystem()
        room = await Room(disk).started(site)
        room.scan(level=95)
        await room.seconds(2)
        disk.entries[STATE / "alarms"].content[-3] ^= 1
        after = await Room(disk).started(site)
        assert "damaged" in after.service.health().warnings[0]
        after.scan(level=95)
        assert list(after.listed()) == ["tank/level:high"]

    run(main())


def test_a_site_without_alarms_does_not_load_their_engine(tmp_path: Path) -> None:
    (tmp_path / "gateway.yaml").write_text("version: 1\ngateway: {name: gw}\n")
    engine = [f"gateway.features.alarms.{name}" for name in ("plan", "service", "register", "notifications")]
    assert_not_loaded(engine, modules_loaded_by(COMPILE_SITE, tmp_path))


def test_a_device_that_never_answered_since_the_start_is_silent(tmp_path: Path) -> None:
    """influxdata/kapacitor#1784: what was gone before a reboot raised no alarm, as nobody saw it stop."""
    text = """
version: 1
gateway: {name: gw}
links: {plc: {driver: modbus, host: 127.0.0.1}}
scan: {fast: 1s}
devices:
  meter: {link: plc, unit: 1, alarm: {silent: 30s}, tags: {one: {at: "ir:1", type: uint16, scan: fast}}}
"""
    site = compiled(tmp_path, text)

    async def main() -> None:
        room = await Room(FaultyFileSystem()).started(site)
        await room.seconds(25)
        assert room.listed() == {}
        await room.seconds(20)
        assert list(room.listed()) == ["meter:silent"]

    run(main())


def test_a_slow_device_is_not_silent_and_a_tag_can_be(tmp_path: Path) -> None:
    text = """
version: 1
gateway: {name: gw}
links: {plc: {driver: modbus, host: 127.0.0.1}}
scan: {slow: 60s}
devices:
  meter:
    link: plc
    unit: 1
    alarm: {silent: 10s}
    defaults: {scan: slow, type: uint16}
    tags: {one: {at: "ir:1", alarm: {silent: 5s}}, two: {at: "ir:2"}}
"""
    site = compiled(tmp_path, text)

    async def main() -> None:
        room = await Room(FaultyFileSystem()).started(site)
        [layout] = site.layouts
        for _ in range(3):  # a value a minute is all that there is
            room.rig.put(layout, 1, 2)
            await room.seconds(60)
        assert room.listed() == {}
        room.rig.put(layout, None, 2, quality=(BAD | COMM_LOST, 0))
        await room.seconds(6)
        assert list(room.listed()) == ["meter/one:silent"]
        room.rig.put(layout, None, None, quality=BAD | COMM_LOST)
        await room.seconds(9)
        assert len(room.listed()) == 1
        await room.seconds(2)
        assert set(room.listed()) == {"meter/one:silent", "meter:silent"}
        room.rig.put(layout, 1, 2)
        await room.seconds(190)  # nobody reads any more: what was read last is old now
        assert {name: one.is_active for name, one in room.listed().items()}["meter:silent"] is False
        await room.seconds(10)
        assert room.listed()["meter:silent"].is_active

    run(main())


def test_each_text_says_what_it_is_about(tmp_path: Path) -> None:
    """A pager shows nothing else."""
    text = (SITE + PUBLISH).replace(", description: Feed tank", "").replace("text: Door open, ", "")
    plan = compiled(tmp_path, text).plan(AlarmPlan)
    assert plan is not None
    texts = {spec.name: spec.text for spec in plan.specs()}
    assert texts["tank/level:high"] == "tank/level above 90 %"
    assert texts["tank/door:state"] == "tank/door is true"
    assert texts["tank:silent"].startswith("tank: no value for ")
