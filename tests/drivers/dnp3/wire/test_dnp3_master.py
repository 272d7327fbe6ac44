"""The master's application layer: what it sends, when, and how it handles responses."""

from __future__ import annotations

from typing import Any

import pytest

from drivers.dnp3.wire import fragment as fragments
from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire import requests
from drivers.dnp3.wire.controls import analog_output, are_all_accepted, crob, statuses, with_statuses
from drivers.dnp3.wire.describe import describe_fragment
from drivers.dnp3.wire.events import (
    AcknowledgementDue,
    Event,
    Failed,
    IndicationsChanged,
    Received,
    ResponseComplete,
    Sent,
    Unreadable,
)
from drivers.dnp3.wire.fragment import Fragment
from drivers.dnp3.wire.master import Acknowledgement, MasterSession, MasterSettings, Request
from drivers.dnp3.wire.objects import Objects
from drivers.dnp3.wire.terms import Function, Indications, Operation, Status
from gateway.core.errors import LocalProtocolError

S = 1_000_000_000
EVENT = codec.indexed_objects(2, 1, [3], [0x81])
LATCH = crob(3, Operation.LATCH_ON)


class Setup:
    """A master session with scripted responses, whose requests are returned as text."""

    def __init__(self, **settings: Any) -> None:
        self.session = MasterSession(MasterSettings(**{"response_s": 5, **settings}))
        self.now = 0
        self.events: list[Event] = []
        self.session.on_connect(0)

    def request(self, request: Request, token: object, **options: bool) -> list[str]:
        self.session.submit(request, token=token, **options)
        return self.sent_fragments()

    def sent_fragments(self) -> list[str]:
        return [describe_fragment(octets) for octets in self.session.to_send(self.now)]

    def send_fragment(
        self, sequence: int, *objects: Objects, function: int = Function.RESPONSE, **fields: Any
    ) -> list[str]:
        octets = fragments.encode(Fragment(function, sequence, codec.encode(objects), **fields))
        return self.send(octets)

    def report(self, sequence: int, *objects: Objects, **fields: Any) -> list[str]:
        return self.send_fragment(
            sequence,
            *objects,
            function=Function.UNSOLICITED_RESPONSE,
            confirm=True,
            unsolicited=True,
            **fields,
        )

    def send(self, octets: bytes) -> list[str]:
        self.events += self.session.receive(octets, self.now)
        return self.sent_fragments()

    def wait(self, seconds: float) -> list[str]:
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


# --- requests ----------------------------------------------------------------------------------------------


def test_requests_are_sent_one_at_a_time_with_consecutive_numbers() -> None:
    setup = Setup()
    assert setup.request(requests.integrity(), "a") == ["READ 0: class 1 | class 2 | class 3 | class 0"]
    assert setup.request(requests.measure_delay(), "b") == []
    assert setup.request(requests.disable_unsolicited(1), "c", urgent=True) == []
    assert setup.send_fragment(0, EVENT, confirm=True) == ["CONFIRM 0", "DISABLE_UNSOLICITED 1: class 1"]
    received, completed = setup.drain_events()
    assert received == Received([codec.indexed_objects(2, 1, [3], [0x81])], 0, "a")
    assert isinstance(completed, ResponseComplete)
    assert completed.token == "a"
    assert setup.send_fragment(1) == ["DELAY_MEASURE 2"]
    setup.now = 30_000_000
    setup.send_fragment(2, codec.single(52, 2, 10))
    measured = setup.drain_events()[-1]
    assert isinstance(measured, ResponseComplete)
    assert requests.propagation_ms(measured) == 10
    for _ in range(15):
        setup.request(requests.events(), None)
        setup.send_fragment(setup.session.counters.requests - 1 & 15)
    assert setup.session.counters.responses == 18


