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
    made = SignedRepository(tmp_path_factory.mktemp("original") / "repository", now_ms=TODAY_MS)
    made.roll_out("maps", "meters", "1.4", METER)
    return made


@pytest.fixture
def repository(tmp_path: Path, original: SignedRepository) -> SignedRepository:
    """With maps meters 1.4, published to plants."""
    return original.copy(tmp_path / "repository")


@pytest.fixture
def gateway(tmp_path: Path, repository: SignedRepository) -> TrustingGateway:
    return TrustingGateway(tmp_path / "trust", repository.root)


@pytest.fixture
def engineer(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Engineer:
    """In an empty folder, without keys."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.setenv("SSL_CERT_FILE", "")  # `add` sets it for its process: this takes it back
    made = Engineer(tmp_path)
    monkeypatch.setattr(repository_options, "time", SimpleNamespace(time_ns=lambda: made.now_ms * 1_000_000))
    return made


@pytest.fixture
def publisher(engineer: Engineer, original: SignedRepository) -> Engineer:
    """With all keys of `repo`, which is as `repository`."""
    shutil.copytree(original.folder, "repo")
    shutil.copytree(original.keys, engineer.keys)
    return engineer
