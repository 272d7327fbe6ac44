"""Tests of the alarm service, from the hub to the alarm list, uplinks and disk, including disk failures."""

from __future__ import annotations

import asyncio
import errno
from pathlib import Path

import msgspec
import pytest

from gateway.core.alarms import AlarmPriority, Fault
from gateway.core.point import Priority
from gateway.core.quality import BAD, COMM_LOST, DISABLED
from gateway.features.alarms.config import alarms_section
from gateway.features.alarms.payloads import AlarmList, AlarmsDone
from gateway.features.alarms.plan import AlarmPlan
from gateway.features.alarms.publishing.events import AlarmMessages
from gateway.features.alarms.routes.api import routes
from tests.api.v1_rig import make_ports, make_router, send
from tests.disk.faulty import Crash, FaultyFileSystem
from tests.features.alarms.alarm_rig import PUBLISH, SITE, STATE, AlarmRig, compile_config
from tests.support.loaded_modules import COMPILE_SITE, assert_not_loaded, modules_loaded_by
from tests.support.virtual_time import run


def test_configured_alarms_are_raised_listed_and_published(tmp_path: Path) -> None:
    site = compile_config(tmp_path)

    async def main() -> None:
        rig = await AlarmRig(FaultyFileSystem()).start(site)
        notified: list[str] = []
        end = rig.service.subscribe(lambda state: notified.append(state.name))
        rig.scan()
        rig.scan(level=91, mode=2, door=True)
        assert list(rig.alarms_by_name()) == ["tank/mode:state", "tank/door:state", "tank/level:high"]
        assert rig.alarms_by_name()["tank/level:high"].text == "Feed tank above 90 %"
        rig.scan(level=89)
        rig.scan(quality=BAD | COMM_LOST)
        assert rig.alarms_by_name()["tank/level:high"].is_active
        assert not rig.alarms_by_name()["tank/mode:state"].is_active
        end()
        await rig.seconds(31)
        assert next(iter(rig.alarms_by_name())) == "tank:silent"
        rig.scan(level=50)
        await rig.seconds(1)
        assert not rig.alarms_by_name()["tank:silent"].is_active
        assert [event["name"] for event in (await rig.sent())][: len(notified)] == notified
        assert {lane for lane, _, _ in rig.rig.journal.records} == {Priority.ALARM}
        [rule] = alarms_section(site.site).rules
        encode = AlarmMessages(rule, {"gateway": "gw", "site": "north"}).messages
        topics = [
            topic for _, _, batch in rig.rig.journal.records for topic, _ in encode(batch, historical=False)
        ]
        assert b"a/tank/level/high" in topics
        assert b"a/tank/silent" in topics  # a device alarm has no tag level in its topic

    run(main())


def test_successful_acknowledgement_survives_any_power_cut(tmp_path: Path) -> None:
    site = compile_config(tmp_path)

    async def acknowledge(rig: AlarmRig) -> str:
        rig.scan(level=95)
        await rig.seconds(2)  # long enough for the alarm itself to be saved
        return await rig.service.acknowledge("tank/level:high", by="anna", comment="seen")

    async def after(disk: FaultyFileSystem, *, is_confirmed: bool) -> None:
        for seed in range(4):
            state = (await AlarmRig(disk.after_crash(seed)).start(site)).alarms_by_name()["tank/level:high"]
            assert state.is_active
            assert state.is_acknowledged or not is_confirmed

    async def main() -> None:
        disk = FaultyFileSystem()
        assert await acknowledge(await AlarmRig(disk).start(site)) == ""
        await after(disk, is_confirmed=True)
        saved = next(at for at, path in disk.renamed if path == STATE / "alarms")
        assert saved + 2 < len(disk.operations)
        for crash_at in range(saved + 2, len(disk.operations) + 1):
            broken = FaultyFileSystem()
            broken.crash_at = crash_at
            with pytest.raises(Crash):
                await acknowledge(await AlarmRig(broken).start(site))
            await after(broken, is_confirmed=False)

    run(main())


