"""Receivers learn of alarms that were renamed while the gateway was stopped."""

from pathlib import Path

import pytest

from gateway.core.alarms import REMOVED_COMMENT
from tests.disk.faulty import FaultyFileSystem
from tests.features.alarms.alarm_rig import PUBLISH, SITE, AlarmRig, compile_config
from tests.virtual_time import run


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
