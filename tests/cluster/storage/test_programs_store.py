"""The commands, status, health, caches and backups of real gateways speak of the store that programs use."""

from __future__ import annotations

import asyncio
import hashlib
import json
import socket
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from gateway.aio.clock import SystemClock
from gateway.cluster.api import PATH
from gateway.cluster.storage.objects.s3_bucket import S3Bucket
from gateway.terminal.control_client import ControlRequestError, call
from tests.cluster.member_rig import cache_gateway
from tests.cluster.members import Members
from tests.cluster.storage.engines.etcd_members import EtcdMembers
from tests.cluster.storage.engines.s3_store import seaweedfs, storage_section
from tests.cluster.storage.move.moving_site import MovingSite
from tests.cluster.storage.objects.uploads import Content, Uploader
from tests.cluster.storage.storage_process import Storage
from tests.kit.simulate.simulator import gateway as say
from tests.system.process import Gateway
from tests.system.waiting import until

pytestmark = [pytest.mark.interop, pytest.mark.kills, pytest.mark.timeout(180)]
FILM = Content(1, 2_500_000)
OLD_COPY_COMMANDS = (("get", "*"), ("get", "recipe", "--json"), ("watch",), ("put", "recipe", "1"))


class Site:
    """Running gateways with their storage platforms."""

    def __init__(self, folder: Path, count: int) -> None:
        self.folder = folder
        self.sections: dict[int, dict[str, Any]] = {number: {} for number in range(1, count + 1)}
        self.members = Members(
            folder, count, site=lambda number: {"storage": {"listen": "127.0.0.1:0", **self.sections[number]}}
        )
        self.platforms = {number: Storage(gateway) for number, gateway in self.members.gateways.items()}

    def reconfigure(self, number: int, section: dict[str, Any]) -> Storage:
        self.platforms[number].kill()
        self.sections[number] = section
        self.members.configure(number)
        self.members.gateways[number].reload()
        self.platforms[number].start()
        return self.platforms[number]

    def await_status(self, number: int, text: str) -> None:
        def status() -> str:
            return self.members.cluster(number, "status")

        until(lambda: text in status(), status, within_s=45)

    def fetch(self, number: int, key: str) -> bytes:
        """Return the digest of the file that `gateway cluster get --output` saves."""
        saved = self.folder / "saved"
        saved.unlink(missing_ok=True)
        output = self.members.cluster(number, "get", key, "--output", str(saved))
        assert saved.exists(), output
        return hashlib.sha256(saved.read_bytes()).digest()

    def back_up(self, number: int, *options: str) -> str:
        gateway, file = self.members.gateways[number], self.folder / "site.backup"
        done = say(
            "backup", str(file), "--config", str(gateway.config_dir), "--state", str(gateway.state), *options
        )
        assert done.returncode == 0, done.stderr
        return done.stderr


@contextmanager
def running_site(folder: Path, count: int) -> Iterator[Site]:
    site = Site(folder, count)
    with ExitStack() as stack:
        stack.callback(site.members.stop)
        site.members.start_all()
        for platform in site.platforms.values():
            stack.callback(platform.kill)
            platform.start()
        yield site


@contextmanager
def running_cache(members: Members, write: str = "through") -> Iterator[Gateway]:
    cache = cache_gateway(members, members.folder / write, members.addresses, write=write)  # type: ignore[arg-type]  # only the ports are used
    try:
        cache.start()
        yield cache
    finally:
        cache.kill()


def upload(platform: Storage, key: str, content: Content = FILM) -> None:
    metadata = platform.metadata()
    asyncio.run(Uploader([platform.address], lambda: metadata).upload(key, content))


def await_warning(gateway: Gateway, text: str) -> None:
    def health() -> str:
        return json.dumps(gateway.get("/healthz").json)

    until(lambda: text in health(), health, within_s=45)


def etcd_section(etcd: EtcdMembers) -> dict[str, Any]:
    return {"engine": "etcd", "etcd": {"addresses": list(etcd.settings().addresses)}}


