"""The manual's procedure for moving a store, with real gateways, servers and programs."""

from __future__ import annotations

import json
import random
import threading
from collections.abc import Iterator
from contextlib import ExitStack
from datetime import timedelta
from functools import partial
from pathlib import Path
from typing import Any

import edge_gateway as eg
import pytest

from tests.cluster.storage.engines.etcd_members import EtcdMembers
from tests.cluster.storage.engines.nats_servers import NatsServers
from tests.cluster.storage.engines.s3_store import seaweedfs, storage_section
from tests.cluster.storage.move.moving_site import MovingSite, engine_section
from tests.kit.simulate.simulator import gateway as say
from tests.support.timeouts import scaled_timeout
from tests.system.process import Gateway, no_tracebacks
from tests.system.waiting import until

pytestmark = [pytest.mark.interop, pytest.mark.kills, pytest.mark.timeout(400)]
KEYS = 6000
debian_etcd = partial(EtcdMembers, max_txn_ops=1024)


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as opened:
        yield opened


def picture(number: int) -> bytes:
    return random.Random(number).randbytes(1_200_000 if number < 3 else 2000)


class Program(threading.Thread):
    """Increments a counter conditionally, logs each number, and uploads an object now and then."""

    def __init__(self, client: eg.Client) -> None:
        super().__init__(daemon=True)
        self.client = client
        self.acknowledged: list[int] = []
        self.pictures: list[int] = []
        self.errors: list[Exception] = []
        self.stopped = threading.Event()

    def run(self) -> None:
        while not self.stopped.wait(0.02):
            try:
                self._increment()
            except (eg.Unknown, eg.Unavailable):  # it reads the counter again, as the manual advises
                pass
            except eg.EdgeGatewayError as error:
                self.errors.append(error)

    def _increment(self) -> None:
        counter = self.client.read("counter")
        number = int(counter.text) + 1
        increment = eg.Write("counter", str(number), if_revision=counter.revision)
        self.client.write_many([increment, eg.Write(f"log/{number:06}", "done", if_revision=0)])
        self.acknowledged.append(number)
        if number % 5 == 0:
            self.client.upload(f"pictures/{number}", picture(number))
            self.pictures.append(number)

    def await_progress(self) -> None:
        goal = len(self.pictures) + 2
        until(lambda: len(self.pictures) >= goal, lambda: f"more writes: {self.errors}", within_s=90)

    def stop(self) -> None:
        self.stopped.set()
        self.join(scaled_timeout(90))


def content(client: eg.Client, key: str, folder: Path, revision: int | None = None) -> bytes:
    client.download(key, folder / "download", revision=revision)
    return (folder / "download").read_bytes()


def cached(cache: Gateway, key: str) -> Any:
    return say("cluster", "get", key, "--state", str(cache.state))


def share_plan(sender: Gateway, receiver: Gateway, number: int) -> None:
    """Check that a document is shared through the embedded store."""
    sent, received = (gateway.state / "shared" / "plans" / f"{number}.json" for gateway in (sender, receiver))
    until(sent.parent.exists, "the shared folder")
    sent.write_text(json.dumps({"number": number}))
    until(received.exists, f"plan {number} on the other gateway")


