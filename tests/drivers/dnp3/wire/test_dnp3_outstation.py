"""The outstation's application layer: requests from a master and the responses, as text."""

from __future__ import annotations

import math
from typing import Any

import pytest

from drivers.dnp3.wire import fragment as fragments
from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire import requests
from drivers.dnp3.wire.controls import analog_output, crob, with_statuses
from drivers.dnp3.wire.describe import describe_fragment
from drivers.dnp3.wire.event_buffer import EventBuffer, Events
from drivers.dnp3.wire.events import Confirmed, Declined, Deselected, Event, RequestReceived, Unconfirmed
from drivers.dnp3.wire.fragment import Fragment
from drivers.dnp3.wire.master import Request
from drivers.dnp3.wire.objects import Objects
from drivers.dnp3.wire.outstation import OutstationSession
from drivers.dnp3.wire.outstation_settings import OutstationSettings
from drivers.dnp3.wire.terms import Broadcast, Function, Indications, Operation, Status
from gateway.core.errors import LocalProtocolError
from tests.drivers.dnp3.plant import StaticPoints, point_event

S = 1_000_000_000
LATCH = crob(3, Operation.LATCH_ON)


class Setup:
    """An outstation session with scripted requests, whose responses are returned as text."""

    def __init__(
        self, plant: StaticPoints | None = None, *, introduced: bool = True, **settings: Any
    ) -> None:
        options = {"unsolicited": not introduced, **settings}
        self.plant = plant or StaticPoints(g1=3, g30=2)
        self.session = OutstationSession(self.plant, OutstationSettings(**options), EventBuffer((5, 5, 5)))
        self.now = 0
        self.events: list[Event] = []
        self.session.on_connect(0)
        if introduced:
            self.write(requests.clear_restart(), 15)

    def write(self, request: Request, sequence: int, broadcast: Broadcast | None = None) -> list[str]:
        octets = Fragment(request.function, sequence, codec.encode(request.objects))
        return self.send(fragments.encode(octets), broadcast)

    def send(self, octets: bytes, broadcast: Broadcast | None = None) -> list[str]:
        self.events += self.session.receive(octets, self.now, broadcast)
        return self.sent_fragments()

    def confirm(self, sequence: int, *, unsolicited: bool = False) -> list[str]:
        return self.send(fragments.confirmation(sequence, unsolicited=unsolicited))

    def sent_fragments(self) -> list[str]:
        return [describe_fragment(octets) for octets in self.session.to_send(self.now)]

    def wait(self, seconds: float) -> list[str]:
        """Advance the clock and return everything sent in the meantime."""
        until, sent = self.now + int(seconds * S), []
        while True:
            due_ns = self.session.deadline_ns()
            if due_ns is None or due_ns > until:
                break
            self.now = max(self.now, due_ns)
            self.events += self.session.on_deadline(self.now)
            sent += self.sent_fragments()
        self.now = until
        return sent

    def drain_events(self) -> list[Event]:
        events, self.events = self.events, []
        return events

    def respond(self, status: Status = Status.SUCCESS) -> list[str]:
        """Complete the latest request with `status`, as the session's owner would."""
        request = next(event for event in reversed(self.events) if isinstance(event, RequestReceived))
        assert self.session.respond(request.number, self.now, with_statuses(request.objects, [status]))
        return self.sent_fragments()


def make_events(count: int, first: int = 0, **fields: Any) -> list[Events]:
    return [point_event(2, 1, number, 0x81, token=number, **fields) for number in range(first, first + count)]


# --- reading -----------------------------------------------------------------------------------------------


