"""Requests that bring their own proof: aggressive mode of Secure Authentication."""

from __future__ import annotations

import pytest

from drivers.dnp3.cipher import CIPHER
from drivers.dnp3.wire import authentication as security
from drivers.dnp3.wire import fragment as fragments
from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire import requests
from drivers.dnp3.wire.aggressive import Prover, close_fragment, is_aggressive, open_fragment
from drivers.dnp3.wire.authentication import Challenge, Fault, Mac, Refusal, Statistic
from drivers.dnp3.wire.describe import describe_fragment
from drivers.dnp3.wire.events import Answered, Event, Failed, Received, Sent
from drivers.dnp3.wire.fragment import Fragment
from drivers.dnp3.wire.key_master import KEYS_S
from drivers.dnp3.wire.secure_master import SecureMasterSession
from drivers.dnp3.wire.secure_outstation import SecureOutstationSession
from drivers.dnp3.wire.terms import Broadcast, Function
from tests.drivers.dnp3.pair import LATCH, USER, Pair, only, outstation

# From the tests of otfabric's go-dnp3 (secauth/spec_test.go), which quotes IEEE 1815-2012 Table A-9; its
# proof is from OpenSSL: a challenge with sequence 7, and a DIRECT OPERATE of user 1 with sequence 8.
VECTOR_KEY = b"pre-shared session key 32 octets"
CHALLENGE = bytes.fromhex("c383000078015b010c00070000000000040101020304")
PLAIN = bytes.fromhex("c4050c011701000301000000000000000000")
SEALED = bytes.fromhex(
    "c405780307010800000001000c01170100030100000000000000000078095b0110004466436ed22af51512d682638f8f7689"
)


def aggressive_pair(*, accepts: bool = True) -> Pair:
    """Their first control was challenged and is done."""
    both = Pair(
        SecureMasterSession(7, USER, CIPHER, aggressive_mode=True),
        outstation(aggressive=accepts),
    )
    only(both.ask(requests.direct_operate(LATCH)), Answered)
    return both


def station(both: Pair) -> SecureOutstationSession:
    assert isinstance(both.outstation, SecureOutstationSession)
    return both.outstation


def said(both: Pair, way: str = ">") -> list[bytes]:
    return [octets for one, octets in both.wire if one == way]


def control(both: Pair) -> bytes:
    """One that brings its proof, on its way."""
    both.master.ask(requests.direct_operate(LATCH), token="control")
    (octets,) = both.master.to_send(both.now_ns)
    assert is_aggressive(octets)
    return octets


def give(both: Pair, *octets: bytes) -> list[Event]:
    """To the outstation, and what came of it there."""
    before = len(both.told)
    for one in octets:
        both.take(both.outstation.receive(one, both.now_ns))
    return both.told[before:]


def test_a_request_with_its_proof_octet_for_octet() -> None:
    speaker = Prover(1, VECTOR_KEY, Mac.SHA256_16, CHALLENGE)
    assert close_fragment(PLAIN, 8, speaker) == SEALED
    found = open_fragment(SEALED, Mac.SHA256_16)
    assert found is not None
    assert (found.sequence, found.user, found.plain) == (8, 1, PLAIN)
    assert security.is_proven(Mac.SHA256_16, VECTOR_KEY, found.proof, CHALLENGE, found.covered)
    assert open_fragment(SEALED, Mac.SHA1_8) is None
    response = fragments.encode(Fragment(Function.RESPONSE, 3, b"\x01\x02\x00\x00\x00\x81"))
    opened = open_fragment(close_fragment(response, 1, speaker), Mac.SHA256_16)
    assert opened is not None
    assert opened.plain == response


