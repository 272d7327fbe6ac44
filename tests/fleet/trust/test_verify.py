"""What an untampered repository offers to a gateway, and how the gateway's clock affects verification."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from gateway.fleet.errors import FleetError, SourceUnavailableError, UpdateRejectedError
from gateway.fleet.manifest import Needs
from gateway.fleet.repository.plans import FALLBACKS_EACH_MAX
from gateway.fleet.repository.published import read_published
from gateway.fleet.source import FolderSource
from gateway.fleet.trust.verify import reset_trust, trusted_root
from tests.fleet.repositories import SignedRepository
from tests.fleet.trust.gateways import DAY_MS, METER, TODAY_MS, TrustingGateway, date_ms
from tests.support.loaded_modules import assert_not_loaded, modules_loaded_by

pytestmark = pytest.mark.slow


class CountingSource(FolderSource):
    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.requested: list[str] = []
        self.read_bytes = 0

    def read(self, path: str, bytes_max: int) -> bytes:
        self.requested.append(path)
        data = super().read(path, bytes_max)
        self.read_bytes += len(data)
        return data


def test_a_gateway_is_offered_what_was_published_to_its_group(repository, gateway):
    manifest = repository.add("firmware", "pump", "2", {"image": b"1"})
    rollout = repository.publish("firmware", "pump", "2")
    repository.roll_out("maps", "drives", "1", METER, to="wells")

    verified = gateway.verify(repository.source)

    assert [offer.rollout.title for offer in verified.offers] == ["maps meters 1.4", "firmware pump 2"]
    assert (verified.offers[1].rollout, verified.offers[1].manifest) == (rollout, manifest)
    assert verified.published_ms == TODAY_MS
    assert 182 * DAY_MS < verified.expires_ms - TODAY_MS < 183 * DAY_MS
    published = read_published(repository.folder)
    assert (published.publication, published.expires_ms) == (verified.publication, verified.expires_ms)
    assert (published.plans["plants"], published.root) == (verified.plan, repository.root)


def test_nonexistent_group_is_offered_nothing(repository, gateway):
    gateway.group = "wells"
    assert gateway.verify(repository.source).offers == ()


def test_when_nothing_is_new_only_the_timestamp_is_fetched_and_nothing_written(repository, gateway, tmp_path):
    first = gateway.verify(repository.source, tmp_path / "inbox")
    written = {path: path.stat().st_ino for path in tmp_path.rglob("*")}
    source = CountingSource(repository.folder)

    assert gateway.verify(source, tmp_path / "inbox") == first

    assert source.requested == ["metadata/2.root.json", "metadata/timestamp.json"]
    assert source.read_bytes < 600
    assert {path: path.stat().st_ino for path in tmp_path.rglob("*")} == written


def test_a_publication_for_another_group_costs_only_the_snapshot(repository, gateway):
    repository.publish("maps", "meters", "1.4", to="wells")
    gateway.verify(repository.source)
    repository.publish("maps", "meters", "1.4", to="wells")
    source = CountingSource(repository.folder)

    publication = gateway.verify(source).publication

    assert source.requested[2:] == [f"metadata/{publication}.snapshot.json"]


def test_trust_directory_does_not_grow(repository, gateway):
    for number in range(FALLBACKS_EACH_MAX):  # the manifests of the plan's earlier roll-outs are retained
        repository.roll_out("maps", "meters", f"1.4.{number}", METER)
    gateway.verify(repository.source)
    before = len(list(gateway.trust.rglob("*")))
    repository.roll_out("maps", "meters", "1.5", METER)
    gateway.verify(repository.source)
    assert len(list(gateway.trust.rglob("*"))) == before


def test_mirror_is_sufficient_for_a_client_with_an_older_root(repository, gateway, tmp_path):
    repository.renew("root")
    repository.renew("root")
    gateway.verify(repository.source)  # the mirror must also receive files that are already cached

    verified = gateway.verify(repository.source, tmp_path / "inbox")

    installer = TrustingGateway(tmp_path / "installer", repository.root)
    assert installer.verify(FolderSource(tmp_path / "inbox")) == verified
    assert trusted_root(installer.trust) == (repository.folder / "metadata/3.root.json").read_bytes()


def test_each_architecture_gets_its_own_manifest_and_others_are_rejected(repository, gateway):
    for machine in ("aarch64", "x86_64"):
        repository.add("release", "gateway", "2", {"a": machine}, needs=Needs(machine=machine, python="3.11"))
    repository.publish("release", "gateway", "2")
    assert gateway.verify(repository.source).offers[1].manifest.needs.machine == "x86_64"

    for gateway.machine, gateway.python in (("armv7l", "3.11"), ("x86_64", "3.13")):
        maps, release = gateway.verify(repository.source).offers
        assert (maps.unfit, release.manifest) == ("", None)
        assert release.unfit == (
            "release gateway 2 is built for aarch64 with Python 3.11 and for x86_64 with Python 3.11, "
            f"but this gateway is {gateway.machine} with Python {gateway.python}"
        )


def test_clock_in_1970_accepts_newer_publications(repository, gateway):
    """rauc/rauc#353."""
    gateway.now_ms = 0
    assert gateway.offered_titles(repository.source) == ["maps meters 1.4"]
    repository.now_ms += 400 * DAY_MS
    repository.roll_out("maps", "meters", "1.5", METER)
    assert gateway.offered_titles(repository.source) == ["maps meters 1.5"]


