"""A master that has its outstation prove what it says."""

from __future__ import annotations

import pytest

from drivers.dnp3.cipher import CIPHER
from drivers.dnp3.wire import fragment as fragments
from drivers.dnp3.wire import requests
from drivers.dnp3.wire.aggressive import Prover, close_fragment
from drivers.dnp3.wire.authentication import Cipher, Mac, Reply, only_object
from drivers.dnp3.wire.event_buffer import EventBuffer
from drivers.dnp3.wire.events import Answered, Confirmed, Failed, Indicated, Received
from drivers.dnp3.wire.examination import ResponseKind
from drivers.dnp3.wire.outstation_settings import OutstationSettings
from drivers.dnp3.wire.secure_master import SecureMasterSession
from drivers.dnp3.wire.secure_outstation import SecureOutstationSession
from drivers.dnp3.wire.terms import Function
from drivers.dnp3.wire.update_keys import Credential
from tests.drivers.dnp3.pair import KEY, LATCH, USER, Pair, S, only
from tests.drivers.dnp3.plant import Plant, point_event

ALL = frozenset(ResponseKind)


def doubting(
    *said: ResponseKind, unsolicited: bool = False, key: bytes = KEY, cipher: Cipher = CIPHER
) -> Pair:
    """With an event that is not reported yet."""
    outstation = SecureOutstationSession(
        Plant(g1=3),
        {7: USER},
        CIPHER,
        settings=OutstationSettings(unsolicited=unsolicited),
        buffer=EventBuffer(),
    )
    both = Pair(SecureMasterSession(7, Credential((key,)), cipher, proven=frozenset(said) or ALL), outstation)
    happen(both)
    return both


def happen(both: Pair, value: int = 0x81) -> None:
    both.outstation.buffer.add(1, [point_event(2, 1, 1, value, value, 0, value)], both.now_ns)


def functions(both: Pair, since: int) -> list[int]:
    return [octets[1] for _, octets in both.wire[since:]]


def answer(both: Pair) -> bytes:
    """The answer to an event poll, on its way."""
    both.master.ask(requests.events(), token="poll")
    (request,) = both.master.to_send(both.now_ns)
    both.outstation.receive(request, both.now_ns)
    (response,) = both.outstation.to_send(both.now_ns)
    return response


def challenge(both: Pair, response: bytes) -> bytes:
    """What the master says to a response."""
    assert both.master.receive(response, both.now_ns) == []
    (octets,) = both.master.to_send(both.now_ns)
    return octets


def prove(both: Pair, response: bytes) -> bytes:
    """What the outstation says to the challenge of its response."""
    both.outstation.receive(challenge(both, response), both.now_ns)
    (proof,) = both.outstation.to_send(both.now_ns)
    assert isinstance(only_object(fragments.decode(proof)), Reply)
    return proof


def test_events_are_taken_and_confirmed_once_they_are_proven() -> None:
    both = doubting(ResponseKind.POLLS)
    before = len(both.wire)
    events = both.ask(requests.events())
    assert [type(one) for one in events] == [Indicated, Received, Answered, Confirmed]
    assert functions(both, before) == [
        Function.READ, Function.RESPONSE,
        Function.AUTHENTICATION_REQUEST, Function.AUTHENTICATION_RESPONSE, Function.CONFIRM,
    ]  # fmt: skip
    before = len(both.wire)
    only(both.ask(requests.events()), Answered)
    assert len(both.wire) == before + 2, "nothing in it needs a proof"


def test_what_commands_did_is_proven_where_that_is_wanted() -> None:
    both = doubting(ResponseKind.COMMANDS)
    events = both.ask(requests.select(LATCH), requests.operate(LATCH, selection=Function.SELECT))
    assert [one.token for one in events if isinstance(one, Answered)] == [Function.SELECT, Function.OPERATE]
    replies = [only_object(fragments.decode(octets)) for way, octets in both.wire if way == "<"]
    assert len([one for one in replies if isinstance(one, Reply)]) == 2
    before = len(both.wire)
    both.ask(requests.events())
    assert functions(both, before) == [Function.READ, Function.RESPONSE, Function.CONFIRM]


def test_unsolicited_responses_are_proven_while_requests_go_on() -> None:
    both = doubting(unsolicited=True)
    only(both.ask(requests.enable_unsolicited()), Answered)
    both.talk()
    told = [one for one in both.told if isinstance(one, Received) and one.unsolicited]
    assert len(told) == 1
    assert [one for one in both.told if isinstance(one, Confirmed)]
    happen(both, 0x01)
    both.wait(0)
    only(both.ask(requests.direct_operate(LATCH)), Answered)
    assert len([one for one in both.told if isinstance(one, Received) and one.unsolicited]) == 2


def test_what_is_forged_is_not_taken_and_the_events_come_again() -> None:
    both = doubting()
    response = answer(both)
    forged = response[:-1] + bytes((response[-1] ^ 0x80,))
    failed = only(both.master.receive(prove(both, forged), both.now_ns), Failed)
    assert failed == Failed("poll", True, "its response was not taken: the outstation did not prove it")
    assert only(both.ask(requests.events()), Received)


def test_what_nobody_proves_in_time_is_not_taken() -> None:
    both = doubting()
    assert both.master.receive(answer(both), both.now_ns) == []
    assert both.master.is_busy
    both.master.to_send(both.now_ns)  # and is lost
    (late,) = [one for one in both.wait(6) if isinstance(one, Failed)]
    assert late.reason == "its response was not taken: the outstation did not prove it in time"
    assert not both.master.is_busy


def test_a_proof_is_for_one_response_on_one_link() -> None:
    both = doubting()
    proof = prove(both, answer(both))
    only(both.master.receive(proof, both.now_ns), Received)
    both.master.to_send(both.now_ns)
    assert both.master.receive(proof, both.now_ns) == []
    both.now_ns += 6 * S
    both.outstation.on_deadline(both.now_ns)
    proof = prove(both, answer(both))
    both.master.lost(both.now_ns)
    both.master.connected(both.now_ns)
    assert not [one for one in both.master.receive(proof, both.now_ns) if isinstance(one, Received)]


def test_without_session_keys_nothing_is_taken_that_has_to_be_proven() -> None:
    both = doubting(ResponseKind.POLLS, key=bytes(16))
    failed = only(both.ask(requests.events()), Failed)
    assert isinstance(failed, Failed)
    assert failed.reason == "its response was not taken: there are no session keys to prove it with"
    only(both.ask(requests.measure_delay()), Answered)


@pytest.mark.parametrize("key", [bytes(16), KEY], ids=["good", "bad"])
def test_responses_may_bring_their_proof_once_one_was_challenged(key: bytes) -> None:
    both = doubting(cipher=CIPHER._replace(random=bytes))  # session keys of zeros
    asked = challenge(both, answer(both))
    both.outstation.receive(asked, both.now_ns)
    (proof,) = both.outstation.to_send(both.now_ns)
    only(both.master.receive(proof, both.now_ns), Received)
    both.talk()
    happen(both, 0x01)
    sealed = close_fragment(answer(both), 2, Prover(7, key, Mac.SHA256_16, asked))
    both.take(both.master.receive(sealed, both.now_ns))
    assert len([one for one in both.told if isinstance(one, Received)]) == (key != KEY)
    both.take(both.master.receive(sealed, both.now_ns))
    assert len([one for one in both.told if isinstance(one, Received)]) == (key != KEY), "it came again"
