"""Other TUF implementations read our repository, and we read theirs."""

from __future__ import annotations

import shutil
import subprocess
import time
from pathlib import Path

import msgspec
import pytest
from tuf.ngclient import Updater

from gateway.fleet.errors import UpdateRejectedError
from gateway.fleet.manifest import Manifest, Piece
from gateway.fleet.repository import roles
from gateway.fleet.repository.inputs import write_folder
from gateway.fleet.repository.keys import make_key, read_public
from gateway.fleet.rollout import GroupPlan, ManifestReference, Rollout
from gateway.fleet.source import FolderSource
from tests.fleet.repositories import SignedRepository
from tests.fleet.trust.gateways import METER, TrustingGateway
from tests.fleet.trust.web_servers import serving
from tests.support.timeouts import scaled_timeout

TARGETS = ("groups/plants.json", "maps/meters/1.4~rc1/any.json")


@pytest.fixture
def used_repository(tmp_path, monkeypatch) -> SignedRepository:
    """A repository with an approver, an ECDSA key and a second root.

    It is dated today because the other clients use the system clock.
    """
    monkeypatch.setenv("no_proxy", "*")
    repository = SignedRepository(tmp_path / "repository")
    repository.require_approval("plants")
    new = read_public(make_key(repository.keys, "ecdsa", algorithm="ecdsa"))
    with repository.editing() as editor:
        roles.change_keys(editor, ["timestamp", "maps"], add=[new], revoke=["timestamp", "maps"])
    repository.roll_out("maps", "meters", "1.4~rc1", METER)
    repository.approve()
    return repository


def assert_same(repository: SignedRepository, plan: bytes, manifest: bytes) -> None:
    verified = repository.verified_offers()
    assert msgspec.json.decode(plan, type=GroupPlan) == verified.plan
    assert msgspec.json.decode(manifest, type=Manifest) == verified.offers[0].manifest


def test_the_updater_of_python_tuf_reads_our_repository(used_repository, tmp_path):
    with serving(used_repository.folder) as url:
        cache = str(tmp_path / "cache")
        client = Updater(cache, f"{url}/metadata", cache, f"{url}/targets", bootstrap=used_repository.root)
        files = [Path(client.download_target(client.get_targetinfo(name))) for name in TARGETS]
    assert_same(used_repository, *(file.read_bytes() for file in files))


@pytest.fixture(scope="module")
def go_tuf(tmp_path_factory) -> Path:
    go = shutil.which("go")
    if go is None:
        pytest.skip("go is missing")
    peer = tmp_path_factory.mktemp("go") / "peer"
    subprocess.run(
        [go, "build", "-o", peer, "."],
        cwd=Path(__file__).with_name("go_peer"),
        check=True,
        timeout=scaled_timeout(300),
    )
    return peer


@pytest.mark.interop
@pytest.mark.long
@pytest.mark.timeout(900)
def test_go_tuf_reads_our_repository(go_tuf, used_repository, tmp_path):
    with serving(used_repository.folder) as url:
        root = used_repository.folder / "metadata/1.root.json"
        command = [go_tuf, "read", root, url, tmp_path / "cache", *TARGETS]
        printed = subprocess.run(
            command, stdout=subprocess.PIPE, check=True, timeout=scaled_timeout(30)
        ).stdout
    assert_same(used_repository, *printed.splitlines())


@pytest.mark.interop
@pytest.mark.long
@pytest.mark.timeout(900)
def test_we_read_a_repository_that_go_tuf_made(go_tuf, tmp_path):
    manifest = Manifest(kind="maps", name="meters", version="1.4")
    encoded = msgspec.json.encode(manifest)
    reference = ManifestReference(path=manifest.path, sha256=Piece.from_bytes(encoded).sha256)
    rollout = Rollout(
        number=1, kind="maps", name="meters", version="1.4", manifests=(reference,), published_ms=0
    )
    plan = msgspec.json.encode(GroupPlan(group="plants", rollouts=(rollout,)))
    files = write_folder({manifest.path: encoded, "groups/plants.json": plan}, tmp_path / "files")
    subprocess.run([go_tuf, "make", files, tmp_path / "theirs"], check=True, timeout=scaled_timeout(30))
    root, source = (tmp_path / "theirs/metadata/1.root.json").read_bytes(), FolderSource(tmp_path / "theirs")

    gateway = TrustingGateway(tmp_path / "trust", root, now_ms=time.time_ns() // 1_000_000)
    assert gateway.verify(source).offers[0].manifest == manifest

    # its snapshot has no hashes, so only the signature detects a change
    role = tmp_path / "theirs/metadata/1.devices.json"
    role.write_bytes(role.read_bytes().replace(b"1.4", b"1.5"))
    with pytest.raises(UpdateRejectedError, match="invalid or too few signatures"):
        TrustingGateway(tmp_path / "trust", root, now_ms=gateway.now_ms).verify(source)