def test_only_confirmed_events_leave_the_buffer() -> None:
    setup = Setup()
    setup.session.buffer.add(1, make_events(2), 0)
    setup.session.buffer.add(2, make_events(1, 7), 0)
    assert setup.write(requests.events(1), 3) == [
        "RESPONSE 3 CON, CLASS_2_EVENTS: g2v1 binary input event: 0: on online; 1: on online"
    ]
    setup.session.buffer.add(1, make_events(1, 2), 0)  # after the response was built
    assert setup.confirm(2) == []  # another sequence number
    assert setup.drain_events() == []
    assert setup.confirm(3, unsolicited=True) == []
    assert setup.drain_events() == []
    setup.confirm(3)
    assert setup.drain_events() == [Confirmed([0, 1])]
    assert setup.write(requests.events(), 4) == [
        "RESPONSE 4 CON: g2v1 binary input event: 7: on online; 2: on online"
    ]
    assert setup.wait(10) == []
    assert setup.drain_events() == [Unconfirmed(unsolicited=False, tokens=[7, 2])]
    (everything,) = setup.write(requests.integrity(), 5)
    assert everything.split(" | ") == [
        "RESPONSE 5 CON: g2v1 binary input event: 7: on online; 2: on online",
        "g1v2 binary input 0 to 2: off online; off online; off online",
        "g30v5 analog input 0 to 1: online 0; online 0",
    ]
    setup.write(requests.events(), 6)  # instead of the CONFIRM
    assert setup.drain_events() == [Unconfirmed(unsolicited=False, tokens=[7, 2])]
    setup.confirm(6)
    assert setup.drain_events() == [Confirmed([7, 2])]


def test_long_response_sends_each_fragment_after_a_confirm() -> None:
    plant = StaticPoints(g30=200)
    setup = Setup(plant, fragment_size=300)
    plant.points[30][1][:] = list(range(200))
    setup.session.buffer.add(1, make_events(3), 0)
    (first,) = setup.write(requests.integrity(), 14)
    assert first.startswith("RESPONSE 14 not final CON: g2v1 binary input event: 0: on online;")
    plant.points[30][1][:] = [-1] * 200  # the response holds the values from the time of the request
    (second,) = setup.confirm(14)
    assert second.startswith("RESPONSE 15 not first not final CON: g30v5 analog input")
    assert setup.drain_events() == [Confirmed([0, 1, 2])]
    values: list[float] = []
    for sequence in (15, 0, 1, 2):
        assert not setup.session.receive(fragments.confirmation(sequence, unsolicited=False), 0)
        for octets in setup.session.to_send(0):
            assert len(octets) <= 300
            fragment = fragments.decode(octets)
            values += codec.decode(fragment.objects, fragment.function)[0].column("value")
    assert values == [float(value) for value in range(200)][-len(values) :]
    assert values[-1] == 199
    assert setup.plant.reads == 1


def test_long_attributes_stay_within_their_fragments() -> None:
    plant = StaticPoints(g1=1)
    plant.attributes = dict.fromkeys(range(240, 246), "long" * 30)
    setup = Setup(plant, fragment_size=300)
    setup.session.receive(bytes.fromhex("c3 01 00 fe 00 00 00"), 0)
    sizes = []
    for sequence in range(3, 9):
        sizes += map(len, setup.session.to_send(0))
        setup.session.receive(fragments.confirmation(sequence, unsolicited=False), 0)
    assert len(sizes) == 3
    assert max(sizes) <= 300


def test_repeated_request_gets_same_response_until_confirmed() -> None:
    setup = Setup()
    setup.session.buffer.add(1, make_events(1), 0)
    first = setup.write(requests.events(), 3)
    assert setup.write(requests.events(), 3) == first
    assert setup.session.counters.repeated == 1
    setup.wait(4)
    assert setup.write(requests.events(), 3) == first  # the confirm timeout restarts
    setup.wait(4)
    setup.confirm(3)
    assert setup.drain_events() == [Confirmed([0])]
    assert setup.write(requests.events(), 3) == ["RESPONSE 3"]


def test_events_by_group_variation_and_number() -> None:
    setup = Setup()
    events = [
        point_event(32, 7, 5, 1, 2.6, 9, "a"), point_event(2, 2, 1, 0x81, 0, 70_000, "b"),
        point_event(32, 1, 6, 1, 1e12, 10, "c"), point_event(2, 2, 1, 0x01, 0, 70_001, "d"),
    ]  # fmt: skip
    setup.session.buffer.add(3, events, 0)
    (response,) = setup.write(requests.read(codec.all_points(2, 3), Objects(32, 0, 0x07, range(1))), 0)
    assert response.split(" | ") == [
        "RESPONSE 0 CON, CLASS_3_EVENTS: g51v1 common time: 1970-01-01 00:01:10.000 UTC",
        "g2v3 binary input event: 1: on online 0 ms; 1: off online 1 ms",
        "g32v7 analog input event: 5: online 2.6 1970-01-01 00:00:00.009 UTC",
    ]
    setup.confirm(0)
    assert setup.drain_events() == [Confirmed(["b", "d", "a"])]
    assert setup.write(requests.read(codec.all_points(32, 2)), 1) == [
        "RESPONSE 1 CON: g32v2 analog input event: 6: online OVER_RANGE 32767"
    ]


