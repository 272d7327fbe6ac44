"""The alarm history has each operator action with its own author."""

import csv
from datetime import UTC

import msgspec
import pytest

from gateway.core.alarms import AlarmAction, Fault
from gateway.core.errors import StorageError
from gateway.features.alarms.handling import handling_version
from gateway.features.alarms.history_views import history_table
from gateway.features.alarms.operating.actions import Request
from gateway.features.alarms.payloads import alarm_view
from gateway.features.alarms.saving.storage import AlarmStorage
from tests.disk.faulty import FaultyFileSystem
from tests.features.alarms.alarm_rig import SITE, AlarmRig, S, compile_config
from tests.support.virtual_time import run

HIGH, DOOR = "tank/level:high", "tank/door:state"


def deeds(log):
    return [(action.did, action.by, action.comment) for action in log.actions]


def test_every_action_keeps_its_author_across_a_power_cut(tmp_path):
    site = compile_config(tmp_path)

    async def main():
        rig = await AlarmRig(FaultyFileSystem()).start(site)
        rig.scan(level=95)
        await rig.service.comment(HIGH, "valve V3", by="anna")
        await rig.service.acknowledge(HIGH, by="otto")
        await rig.service.confirm(HIGH, by="erik")
        rig = await AlarmRig(rig.disk.after_crash(0)).start(site)
        view = alarm_view(rig.service.find(HIGH))
        assert (view.by, view.comment_by) == ("erik", "anna")
        assert view.notes().endswith("anna: valve V3")
        await rig.service.shelve(HIGH, for_ns=60 * S, by="otto", comment="repair")
        await rig.service.unshelve(HIGH, by="anna")
        assert rig.service.find(HIGH).comment_by == "otto"
        assert await rig.service.unshelve(HIGH, by="erik"), "a rejected action is no event"
        assert deeds(await rig.service.history_since(0)) == [
            ("commented", "anna", "valve V3"),
            ("acknowledged", "otto", ""),
            ("confirmed", "erik", ""),
            ("shelved", "otto", "repair"),
            ("unshelved", "anna", ""),
        ]

    run(main())


@pytest.mark.parametrize("meanwhile", ["acknowledge", "comment", "shelve", "out-of-service", "chatter"])
def test_an_action_is_rejected_if_a_colleague_has_acted_meanwhile(tmp_path, meanwhile):
    async def main():
        rig = await AlarmRig(FaultyFileSystem()).start(compile_config(tmp_path))

        def version():
            return handling_version(msgspec.to_builtins(alarm_view(rig.service.find(HIGH))))

        async def act(action, by, shown):
            request = Request(action=AlarmAction(action), by=by, comment="why", for_ns=S, if_match=shown)
            return (await rig.service.actions.execute(request, [HIGH]))[HIGH]

        rig.scan(level=95)
        await act("comment", "ben", "")
        if meanwhile in {"comment", "chatter"}:  # a new activation starts without a comment
            rig.scan(level=50)
            rig.scan(level=95)
        shown = version()
        if meanwhile == "chatter":
            rig.scan(level=50)
            rig.scan(level=96)
        else:
            assert await act(meanwhile, "ben", shown) == ""
            before = rig.service.find(HIGH), await rig.service.history_since(0)
            for action in AlarmAction:
                assert await act(action, "anna", shown) == f"{HIGH} has changed in the meantime"
            assert (rig.service.find(HIGH), await rig.service.history_since(0)) == before
            shown = version()
        assert await act("shelve", "anna", shown) == ""
        notes = alarm_view(rig.service.find(HIGH)).notes()
        assert ("also shelved until" in notes) is (meanwhile == "out-of-service")

    run(main())


def test_an_action_that_could_not_be_saved_is_no_event(tmp_path, monkeypatch):
    def fail(*_):
        raise StorageError("the disk is full")

    async def main():
        rig = await AlarmRig(FaultyFileSystem()).start(compile_config(tmp_path))
        rig.scan(level=95)
        with monkeypatch.context() as patch:
            patch.setattr(AlarmStorage, "save", fail)
            assert "nothing was changed" in await rig.service.acknowledge(HIGH, by="anna")
        assert deeds(await rig.service.history_since(0)) == []
        assert await rig.service.acknowledge(HIGH, by="anna") == ""
        assert deeds(await rig.service.history_since(0)) == [("acknowledged", "anna", "")]

    run(main())


def test_the_history_is_filtered_and_exported_in_order(tmp_path):
    async def main():
        rig = await AlarmRig(FaultyFileSystem()).start(compile_config(tmp_path))
        rig.scan(level=95, door=True)
        await rig.seconds(1)
        await rig.service.comment(DOOR, f'"alarm":"{HIGH}"', by="otto")
        await rig.service.comment(HIGH, "=1+1", by="anna")
        await rig.seconds(1)
        rig.scan(level=50, door=True)
        log = await rig.service.history_since(0, source="tank/level")
        rows = csv.DictReader(history_table(log, UTC, lambda _: {}).decode("utf-8-sig").splitlines())
        assert [(row["event"], row["by"], row["comment"], row["value"]) for row in rows] == [
            ("raised", "", "", "95"),
            ("commented", "anna", "'=1+1", ""),
            ("cleared", "", "", "50"),
        ]
        assert await rig.service.history_since(0, source="tank") == ([], [])
        assert await rig.service.history_since(log.changes[1].time_ms) == (log.changes[1:], [])
        newest = await rig.service.history_since(0, newest=1)
        assert newest == (log.changes[1:], log.actions)

    run(main())


@pytest.mark.parametrize(("has_cleared", "quality"), [(True, "good"), (False, "bad/not-yet-read")])
def test_only_an_active_fault_waits_for_a_report_after_a_restart(tmp_path, has_cleared, quality):
    site = compile_config(tmp_path, SITE + "alarms: {own: true}\n")

    async def main():
        rig = await AlarmRig(FaultyFileSystem()).start(site)
        rig.service.report("link plc", [Fault(code="down")])
        if has_cleared:
            rig.service.report("link plc", [])
        await rig.service.stop()
        rig = await AlarmRig(rig.disk).start(site)
        assert alarm_view(rig.service.find("link plc:down")).quality == quality

    run(main())