def test_a_response_in_fragments() -> None:
    setup = Setup()
    setup.request(requests.integrity(), "a")
    assert setup.send_fragment(0, EVENT, final=False, confirm=True) == ["CONFIRM 0"]
    assert setup.send_fragment(1, EVENT, first=False, final=False, confirm=True) == ["CONFIRM 1"]
    setup.send_fragment(1, EVENT, first=False, final=False, confirm=True)  # wrong sequence number
    setup.send_fragment(2, EVENT, confirm=True)  # starts a new response
    assert setup.session.counters.unexpected == 2
    setup.send_fragment(2, EVENT, first=False)
    assert [type(event) for event in setup.drain_events()] == [Received, Received, Received, ResponseComplete]
    assert setup.request(requests.events(1), "b") == ["READ 3: class 1"]


def test_missing_or_incomplete_response_times_out() -> None:
    setup = Setup(response_s=2)
    setup.request(requests.events(1), "a")
    assert setup.wait(3) == []
    assert setup.drain_events() == [Failed("a", sent=True, reason="no response within 2 s")]
    assert setup.send_fragment(0, EVENT, confirm=True) == []  # too late: the outstation keeps its event
    assert setup.drain_events() == []
    setup.request(requests.events(1), "b")
    setup.send_fragment(1, EVENT, final=False, confirm=True)
    setup.wait(3)
    assert setup.drain_events()[-1] == Failed("b", sent=True, reason="no next response fragment within 2 s")
    assert setup.request(requests.events(1), "c") == ["READ 3: class 1"]


def test_request_is_retried_unchanged_when_configured() -> None:
    setup = Setup(response_s=2)
    sent = setup.request(requests.direct_operate(LATCH, repeats=2), "a")
    assert setup.wait(5) == sent * 2
    assert setup.wait(2) == []
    assert setup.drain_events() == [Failed("a", sent=True, reason="no response within 2 s")]
    setup.request(Request(function=Function.DELAY_MEASURE, repeats=1), "b")
    started = setup.now
    setup.wait(3)
    setup.send_fragment(1, codec.single(52, 2, 0))
    (completed,) = [event for event in setup.drain_events() if isinstance(event, ResponseComplete)]
    assert completed.sent_ns == started + 2 * S  # time of the last retry


def test_no_ack_request_and_oversized_request() -> None:
    setup = Setup()
    assert len(setup.request(requests.direct_operate_no_ack(LATCH), "a")) == 1
    setup.request(Request(function=Function.WRITE, objects=(codec.sized_objects(70, 5, bytes(3000)),)), "b")
    setup.wait(0)
    sent, failed = setup.drain_events()
    assert sent == Sent("a")
    assert failed == Failed("b", sent=False, reason="found 3008 octets, expected 2048 at most")
    assert setup.request(requests.events(1), "c") == ["READ 1: class 1"]


def test_lost_connection_fails_every_request() -> None:
    setup = Setup(requests_max=2)
    setup.request(requests.events(), "a")
    setup.request(requests.events(), "b")
    setup.request(requests.events(), "c")
    with pytest.raises(LocalProtocolError, match="2 requests are already queued"):
        setup.request(requests.events(), "d")
    assert setup.session.withdraw("c")
    assert not setup.session.withdraw("a")
    assert setup.session.lost(0) == [
        Failed("a", sent=True, reason="connection lost"),
        Failed("b", sent=False, reason="connection lost"),
    ]
    with pytest.raises(LocalProtocolError, match="not connected"):
        setup.request(requests.events(), "e")
    setup.session.on_connect(0)
    with pytest.raises(LocalProtocolError, match="already connected"):
        setup.session.on_connect(0)


