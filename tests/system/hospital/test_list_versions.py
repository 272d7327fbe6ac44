"""After any lists and merges, the FHIR server has what the senders last said. See `list_model.py`."""

from __future__ import annotations

import pytest

from tests.drivers.fhir.results.result_messages import Records
from tests.drivers.fhir.validation.map_rig import bundle
from tests.support.seeds import seeds
from tests.system.hospital.list_model import expected_chart, history, read_chart

pytestmark = pytest.mark.slow

STEPS = 16


@seeds(2, of=60)
@pytest.mark.parametrize("is_complete", [True, False])
def test_the_server_has_the_lists_of_the_senders(is_complete: bool, seed: int) -> None:
    records, events = Records(), list(history(seed, STEPS))
    declared = ("complete_lists",) * is_complete
    transactions = [bundle("hl7/hl7-to-fhir", *event.lines(), declared=declared) for event in events]
    for count, transaction in enumerate(transactions, 1):
        text = "\n".join(map(repr, events[:count]))
        assert records.send(transaction) == [None], text
        assert read_chart(records.resources) == expected_chart(events[:count], is_complete=is_complete), text
    chart = read_chart(records.resources)
    assert records.send(*transactions) == [None] * len(events)
    assert read_chart(records.resources) == chart, "after a second pass"