def test_clock_in_1970_rejects_metadata_expired_before_the_publication(repository, gateway):
    gateway.now_ms = 0
    repository.now_ms = date_ms(2029, 6, 1)
    repository.renew("timestamp")  # but not the other roles, which are valid for two years

    with pytest.raises(
        UpdateRejectedError, match=r"targets expired on 2029-02-28, .* a publication dated 2029-06-01"
    ):
        gateway.verify(repository.source)

    repository.renew()
    assert gateway.offered_titles(repository.source) == ["maps meters 1.4"]


def test_clock_years_ahead_is_reported_and_has_no_lasting_effect(repository, gateway):
    gateway.now_ms = date_ms(2045, 6, 1)
    with pytest.raises(UpdateRejectedError, match=r"^this gateway's clock shows 2045-06-01, 18 years after"):
        gateway.verify(repository.source)
    gateway.now_ms = TODAY_MS
    assert gateway.offered_titles(repository.source) == ["maps meters 1.4"]


def test_an_expired_root_is_renewed_in_steps(repository, gateway):
    """theupdateframework/rust-tuf#49: the gateway was on a shelf while three roots expired."""
    for year in (2033, 2039, 2045):
        repository.now_ms = date_ms(year)
        repository.renew()
    gateway.now_ms = date_ms(2045, 2, 1)

    assert gateway.offered_titles(repository.source) == ["maps meters 1.4"]
    assert trusted_root(gateway.trust) == (repository.folder / "metadata/4.root.json").read_bytes()


def test_unplugged_stick_changes_nothing(repository, gateway, tmp_path):
    gateway.verify(repository.source, tmp_path / "inbox")
    repository.roll_out("maps", "meters", "1.5", METER)
    shutil.rmtree(repository.folder / "targets/maps/meters/1.5")

    with pytest.raises(SourceUnavailableError, match=r"has no file targets/maps/meters/1\.5/"):
        gateway.verify(repository.source, tmp_path / "inbox")

    assert gateway.offered_titles(FolderSource(tmp_path / "inbox")) == ["maps meters 1.4"]


def test_corrupt_trust_files_are_fetched_again(repository, gateway):
    verified = gateway.verify(repository.source)
    for path in verified.files:
        if not path.endswith(".root.json"):
            (gateway.trust / path).write_bytes(b"\0" * 10)
    assert gateway.verify(repository.source) == verified


def test_joining_another_fleet_discards_the_old_trust_state(repository, gateway, tmp_path):
    repository.renew("root")
    gateway.verify(repository.source)
    other = SignedRepository(tmp_path / "other", now_ms=TODAY_MS)
    with pytest.raises(UpdateRejectedError, match="the root is corrupt"):
        reset_trust(gateway.trust, b"<html>")

    reset_trust(gateway.trust, other.root)

    assert gateway.verify(other.source).publication == 1


def test_gateway_that_has_not_joined_gets_an_error(tmp_path):
    with pytest.raises(FleetError, match="this gateway is not in a fleet"):
        trusted_root(tmp_path)


def test_the_server_and_the_agent_load_no_tuf():
    loaded = modules_loaded_by("import gateway.fleet.repository.published, gateway.fleet.trust.verify")
    assert_not_loaded(["tuf"], loaded)
