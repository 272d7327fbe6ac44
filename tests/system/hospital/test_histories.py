"""After any history, the FHIR server matches the HL7 v2 model: no result is lost, overwritten or stale."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace

import pytest

from tests.support.seeds import seeds
from tests.system.hospital.colliding import CollidingGenerator
from tests.system.hospital.events import NULL, Adt, Edit, Merge, Observation, Order, Oru, Repeat
from tests.system.hospital.harness import Hospital, hospital
from tests.system.hospital.histories import STEPS, Generator, with_failures
from tests.system.hospital.model import Doubt, Model
from tests.system.hospital.server import MemoryServer

pytestmark = pytest.mark.slow

QUICK = 3  # seeds


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Hospital]:
    with hospital(tmp_path_factory.mktemp("hospital"), MemoryServer()) as created:
        created.start()
        yield created


@seeds(QUICK, of=20)
@pytest.mark.never_repeated
def test_the_server_agrees_with_the_model(site: Hospital, seed: int) -> None:
    mismatch = site.check(Generator(seed).history(STEPS))
    assert mismatch is None, str(mismatch)


@seeds(QUICK, of=20)
@pytest.mark.never_repeated
def test_several_senders_with_colliding_numbers(site: Hospital, seed: int) -> None:
    mismatch = site.check(CollidingGenerator(seed).history(STEPS))
    assert mismatch is None, str(mismatch)


def test_a_message_with_two_meanings_is_dead_lettered_until_its_remedy(site: Hospital) -> None:
    text = Observation("11526-1", "F", ("One.", "Two.", "Three."), has_sub_ids=True)
    potassium, sodium = (Observation(code, "P", ("4.5",), "mmol/L") for code in ("2823-3", "2951-2"))
    first = Oru("A", "S1", 600, (text, Observation("22637-3", "F", ("Benign.",)), potassium, sodium))
    second = replace(first, observations=(replace(text, status="C", lines=("One.", "Four.")),))
    history = [first, second, replace(second, has_whole_texts=True)]
    assert list(map(Model().apply, history)) == [None, Doubt.OMITTED_LINES, None]
    mismatch = site.check(history)
    assert mismatch is None, str(mismatch)


def test_the_quick_seeds_of_several_senders_have_every_kind_of_event() -> None:
    events = [event for seed in range(QUICK) for event in CollidingGenerator(seed).history(STEPS)]
    seen = {getattr(event, name, "") for event in events for name in ("trigger", "control", "omits")}
    assert seen >= {"A42", "A45", "A50", "XO", "CA", "placer", "service"}
    assert {type(event) for event in events if getattr(event, "is_bare", False)} == {Adt, Order, Oru}


@pytest.mark.kills
@seeds(1, of=10)
@pytest.mark.never_repeated
def test_restarts_and_lost_responses_change_nothing(site: Hospital, seed: int) -> None:
    mismatch = site.check(with_failures(1000 + seed))
    assert mismatch is None, str(mismatch)


def test_the_quick_seeds_have_every_kind_of_event() -> None:
    seen: Counter[object] = Counter()
    for seed in range(QUICK):
        for event in Generator(seed).history(STEPS):
            seen[type(event)] += 1
            if isinstance(event, Adt):
                seen.update([event.trigger, *(value for _, value in event.fields)])
            elif isinstance(event, Oru):
                seen.update(observation.status for observation in event.observations)
    kinds = [Merge, Repeat, Edit, NULL, "A01", "A02", "A03", "A08", "A13", *"PCDWU"]
    assert [kind for kind in kinds if not seen[kind]] == []
