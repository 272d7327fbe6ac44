"""Desired values follow the identity of their tag, and a rename never writes one."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from gateway.disk.atomic_file import AtomicFile
from gateway.disk.ownerless import KEEP_DAYS, Ownerless
from gateway.features.shadows.plan import SyncPlan
from gateway.pipeline.flow.values.image import Image
from tests.config.editing.edit_rig import edit
from tests.config.editing.edit_rig import operation as op
from tests.features.shadows.sync_rig import SyncRig, compile_config
from tests.support.virtual_time import run

SITE = """version: 1
gateway: {name: gw}
links: {bus: {driver: modbus, host: 127.0.0.1}}
devices:
  press: {link: bus, unit: 1,
    tags: {sp: {at: "hr:0", type: int16, write: {}}, mode: {at: "hr:1", type: int16, write: {}}}}
  oven: {link: bus, unit: 2, tags: {sp: {at: "hr:0", type: int16, write: {}}}}
uplinks: {cloud: {kind: mqtt, url: "mqtt://127.0.0.1"}}
sync: [{match: "*/*", uplink: cloud, topic: "plant/{device}/shadow", within: 1h, both_changed: RULE}]
"""


def renamed(parent, *pairs):
    return lambda: edit(
        SITE, *(op("rename", f"{parent}.{pair.split()[0]}", pair.split()[1]) for pair in pairs)
    )


@pytest.mark.diagonal
@pytest.mark.parametrize(("is_restart", "rule"), [(False, "newest"), (True, "sum")])
@pytest.mark.parametrize(
    ("change", "owner"),
    [
        (renamed("devices", "press mill"), "mill/sp"),
        (renamed("devices", "press x", "oven press", "x oven"), "oven/sp"),
        (renamed("devices.press.tags", "sp x", "mode sp", "x mode"), "press/mode"),
        (renamed("uplinks", "cloud hub"), "press/sp"),
        (lambda: SITE.replace("press:", "mill:"), None),
        (lambda: SITE.replace("press: {", "press: {uid: other, "), None),
    ],
)
def test_a_desired_value_follows_its_tag_and_returns_with_a_rollback(
    change, owner, is_restart, rule, tmp_path
):
    async def apply(rig, text):
        rig.site = compile_config(tmp_path, rule, text)
        if is_restart:
            await rig.service.stop()
            await rig.start()
        else:
            rig.written.set_site(rig.site.site)
            rig.rig.hub._connect(list(rig.service.connect(rig.site.plan(SyncPlan))), Image(rig.site.layouts))
            await rig.service.reload(rig.site.plan(SyncPlan))
        await rig.seconds(3)
        return {tag.name: tag.desired for tag in rig.service.shadow_source().list_page().tags if tag.desired}

    async def main():
        rig = await SyncRig(compile_config(tmp_path, rule, SITE)).start()
        rig.receive({"t": rig.now_ms(), "desired": {"sp": 80}})
        await rig.seconds(3)
        assert await apply(rig, change()) == ({owner: 80} if owner else {})
        assert len(rig.service._replicas.detached) == (owner is None)
        if owner == "press/mode":  # the rig's device reports another value under this name
            assert rig.view("mode").delta == "set before the tag was renamed or removed: confirm it"
        assert await apply(rig, SITE) == {"press/sp": 80}
        assert (rig.writes, rig.service._replicas.detached) == ([("sp", 80)], {})

    run(main())


def test_the_desired_value_of_a_removed_device_expires(tmp_path):
    async def main():
        rig = SyncRig(compile_config(tmp_path, text=SITE))
        file, probation = AtomicFile(rig.disk, rig.state / "ownerless"), SimpleNamespace(is_active=False)
        rig.ownerless = Ownerless(file, clock=rig.rig.clock, probation=probation)
        await rig.start()
        rig.receive({"t": rig.now_ms(), "desired": {"sp": 80}})
        await rig.seconds(1)
        rig.service.connect(compile_config(tmp_path, text=SITE.replace("press:", "mill:")).plan(SyncPlan))
        assert "desired values without an owner" in rig.ownerless.health().notices[0]
        rig.rig.clock.now_ns += KEEP_DAYS * 86_400 * 10**9
        await rig.ownerless.maintain(rig._run)
        await rig.seconds(1)
        await rig.start()  # after a kill, with the device
        assert (rig.view().desired, rig.ownerless.health().notices) == (None, ())

    run(main())
