"""Fixtures for the tests of FHIR."""

from collections.abc import Iterator

import pytest

from gateway.aio.environment import current_environment
from tests.support.manual_clock import ManualClock


@pytest.fixture
def synchronised_clock() -> Iterator[ManualClock]:
    """Give FHIRPath a current time, whatever the state of the machine's clock."""
    clock = ManualClock()
    with current_environment().with_clock(clock).as_current():
        yield clock
