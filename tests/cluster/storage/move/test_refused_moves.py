"""Gateways that must not move their store yet, and the manual's procedure for a site with `sites`."""

from __future__ import annotations

import asyncio
import json
import os
import re
import shutil
from contextlib import ExitStack
from pathlib import Path

import edge_gateway as eg
import msgspec
import pytest

from gateway.cluster.storage.move_record import STORAGE_MOVE
from gateway.fleet.locations import Locations
from gateway.fleet.report import Update
from gateway.fleet.updates.install_request import InstallerStatus
from tests.cluster.storage.engines.etcd_members import EtcdMembers
from tests.cluster.storage.move.moving_site import MovingSite, engine_section
from tests.cluster.storage.sites.site_processes import RealSites
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import until

pytestmark = [pytest.mark.interop, pytest.mark.kills, pytest.mark.timeout(300)]


def test_no_move_begins_during_a_probation_or_without_a_target(tmp_path: Path) -> None:
    with MovingSite(tmp_path / "site") as site, EtcdMembers(tmp_path, max_txn_ops=1024) as etcd:
        site.write_draft({})
        assert "found no external engine" in site.move(exit_code=os.EX_CONFIG)
        site.write_draft(engine_section(etcd.settings()))
        gateway = site.members.gateways[1]
        gateway.stop()
        status = Locations.from_state_dir(gateway.state).installer_status
        status.parent.mkdir(parents=True, exist_ok=True)
        status.write_bytes(
            msgspec.json.encode(InstallerStatus(updates=(Update(rollout=1, phase="watching"),)))
        )
        gateway.start()
        assert "is on probation" in site.move(exit_code=1)

        async def read_record():
            async with site.members.client() as client:
                return await client.get(STORAGE_MOVE)

        assert asyncio.run(read_record()) is None


@pytest.mark.long
def test_procedure_for_a_site_that_shares_keys(tmp_path: Path) -> None:
    rules = [
        {"match": "recipes/*", "at": ["north", "south"]},
        {"match": "totals/*", "at": ["north", "south"], "both_changed": "sum"},
    ]
    with ExitStack() as stack:
        sites = stack.enter_context(RealSites(tmp_path / "sites", rules=rules))
        etcd = stack.enter_context(EtcdMembers(tmp_path, max_txn_ops=1024))
        north, south = sites["north"], sites["south"]
        gateway, storage = north.members.gateways[1], north.storages[1]
        file, draft = gateway.config_dir / "gateway.yaml", tmp_path / "draft"
        shared = file.read_text()
        alone = re.sub(r'\n "sites": \{.*?\n \},', "", shared, flags=re.DOTALL)

        def with_etcd(text: str) -> str:
            keys = json.dumps(engine_section(etcd.settings()))[1:-1]
            return text.replace('"storage": {', f'"storage": {{{keys},')

        def restart(text: str) -> eg.Client:
            storage.stop()
            gateway.stop()
            file.write_text(text)
            gateway.start()
            storage.start()
            name, secret = storage.credentials()
            program = eg.Client(
                storage.address, application=name, secret=secret, timeout_s=scaled_timeout(30)
            )
            return stack.enter_context(program)

        def values(client: eg.Client) -> dict[str, str]:
            return {entry.key: entry.text for entry in client.list()}

        client = restart(shared)
        client.upload("recipes/picture", b"bread" * 1000)
        for key, value in (("recipes/bread", "1"), ("recipes/cake", "1"), ("totals/a", "5"), ("own", "1")):
            client.write(key, value)
        until(lambda: south.cluster("get", "totals/a").startswith("5"), "the total at the other site")
        shutil.copytree(gateway.config_dir, draft)
        (draft / "gateway.yaml").write_text(with_etcd(alone))
        assert "a site with `sites` cannot be moved" in north.cluster("move", str(draft))

        until(lambda: "missing" not in north.cluster("sites"), "all changes at the other site")
        restart(alone)
        assert "the store has moved to etcd" in north.cluster("move", str(draft))
        client = restart(with_etcd(alone))
        for prefix in ("recipes/", "totals/"):
            client.delete_many([entry.key for entry in client.list(prefix, keys_only=True)])
        south.cluster("put", "totals/a", "7")
        south.cluster("delete", "recipes/cake")
        client = restart(with_etcd(shared))

        expected = {"own": "1", "recipes/bread": "1", "recipes/picture": "", "totals/a": "7"}
        until(lambda: values(client) == expected, lambda: str(values(client)), within_s=60)
        assert client.open("recipes/picture").read() == b"bread" * 1000
        assert "the old copy is deleted" in north.cluster("move", str(gateway.config_dir), "--delete-old")
        client.write("totals/a", "8")
        until(lambda: south.cluster("get", "totals/a").startswith("8"), "a change after the move")
        assert south.cluster("get", "recipes/bread").startswith("1")
        assert "recipes" not in north.cluster("conflicts") + south.cluster("conflicts")