def test_objects_are_listed_and_fetched_and_a_switch_without_a_move_is_reported(tmp_path: Path) -> None:
    with (
        EtcdMembers(tmp_path) as etcd,
        running_site(tmp_path / "site", 2) as site,
        running_cache(site.members) as cache,
    ):
        members, gateways = site.members, site.members.gateways
        upload(site.platforms[1], "films/ü 1")
        upload(site.platforms[1], "empty", Content(2, 0))
        members.cluster(1, "put", "films/note", "text")
        (listed,) = map(json.loads, members.cluster(2, "objects", "films/*", "--json").splitlines())
        assert (listed["key"], listed["size_bytes"]) == ("films/ü 1", 2_500_000)
        assert [line.split()[0] for line in members.cluster(2, "objects").splitlines()] == [
            "key", "empty", "films/ü",
        ]  # fmt: skip
        assert site.fetch(2, "films/ü 1") == FILM.digest()
        assert site.fetch(2, "empty") == hashlib.sha256().digest()
        assert members.cluster(2, "get", "films/note") == "text\n"
        assert "omits" not in site.back_up(1, "--with-objects")
        saved = tmp_path / "from-cache"
        done = say("cluster", "get", "films/ü 1", "--output", str(saved), "--state", str(cache.state))
        assert (done.returncode, saved.exists()) == (1, False)
        assert "is an object" in done.stderr

        site.reconfigure(1, etcd_section(etcd))
        await_warning(gateways[2], "`storage.engine: embedded`, and member 1 has `etcd`")
        await_warning(gateways[1], "their earlier keys were not moved")
        await_warning(cache, "use etcd, so this cache does not get what they write")
        for command in (("get", "films/note"), ("get", "films/*")):
            assert "note: programs use etcd, not this store" in members.cluster(1, *command)
        for gateway in (gateways[1], cache):
            for value in (["new"], ["--file", __file__]):
                done = say("cluster", "put", "films/note", *value, "--state", str(gateway.state))
                assert (done.returncode, "nothing was written: programs use etcd" in done.stderr) == (1, True)
        assert "the backup omits the keys and applications of programs" in site.back_up(1)
        site.await_status(1, "programs keep their keys in etcd, failures tolerated: 0")
        etcd.kill(0)
        await_warning(gateways[1], "etcd does not accept writes")
        site.await_status(1, f"not serving: {etcd.settings().addresses[0]}")

        site.reconfigure(1, {})
        for gateway in (gateways[2], cache):
            until(lambda g=gateway: "etcd" not in json.dumps(g.get("/healthz").json), lambda: "no warning")


def test_nothing_shows_the_old_copy_after_a_move(tmp_path: Path) -> None:
    with ExitStack() as stack:
        etcd = stack.enter_context(EtcdMembers(tmp_path, max_txn_ops=1024))
        site = stack.enter_context(MovingSite(tmp_path / "site"))
        cache = stack.enter_context(running_cache(site.members))
        queueing = stack.enter_context(running_cache(site.members, "back"))
        client = stack.enter_context(site.program("mes", site.add_application("mes")))
        member, saved = site.members.gateways[1], tmp_path / "saved"

        def run(gateway: Gateway, *arguments: str) -> tuple[int, str, str]:
            done = say("cluster", *arguments, "--state", str(gateway.state))
            return done.returncode, done.stdout, done.stderr

        client.write("recipe", "old")
        client.upload("drawing", b"old drawing")
        until(lambda: run(cache, "get", "recipe")[1] == "old\n", "the cached recipe")
        assert run(member, "snapshot", str(saved))[::2] == (0, "")
        site.write_draft(etcd_section(etcd))
        site.move()
        assert run(member, "get", "recipe")[:2] == (1, "")  # its platform still has the old engine
        assert "programs keep their keys in etcd" in run(member, "status")[1]
        site.configure(1, etcd_section(etcd))
        client.write("recipe", "new")
        client.upload("drawing", b"new drawing")

        assert run(member, "get", "recipe") == (0, "new\n", "")
        assert run(member, "get", "drawing", "--output", str(saved))[0] == 0
        assert saved.read_bytes() == b"new drawing"
        assert "drawing" in run(member, "objects")[1]
        shadow = json.dumps({"from": "gw1", "has": {}, "everything": True, "operations": []})
        assert run(member, "put", "line/gw1", shadow)[0] == 0
        assert run(member, "get", "line/gw1")[:2] == (0, f"{shadow}\n")
        await_warning(cache, "use etcd, so this cache does not get what they write")
        await_warning(queueing, "use etcd")
        assert run(queueing, "put", "line/gw2", shadow)[0] == 0
        assert "an old copy: back up etcd" in run(member, "snapshot", str(saved))[2]
        for gateway, *command in (
            (queueing, "put", "recipe", "1"),
            (queueing, "delete", "recipe"),
            (cache, "get", "recipe"),
            (cache, "get", "recipe", "--output", str(saved)),
            *((gateway, *command) for gateway in (member, cache) for command in OLD_COPY_COMMANDS),
        ):
            code, output, error = run(gateway, *command)
            assert (code, output, "moved" in error and "etcd" in error) == (1, "", True), (command, error)
        with pytest.raises(ControlRequestError, match="has moved"):
            call("GET", f"{PATH}/files/recipe", member.state, {})
        until(lambda: "in etcd, failures tolerated: 0" in run(member, "status")[1], "the probe of etcd")
        until(lambda: "etcd" not in json.dumps(member.get("/healthz").json), "no warning")
        etcd.kill(0)
        assert run(member, "get", "recipe")[2].startswith("gateway: cannot read recipe through the storage")
        member.stop()
        assert "an old copy: back up etcd" in run(member, "snapshot", str(saved), "--from-disk")[2]

        for gateway in (cache, queueing):  # they restart while the store is unreachable
            gateway.kill()
            gateway.start()
            await_warning(gateway, "use etcd, so this cache does not get what they write")
        for gateway, *command in ((cache, "get", "recipe"), (queueing, "put", "recipe", "1")):
            code, output, error = run(gateway, *command)
            assert (code, output, "has moved" in error) == (1, "", True), (command, error)


