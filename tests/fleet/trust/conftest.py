from __future__ import annotations

import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest

from gateway.fleet.cli import repository_options
from tests.fleet.repositories import SignedRepository
from tests.fleet.trust.engineers import Engineer
from tests.fleet.trust.gateways import METER, TODAY_MS, TrustingGateway


@pytest.fixture(scope="session")
def original(tmp_path_factory: pytest.TempPathFactory) -> SignedRepository:
    repository = SignedRepository(tmp_path_factory.mktemp("original") / "repository", now_ms=TODAY_MS)
    repository.roll_out("maps", "meters", "1.4", METER)
    return repository


@pytest.fixture
def repository(tmp_path: Path, original: SignedRepository) -> SignedRepository:
    """A repository in which maps meters 1.4 is published to the group `plants`."""
    return original.copy(tmp_path / "repository")


@pytest.fixture
def gateway(tmp_path: Path, repository: SignedRepository) -> TrustingGateway:
    return TrustingGateway(tmp_path / "trust", repository.root)


@pytest.fixture
def engineer(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Engineer:
    """An engineer who works in an empty folder and has no keys."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    # `add` sets this variable for its process; monkeypatch restores it
    monkeypatch.setenv("SSL_CERT_FILE", "")
    engineer = Engineer(tmp_path)
    monkeypatch.setattr(
        repository_options, "time", SimpleNamespace(time_ns=lambda: engineer.now_ms * 1_000_000)
    )
    return engineer


@pytest.fixture
def publisher(engineer: Engineer, original: SignedRepository) -> Engineer:
    """An engineer who has all keys of `repo`, which has the same content as the `repository` fixture."""
    shutil.copytree(original.folder, "repo")
    shutil.copytree(original.keys, engineer.keys)
    return engineer
