"""Each attack in the TUF specification (1.5.2), through a web server and through a stick that the test sets
up.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from securesystemslib.signer import CryptoSigner
from tuf.api.metadata import Metadata

from gateway.aio.clock import SystemClock
from gateway.fleet.agent.upstream import Upstream
from gateway.fleet.content.store import FileStore
from gateway.fleet.content.unpacking import unpack
from gateway.fleet.errors import SourceUnavailableError, UpdateRejectedError
from gateway.fleet.identity import Identity
from gateway.fleet.locations import Locations
from gateway.fleet.manifest import Manifest
from gateway.fleet.repository import roles
from gateway.fleet.repository.keys import make_key, read_public
from gateway.fleet.rollout import ManifestReference, Policy
from gateway.fleet.settings import FleetSettings
from gateway.fleet.source import FolderSource, Source
from gateway.fleet.stick.folder import StickSource
from gateway.fleet.trust.layout import DATE_FIELD
from tests.fleet.repositories import SignedRepository
from tests.fleet.trust.forgery import Forger
from tests.fleet.trust.gateways import DAY_MS, METER, TrustingGateway, files_in
from tests.fleet.trust.web_servers import serving

pytestmark = pytest.mark.slow

ONLINE = ("snapshot", "timestamp")
NEWEST = {  # after maps meters 1.5 was published
    "timestamp": "metadata/timestamp.json",
    "snapshot": "metadata/5.snapshot.json",
    "group": "metadata/2.group-plants.json",
    "kind": "metadata/3.maps.json",
    "plan": "targets/groups/*.plants.json",
    "manifest": "targets/maps/meters/1.5/*.json",
}


@pytest.fixture(params=[pytest.param("server", marks=pytest.mark.integration), "stick"])
def source(request, repository, tmp_path, monkeypatch) -> Iterator[Source]:
    """The repository's folder, as the agent reads it."""
    if request.param == "stick":
        yield StickSource(repository.folder)
        return
    monkeypatch.setenv("no_proxy", "*")
    with serving(repository.folder) as url:
        identity = Identity(gateway="pump-07", group="plants", url=url)
        with contextlib.closing(
            Upstream(Locations.from_state_dir(tmp_path), identity, FleetSettings(), SystemClock())
        ) as upstream:
            yield upstream


def rejection_reason(gateway: TrustingGateway, source: Source) -> str:
    """Return the reason why `source` is rejected, and check that the gateway's trust state is unchanged."""
    before = files_in(gateway.trust)
    with pytest.raises(UpdateRejectedError) as raised:
        gateway.verify(source)
    assert files_in(gateway.trust) | {"lock": b""} == before | {"lock": b""}
    return str(raised.value)


def replace_folder(folder: Path, other: Path) -> None:
    shutil.rmtree(folder)
    shutil.copytree(other, folder)


@contextlib.contextmanager
def restore_afterwards(repository: SignedRepository, pattern: str) -> Iterator[list[Path]]:
    before = {path: path.read_bytes() for path in repository.folder.glob(pattern)}
    assert before
    yield list(before)
    for path, data in before.items():
        path.write_bytes(data)


def test_arbitrary_installation_any_altered_file_is_rejected(repository, gateway, source):
    gateway.verify(source)
    repository.roll_out("maps", "meters", "1.5", {"meter.yaml": "new"})
    for name, pattern in NEWEST.items():
        with restore_afterwards(repository, pattern) as paths:
            for path in paths:
                path.write_bytes(
                    path.read_bytes()
                    .replace(b'"version":5', b'"version":6')
                    .replace(b"20", b"21")
                    .replace(b"1.5", b"1.6")
                )
            expected = "invalid or too few signatures" if name == "timestamp" else "was altered"
            assert expected in rejection_reason(gateway, source), name
    assert gateway.offered_titles(source) == ["maps meters 1.5"]


def test_arbitrary_installation_altered_pieces_are_rejected(repository, gateway, source, tmp_path):
    content = gateway.verify(source).offers[0].manifest.content
    for path in repository.folder.glob("pieces/*/*"):
        path.write_bytes(path.read_bytes()[::-1])
    with pytest.raises(UpdateRejectedError, match="pieces/"):
        unpack(content, FileStore(tmp_path / "store"), source)


def test_arbitrary_installation_another_fleet_is_rejected(repository, gateway, source, tmp_path):
    other = SignedRepository(tmp_path / "other", now_ms=repository.now_ms)
    replace_folder(repository.folder, other.folder)
    assert "timestamp.json has invalid or too few signatures" in rejection_reason(gateway, source)
    other.renew("root")
    replace_folder(repository.folder, other.folder)
    assert "2.root.json has invalid or too few signatures" in rejection_reason(gateway, source)


