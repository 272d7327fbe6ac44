"""Tests for the aggressive mode of Secure Authentication, in which a request carries its own MAC."""

from __future__ import annotations

import pytest

from drivers.dnp3.cipher import CIPHER
from drivers.dnp3.wire import authentication as security
from drivers.dnp3.wire import fragment as fragments
from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire import requests
from drivers.dnp3.wire.authentication import AuthErrorCode, AuthErrorMessage, Challenge, Mac, Statistic
from drivers.dnp3.wire.describe import describe_fragment
from drivers.dnp3.wire.events import Event, Failed, Received, ResponseComplete, Sent
from drivers.dnp3.wire.fragment import Fragment
from drivers.dnp3.wire.secure.aggressive import Prover, add_mac, is_aggressive, split_mac
from drivers.dnp3.wire.secure.key_master import KEYS_S
from drivers.dnp3.wire.secure.secure_master import SecureMasterSession
from drivers.dnp3.wire.secure.secure_outstation import SecureOutstationSession
from drivers.dnp3.wire.terms import Broadcast, Function
from tests.drivers.dnp3.pair import LATCH, USER, Pair, only, outstation

# From the tests of otfabric's go-dnp3 (secauth/spec_test.go), which quote IEEE 1815-2012 Table A-9. The MAC
# was computed with OpenSSL for a challenge with sequence 7 and a DIRECT OPERATE by user 1 with sequence 8.
VECTOR_KEY = b"pre-shared session key 32 octets"
CHALLENGE = bytes.fromhex("c383000078015b010c00070000000000040101020304")
PLAIN = bytes.fromhex("c4050c011701000301000000000000000000")
SEALED = bytes.fromhex(
    "c405780307010800000001000c01170100030100000000000000000078095b0110004466436ed22af51512d682638f8f7689"
)


def aggressive_pair(*, accepts: bool = True) -> Pair:
    """Return a pair whose first control has been challenged and executed."""
    link = Pair(
        SecureMasterSession(7, USER, CIPHER, aggressive_mode=True),
        outstation(aggressive=accepts),
    )
    only(link.request(requests.direct_operate(LATCH)), ResponseComplete)
    return link


def station(link: Pair) -> SecureOutstationSession:
    assert isinstance(link.outstation, SecureOutstationSession)
    return link.outstation


def sent_fragments(link: Pair, direction: str = ">") -> list[bytes]:
    return [octets for sent_direction, octets in link.wire if sent_direction == direction]


def control(link: Pair) -> bytes:
    """Return an aggressive mode control request that has not been delivered yet."""
    link.master.submit(requests.direct_operate(LATCH), token="control")
    (octets,) = link.master.to_send(link.now_ns)
    assert is_aggressive(octets)
    return octets


def deliver(link: Pair, *octets: bytes) -> list[Event]:
    """Deliver fragments to the outstation and return its events."""
    before = len(link.events)
    for fragment in octets:
        link.handle_events(link.outstation.receive(fragment, link.now_ns))
    return link.events[before:]


def test_aggressive_request_matches_test_vector() -> None:
    speaker = Prover(1, VECTOR_KEY, Mac.SHA256_16, CHALLENGE)
    assert add_mac(PLAIN, 8, speaker) == SEALED
    parsed = split_mac(SEALED, Mac.SHA256_16)
    assert parsed is not None
    assert (parsed.sequence, parsed.user, parsed.plain) == (8, 1, PLAIN)
    assert security.is_valid_mac(Mac.SHA256_16, VECTOR_KEY, parsed.proof, CHALLENGE, parsed.covered)
    assert split_mac(SEALED, Mac.SHA1_8) is None
    response = fragments.encode(Fragment(Function.RESPONSE, 3, b"\x01\x02\x00\x00\x00\x81"))
    opened = split_mac(add_mac(response, 1, speaker), Mac.SHA256_16)
    assert opened is not None
    assert opened.plain == response