def test_clock_is_read_when_the_request_is_sent() -> None:
    setup = Setup()
    setup.request(requests.events(), "a")
    setup.request(requests.write_time(lambda now_ns: 1000 + now_ns // 1_000_000, 7), "b")
    setup.now = 2 * S
    assert setup.send_fragment(0) == ["WRITE 1: g50v1 time: 1970-01-01 00:00:03.007 UTC"]


# --- acknowledgements --------------------------------------------------------------------------------------


def test_owner_decides_when_a_response_is_confirmed() -> None:
    setup = Setup(acknowledgement=Acknowledgement.BY_OWNER)
    setup.request(requests.integrity(), "a")
    setup.request(requests.measure_delay(), "b")
    assert setup.send_fragment(0, EVENT, final=False, confirm=True) == []
    assert setup.wait(3) == []
    setup.session.acknowledge(1, setup.now)
    assert setup.sent_fragments() == ["CONFIRM 0"]
    assert setup.wait(4) == []
    assert (
        setup.send_fragment(1, EVENT, first=False, confirm=True) == []
    )  # the next request would invalidate the CONFIRM
    setup.session.acknowledge(2, setup.now)
    assert setup.sent_fragments() == ["CONFIRM 1", "DELAY_MEASURE 2"]
    with pytest.raises(LocalProtocolError, match="found 3, expected 1 to 2"):
        setup.session.acknowledge(3, setup.now)
    setup.report(0, EVENT)
    setup.session.lost(setup.now)
    setup.session.on_connect(setup.now)
    setup.session.acknowledge(3, setup.now)
    assert setup.sent_fragments() == []  # the response arrived on the previous connection


def test_late_acknowledgement_is_reported_and_requests_continue() -> None:
    setup = Setup(acknowledgement=Acknowledgement.BY_OWNER, acknowledge_s=3)
    setup.request(requests.events(), "a")
    setup.send_fragment(0, EVENT, final=False, confirm=True)
    setup.request(requests.disable_unsolicited(), "b")
    assert setup.wait(4) == [
        "DISABLE_UNSOLICITED 2: class 1 | class 2 | class 3"
    ]  # sequence number 1 was reserved for the next fragment
    assert setup.drain_events()[1:] == [
        AcknowledgementDue(1, 3 * S),
        Failed("a", sent=True, reason="the gateway did not acknowledge the received data in time"),
    ]
    setup.session.acknowledge(1, setup.now)  # the outstation has also timed out
    assert setup.sent_fragments() == []


def test_repeated_unsolicited_response_is_confirmed_again_but_reported_once() -> None:
    setup = Setup()
    assert setup.report(5, EVENT) == ["CONFIRM 5 UNS"]
    assert setup.report(5, EVENT) == ["CONFIRM 5 UNS"]
    assert len(setup.drain_events()) == 1
    assert setup.report(6, EVENT) == ["CONFIRM 6 UNS"]
    assert len(setup.drain_events()) == 1
    assert setup.report(7) == ["CONFIRM 7 UNS"]  # it has no data that could be lost
    assert setup.drain_events() == []


def test_a_flood_of_unsolicited_responses_waits_at_the_outstation() -> None:
    setup = Setup(acknowledgement=Acknowledgement.BY_OWNER)
    assert setup.report(0, EVENT) == []
    for sequence in range(1, 1000):
        assert setup.report(sequence & 15, EVENT) == []
    assert len(setup.drain_events()) == 1
    setup.session.acknowledge(1, 0)
    # the outstation now expects another CONFIRM; this one could confirm the wrong events
    assert setup.sent_fragments() == []
    setup.report(7, EVENT)
    (received,) = setup.drain_events()
    assert isinstance(received, Received)
    setup.session.acknowledge(received.number, 0)
    assert setup.sent_fragments() == ["CONFIRM 7 UNS"]


# --- controls ----------------------------------------------------------------------------------------------


def test_selection_blocks_all_requests_except_its_operate() -> None:
    setup = Setup(select_s=3)
    setup.request(requests.select(LATCH), "s")
    setup.request(requests.events(1), "poll")
    assert setup.send_fragment(0, LATCH) == []
    assert setup.request(requests.operate(LATCH, selection="s"), "o")[0].startswith("OPERATE 1:")
    assert setup.send_fragment(1, LATCH) == ["READ 2: class 1"]
    setup.send_fragment(2)
    setup.request(requests.select(LATCH), "t")
    setup.request(requests.events(1), "poll")
    setup.send_fragment(3, LATCH)
    setup.session.release("t")
    assert setup.sent_fragments() == ["READ 4: class 1"]
    setup.send_fragment(4)
    setup.request(requests.select(LATCH), "u")
    setup.send_fragment(5, LATCH)
    setup.wait(4)
    setup.drain_events()
    assert setup.request(requests.operate(LATCH, selection="u"), "late") == []
    setup.wait(0)
    assert setup.drain_events() == [Failed("late", sent=False, reason="the selection is no longer active")]


def test_rejected_selection_blocks_nothing() -> None:
    setup = Setup()
    setup.request(requests.select(LATCH), "s")
    setup.request(requests.events(1), "poll")
    assert setup.send_fragment(0, *with_statuses([LATCH], [Status.LOCAL])) == ["READ 1: class 1"]


def test_the_echo_of_a_control_is_compared() -> None:
    sent = [LATCH, analog_output(7, 1.5)]
    assert statuses(sent, sent) == [Status.SUCCESS] * 2
    assert statuses(sent, with_statuses(sent, [Status.SUCCESS, Status.BLOCKED])) == [
        Status.SUCCESS,
        Status.BLOCKED,
    ]
    assert statuses(sent, [*with_statuses(sent[:1], [Status.LOCAL])]) == [Status.LOCAL, Status.UNDEFINED]
    for bad_echo in (
        [],
        sent[:1],
        [sent[1], sent[0]],
        [crob(4, Operation.LATCH_ON), sent[1]],
        [EVENT],
        [*sent, LATCH],
    ):
        assert statuses(sent, bad_echo) is None
        assert not are_all_accepted(sent, bad_echo)
    strange = codec.indexed_objects(41, 3, [7], [1.5], [99])
    assert statuses(sent[1:], [strange]) == [Status.UNDEFINED]


# --- outstation behaviour ---


def test_outstation_restarts_during_a_poll() -> None:
    setup = Setup(response_s=2)
    setup.request(requests.integrity(), "a")
    setup.send_fragment(0, EVENT, final=False, confirm=True)
    restarted = Indications.DEVICE_RESTART | Indications.NEED_TIME
    assert setup.report(0, indications=restarted) == ["CONFIRM 0 UNS"]
    assert setup.drain_events()[1:] == [IndicationsChanged(restarted, Indications(0))]
    setup.wait(3)
    assert setup.drain_events() == [Failed("a", sent=True, reason="no next response fragment within 2 s")]
    assert setup.request(requests.clear_restart(), "b") == ["WRITE 2: g80v1 internal indication 7: 0"]
    setup.send_fragment(2, indications=Indications.NEED_TIME | Indications.PARAMETER_ERROR)
    indicated, completed = setup.drain_events()
    assert indicated == IndicationsChanged(Indications.NEED_TIME, restarted)
    assert isinstance(completed, ResponseComplete)
    assert completed.rejection == Indications.PARAMETER_ERROR


def test_unreadable_response_is_reported_and_confirmed_only_by_the_owner() -> None:
    setup = Setup()
    setup.request(requests.events(), "a")
    octets = fragments.encode(
        Fragment(Function.RESPONSE, 0, codec.encode_one(EVENT) + b"\x63\x01\x17", confirm=True)
    )
    assert setup.send(octets) == []
    received, unreadable, _ = setup.drain_events()
    assert isinstance(received, Received)
    assert received.objects == [EVENT]
    assert received.fault == "g99v1: found 0 octets, expected 1"
    assert unreadable == Unreadable(received.fault, b"\x63\x01\x17", has_values=True, token="a", group=99)
    setup.session.acknowledge(received.number, 0)
    assert setup.sent_fragments() == ["CONFIRM 0"]
    setup.request(requests.measure_delay(), "b")
    setup.send(bytes.fromhex("c1 81 00 00 34 02"))
    _, failed = setup.drain_events()
    assert isinstance(failed, Failed)
    assert failed.reason.startswith("malformed response: object header")
    for octets in (b"", b"\xc0\x81", b"\xc0\x01", b"\xc9\x81\x00\x00"):
        assert setup.send(octets) == []
    assert {type(event) for event in setup.drain_events()} == {Unreadable}


def test_invalid_settings_are_rejected() -> None:
    with pytest.raises(LocalProtocolError, match=r"response_s: found 0, expected 0\.05 to 3600"):
        MasterSettings(response_s=0)