def test_full_disk_rejects_operator_actions_but_alarms_are_still_evaluated(tmp_path: Path) -> None:
    site = compile_config(tmp_path)

    async def main() -> None:
        disk = FaultyFileSystem()
        rig = await AlarmRig(disk).start(site)
        rig.scan(level=95)
        disk.sync_error = errno.ENOSPC
        reason = await rig.service.acknowledge("tank/level:high", by="anna")
        assert "nothing was changed" in reason
        assert not rig.alarms_by_name()["tank/level:high"].is_acknowledged
        await rig.seconds(1)
        assert "cannot save the alarm list" in rig.service.health().warnings[0]
        rig.scan(level=50)
        disk.sync_error = 0
        assert await rig.service.acknowledge("tank/level:high", by="anna") == ""
        assert rig.alarms_by_name() == {}
        await rig.seconds(2)
        assert rig.service.health().warnings == ()

    run(main())


def test_onset_during_the_disk_write_is_not_acknowledged(tmp_path: Path) -> None:
    site = compile_config(tmp_path)

    async def main() -> None:
        rig = await AlarmRig(FaultyFileSystem()).start(site)
        rig.scan(level=95)
        rig.before_write = lambda: rig.scan(level=50)
        assert await rig.service.acknowledge("tank/level:high", by="anna") == ""
        assert rig.alarms_by_name() == {}

        rig.scan(level=95)

        def comes_again() -> None:
            rig.scan(level=50)
            rig.scan(level=95)

        rig.before_write = comes_again
        assert "again" in await rig.service.acknowledge("tank/level:high", by="anna")
        assert not rig.alarms_by_name()["tank/level:high"].is_acknowledged

    run(main())


def test_a_reported_fault_shows_that_its_device_is_disabled(tmp_path: Path) -> None:
    text = """version: 1
gateway: {name: gw}
links: {bus: {driver: can, channel: can0}}
devices: {tank: {link: bus, node: 1, enabled: %s, tags: {error: {at: emcy}}}}
"""
    enabled, disabled = (compile_config(tmp_path, text % value) for value in ("true", "false"))

    async def main() -> None:
        disk = FaultyFileSystem()
        rig = await AlarmRig(disk).start(enabled)
        rig.service.report("tank", [Fault(code="leak", text="Leak")])
        await rig.seconds(2)
        after = await AlarmRig(disk.after_crash(1)).start(disabled)
        assert after.alarms_by_name()["tank:leak"].quality == DISABLED
        after.use(enabled)
        assert after.alarms_by_name()["tank:leak"].quality == BAD | COMM_LOST

    run(main())


def test_device_faults_are_active_alarms_while_they_are_reported(tmp_path: Path) -> None:
    site = compile_config(tmp_path)
    assert site.plan(AlarmPlan) is not None
    site.plans = {
        "alarms": msgspec.structs.replace(site.plan(AlarmPlan), fault_devices=frozenset({"engine"}))
    }
    hot = Fault(code="spn 110 fmi 0", text="Coolant too hot", priority=AlarmPriority.URGENT)
    low = Fault(code="spn 100 fmi 1", text="Oil pressure low")

    async def main() -> None:
        disk = FaultyFileSystem()
        rig = await AlarmRig(disk).start(site)
        for _ in range(3):
            rig.service.report("engine", [hot, low], part="ecu 0")
            rig.service.report("engine", [low], part="ecu 3")
        assert list(rig.alarms_by_name()) == [
            "engine:ecu 0 spn 110 fmi 0",
            "engine:ecu 0 spn 100 fmi 1",
            "engine:ecu 3 spn 100 fmi 1",
        ]
        assert len(await rig.sent()) == 3
        rig.service.lost("engine")
        assert {alarm.quality for alarm in rig.alarms_by_name().values()} == {BAD | COMM_LOST}
        await rig.seconds(2)
        after = await AlarmRig(disk.after_crash(1)).start(site)
        after.service.report("engine", [low], part="ecu 0")
        is_active = {name: alarm.is_active for name, alarm in after.alarms_by_name().items()}
        assert is_active == {
            "engine:ecu 0 spn 110 fmi 0": False,
            "engine:ecu 0 spn 100 fmi 1": True,
            "engine:ecu 3 spn 100 fmi 1": True,
        }
        assert await after.service.acknowledge("engine:ecu 0 spn 110 fmi 0", by="anna") == ""
        await after.seconds(1)
        assert after.service.find("engine:ecu 0 spn 110 fmi 0") is None
        after.use(compile_config(tmp_path))  # a configuration without the device "engine"
        await after.service.reload(after.plan)
        assert after.alarms_by_name() == {}

    run(main())


