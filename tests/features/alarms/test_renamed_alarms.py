"""Receivers learn of alarms that were renamed while the gateway was stopped."""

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
