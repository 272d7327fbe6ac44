"""Statistics of Secure Authentication, as points that a master reads."""

from __future__ import annotations

from drivers.dnp3.wire import requests
from drivers.dnp3.wire.authentication import Statistic
from drivers.dnp3.wire.controls import crob
from drivers.dnp3.wire.events import Answered, Received
from drivers.dnp3.wire.objects import Objects, everything, span
from drivers.dnp3.wire.terms import Indications, Operation
from tests.drivers.dnp3.pair import Pair, pair


def read(both: Pair, wanted: Objects) -> tuple[list[Objects], Indications]:
    events = both.ask(requests.read(wanted))
    objects = [one for event in events if isinstance(event, Received) for one in event.objects]
    (answer,) = [event for event in events if isinstance(event, Answered)]
    return objects, answer.refusal


def test_a_master_reads_what_was_counted() -> None:
    both = pair()
    both.ask(requests.direct_operate(crob(1, Operation.LATCH_ON)))
    (found,), _ = read(both, everything(121))
    assert (found.variation, found.indexes) == (1, range(len(Statistic)))
    assert set(found.column("association")) == {0}
    assert found.column("value")[Statistic.AUTHENTICATED] == 1
    (some,), _ = read(both, span(121, 12, 40))
    assert (some.indexes, some.column("value")[:2]) == (range(12, 18), (1, 1))
    said = next(octets for way, octets in reversed(both.wire) if way == "<")
    assert said[4:].startswith(bytes.fromhex("7901000c11 01000001000000")), "flags, association, count"


def test_other_statistics_are_not_there_and_class_0_leaves_them_out() -> None:
    both = pair()
    assert read(both, everything(121, 2)) == ([], Indications.OBJECT_UNKNOWN)
    assert read(both, span(121, 18, 20)) == ([], Indications.PARAMETER_ERROR)
    assert read(both, everything(122)) == ([], Indications(0))
    objects = [one for event in both.ask(requests.integrity()) if isinstance(event, Received)
               for one in event.objects]  # fmt: skip
    assert {one.group for one in objects} == {1}