@pytest.mark.parametrize(
    ("new_servers", "has_s3"),
    [
        pytest.param(debian_etcd, False, id="Debian's etcd"),
        pytest.param(partial(debian_etcd, peer="etcd-current"), True, id="etcd, S3", marks=pytest.mark.long),
        pytest.param(NatsServers, True, id="NATS, S3", marks=pytest.mark.long),
    ],
)
@pytest.mark.long  # the next test and test_restore_after_move.py also move a store
@pytest.mark.never_repeated
def test_a_program_continues_after_the_move(
    new_servers: Any, has_s3: bool, stack: ExitStack, tmp_path: Path
) -> None:
    site = stack.enter_context(MovingSite(tmp_path / "site", 3, tls="always", has_shadows=True))
    cache = site.new_cache()
    stack.callback(cache.kill)
    cache.start()
    share_plan(cache, site.members.gateways[2], 1)
    secret, revoked = site.add_application("mes"), site.add_application("retired")
    site.storages[1].app("revoke", "retired")
    client = stack.enter_context(site.program("mes", secret))
    for first in range(0, KEYS, 100):
        client.write_many(
            eg.Write(f"orders/{n}", str(n), {"line": n % 50}) for n in range(first, first + 100)
        )
    first_version = client.upload("drawing", picture(1))
    client.upload("drawing", picture(2), labels={"part": "lid"}, lock_for=timedelta(days=1))
    old_revisions = {client.write("recipe", "1"), client.write("counter", "0")}
    until(lambda: cached(cache, "recipe").stdout == "1\n", "the recipe in the cache")
    program = Program(client)
    stack.callback(program.stopped.set)
    program.start()
    program.await_progress()

    keys = engine_section(stack.enter_context(new_servers(tmp_path, 3)).settings())
    site.write_draft(keys)
    for storage in site.storages.values():
        assert storage.stop() == 0
    site.members.make_leader(1)
    site.members.gateways[3].kill()  # it misses the move
    with site.start_move() as killed:
        assert any("copied" in line for line in killed.stdout)
        killed.kill()
    site.await_warning(2, "the store is being moved to")  # although its platform is stopped
    status = site.members.cluster(2, "status")
    assert "programs do not use" in status
    assert "if `gateway cluster move` has ended, repeat it" in status
    assert "keys including metadata" in status
    assert "the store has moved to" in site.move()
    share_plan(cache, site.members.gateways[2], 2)

    if has_s3:
        (tmp_path / "s3").mkdir()
        keys |= storage_section(stack.enter_context(seaweedfs(tmp_path / "s3")), tmp_path / "secret")
    site.members.gateways[3].start()
    site.storages[3].launch()
    site.await_warning(3, "programs are not served, because the store has moved")
    with site.program("mes", secret, 3, timeout_s=0.5) as misled, pytest.raises(eg.Unavailable):
        misled.read("recipe", may_be_old=True)
    for number in site.storages:
        site.configure(number, keys)
    site.storages[1].start()
    site.storages[2].start()
    site.storages[3].read_address()
    program.await_progress()
    program.stop()

    # An increment that was read before the move and written after it has an old revision.
    assert [type(error) for error in program.errors] in ([], [eg.Changed]), program.errors
    logged = [int(entry.key.removeprefix("log/")) for entry in client.list("log/")]
    assert logged == list(range(1, int(client.read("counter").text) + 1))
    assert sorted(set(program.acknowledged)) == program.acknowledged
    assert set(program.acknowledged) <= set(logged)
    orders = {entry.key: (entry.text, entry.labels) for entry in client.list("orders/")}
    assert orders == {f"orders/{n}": (str(n), {"line": n % 50}) for n in range(KEYS)}
    assert len(list(client.query("orders/", eg.label("line") == 7))) == KEYS // 50
    if has_s3:
        chunks = [gateway.state / "storage-files" / "objects" for gateway in site.members.gateways.values()]
        until(lambda: not any(any(folder.glob("??/*")) for folder in chunks), "chunks in S3", within_s=90)
    for number in program.pictures:
        assert content(client, f"pictures/{number}", tmp_path) == picture(number)
    assert content(client, "drawing", tmp_path) == picture(2)
    assert content(client, "drawing", tmp_path, first_version.revision) == picture(1)
    assert [version.labels for version in client.versions("drawing")] == [{"part": "lid"}, {}]
    with pytest.raises(eg.Denied, match="is locked"):
        client.delete("drawing")
    for revision in old_revisions:
        with pytest.raises(eg.Changed):
            client.write("recipe", "2", if_revision=revision)
    client.write("recipe", "2")
    stale = cached(cache, "recipe")
    assert (stale.returncode, stale.stdout) == (1, "")
    assert keys["engine"] in stale.stderr.lower()
    with pytest.raises(eg.Compacted), client.watch("recipe", from_revision=max(old_revisions)) as changes:
        next(changes)
    with site.program("retired", revoked) as locked_out, pytest.raises(eg.EdgeGatewayError, match="secret"):
        locked_out.read("recipe")
    for gateway in site.members.gateways.values():
        assert "are not deleted" not in str(gateway.get("/healthz").json)
    assert "has moved to" in site.members.cluster(1, "put", "recipe", "3")
    assert "new CA" in site.members.cluster(1, "replace-authority")  # one of the gateways' own keys
    assert "the old copy is deleted" in site.move("--delete-old")
    share_plan(site.members.gateways[2], cache, 3)
    assert content(client, "drawing", tmp_path) == picture(2)
    no_tracebacks(site.members.gateways.values())
    assert not any("Traceback" in storage.log for storage in site.storages.values())


def test_return_and_deletion_of_the_old_copy(stack: ExitStack, tmp_path: Path) -> None:
    """The platform keeps running here, so it must follow each step by itself."""
    site = stack.enter_context(MovingSite(tmp_path / "site"))
    etcd = stack.enter_context(debian_etcd(tmp_path))
    client = stack.enter_context(site.program("mes", site.add_application("mes")))
    client.write("recipe", "before")
    client.upload("drawing", picture(3))
    keys = engine_section(etcd.settings())
    site.write_draft(keys)
    assert "there is no old copy" in site.move("--delete-old", exit_code=1)
    assert "copying 1 key, 1 object and 1 application" in site.move()
    site.await_warning(1, "set `storage.engine: etcd`")
    site.configure(1, keys)
    assert client.read("recipe").text == "before"
    moved_revision = client.write("recipe", "after")
    client.delete("drawing")

    assert "Continue?" in site.move("--return", exit_code=1)
    assert "as it was before the move" in site.move("--return", "--yes")
    site.await_warning(1, "programs are not served, because the site has returned from etcd")
    status = site.members.cluster(1, "status")
    assert status.startswith("programs do not use etcd\n  the site has returned")
    assert "does not accept writes" not in status
    assert site.members.cluster(1, "get", "recipe") == "before\n"
    assert "were not moved" not in str(site.members.gateways[1].get("/healthz").json)
    site.configure(1, {})
    assert client.read("recipe").text == "before"
    assert content(client, "drawing", tmp_path) == picture(3)
    client.write("recipe", "returned")

    assert "etcd already has a complete move of this store" in site.move(exit_code=1)
    etcd.control("del", "--prefix", "edge-gateway/plant/")
    site.move()
    assert "the old copy is deleted" in site.move("--delete-old")
    assert "and the old copy is deleted" in site.move()
    site.configure(1, keys)
    assert client.read("recipe").text == "returned"
    assert client.read("recipe").revision > moved_revision
    assert content(client, "drawing", tmp_path) == picture(3)
    until(lambda: site.members.view(1)["keys"] == 3, "only the record, the lock and the member's engine")
    assert "cannot return" in site.move("--return", "--yes", exit_code=1)

    etcd.control("del", "--prefix", "edge-gateway/plant/")
    site.await_warning(1, "this etcd does not have it")
    assert "It is empty" in site.move("--return", "--yes")
    site.configure(1, {})
    site.await_warning(1, "from which the site has returned, may need them")
    assert "adopt-chunks" not in str(site.members.gateways[1].get("/healthz").json)
    assert "Traceback" not in site.storages[1].log
