"""After any admissions, bookings, orders and results, each status comes from a message."""

from __future__ import annotations

import pytest

from tests.drivers.fhir.results.result_messages import Records
from tests.drivers.fhir.validation.map_rig import bundle
from tests.support.seeds import seeds
from tests.system.hospital.status_model import history, invented_statuses

pytestmark = pytest.mark.slow

STEPS = 16


@seeds(3, of=60)
def test_no_resource_has_a_status_that_no_message_gave(seed: int) -> None:
    records, messages = Records(), list(history(seed, STEPS))
    transactions = [
        bundle("hl7/hl7-to-fhir", *item.lines(), declared=("complete_lists",)) for item in messages
    ]
    for count, transaction in enumerate(transactions, 1):
        assert records.send(transaction) == [None]
        assert invented_statuses(messages[:count], records.resources) == [], messages[:count]
    assert records.send(*transactions) == [None] * STEPS
    assert invented_statuses(messages, records.resources) == [], "after a second pass"
