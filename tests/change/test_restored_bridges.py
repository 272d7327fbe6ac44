"""A bridge that was stopped at the time of a backup is stopped after its restore."""

from __future__ import annotations

import asyncio
import shutil

import pytest

from gateway.features.backup.restore import restore
from gateway.features.backup.save import save
from gateway.features.backup.scope import Scope
from tests.change.write_rig import KW, A, B, play, plc, text

pytestmark = pytest.mark.slow


def bridged(source, expr="round(value)"):
    return text({"a": plc(A, **source), "b": plc(B)}, bridge=[{"from": "a/sp", "to": "b/sp", "expr": expr}])


@pytest.mark.parametrize("scope", Scope)
@pytest.mark.parametrize("machine", ["corrected", "used spare", "new spare"])
def test_a_restore_keeps_a_bridge_stopped_until_it_is_corrected(tmp_path, machine, scope):
    file, corrected = tmp_path / "gw.backup", bridged(KW, "round(value * 1000)")

    async def start(site):
        await site.start()
        await asyncio.sleep(5)

    async def story(site):
        await site.begin(bridged({}))
        await site.change(bridged(KW), "restart")
        await site.stop()
        save(file, config=site.config, state=site.state, with_secrets=True, version="1")
        if machine != "corrected":
            shutil.rmtree(site.state)
        if machine != "new spare":
            site.configure(corrected if machine == "corrected" else text({"other": plc(A)}))
            await start(site)
            await site.stop()
        restore(file, config=site.config, state=site.state, force=True, scope=scope)
        site.written.clear()
        site.logs.clear()
        site.registers[A] = 3000
        await start(site)
        assert any("These bridges are stopped" in getattr(record, "consequence", "") for record in site.logs)
        await site.change(bridged(KW), "restart")
        assert site.written == []
        await site.change(corrected)
        await site.change(corrected, "restart")
        assert set(site.written) == {(B, 3000)}

    play(tmp_path, story)