def test_ranges_and_missing_points() -> None:
    setup = Setup(StaticPoints(g1=3, g30=300))
    setup.plant.points[1][0][1] = 0x85
    setup.plant.points[30][1][7:12] = (-5, 70_000, 6, math.nan, math.inf)
    for request, expected in (
        (codec.span(30, 250, 251, 2), "RESPONSE 0: g30v2 analog input 250 to 251: online 0; online 0"),
        (codec.span(1, 0, 0, 1), "RESPONSE 0: g1v1 binary input 0: 0"),
        # packed bits cannot carry the COMM_LOST flag of point 1
        (codec.span(1, 0, 1, 1), "RESPONSE 0: g1v2 binary input 0 to 1: off online; on online COMM_LOST"),
        (codec.span(30, 6, 7, 4), "RESPONSE 0: g30v4 analog input 6 to 7: 0; -5"),
        # a variation without flags cannot carry OVER_RANGE
        (codec.span(30, 8, 9, 4), "RESPONSE 0: g30v2 analog input 8 to 9: online OVER_RANGE 32767; online 6"),
        (codec.span(30, 9, 10, 3), "RESPONSE 0: g30v1 analog input 9 to 10: online 6; offline 0"),
        (codec.span(30, 9, 10, 6), "RESPONSE 0: g30v6 analog input 9 to 10: online 6; offline 0"),
        (codec.span(30, 11, 11, 6), "RESPONSE 0: g30v6 analog input 11: online OVER_RANGE 1.797693e+308"),
        (codec.span(1, 2, 9), "RESPONSE 0: g1v2 binary input 2: off online"),
        (codec.span(1, 5, 9), "RESPONSE 0, PARAMETER_ERROR"),
        (codec.all_points(20), "RESPONSE 0, OBJECT_UNKNOWN"),
        (codec.all_points(30, 77), "RESPONSE 0, OBJECT_UNKNOWN"),
        (codec.all_points(32, 77), "RESPONSE 0, OBJECT_UNKNOWN"),
        (codec.span(32, 1, 2), "RESPONSE 0, PARAMETER_ERROR"),
        (codec.event_class(7), "RESPONSE 0, OBJECT_UNKNOWN"),
    ):
        assert setup.write(requests.read(request), 0) == [expected]


@pytest.mark.parametrize(
    ("octets", "answer"),
    [
        ("c0 01 1e 01 55", "RESPONSE 0, PARAMETER_ERROR"),
        ("c0 01 1e 01", "RESPONSE 0, PARAMETER_ERROR"),
        ("c0 01 1e 01 00 05 04", "RESPONSE 0, PARAMETER_ERROR"),
        ("c0 02 32 01 07 02 00 00 00 00 00 00", "RESPONSE 0, PARAMETER_ERROR"),
        ("c0 02 63 01 07 01 00", "RESPONSE 0, OBJECT_UNKNOWN"),
        ("c0 02 50 01 00 04 04 00", "RESPONSE 0, PARAMETER_ERROR"),
        ("c0 03 1e 02 17 01 00 01 00 00", "RESPONSE 0, PARAMETER_ERROR"),
        ("c0 03", "RESPONSE 0, PARAMETER_ERROR"),
        ("c0 0f", "RESPONSE 0, NO_FUNCTION"),
        ("c0 4d", "RESPONSE 0, NO_FUNCTION"),
        ("c0 14 3c 02 06", "RESPONSE 0, NO_FUNCTION"),
    ],
)
def test_invalid_requests_are_rejected(octets: str, answer: str) -> None:
    setup = Setup()
    assert setup.send(bytes.fromhex(octets)) == [answer]
    assert setup.drain_events() == []


