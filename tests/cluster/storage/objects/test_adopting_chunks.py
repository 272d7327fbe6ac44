"""A real gateway whose store is restored keeps the newer chunks until the user adopts them."""

from __future__ import annotations

import asyncio
import json
import shutil
from pathlib import Path

import pytest

from tests.cluster.members import Members
from tests.cluster.storage.objects.uploads import Content, Uploader
from tests.cluster.storage.storage_process import Storage
from tests.system.waiting import until


@pytest.mark.kills
def test_health_warns_after_a_restore_until_the_chunks_are_adopted(tmp_path: Path) -> None:
    site = Members(tmp_path, 1, site={"storage": {"listen": "127.0.0.1:0"}})
    gateway, platform = site.gateways[1], Storage(site.gateways[1])

    def is_warning() -> bool:
        return "gateway cluster adopt-chunks" in json.dumps(gateway.get("/healthz").json)

    try:
        site.start_all()
        platform.start()
        site.cluster(1, "snapshot", str(tmp_path / "store.snapshot"))
        asyncio.run(Uploader([platform.address], platform.metadata).upload("film", Content(1, 3_000_000)))
        until(lambda: "on this gateway: 3.0 MB used" in site.cluster(1, "status"), "the used space")
        assert not is_warning()
        platform.kill()
        site.stop()
        shutil.rmtree(gateway.state / "cluster")
        site.cluster(1, "restore", str(tmp_path / "store.snapshot"), str(gateway.config_dir))
        gateway.start()
        platform.start()
        until(is_warning, "the warning")
        assert "this store owns the chunks" in site.cluster(1, "adopt-chunks")
        until(lambda: not is_warning(), "the end of the warning")
    finally:
        platform.kill()
        site.stop()
