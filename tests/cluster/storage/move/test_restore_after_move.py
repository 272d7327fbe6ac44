"""A backup from before the move does not make programs use the old copy."""

from __future__ import annotations

import shutil
from contextlib import ExitStack
from pathlib import Path

import edge_gateway as eg
import pytest

from tests.cluster.storage.engines.etcd_members import EtcdMembers
from tests.cluster.storage.move.moving_site import MovingSite, engine_section
from tests.kit.simulate.simulator import gateway as say

pytestmark = [pytest.mark.interop, pytest.mark.kills, pytest.mark.timeout(300)]


def test_the_move_outlasts_a_restore(tmp_path: Path) -> None:
    with ExitStack() as stack:
        etcd = stack.enter_context(EtcdMembers(tmp_path, max_txn_ops=1024))
        site = stack.enter_context(MovingSite(tmp_path / "site"))
        gateway, storage, keys = site.members.gateways[1], site.storages[1], engine_section(etcd.settings())
        secret = site.add_application("mes")
        client = stack.enter_context(site.program("mes", secret))

        def run(command: str, *options: str) -> str:
            places = "--config", str(gateway.config_dir), "--state", str(gateway.state)
            done = say(command, str(tmp_path / "before.backup"), *places, *options)
            assert done.returncode == 0, done.stderr
            return done.stdout + done.stderr

        def assert_moved() -> None:
            assert client.read("recipe").text == "new"
            assert site.members.cluster(1, "get", "recipe") == "new\n"
            assert "were not moved" not in str(gateway.get("/healthz").json)
            assert "the old copy is deleted" in site.move("--delete-old")
            storage.stop()
            gateway.stop()

        client.write("recipe", "old")
        run("backup", "--with-secrets")
        site.write_draft(keys)
        site.move()
        site.configure(1, keys)
        client.write("recipe", "new")
        assert_moved()

        for _ in range(2):  # the second finds only what the first has left
            assert "the store has moved to etcd since this backup" in run("restore", "--force")
        gateway.start()
        storage.launch()
        site.await_warning(1, "programs are not served, because the store has moved to etcd")
        with site.program("mes", secret, timeout_s=0.5) as misled, pytest.raises(eg.Unavailable):
            misled.read("recipe", may_be_old=True)
        site.configure(1, keys)
        assert_moved()

        shutil.rmtree(gateway.state)  # as on another machine
        run("restore", "--force")
        site.write_configuration(1, keys)
        gateway.start()
        storage.start()
        assert_moved()
        assert "is now locked as the old copy" in storage.log


def test_the_restore_of_one_member_of_three_names_the_move(tmp_path: Path) -> None:
    with EtcdMembers(tmp_path, max_txn_ops=1024) as etcd, MovingSite(tmp_path / "site", 3) as site:
        gateway = site.members.gateways[1]
        places = str(tmp_path / "backup"), "--config", str(gateway.config_dir), "--state", str(gateway.state)
        assert say("backup", *places, "--with-secrets").returncode == 0
        site.write_draft(engine_section(etcd.settings()))
        site.move()
        site.storages[1].kill()
        gateway.stop()
        done = say("restore", *places, "--force")
        assert "the store has moved to etcd, and stays there" in done.stdout + done.stderr
