"""In every order of arrival, the server's visit is that of the reference model."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import permutations
from random import Random
from typing import Any

import pytest

from tests.drivers.fhir.updates.identity_messages import History
from tests.drivers.fhir.validation.map_rig import bundle
from tests.support.seeds import sample, seeds
from tests.system.hospital.visit_model import (
    Event,
    Sender,
    Visit,
    expected_visit,
    lines,
    read_visit,
    stay,
    with_merge,
)

pytestmark = pytest.mark.slow

STEPS = 12


def stored_visit(history: History) -> Visit:
    (visit,) = [
        item for item in history.resources_of_type("Encounter") if item["status"] != "entered-in-error"
    ]
    return read_visit(visit)


def translated(messages: Sequence[Event], seed: int) -> list[Any]:
    sender = Sender(has_evn_6=bool(seed % 2), has_pv1_45=seed % 3 > 0, has_zbe=seed % 4 > 1)
    return [bundle("hl7/adt-to-fhir", *lines(message, sender)) for message in messages]


@seeds(4, of=200)
def test_the_visit_follows_from_its_events_in_any_order_of_arrival(seed: int) -> None:
    messages = stay(seed, STEPS)
    transactions, history = translated(messages, seed), History()
    for count, transaction in enumerate(transactions, 1):
        history.accept(transaction)
        if messages[count - 1].sent % 20 == 0:  # otherwise it announces a transfer
            assert stored_visit(history) == expected_visit(messages[:count]), messages[:count]
    for order in (transactions[::-1], Random(seed).sample(transactions * 2, 2 * len(messages))):
        assert stored_visit(History(*order)) == expected_visit(messages), messages


@seeds(4, of=200)
def test_a_merge_can_arrive_at_any_point_of_a_stay(seed: int) -> None:
    choose = Random(seed)
    messages = with_merge(stay(seed, STEPS // 2), count := choose.randrange(1, STEPS // 2))
    sent = translated(messages, seed)
    last = [*sent[:count], *sent[count + 1 :], sent[count]]
    for order in (last, choose.sample(sent * 2, 2 * len(sent))):
        assert stored_visit(History(*order)) == expected_visit(messages), messages


@pytest.mark.parametrize("order", sample(permutations(range(4)), every=3), ids=str)
def test_a_merge_and_a_short_stay_in_every_order_of_arrival(order: tuple[int, ...]) -> None:
    short = [Event(720, "A01", 700, "W0"), Event(740, "A02", 730, "W1"), Event(760, "A03", 750, "W1")]
    sent = translated(with_merge(short, 1), 1)
    assert stored_visit(History(*(sent[at] for at in order))) == expected_visit(short)