def test_requests_use_aggressive_mode_after_first_challenge() -> None:
    link = aggressive_pair()
    before = len(link.wire)
    events = link.request(requests.select(LATCH), requests.operate(LATCH, selection=Function.SELECT))
    assert [event.token for event in events if isinstance(event, ResponseComplete)] == [
        Function.SELECT,
        Function.OPERATE,
    ]
    link.request(requests.direct_operate_no_ack(LATCH))
    only(link.wait(0), Sent)  # no challenge is awaited
    only(link.request(requests.events()), ResponseComplete)  # not a critical request
    assert [is_aggressive(octets) for _, octets in link.wire[before:]] == [1, 0, 1, 0, 1, 0, 0]
    assert link.done == [
        Function.DIRECT_OPERATE, Function.SELECT, Function.OPERATE, Function.DIRECT_OPERATE_NO_ACK
    ]  # fmt: skip
    assert station(link).statistics[Statistic.AUTHENTICATED] == 4
    parts = describe_fragment(link.wire[before][1]).split(" | ")
    assert parts[0] == "SELECT 3: g120v3 authentication: 2 7"
    assert parts[2] == "g120v9 authentication: proof of 16 octets"


def test_new_keys_and_new_connections_start_with_a_challenge() -> None:
    link = aggressive_pair()
    link.wait(KEYS_S + 1)
    for _ in range(2):
        only(link.request(requests.direct_operate(LATCH)), ResponseComplete)
    link.master.lost(link.now_ns)
    link.outstation.lost(link.now_ns)
    link.connect()
    for _ in range(2):
        only(link.request(requests.direct_operate(LATCH)), ResponseComplete)
    controls = [octets for octets in sent_fragments(link) if octets[1] == Function.DIRECT_OPERATE]
    assert [is_aggressive(octets) for octets in controls] == [False, False, True, False, True]


def test_master_falls_back_when_aggressive_mode_is_rejected() -> None:
    link = aggressive_pair(accepts=False)
    for _ in range(3):
        only(link.request(requests.clear_restart()), ResponseComplete)
    assert [
        is_aggressive(fragment) for fragment in sent_fragments(link) if fragment[1] == Function.WRITE
    ] == [
        1,
        0,
        0,
        0,
    ]
    replies = [security.only_object(fragments.decode(fragment)) for fragment in sent_fragments(link, "<")]
    assert AuthErrorMessage(2, 7, 0, AuthErrorCode.NO_AGGRESSIVE_MODE, 0) in replies


def test_outstation_restart_on_open_connection_renews_keys_before_control() -> None:
    link = aggressive_pair()
    only(link.request(requests.clear_restart()), ResponseComplete)
    only(link.request(requests.events()), ResponseComplete)
    link.outstation = outstation(aggressive=True)
    link.outstation.on_connect(link.now_ns)
    only(link.request(requests.events()), ResponseComplete)
    only(link.request(requests.direct_operate(LATCH)), ResponseComplete)


def test_rejected_control_is_not_retried_because_rejection_may_be_forged() -> None:
    link = aggressive_pair(accepts=False)
    reason = "the outstation rejected it: no aggressive mode"
    assert only(link.request(requests.direct_operate(LATCH)), Failed) == Failed(5, False, reason)
    only(link.request(requests.direct_operate(LATCH)), ResponseComplete)


def test_any_modified_octet_fails_authentication() -> None:
    link = aggressive_pair()
    link.done.clear()
    octets = control(link)
    for at in range(2, len(octets)):
        spoiled = octets[:at] + bytes((octets[at] ^ 1,)) + octets[at + 1 :]
        deliver(link, spoiled)
    assert not link.done


def test_duplicate_request_is_answered_but_not_executed_again() -> None:
    link = aggressive_pair()
    link.done.clear()
    octets = control(link)
    deliver(link, octets)
    (response,) = link.outstation.to_send(link.now_ns)
    assert deliver(link, octets) == []
    assert link.outstation.to_send(link.now_ns) == [response]
    only(link.master.receive(response, link.now_ns), ResponseComplete)
    only(link.request(requests.events()), ResponseComplete)
    assert "no valid aggressive mode MAC for user 7" in str(deliver(link, octets)), (
        "a replayed request is rejected"
    )
    assert link.done == [Function.DIRECT_OPERATE]