def test_fragments_that_are_not_requests_are_ignored() -> None:
    setup = Setup()
    for octets in ("", "c0", "80 01", "40 01", "e0 01", "d0 01", "c0 81 00 00", "c0 00"):
        assert setup.send(bytes.fromhex(octets)) == []
    assert (setup.session.counters.malformed, setup.session.counters.unexpected) == (2, 6)


# --- unsolicited responses ---------------------------------------------------------------------------------


def test_null_unsolicited_response_is_repeated_until_confirmed() -> None:
    setup = Setup(introduced=False, confirm_s=2, retries=1, retry_s=5)
    hello = "UNSOLICITED_RESPONSE 0 CON UNS, DEVICE_RESTART"
    assert setup.sent_fragments() == [hello]
    assert setup.wait(4.5) == [hello]  # an identical retry
    assert setup.wait(5) == [hello.replace("0", "1")]
    setup.confirm(1, unsolicited=True)
    assert setup.wait(100) == []
    assert setup.write(requests.clear_restart(), 0) == ["RESPONSE 0"]


def test_unconfirmed_response_is_resent_at_once_on_new_connection() -> None:
    setup = Setup(introduced=False, confirm_s=2, retries=0, retry_s=1000)
    setup.sent_fragments()
    setup.confirm(0, unsolicited=True)
    setup.write(requests.enable_unsolicited(1), 1)
    setup.session.buffer.add(1, make_events(1), 0)
    assert len(setup.sent_fragments()) == 1
    assert setup.session.lost(0) == [Unconfirmed(unsolicited=True, tokens=[0])]
    setup.session.on_connect(0)
    assert len(setup.sent_fragments()) == 1
    setup.wait(3)  # retries are exhausted and the long pause starts
    assert setup.sent_fragments() == []
    setup.session.lost(setup.now)
    setup.session.on_connect(setup.now)
    assert len(setup.sent_fragments()) == 1


def test_events_are_batched_and_retried_unchanged() -> None:
    setup = Setup(introduced=False, hold_s=1, hold_count=3, confirm_s=2, retries=2, retry_s=10)
    setup.sent_fragments()
    setup.confirm(0, unsolicited=True)
    setup.write(requests.clear_restart(), 0)
    setup.session.buffer.add(1, make_events(1), 0)
    assert setup.wait(5) == []  # unsolicited responses are not enabled
    response, first = setup.write(requests.enable_unsolicited(1), 1)
    assert response == "RESPONSE 1, CLASS_1_EVENTS"
    assert first == "UNSOLICITED_RESPONSE 1 CON UNS: g2v1 binary input event: 0: on online"
    setup.session.buffer.add(1, make_events(2, 1), setup.now)
    assert setup.wait(4.5) == [first, first]
    assert setup.wait(2) == []
    assert setup.drain_events() == [Unconfirmed(unsolicited=True, tokens=[0])]
    (second,) = setup.wait(10)
    assert second.startswith(
        "UNSOLICITED_RESPONSE 2 CON UNS: g2v1 binary input event: 0: on online; 1: on online; 2:"
    )
    setup.confirm(1, unsolicited=True)  # too late
    assert setup.drain_events() == []
    setup.confirm(2, unsolicited=True)
    assert setup.drain_events() == [Confirmed([0, 1, 2])]
    setup.session.buffer.add(1, make_events(1), setup.now)
    assert setup.sent_fragments() == []
    assert len(setup.wait(1)) == 1
    setup.confirm(3, unsolicited=True)
    setup.session.buffer.add(1, make_events(3), setup.now)
    assert len(setup.sent_fragments()) == 1  # `hold_count` is reached


def test_only_reads_wait_for_a_pending_unsolicited_response() -> None:
    setup = Setup(introduced=False, confirm_s=2, retries=3)
    setup.sent_fragments()
    setup.write(requests.integrity(), 0)  # shows that the master knows the outstation
    setup.write(requests.enable_unsolicited(), 1)
    setup.session.buffer.add(1, make_events(1), 0)
    assert len(setup.sent_fragments()) == 1
    assert setup.write(requests.events(), 2) == []
    assert setup.confirm(1, unsolicited=True) == ["RESPONSE 2, DEVICE_RESTART"]
    setup.session.buffer.add(1, make_events(1), 0)
    assert len(setup.sent_fragments()) == 1
    assert setup.write(requests.measure_delay(), 3) == ["RESPONSE 3, DEVICE_RESTART: g52v2 delay: 0 ms"]
    assert setup.write(requests.events(), 4) == []
    # not confirmed: instead of a retry, the response to the READ carries the event
    (response,) = setup.wait(3)
    assert response.startswith("RESPONSE 4 CON, DEVICE_RESTART: g2v1")
    setup.confirm(4)
    setup.session.buffer.add(1, make_events(1), setup.now)
    setup.wait(5)
    assert setup.write(requests.disable_unsolicited(), 5) == ["RESPONSE 5, CLASS_1_EVENTS DEVICE_RESTART"]
    assert setup.wait(100) == []