def test_after_the_first_challenge_requests_bring_their_proof() -> None:
    both = aggressive_pair()
    before = len(both.wire)
    events = both.ask(requests.select(LATCH), requests.operate(LATCH, selection=Function.SELECT))
    assert [one.token for one in events if isinstance(one, Answered)] == [Function.SELECT, Function.OPERATE]
    both.ask(requests.direct_operate_no_ack(LATCH))
    only(both.wait(0), Sent)  # and nothing waits for a challenge
    only(both.ask(requests.events()), Answered)  # needs no proof
    assert [is_aggressive(octets) for _, octets in both.wire[before:]] == [1, 0, 1, 0, 1, 0, 0]
    assert both.done == [
        Function.DIRECT_OPERATE, Function.SELECT, Function.OPERATE, Function.DIRECT_OPERATE_NO_ACK
    ]  # fmt: skip
    assert station(both).statistics[Statistic.AUTHENTICATED] == 4
    words = describe_fragment(both.wire[before][1]).split(" | ")
    assert words[0] == "SELECT 3: g120v3 authentication: 2 7"
    assert words[2] == "g120v9 authentication: proof of 16 octets"


def test_new_keys_and_new_links_begin_with_a_challenge() -> None:
    both = aggressive_pair()
    both.wait(KEYS_S + 1)
    for _ in range(2):
        only(both.ask(requests.direct_operate(LATCH)), Answered)
    both.master.lost(both.now_ns)
    both.outstation.lost(both.now_ns)
    both.connect()
    for _ in range(2):
        only(both.ask(requests.direct_operate(LATCH)), Answered)
    controls = [octets for octets in said(both) if octets[1] == Function.DIRECT_OPERATE]
    assert [is_aggressive(octets) for octets in controls] == [False, False, True, False, True]


def test_an_outstation_that_does_not_take_it_is_asked_plainly_from_then_on() -> None:
    both = aggressive_pair(accepts=False)
    for _ in range(3):
        only(both.ask(requests.clear_restart()), Answered)
    assert [is_aggressive(one) for one in said(both) if one[1] == Function.WRITE] == [1, 0, 0, 0]
    refused = [security.only_object(fragments.decode(one)) for one in said(both, "<")]
    assert Fault(2, 7, 0, Refusal.NO_AGGRESSIVE_MODE, 0) in refused


def test_an_outstation_that_restarts_on_a_line_gets_new_keys_before_the_next_control() -> None:
    both = aggressive_pair()
    only(both.ask(requests.clear_restart()), Answered)
    only(both.ask(requests.events()), Answered)
    both.outstation = outstation(aggressive=True)
    both.outstation.connected(both.now_ns)
    only(both.ask(requests.events()), Answered)
    only(both.ask(requests.direct_operate(LATCH)), Answered)


def test_a_refusal_may_be_forged_and_then_nothing_is_done_twice() -> None:
    both = aggressive_pair(accepts=False)
    reason = "the outstation refused it: no aggressive mode"
    assert only(both.ask(requests.direct_operate(LATCH)), Failed) == Failed(5, False, reason)
    only(both.ask(requests.direct_operate(LATCH)), Answered)


def test_a_forged_octet_anywhere_proves_nothing() -> None:
    both = aggressive_pair()
    both.done.clear()
    octets = control(both)
    for at in range(2, len(octets)):
        spoiled = octets[:at] + bytes((octets[at] ^ 1,)) + octets[at + 1 :]
        give(both, spoiled)
    assert not both.done


def test_what_comes_again_is_answered_and_not_done_again() -> None:
    both = aggressive_pair()
    both.done.clear()
    octets = control(both)
    give(both, octets)
    (answer,) = both.outstation.to_send(both.now_ns)
    assert give(both, octets) == []
    assert both.outstation.to_send(both.now_ns) == [answer]
    only(both.master.receive(answer, both.now_ns), Answered)
    only(both.ask(requests.events()), Answered)
    assert "found no good proof of user 7" in str(give(both, octets)), "recorded, and said again later"
    assert both.done == [Function.DIRECT_OPERATE]


