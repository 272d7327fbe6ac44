"""Receivers learn of alarms that were renamed, and the history follows them."""

import json
from pathlib import Path

import pytest

from gateway.core.alarms import REMOVED_COMMENT
from tests.disk.faulty import FaultyFileSystem
from tests.features.alarms.alarm_rig import PUBLISH, SITE, AlarmRig, compile_config
from tests.support.virtual_time import run


@pytest.mark.parametrize("entry", ["vat:", "vat:\n    uid: tank"])
def test_the_old_name_is_published_as_removed_once(tmp_path: Path, entry: str) -> None:
    before = compile_config(tmp_path)
    after = compile_config(tmp_path, SITE.replace("tank:", entry) + PUBLISH)

    async def main() -> None:
        disk, events = FaultyFileSystem(), []
        for site in (before, after, after):
            rig = await AlarmRig(disk).start(site)
            rig.scan(level=95)
            await rig.seconds(3)
            events += await rig.sent()
            await rig.service.stop()
        raised, removed = [event for event in events if event["name"] == "tank/level:high"]
        assert (removed["state"], removed["comment"]) == ("normal", REMOVED_COMMENT)
        assert removed["sequence"] > raised["sequence"]
        assert (events[-1]["name"], events[-1]["state"]) == ("vat/level:high", "active")

    run(main())


@pytest.mark.parametrize("restarts", [False, True])
def test_a_removal_reaches_only_the_rules_that_selected_the_old_name(tmp_path: Path, restarts: bool) -> None:
    rules = [{"uplink": "cloud", "topic": tag, "match": f"tank/{tag}"} for tag in ("level", "door")]
    text = f"{SITE}alarms: {json.dumps({'publish': rules})}"
    before, after = compile_config(tmp_path, text), compile_config(tmp_path, text.replace("tank", "vat"))

    async def main() -> None:
        rig = await AlarmRig(FaultyFileSystem()).start(before)
        rig.scan(level=95)
        if restarts:
            await rig.service.stop()
            rig = AlarmRig(rig.disk)
        await rig.start(after)
        await rig.seconds(1)
        [(topic, payload)] = [
            message
            for rule in after.site.events
            for _, _, batch in rig.rig.journal.records
            for message in rule.translator()(batch, historical=False)
        ]
        removal = json.loads(payload)
        assert (topic, removal["name"], removal["comment"]) == (b"level", "tank/level:high", REMOVED_COMMENT)
        assert "also_to" not in removal

    run(main())


@pytest.mark.parametrize("restarts", [False, True])
def test_the_history_follows_renames_and_has_no_event_for_them(tmp_path: Path, restarts: bool) -> None:
    def site(device: str, level: str, door: str) -> str:
        text = SITE.replace("tank:", f"{device}:\n    uid: tank").replace("door:  {", "DOOR: {uid: door, ")
        text = text.replace("level:\n        {", f"{level}:\n        {{uid: level, ")
        return text.replace("DOOR", door) + PUBLISH

    names = [("tank", "height", "door"), ("vat", "door", "level"), ("vat", "level", "door")]
    sites = [compile_config(tmp_path, site(*each)) for each in names]

    async def main() -> None:
        rig = await AlarmRig(FaultyFileSystem()).start(compile_config(tmp_path))
        rig.scan(level=95, door=True)
        await rig.service.acknowledge("tank/level:high", by="anna")
        comments = [""]
        for compiled, (device, level, door) in zip(sites, names, strict=True):
            await rig.seconds(1)
            if restarts:
                await rig.service.stop()
                rig = AlarmRig(rig.disk)
            await rig.start(compiled)
            await rig.seconds(1)
            name = f"{device}/{level}:high"
            last = [event for event in await rig.sent() if event["name"] == name][-1]
            assert last["state"] == "acknowledged"
            await rig.service.comment(name, name, by="ben")
            comments.append(name)
            changes, actions = await rig.service.history_since(0, source=f"{device}/{level}")
            assert [(change.name, change.value) for change in changes] == [(name, 95)]
            assert sorted(action.comment for action in actions) == sorted(comments)
            assert {action.name for action in actions} == {name}
            changes, actions = await rig.service.history_since(0, source=f"{device}/{door}")
            assert ([change.value for change in changes], actions) == ([True], [])
            assert len((await rig.service.history_since(0)).changes) == 2

    run(main())