# --- controls ----------------------------------------------------------------------------------------------


def test_select_and_operate_are_each_executed_once() -> None:
    setup = Setup()
    assert setup.write(requests.select(LATCH), 7) == []
    assert setup.write(requests.select(LATCH), 7) == []  # the owner has not responded yet
    (selected,) = setup.respond()
    assert selected.startswith("RESPONSE 7: g12v1 binary command: 3: latch on")
    assert setup.write(requests.select(LATCH), 7) == [selected]
    (request,) = setup.drain_events()
    assert isinstance(request, RequestReceived)
    assert setup.write(requests.operate(LATCH, selection=0), 8) == []
    operated = setup.respond()
    assert setup.write(requests.operate(LATCH, selection=0), 8) == operated
    (operate_request,) = setup.drain_events()
    assert isinstance(operate_request, RequestReceived)
    assert (operate_request.function, operate_request.selection) == (Function.OPERATE, request.number)
    assert setup.write(requests.operate(LATCH, selection=0), 9)[0].endswith("no select")
    assert setup.drain_events() == [Declined([LATCH], Status.NO_SELECT)]


def test_same_control_on_a_new_connection_is_not_a_retry() -> None:
    setup = Setup()
    for _ in range(2):
        setup.write(requests.direct_operate(LATCH), 0)
        assert [type(event) for event in setup.drain_events()] == [RequestReceived]
        setup.session.lost(0)
        setup.session.on_connect(0)


def operate_status(setup: Setup, sequence: int, *controls: Objects) -> str:
    (response,) = setup.write(requests.operate(*controls, selection=0), sequence)
    return response.rsplit(" off ")[-1]


def test_mismatched_operate_is_rejected_and_clears_the_selection() -> None:
    def selected(**settings: Any) -> Setup:
        setup = Setup(**settings)
        setup.write(requests.select(LATCH), 15)
        setup.respond()
        (request,) = setup.drain_events()
        assert request.number == 1  # type: ignore[union-attr]  # a request event, as the other tests show
        return setup

    setup = selected()
    assert operate_status(setup, 1, LATCH) == "no select"  # 0 would be next
    assert setup.drain_events() == [Deselected(1), Declined([LATCH], Status.NO_SELECT)]
    setup = selected()
    twice = crob(3, Operation.LATCH_ON, count=2)
    assert operate_status(setup, 0, twice) == "no select"
    assert setup.drain_events() == [Deselected(1), Declined([twice], Status.NO_SELECT)]
    setup = selected(select_s=2)
    assert setup.wait(3) == []
    assert setup.drain_events() == [Deselected(1)]
    assert operate_status(setup, 0, LATCH) == "timeout"
    assert setup.drain_events() == [Declined([LATCH], Status.TIMEOUT)]
    setup.write(requests.select(LATCH), 1)
    setup.respond()
    setup.drain_events()
    setup.write(requests.operate(LATCH, selection=0), 2)
    assert [type(event) for event in setup.drain_events()] == [
        RequestReceived
    ]  # the expired selection has no effect
    setup = selected()  # another master with the same address sends a request
    setup.write(requests.events(), 0)
    assert setup.drain_events() == [Deselected(1)]
    assert operate_status(setup, 0, LATCH) == "no select"
    setup = selected()
    assert setup.session.lost(0) == [Deselected(1)]


def test_rejected_select_selects_nothing() -> None:
    setup = Setup()
    controls = (crob(1, Operation.LATCH_ON), analog_output(2, 1.5))
    setup.write(requests.select(*controls), 0)
    assert setup.respond(Status.BLOCKED)[0].endswith("blocked | g41v3 analog command: 2: 1.5 blocked")
    setup.drain_events()
    assert "no select" in operate_status(setup, 1, *controls)