def test_members_that_do_not_use_s3_yet_are_named(tmp_path: Path) -> None:
    with running_site(tmp_path / "site", 2) as site, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))  # no chunk has to be moved, so the bucket need not work
        (secret := tmp_path / "secret").write_text("secret")
        secret.chmod(0o600)
        url = f"http://127.0.0.1:{closed.getsockname()[1]}"
        section = {
            "objects": "s3",
            "s3": {"url": url, "bucket": "plant", "access_key": "key", "secret_file": str(secret)},
        }
        gateways = site.members.gateways
        site.reconfigure(1, section)
        site.await_status(1, "the move is incomplete: member 2 does not use S3 yet")
        await_warning(gateways[1], "this gateway has `storage.objects: s3`, and member 2 does not")
        await_warning(gateways[2], "member 1 has `storage.objects: s3`, and this gateway does not")
        site.reconfigure(2, section)
        site.await_status(1, "the move is complete")
        for gateway in gateways.values():
            assert "storage.objects" not in json.dumps(gateway.get("/healthz").json)


@pytest.mark.long
def test_the_move_to_s3_ends_and_a_failure_of_s3_is_reported(tmp_path: Path) -> None:
    (tmp_path / "s3").mkdir()
    with running_site(tmp_path / "site", 3) as site:
        upload(site.platforms[1], "film")
        assert "omits object chunks that only other members have" in site.back_up(1, "--with-objects")
        with seaweedfs(tmp_path / "s3") as store:
            section = storage_section(store, tmp_path / "secret")
            for number in (2, 3):
                site.reconfigure(number, section)
            site.reconfigure(1, {**section, "s3": {**section["s3"], "access_key": "unknown"}})
            await_warning(site.members.gateways[1], "S3 does not accept writes")
            site.await_status(2, "still to move: 3 chunks on member 1\n")
            site.members.make_leader(2)
            with pytest.raises(ControlRequestError, match="3 chunks not yet moved to S3"):
                call("PUT", PATH, site.members.gateways[2].state, {"do": "remove", "member": "1"})
            site.reconfigure(1, section)
            site.await_status(2, "the move is complete")
            assert not [path for path in tmp_path.glob("site/**/objects/??/*") if path.is_file()]
            assert site.fetch(3, "film") == FILM.digest()
            assert "omits the content of objects" in site.back_up(1, "--with-objects")
        await_warning(site.members.gateways[2], "S3 does not accept writes: no response from")


@pytest.mark.long
def test_members_with_different_buckets_are_reported(tmp_path: Path) -> None:
    (tmp_path / "s3").mkdir()
    with running_site(tmp_path / "site", 2) as site, seaweedfs(tmp_path / "s3") as store:
        with closing(S3Bucket(replace(store, bucket="other"), SystemClock())) as other:
            other.put("", b"")  # creates the bucket
        section, gateway = storage_section(store, tmp_path / "secret"), site.members.gateways[1]
        site.reconfigure(1, section)
        site.reconfigure(2, {**section, "s3": {**section["s3"], "bucket": "other"}})
        site.await_status(1, "the move is incomplete: member 2 does not write to this gateway's bucket")
        await_warning(gateway, "member 2 does not write to this gateway's S3 bucket")
        site.reconfigure(2, section)
        site.await_status(1, "the move is complete")
        assert "S3" not in json.dumps(gateway.get("/healthz").json)