def test_endless_data_is_cut_off(repository, gateway, source):
    repository.roll_out("maps", "meters", "1.5", METER)
    (repository.folder / "metadata/2.root.json").touch()
    for pattern in ("metadata/2.root.json", *NEWEST.values()):
        with restore_afterwards(repository, pattern) as paths:
            for path in paths:
                os.truncate(path, 10**10)
            assert "bytes, expected at most that size" in rejection_reason(gateway, source), pattern
        (repository.folder / "metadata/2.root.json").unlink(missing_ok=True)


def test_extraneous_dependencies_are_not_offered(repository, gateway, source):
    """Neither an unpublished version in the repository nor a plan signed with another role's
    key is offered.
    """
    extra = repository.add("driver", "extra", "1", {"extra.py": ""})
    forger = Forger(repository, [*ONLINE, "driver"])
    plan = forger.state.plan("plants")
    rollout = msgspec.structs.replace(plan.rollouts[0], kind="driver", name="extra", version="1")
    forger.put(
        "driver", "groups/plants.json", msgspec.structs.replace(plan, rollouts=(*plan.rollouts, rollout))
    )

    verified = gateway.verify(source)

    assert verified.plan == plan
    assert not any(extra.name in path for path in verified.files)


def test_fast_forward_attack_is_undone_by_new_keys(repository, gateway, source, tmp_path):
    honest = repository.copy(tmp_path / "honest")
    forger = Forger(repository, ONLINE)
    forger.state.roles["timestamp"].signed.version = 2**62
    forger.state.roles["timestamp"].signed.unrecognized_fields[DATE_FIELD] += 180 * DAY_MS
    forger.change("snapshot", lambda snapshot: setattr(snapshot.meta["firmware.json"], "version", 2**62))
    gateway.verify(source)
    honest.roll_out("maps", "meters", "1.5", METER)
    replace_folder(repository.folder, honest.folder)
    assert "the repository is older" in rejection_reason(gateway, source)

    new = read_public(make_key(repository.keys, "online-2"))
    with repository.editing() as editor:
        roles.change_keys(editor, ONLINE, add=[new], revoke=ONLINE)

    assert gateway.offered_titles(source) == ["maps meters 1.5"]
    assert gateway.verify(source).published_ms == repository.now_ms


def test_indefinite_freeze_is_noticed(gateway, source):
    gateway.verify(source)
    gateway.now_ms += 183 * DAY_MS
    assert rejection_reason(gateway, source).startswith(
        "the signature of timestamp expired on 2027-08-30, and this gateway's clock shows 2027-08-31"
    )


def test_indefinite_freeze_with_a_stolen_timestamp_key_ends_with_the_snapshot(repository, gateway, source):
    gateway.verify(source)
    gateway.now_ms += 183 * DAY_MS
    Forger(repository, ["timestamp"]).change(
        "timestamp", lambda timestamp: setattr(timestamp, "expires", timestamp.expires.replace(year=2040))
    )
    assert "the signature of snapshot expired on 2027-08-30" in rejection_reason(gateway, source)


def test_a_malicious_mirror_does_not_prevent_updates_from_a_good_one(repository, gateway, source, tmp_path):
    good = repository.copy(tmp_path / "good")
    good.roll_out("maps", "meters", "1.5", METER)
    Forger(repository, []).change("timestamp", lambda timestamp: setattr(timestamp, "version", 999))
    assert "invalid or too few signatures" in rejection_reason(gateway, source)
    shutil.rmtree(repository.folder / "metadata")
    with pytest.raises(SourceUnavailableError):
        gateway.verify(source)

    assert gateway.offered_titles(good.source) == ["maps meters 1.5"]


def test_mix_and_match_of_two_publications_is_rejected(repository, gateway, source):
    repository.roll_out("maps", "meters", "1.5", METER)
    for new, old in (("snapshot", "4.snapshot"), ("group", "1.group-plants"), ("kind", "2.maps")):
        with restore_afterwards(repository, NEWEST[new]) as (path,):
            shutil.copy(repository.folder / f"metadata/{old}.json", path)
            assert f"{NEWEST[new]} was altered" in rejection_reason(gateway, source)


@pytest.mark.parametrize("clock_ms", [0, None], ids=["in 1970", "today"])
def test_rollback_to_an_older_publication_is_rejected(repository, gateway, source, tmp_path, clock_ms):
    gateway.now_ms = gateway.now_ms if clock_ms is None else clock_ms
    old = repository.copy(tmp_path / "old")
    repository.now_ms += DAY_MS
    repository.roll_out("maps", "meters", "1.5", METER)
    gateway.verify(source)
    replace_folder(repository.folder, old.folder)
    assert rejection_reason(gateway, source) == (
        "the repository is older than one that this gateway has already seen: found publication 3 of "
        "2027-03-01, expected 5 of 2027-03-02 or newer"
    )