def test_answer_after_the_next_request_is_discarded() -> None:
    setup = Setup()
    setup.write(requests.select(LATCH), 0)
    (request,) = setup.drain_events()
    assert isinstance(request, RequestReceived)
    setup.write(requests.events(), 1)
    assert not setup.session.respond(request.number, 0, request.objects)
    assert setup.sent_fragments() == []


def test_broadcast_and_no_ack_control_get_no_response() -> None:
    setup = Setup()
    assert setup.write(requests.direct_operate_no_ack(LATCH), 0) == []
    assert setup.write(requests.direct_operate_no_ack(LATCH), 0) == []  # the same frame again
    (request,) = setup.drain_events()
    assert isinstance(request, RequestReceived)
    assert not request.wants_answer
    assert not setup.session.respond(request.number, 0)
    for broadcast, confirmed in ((Broadcast.NO_CONFIRM, False), (Broadcast.CONFIRM, True)):
        assert setup.write(requests.direct_operate_no_ack(LATCH), 1, broadcast) == []
        assert len(setup.drain_events()) == 1
        marks = " CON" if confirmed else ""
        assert setup.write(requests.events(), 2) == [f"RESPONSE 2{marks}, BROADCAST"]
        if confirmed:
            assert setup.write(requests.events(), 3) == ["RESPONSE 3 CON, BROADCAST"]
            setup.confirm(3)
        assert setup.write(requests.events(), 4) == ["RESPONSE 4"]
    assert setup.write(requests.integrity(), 5, Broadcast.OPTIONAL_CONFIRM) == []


# --- indications -------------------------------------------------------------------------------------------


def test_device_state_indications_and_recorded_time() -> None:
    setup = Setup(introduced=False, unsolicited=False)
    setup.session.state = Indications.NEED_TIME | Indications.LOCAL_CONTROL
    assert setup.write(requests.events(), 0) == ["RESPONSE 0, NEED_TIME LOCAL_CONTROL DEVICE_RESTART"]
    setup.wait(1)
    setup.write(requests.record_time(), 1)
    setup.wait(1)
    setup.write(requests.write_recorded_time(5), 2)
    (request,) = setup.drain_events()
    assert isinstance(request, RequestReceived)
    assert (request.recorded_ns, request.at_ns) == (S, 2 * S)
    setup.session.state = Indications(0)
    assert setup.session.respond(request.number, setup.now)
    assert setup.sent_fragments() == ["RESPONSE 2, DEVICE_RESTART"]
    with pytest.raises(LocalProtocolError, match="state"):
        setup.session.state = Indications.EVENTS_LOST


def test_overflow_is_reported_to_owner_and_master() -> None:
    setup = Setup()
    assert setup.session.buffer.add(1, make_events(7), 0) == [0, 1]
    assert setup.session.buffer.lost == 2
    assert "EVENTS_LOST" in setup.write(requests.measure_delay(), 0)[0]
    setup.write(requests.events(), 1)
    setup.confirm(1)
    assert setup.drain_events() == [Confirmed([2, 3, 4, 5, 6])]
    assert setup.write(requests.events(), 2) == ["RESPONSE 2"]


def test_misuse_by_the_owner_raises_local_protocol_error() -> None:
    setup = Setup()
    with pytest.raises(LocalProtocolError, match="already connected"):
        setup.session.on_connect(0)
    with pytest.raises(LocalProtocolError, match="class 4"):
        setup.session.buffer.add(4, [], 0)
    with pytest.raises(LocalProtocolError, match="g2v9"):
        setup.session.buffer.add(1, [point_event(2, 9, 0, 1)], 0)
    setup.write(requests.select(LATCH), 0)
    (request,) = setup.drain_events()
    assert isinstance(request, RequestReceived)
    with pytest.raises(LocalProtocolError, match="expected 2044 at most"):
        setup.session.respond(request.number, 0, [codec.sized_objects(70, 5, bytes(3000))])
    with pytest.raises(LocalProtocolError, match="confirm_s"):
        OutstationSettings(confirm_s=0)
