from __future__ import annotations

from pathlib import Path

import pytest

from tests.fleet.repositories import SignedRepository
from tests.fleet.trust.gateways import METER, TODAY_MS, TrustingGateway


@pytest.fixture
def repository(tmp_path: Path) -> SignedRepository:
    """With maps meters 1.4, published to plants."""
    made = SignedRepository(tmp_path / "repository", now_ms=TODAY_MS)
    made.roll_out("maps", "meters", "1.4", METER)
    return made


@pytest.fixture
def gateway(tmp_path: Path, repository: SignedRepository) -> TrustingGateway:
    return TrustingGateway(tmp_path / "trust", repository.root)