def test_what_is_held_back_is_worth_nothing_after_the_next_one_or_a_challenge() -> None:
    both = aggressive_pair()
    held = control(both)
    both.wait(6)  # no answer, and it is not repeated: it may have been done
    only(both.ask(requests.direct_operate(LATCH)), Answered)
    both.done.clear()
    assert "found no good proof of user 7" in str(give(both, held))
    held = control(both)
    give(both, fragments.encode(Fragment(Function.COLD_RESTART, 9)))
    both.outstation.to_send(both.now_ns)
    assert "found no good proof of user 7" in str(give(both, held))
    assert not both.done


def test_a_request_that_may_have_been_done_is_not_asked_again_plainly() -> None:
    both = aggressive_pair()
    both.done.clear()
    repeated = requests.direct_operate(LATCH)
    both.master.ask(type(repeated)(function=repeated.function, objects=repeated.objects, repeats=1), token=1)
    (octets,) = both.master.to_send(both.now_ns)
    give(both, octets)
    both.outstation.to_send(both.now_ns)  # and is lost
    both.outstation.lost(both.now_ns)
    both.outstation.connected(both.now_ns)
    failed = only(both.wait(6), Failed)
    assert failed == Failed(1, True, "the outstation refused it: authentication failed")
    assert both.done == [Function.DIRECT_OPERATE]


def test_a_broadcast_can_be_proven() -> None:
    both = aggressive_pair()
    both.done.clear()
    both.master.ask(requests.direct_operate_no_ack(LATCH), token=1)
    (octets,) = both.master.to_send(both.now_ns)
    both.take(both.outstation.receive(octets, both.now_ns, Broadcast.NO_CONFIRM))
    assert both.done == [Function.DIRECT_OPERATE_NO_ACK]
    both.take(both.outstation.receive(octets, both.now_ns, Broadcast.NO_CONFIRM))
    assert both.done == [Function.DIRECT_OPERATE_NO_ACK]
    assert both.outstation.to_send(both.now_ns) == []


@pytest.mark.parametrize("mac", Mac)
def test_with_every_kind_of_proof(mac: Mac) -> None:
    both = Pair(
        SecureMasterSession(7, USER, CIPHER, aggressive_mode=True),
        outstation(aggressive=True, mac=mac),
    )
    for _ in range(2):
        only(both.ask(requests.direct_operate(LATCH)), Answered)
    assert is_aggressive(said(both)[-1])
    assert len(both.done) == 2


@pytest.mark.parametrize("unsolicited", [False, True])
def test_a_response_may_want_its_confirm_proven(unsolicited: bool) -> None:
    cipher = CIPHER._replace(random=bytes)  # session keys of zeros
    both = Pair(SecureMasterSession(7, USER, cipher), outstation())
    event = codec.encode_one(codec.indexed(32, 5, [1], [1], [7.5]))
    wanted = codec.encode_one(security.objects_of(Challenge(41, 0, Mac.SHA256_16, 1, b"chance")))
    function, sequence = Function.UNSOLICITED_RESPONSE, 9
    if not unsolicited:
        both.master.ask(requests.events(), token="poll")
        (request,) = both.master.to_send(both.now_ns)
        function, sequence = Function.RESPONSE, request[0] % 16
    response = Fragment(function, sequence, event + wanted, confirm=True, unsolicited=unsolicited)
    octets = fragments.encode(response)
    received = only(both.master.receive(octets, both.now_ns), Received)
    assert isinstance(received, Received)
    assert [one.group for one in received.objects] == [32]
    (confirm,) = both.master.to_send(both.now_ns)
    found = open_fragment(confirm, Mac.SHA256_16)
    assert found is not None
    assert found.plain == fragments.confirmation(sequence, unsolicited=unsolicited)
    assert (found.sequence, found.user) == (41, 7)
    assert security.is_proven(Mac.SHA256_16, bytes(16), found.proof, octets, found.covered)