def test_reload_keeps_alarm_states_and_clears_removed_alarms(tmp_path: Path) -> None:
    site = compile_config(tmp_path)

    async def main() -> None:
        rig = await AlarmRig(FaultyFileSystem()).start(site)
        rig.scan(level=95, door=True)
        await rig.service.acknowledge("tank/level:high", by="anna")
        (tmp_path / "gateway.yaml").write_text((SITE + PUBLISH).replace("when: true, ", "when: false, "))
        text = (SITE + PUBLISH).replace("high: 90, ", "high: {limit: 90, priority: urgent}, ")
        rig.use(
            compile_config(tmp_path, text.replace(", alarm: {when: true, text: Door open, latch: true}", ""))
        )
        await rig.service.reload(rig.plan)
        [state] = rig.alarms_by_name().values()
        assert (state.name, state.is_acknowledged, state.priority) == (
            "tank/level:high",
            True,
            AlarmPriority.URGENT,
        )
        removal = (await rig.sent())[-1]
        assert (removal["name"], removal["state"]) == ("tank/door:state", "normal")
        assert removal["comment"] == "the configuration has it no longer"

    run(main())


def test_operator_actions_over_the_socket_apply_to_one_or_many_alarms(tmp_path: Path) -> None:
    site = compile_config(tmp_path)

    async def main() -> None:
        rig = await AlarmRig(FaultyFileSystem()).start(site)
        rig.scan(level=95, door=True, mode=2)

        async def request(method: bytes, query: str = "", who: str = "anna") -> tuple[int, bytes]:
            router = make_router(routes(make_ports(rig.service)))
            response = send(router, method.decode(), f"/v1/alarms?{query}", who=who)
            await rig.wait_for_tasks()
            return (await response).code, (await response).body

        code, body = await request(b"GET", who="")
        assert (code, len(msgspec.json.decode(body, type=AlarmList).alarms)) == (200, 3)
        assert (await request(b"PUT", "do=acknowledge&name=tank", who=""))[0] == 403
        assert (await request(b"PUT", "do=shelve&name=tank&why=works"))[0] == 400  # the duration is missing
        code, body = await request(b"PUT", "do=shelve&for=1h&name=tank&why=+")
        assert (code, b"shelving needs a reason" in body) == (400, True)
        assert (await request(b"PUT", "do=destroy&name=tank"))[0] == 400
        assert (await request(b"PUT", "do=acknowledge"))[0] == 400
        code, body = await request(
            b"PUT", "do=acknowledge&name=tank/level&name=nobody&name=tank/mode:state&why=seen"
        )
        done = msgspec.json.decode(body, type=AlarmsDone)
        assert [alarm.name for alarm in done.alarms] == ["tank/level:high", "tank/mode:state"]
        assert "no alarm nobody" in done.refused[0]
        assert (await request(b"PUT", "do=acknowledge&name=tank/l*"))[0] == 409
        code, body = await request(b"PUT", "do=shelve&for=1h&name=tank&why=works")
        names = {alarm.name for alarm in msgspec.json.decode(body, type=AlarmsDone).alarms}
        assert names == {
            "tank:silent",
            "tank/level:high",
            "tank/level:low",
            "tank/door:state",
            "tank/mode:state",
        }
        rig.scan()  # shelved, so no event is published
        assert (await rig.sent())[-1]["state"] == "shelved"
        count = len(await rig.sent())
        rig.scan(level=95)
        assert len(await rig.sent()) == count

    run(main())


def test_a_site_without_alarms_has_no_engine(tmp_path: Path) -> None:
    text = "\n".join(
        line.split(", alarm:")[0] + "}" if ", alarm:" in line else line for line in SITE.splitlines()
    )
    assert (
        compile_config(tmp_path, text.replace("    alarm: {silent: 30s, priority: urgent}\n", "")).plan(
            AlarmPlan
        )
        is None
    )


def test_damaged_file_is_reported_and_the_alarm_list_starts_empty(tmp_path: Path) -> None:
    site = compile_config(tmp_path)

    async def main() -> None:
        disk = FaultyFileSystem()
        rig = await AlarmRig(disk).start(site)
        rig.scan(level=95)
        await rig.seconds(2)
        disk.entries[STATE / "alarms"].content[-3] ^= 1
        after = await AlarmRig(disk).start(site)
        assert "corrupt" in after.service.health().warnings[0]
        after.scan(level=95)
        assert list(after.alarms_by_name()) == ["tank/level:high"]

    run(main())


