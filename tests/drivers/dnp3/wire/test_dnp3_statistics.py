"""Statistics of Secure Authentication, as points that a master reads."""

from __future__ import annotations

from drivers.dnp3.wire import requests
from drivers.dnp3.wire.authentication import Statistic
from drivers.dnp3.wire.controls import crob
from drivers.dnp3.wire.events import Received, ResponseComplete
from drivers.dnp3.wire.objects import Objects, all_points, span
from drivers.dnp3.wire.terms import Indications, Operation
from tests.drivers.dnp3.pair import Pair, pair


def read(stations: Pair, selection: Objects) -> tuple[list[Objects], Indications]:
    events = stations.request(requests.read(selection))
    objects = [header for event in events if isinstance(event, Received) for header in event.objects]
    (response,) = [event for event in events if isinstance(event, ResponseComplete)]
    return objects, response.rejection


def test_master_reads_security_statistics() -> None:
    stations = pair()
    stations.request(requests.direct_operate(crob(1, Operation.LATCH_ON)))
    (statistics,), _ = read(stations, all_points(121))
    assert (statistics.variation, statistics.indexes) == (1, range(len(Statistic)))
    assert set(statistics.column("association")) == {0}
    assert statistics.column("value")[Statistic.AUTHENTICATED] == 1
    (subset,), _ = read(stations, span(121, 12, 40))
    assert (subset.indexes, subset.column("value")[:2]) == (range(12, 18), (1, 1))
    sent = next(octets for direction, octets in reversed(stations.wire) if direction == "<")
    assert sent[4:].startswith(bytes.fromhex("7901000c11 01000001000000")), "flags, association, count"


def test_unknown_statistics_are_rejected_and_class_0_omits_all() -> None:
    stations = pair()
    assert read(stations, all_points(121, 2)) == ([], Indications.OBJECT_UNKNOWN)
    assert read(stations, span(121, 18, 20)) == ([], Indications.PARAMETER_ERROR)
    assert read(stations, all_points(122)) == ([], Indications(0))
    objects = [header for event in stations.request(requests.integrity()) if isinstance(event, Received)
               for header in event.objects]  # fmt: skip
    assert {header.group for header in objects} == {1}