def test_delayed_request_is_invalid_after_next_request_or_challenge() -> None:
    link = aggressive_pair()
    delayed = control(link)
    link.wait(6)  # times out without a retry, because it may have been executed
    only(link.request(requests.direct_operate(LATCH)), ResponseComplete)
    link.done.clear()
    assert "no valid aggressive mode MAC for user 7" in str(deliver(link, delayed))
    delayed = control(link)
    deliver(link, fragments.encode(Fragment(Function.COLD_RESTART, 9)))
    link.outstation.to_send(link.now_ns)
    assert "no valid aggressive mode MAC for user 7" in str(deliver(link, delayed))
    assert not link.done


def test_possibly_executed_request_is_not_retried_without_aggressive_mode() -> None:
    link = aggressive_pair()
    link.done.clear()
    repeated = requests.direct_operate(LATCH)
    link.master.submit(
        type(repeated)(function=repeated.function, objects=repeated.objects, repeats=1), token=1
    )
    (octets,) = link.master.to_send(link.now_ns)
    deliver(link, octets)
    link.outstation.to_send(link.now_ns)  # the response is lost
    link.outstation.lost(link.now_ns)
    link.outstation.on_connect(link.now_ns)
    failed = only(link.wait(6), Failed)
    assert failed == Failed(1, True, "the outstation rejected it: authentication failed")
    assert link.done == [Function.DIRECT_OPERATE]


def test_broadcast_can_be_authenticated() -> None:
    link = aggressive_pair()
    link.done.clear()
    link.master.submit(requests.direct_operate_no_ack(LATCH), token=1)
    (octets,) = link.master.to_send(link.now_ns)
    link.handle_events(link.outstation.receive(octets, link.now_ns, Broadcast.NO_CONFIRM))
    assert link.done == [Function.DIRECT_OPERATE_NO_ACK]
    link.handle_events(link.outstation.receive(octets, link.now_ns, Broadcast.NO_CONFIRM))
    assert link.done == [Function.DIRECT_OPERATE_NO_ACK]
    assert link.outstation.to_send(link.now_ns) == []


@pytest.mark.parametrize("mac", Mac)
def test_aggressive_mode_works_with_every_mac_algorithm(mac: Mac) -> None:
    link = Pair(
        SecureMasterSession(7, USER, CIPHER, aggressive_mode=True),
        outstation(aggressive=True, mac=mac),
    )
    for _ in range(2):
        only(link.request(requests.direct_operate(LATCH)), ResponseComplete)
    assert is_aggressive(sent_fragments(link)[-1])
    assert len(link.done) == 2


@pytest.mark.parametrize("unsolicited", [False, True])
def test_response_can_require_an_authenticated_confirm(unsolicited: bool) -> None:
    cipher = CIPHER._replace(random=bytes)  # session keys of zeros
    link = Pair(SecureMasterSession(7, USER, cipher), outstation())
    event = codec.encode_one(codec.indexed_objects(32, 5, [1], [1], [7.5]))
    challenge = codec.encode_one(security.wrap_object(Challenge(41, 0, Mac.SHA256_16, 1, b"chance")))
    function, sequence = Function.UNSOLICITED_RESPONSE, 9
    if not unsolicited:
        link.master.submit(requests.events(), token="poll")
        (request,) = link.master.to_send(link.now_ns)
        function, sequence = Function.RESPONSE, request[0] % 16
    response = Fragment(function, sequence, event + challenge, confirm=True, unsolicited=unsolicited)
    octets = fragments.encode(response)
    received = only(link.master.receive(octets, link.now_ns), Received)
    assert isinstance(received, Received)
    assert [header.group for header in received.objects] == [32]
    (confirm,) = link.master.to_send(link.now_ns)
    parsed = split_mac(confirm, Mac.SHA256_16)
    assert parsed is not None
    assert parsed.plain == fragments.confirmation(sequence, unsolicited=unsolicited)
    assert (parsed.sequence, parsed.user) == (41, 7)
    assert security.is_valid_mac(Mac.SHA256_16, bytes(16), parsed.proof, octets, parsed.covered)