@pytest.mark.integration
def test_site_without_alarms_does_not_import_the_alarm_engine(tmp_path: Path) -> None:
    (tmp_path / "gateway.yaml").write_text("version: 1\ngateway: {name: gw}\n")
    parts = "plan", "service", "evaluation.register", "notifications"
    engine = [f"gateway.features.alarms.{name}" for name in parts]
    assert_not_loaded(engine, modules_loaded_by(COMPILE_SITE, tmp_path))


def test_device_that_never_responded_since_startup_raises_a_no_data_alarm(tmp_path: Path) -> None:
    """influxdata/kapacitor#1784: a source that stopped before a reboot never raised an alarm."""
    text = """
version: 1
gateway: {name: gw}
links: {plc: {driver: modbus, host: 127.0.0.1}}
scan: {fast: 1s}
devices:
  meter: {link: plc, unit: 1, alarm: {silent: 30s}, tags: {one: {at: "ir:1", type: uint16, scan: fast}}}
"""
    site = compile_config(tmp_path, text)

    async def main() -> None:
        rig = await AlarmRig(FaultyFileSystem()).start(site)
        await rig.seconds(25)
        assert rig.alarms_by_name() == {}
        await rig.seconds(20)
        assert list(rig.alarms_by_name()) == ["meter:silent"]

    run(main())


def test_no_data_alarm_allows_for_slow_scans_and_works_per_tag(tmp_path: Path) -> None:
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
    site = compile_config(tmp_path, text)

    async def main() -> None:
        rig = await AlarmRig(FaultyFileSystem()).start(site)
        [layout] = site.layouts
        for _ in range(3):  # the device is only scanned once a minute
            rig.rig.put(layout, 1, 2)
            await rig.seconds(60)
        assert rig.alarms_by_name() == {}
        rig.rig.put(layout, None, 2, quality=(BAD | COMM_LOST, 0))
        await rig.seconds(6)
        assert list(rig.alarms_by_name()) == ["meter/one:silent"]
        rig.rig.put(layout, None, None, quality=BAD | COMM_LOST)
        await rig.seconds(9)
        assert len(rig.alarms_by_name()) == 1
        await rig.seconds(2)
        assert set(rig.alarms_by_name()) == {"meter/one:silent", "meter:silent"}
        rig.rig.put(layout, 1, 2)
        await rig.seconds(190)  # scanning has stopped, so the last value becomes stale
        assert {name: alarm.is_active for name, alarm in rig.alarms_by_name().items()}[
            "meter:silent"
        ] is False
        await rig.seconds(10)
        assert rig.alarms_by_name()["meter:silent"].is_active

    run(main())


def test_default_alarm_text_names_its_source(tmp_path: Path) -> None:
    """A pager shows only the text."""
    text = (SITE + PUBLISH).replace(", description: Feed tank", "").replace("text: Door open, ", "")
    plan = compile_config(tmp_path, text).plan(AlarmPlan)
    assert plan is not None
    texts = {spec.name: spec.text for spec in plan.specs()}
    assert texts["tank/level:high"] == "tank/level above 90 %"
    assert texts["tank/door:state"] == "tank/door is true"
    assert texts["tank:silent"].startswith("tank: no value for ")


def test_a_bool_alarm_accepts_the_word_that_pages_show(tmp_path: Path) -> None:
    site = compile_config(tmp_path, SITE.replace("when: true", 'when: "off"'))

    async def main() -> None:
        rig = await AlarmRig(FaultyFileSystem()).start(site)
        rig.scan(door=True)
        assert not rig.alarms_by_name()
        rig.scan(door=False)
        assert list(rig.alarms_by_name()) == ["tank/door:state"]

    run(main())


def test_on_delay_ends_between_scans_and_confirmation_follows_acknowledgement(tmp_path: Path) -> None:
    site, name = compile_config(tmp_path, SITE.replace("deadband: 2", "on_delay: 300ms")), "tank/level:high"

    async def main() -> None:
        rig = await AlarmRig(FaultyFileSystem()).start(site)
        rig.scan(level=95)
        for expected in ([], [name]):
            rig.rig.clock.now_ns += 200_000_000
            await asyncio.sleep(0.2)
            assert [state.name for state in rig.service.configured() if state.is_active] == expected
        assert "must be acknowledged first" in await rig.service.confirm(name, by="anna")
        assert await rig.service.acknowledge(name, by="anna") == ""
        assert await rig.service.confirm(name, by="otto", comment="drained") == ""
        assert (rig.service.find(name).changed_by, rig.service.find(name).comment) == ("otto", "drained")

    run(main())
