"""With several senders whose numbers overlap, no resource belongs to another person."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.support.seeds import seeds
from tests.system.hospital.harness import Hospital, hospital
from tests.system.hospital.people_model import ROUTES, check_people
from tests.system.hospital.server import MemoryServer

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Hospital]:
    with hospital(tmp_path_factory.mktemp("people"), MemoryServer(), ROUTES) as created:
        created.start()
        yield created


@seeds(2, of=20)
@pytest.mark.never_repeated
def test_no_resource_belongs_to_another_person(site: Hospital, seed: int) -> None:
    fault = check_people(site, seed)
    assert fault is None, fault