def test_rollback_of_one_role_with_stolen_online_keys_is_rejected(repository, gateway, source):
    repository.roll_out("maps", "meters", "1.5", METER)
    gateway.verify(source)
    old = Metadata.from_file(str(repository.folder / "metadata/1.group-plants.json"))
    Forger(repository, ONLINE).write("group-plants", old)
    assert "6.snapshot.json is outdated" in rejection_reason(gateway, source)


@pytest.mark.parametrize(
    ("stolen", "fails"),
    [
        (["publisher", "timestamp"], "snapshot"),
        (["publisher", "snapshot"], "timestamp"),
        ([*ONLINE, "maps"], "group-plants"),
    ],
)
def test_key_compromise_of_fewer_keys_than_a_plan_needs(repository, gateway, source, stolen, fails):
    Forger(repository, stolen).change_rollout("plants", policy=Policy(watch_s=0))
    assert f"{fails}.json has invalid or too few signatures" in rejection_reason(gateway, source)


def test_key_compromise_of_one_root_key(repository, gateway, source):
    Forger(repository, ["root-1"]).change(
        "root", lambda root: root.add_key(CryptoSigner.generate_ed25519().public_key, "targets")
    )
    assert "(root was signed by 1/2 keys)" in rejection_reason(gateway, source)


def test_key_compromise_of_the_publisher_does_not_replace_the_approver(repository, gateway, source):
    repository.require_approval("plants")
    Forger(repository, [*ONLINE, "publisher", "maps"]).change_rollout("plants", policy=Policy(watch_s=0))
    assert "(group-plants was signed by 1/2 keys)" in rejection_reason(gateway, source)


def test_key_compromise_ends_when_the_key_is_revoked(repository, gateway, source):
    new = read_public(make_key(repository.keys, "publisher-2"))
    with repository.editing() as editor:
        roles.change_keys(editor, ["publisher"], add=[new], revoke=["publisher"])
    Forger(repository, [*ONLINE, "publisher"]).change_rollout("plants", policy=Policy(watch_s=0))
    assert "(group-plants was signed by 0/1 keys)" in rejection_reason(gateway, source)


def test_wrong_software_is_not_offered(repository, gateway, source):
    """The attacker has every key except the release key and the key that signs the group's delegation."""
    forger = Forger(repository, [*ONLINE, "maps", "publisher"])
    (genuine,) = forger.state.manifests("maps")
    release = Manifest(kind="release", name="gateway", version="9", content=genuine.content)

    def unfit(path: str, record: Manifest, **fields: str) -> str:
        reference = ManifestReference(path=path, sha256=forger.put("maps", path, record))
        forger.change_rollout("plants", manifests=(reference,), **fields)
        (offer,) = gateway.verify(source).offers
        assert offer.manifest is None
        return offer.unfit

    forger.put("maps", genuine.path, msgspec.structs.replace(genuine, notes="other bytes"))
    assert "was replaced after it was published" in gateway.verify(source).offers[0].unfit
    assert "is only for wells" in unfit(genuine.path, msgspec.structs.replace(genuine, groups=("wells",)))
    assert "expected maps meters 2.0" in unfit(genuine.path, genuine, version="2.0")
    as_release = {"kind": "release", "name": "gateway", "version": "9"}
    assert "is not signed by the key for release" in unfit(release.path, release, **as_release)
    assert "contains the manifest of release/" in unfit("maps/gateway/9/any.json", release, **as_release)


def test_wrong_software_the_plan_of_another_group_is_rejected(repository, gateway, source):
    repository.roll_out("maps", "meters", "1.5", METER, to="wells")
    forger = Forger(repository, [*ONLINE, "publisher"])
    forger.put("group-plants", "groups/plants.json", forger.state.plan("wells"))
    assert "found the plan of the group wells, expected plants" in rejection_reason(gateway, source)


JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=5),
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(st.text(max_size=5), inner, max_size=2),
    max_leaves=3,
)


@settings(suppress_health_check=[HealthCheck.function_scoped_fixture], deadline=None)
@given(data=st.data())
def test_any_value_in_unsigned_metadata_is_rejected_with_a_message(original, gateway, data):
    path, name = data.draw(st.sampled_from([("2.root", "1.root"), ("timestamp", "timestamp")]))
    node = metadata = json.loads((original.folder / f"metadata/{name}.json").read_bytes())
    metadata["signed"]["version"] += 1
    while True:
        key = data.draw(st.sampled_from(list(node) if isinstance(node, dict) else range(len(node))))
        if not isinstance(node[key], dict | list) or data.draw(st.integers(0, 3)) == 0:
            break
        node = node[key]
    node[key] = data.draw(JSON.filter(lambda value: key != "version" or value not in (1, 3)))

    class Altered(FolderSource):
        def read(self, requested: str, bytes_max: int) -> bytes:
            return (
                json.dumps(metadata).encode()
                if requested == f"metadata/{path}.json"
                else super().read(requested, bytes_max)
            )

    rejection_reason(gateway, Altered(original.folder))
