"""In every order of arrival, the server's visit is that of the reference model."""

from __future__ import annotations

from random import Random

import pytest

from tests.drivers.fhir.updates.identity_messages import History
from tests.drivers.fhir.validation.map_rig import bundle
from tests.support.seeds import seeds
from tests.system.hospital.visit_model import Visit, expected_visit, lines, read_visit, stay

pytestmark = pytest.mark.slow

STEPS = 12


def stored_visit(history: History) -> Visit:
    (visit,) = history.resources_of_type("Encounter")
    return read_visit(visit)


@seeds(4, of=200)
def test_the_visit_follows_from_its_events_in_any_order_of_arrival(seed: int) -> None:
    messages = stay(seed, STEPS)
    transactions = [bundle("hl7/adt-to-fhir", *lines(item, has_evn_6=bool(seed % 2))) for item in messages]
    history = History()
    for count, transaction in enumerate(transactions, 1):
        history.accept(transaction)
        assert stored_visit(history) == expected_visit(messages[:count]), messages[:count]
    for order in (transactions[::-1], Random(seed).sample(transactions * 2, 2 * STEPS)):
        assert stored_visit(History(*order)) == expected_visit(messages), messages
