"""Tests for Secure Authentication, against transcripts of yadnp3's master and between the gateway's own
stations.
"""

from __future__ import annotations

import random
from pathlib import Path

import pytest

from drivers.dnp3.cipher import CIPHER
from drivers.dnp3.wire import authentication as security
from drivers.dnp3.wire import fragment as fragments
from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire import requests
from drivers.dnp3.wire.authentication import (
    AuthErrorCode,
    AuthErrorMessage,
    Challenge,
    KeyChange,
    KeyState,
    KeyStatus,
    Mac,
    Reply,
    SessionKeys,
    Statistic,
)  # fmt: skip
from drivers.dnp3.wire.controls import with_statuses
from drivers.dnp3.wire.describe import describe_fragment
from drivers.dnp3.wire.events import Failed, RequestReceived, ResponseComplete, Sent, Unauthenticated
from drivers.dnp3.wire.fragment import Fragment
from drivers.dnp3.wire.master import MasterSession, Request
from drivers.dnp3.wire.outstation import OutstationSession
from drivers.dnp3.wire.outstation_settings import OutstationSettings
from drivers.dnp3.wire.secure.key_master import KEYS_S, KEYS_USES, RETRY_S
from drivers.dnp3.wire.secure.secure_master import CHALLENGE_S, SecureMasterSession
from drivers.dnp3.wire.secure.secure_outstation import SecureOutstationSession
from drivers.dnp3.wire.secure.security_settings import SecuritySettings
from drivers.dnp3.wire.terms import Broadcast, Function, Status
from drivers.dnp3.wire.update_keys import Credential
from gateway.core.errors import LocalProtocolError, RemoteProtocolError
from tests.drivers.dnp3.pair import KEY, LATCH, USER, Pair, S, only, outstation, pair
from tests.drivers.dnp3.plant import StaticPoints

TRANSCRIPTS = Path(__file__).parents[1] / "authentication.txt"
SPOILED = 5_000


def transcript(mac: Mac) -> tuple[bytes, list[tuple[str, bytes]]]:
    """Return the update key and the (direction, fragment) pairs of a transcript."""
    rows = [line.split() for line in TRANSCRIPTS.read_text().splitlines() if line.startswith(f"{mac.name} ")]
    return bytes([int(rows[0][1])]) * int(rows[0][2]), [(row[3], bytes.fromhex(row[4])) for row in rows]


def security_object_of(octets: bytes) -> security.Object | int | None:
    return security.only_object(fragments.decode(octets))


@pytest.mark.parametrize("mac", Mac)
def test_outstation_reproduces_responses_accepted_by_opendnp3_master(mac: Mac) -> None:
    key, lines = transcript(mac)
    from_master = [octets for direction, octets in lines if direction == ">"]
    from_outstation = [octets for direction, octets in lines if direction == "<"]
    decoded = [security_object_of(octets) for octets in from_outstation]
    chances = [item.data for item in decoded if isinstance(item, Challenge | KeyStatus)]
    cipher = CIPHER._replace(random=lambda _: chances.pop(0))
    session = SecureOutstationSession(
        StaticPoints(g1=3, g10=3),
        {1: Credential((key,))},
        cipher,
        security_settings=SecuritySettings(mac=mac),
    )
    session.on_connect(0)
    sent, done = session.to_send(0), []
    for octets in from_master:
        for event in session.receive(octets, 0):
            assert isinstance(event, RequestReceived)
            done.append(event.function)
            session.respond(event.number, 0, with_statuses(event.objects, [Status.SUCCESS]))
        sent += session.to_send(0)
    assert sent == from_outstation
    assert done == [Function.SELECT, Function.OPERATE, Function.DIRECT_OPERATE]
    assert not chances


@pytest.mark.parametrize("mac", Mac)
def test_master_reproduces_requests_of_opendnp3_master(mac: Mac) -> None:
    key, lines = transcript(mac)
    from_master = [octets for direction, octets in lines if direction == ">"]
    status, change = (
        next(item for direction, octets in lines if isinstance(item := security_object_of(octets), kind))
        for kind in (KeyStatus, KeyChange)
    )
    assert isinstance(status, KeyStatus)
    assert isinstance(change, KeyChange)
    keys = security.unpack_keys(CIPHER.unwrap(key, change.wrapped), security.encode(status))
    assert keys is not None
    chances = list(keys)
    session = SecureMasterSession(1, Credential((key,)), CIPHER._replace(random=lambda _: chances.pop(0)))
    session.on_connect(0)
    for fragment in map(fragments.decode, from_master):
        if fragment.function not in (Function.CONFIRM, Function.AUTHENTICATION_REQUEST):
            objects = tuple(codec.decode(fragment.objects, fragment.function))
            function = Function(fragment.function)
            selection = Function.SELECT if function is Function.OPERATE else None
            session.submit(Request(function=function, objects=objects, selection=selection), token=function)
    sent, events = session.to_send(0), []
    for direction, octets in lines:
        if direction == "<":
            events += session.receive(octets, 0)
            sent += session.to_send(0)
    assert sent == from_master
    assert len([event for event in events if isinstance(event, ResponseComplete)]) == 7
    assert session.has_keys


def test_only_critical_requests_are_authenticated() -> None:
    link = pair()
    assert isinstance(link.outstation, SecureOutstationSession)
    assert link.outstation.key_state(7, link.now_ns) is KeyState.OK
    link.request(requests.events())
    assert link.outstation.statistics[Statistic.CRITICAL_RECEIVED] == 0
    events = link.request(requests.select(LATCH), requests.operate(LATCH, selection=Function.SELECT))
    assert [event.token for event in events if isinstance(event, ResponseComplete)] == [
        Function.SELECT,
        Function.OPERATE,
    ]
    only(link.request(requests.direct_operate_no_ack(LATCH)), Sent)
    assert link.done == [Function.SELECT, Function.OPERATE, Function.DIRECT_OPERATE_NO_ACK]
    assert link.outstation.statistics[Statistic.AUTHENTICATED] == 3


def test_outstation_can_mark_more_functions_as_critical() -> None:
    link = pair(also=frozenset({Function.READ}))
    only(link.request(requests.events()), ResponseComplete)
    assert isinstance(link.outstation, SecureOutstationSession)
    assert link.outstation.statistics[Statistic.AUTHENTICATED] == 1


def test_master_with_wrong_key_can_read_but_controls_fail_with_reason() -> None:
    link = Pair(SecureMasterSession(7, Credential((bytes(16),)), CIPHER), outstation())
    reasons = [event.reason for event in link.events if isinstance(event, Unauthenticated)]
    assert reasons == [
        "session keys of user 7: the update key does not match",
        "session keys of user 7: the outstation rejected it: authentication failed",
    ]
    only(link.request(requests.events()), ResponseComplete)
    failed = only(link.request(requests.direct_operate(LATCH)), Failed)
    assert failed == Failed(
        Function.DIRECT_OPERATE, False,
        "the outstation requires Secure Authentication, but there are no session keys",
    )  # fmt: skip
    assert not link.done
    assert (
        len([event for event in link.wait(RETRY_S + 1) if isinstance(event, Unauthenticated)]) >= 2
    )  # the master retries


def test_unknown_user_wrong_key_wrap_and_insecure_master_are_rejected() -> None:
    unknown_user = Pair(SecureMasterSession(8, USER, CIPHER), outstation())
    assert [event.reason for event in unknown_user.events if isinstance(event, Unauthenticated)] == [
        "found user 8, expected [7]", "session keys of user 8: the outstation rejected it: unknown user"
    ]  # fmt: skip
    longer = Pair(SecureMasterSession(7, Credential((bytes(32),)), CIPHER), outstation())
    assert "found the key wrap 1, expected 2" in str(longer.events)
    insecure = Pair(MasterSession(), outstation())
    failed = only(insecure.request(requests.direct_operate(LATCH)), Failed)
    assert isinstance(failed, Failed)
    assert "requires Secure Authentication" in failed.reason
    assert not insecure.done


def test_session_keys_are_changed_by_age_and_by_use_count() -> None:
    link = pair()
    assert isinstance(link.outstation, SecureOutstationSession)
    changes = Statistic.SESSION_KEY_CHANGES
    link.wait(KEYS_S * 3 + 1)
    assert link.outstation.statistics[changes] == 4
    for _ in range(KEYS_USES):
        link.request(requests.direct_operate(LATCH))
    assert link.outstation.statistics[changes] == 5
    link.request(requests.direct_operate(LATCH))
    assert link.outstation.statistics[changes] == 5
    assert len(link.done) == KEYS_USES + 1
    link.master.lost(link.now_ns)
    link.outstation.lost(link.now_ns)
    link.connect()
    assert link.outstation.statistics[changes] == 6


@pytest.mark.parametrize("limit", [{"keys_uses": 1}, {"keys_s": 60}], ids=str)
def test_expired_keys_fail_the_control_and_are_renewed(
    limit: dict[str, int],
) -> None:
    link = pair(**limit)
    only(link.request(requests.direct_operate(LATCH)), ResponseComplete)
    link.wait(61)
    failed = only(link.request(requests.direct_operate(LATCH)), Failed)
    assert failed == Failed(
        Function.DIRECT_OPERATE, False, "the outstation rejected it: authentication failed"
    )
    only(link.request(requests.direct_operate(LATCH)), ResponseComplete)
    assert len(link.done) == 2


def test_master_does_not_authenticate_a_replayed_control() -> None:
    link = pair()
    link.request(requests.direct_operate(LATCH))
    request = [octets for direction, octets in link.wire if direction == ">"][-2]
    assert fragments.decode(request).function == Function.DIRECT_OPERATE
    link.outstation.receive(request, link.now_ns)
    (challenge,) = link.outstation.to_send(link.now_ns)
    link.master.receive(challenge, link.now_ns)
    assert link.master.to_send(link.now_ns) == [], "it was answered"
    link.master.submit(requests.direct_operate(LATCH), token=1)
    (request,) = link.master.to_send(link.now_ns)
    link.outstation.receive(request, link.now_ns)
    (challenge,) = link.outstation.to_send(link.now_ns)
    for expected in (1, 0):
        link.master.receive(challenge, link.now_ns)
        assert len(link.master.to_send(link.now_ns)) == expected


def test_replayed_messages_are_rejected() -> None:
    link = pair()
    link.request(requests.direct_operate(LATCH))
    request, reply = [octets for direction, octets in link.wire if direction == ">"][-2:]
    for replayed in ([reply], [request, reply], [request, reply, reply]):
        for octets in replayed:
            link.handle_events(link.outstation.receive(octets, link.now_ns))
    changes = [octets for _, octets in link.wire if isinstance(security_object_of(octets), KeyChange)]
    link.handle_events(link.outstation.receive(changes[0], link.now_ns))
    assert link.done == [Function.DIRECT_OPERATE]
    assert isinstance(link.outstation, SecureOutstationSession)
    assert link.outstation.statistics[Statistic.FAILED_SESSION_KEY_CHANGES] == 1


def challenge(link: Pair, function: Function = Function.DIRECT_OPERATE) -> bytes:
    """Start a control and return the correct reply to its challenge, without delivering it."""
    link.master.submit(Request(function=function, objects=(LATCH,), repeats=1), token="control")
    (control,) = link.master.to_send(link.now_ns)
    link.outstation.receive(control, link.now_ns)
    (challenge_octets,) = link.outstation.to_send(link.now_ns)
    link.master.receive(challenge_octets, link.now_ns)
    (reply,) = link.master.to_send(link.now_ns)
    return reply


def test_challenge_allows_one_reply_and_is_voided_by_new_request_or_reconnect() -> None:
    wrong_mac = pair()
    reply = challenge(wrong_mac)
    wrong_mac.handle_events(
        wrong_mac.outstation.receive(reply[:-1] + bytes([reply[-1] ^ 1]), wrong_mac.now_ns)
    )
    wrong_mac.handle_events(wrong_mac.outstation.receive(reply, wrong_mac.now_ns))
    assert not wrong_mac.done
    later = pair()
    reply = challenge(later)
    later.outstation.receive(fragments.encode(Fragment(Function.READ, 9)), later.now_ns)
    later.handle_events(later.outstation.receive(reply, later.now_ns))
    assert not later.done
    cut = pair()
    reply = challenge(cut)
    cut.outstation.lost(cut.now_ns)
    cut.outstation.on_connect(cut.now_ns)
    cut.handle_events(cut.outstation.receive(reply, cut.now_ns))
    assert not cut.done
    cut.outstation.receive(fragments.encode(Fragment(Function.COLD_RESTART, 9)), cut.now_ns)
    cut.outstation.lost(cut.now_ns)
    cut.outstation.on_connect(cut.now_ns)
    assert cut.outstation.to_send(cut.now_ns) == []
    twice = pair()
    reply = challenge(twice)
    twice.handle_events(twice.outstation.receive(reply, twice.now_ns))
    twice.handle_events(twice.outstation.receive(reply, twice.now_ns))
    assert twice.done == [Function.DIRECT_OPERATE]
    assert isinstance(twice.outstation, SecureOutstationSession)
    assert twice.outstation.statistics[Statistic.AUTHENTICATED] == 1


def test_key_status_allows_one_key_change_by_its_user() -> None:
    other = bytes(16)
    session = SecureOutstationSession(StaticPoints(g1=1), {7: USER, 8: Credential((other,))}, CIPHER)
    session.on_connect(0)
    session.to_send(0)

    def change_after_status(user: int, *keys: bytes) -> KeyState:
        status_request = codec.encode_one(codec.single(security.GROUP, 4, 7))
        session.receive(fragments.encode(Fragment(Function.AUTHENTICATION_REQUEST, 0, status_request)), 0)
        status = security_object_of(session.to_send(0)[-1])
        assert isinstance(status, KeyStatus)
        packed = security.pack_keys(SessionKeys(bytes(16), bytes(16)), security.encode(status))
        for key in keys:
            change = security.wrap_object(KeyChange(status.sequence, user, CIPHER.wrap(key, packed)))
            request = Fragment(Function.AUTHENTICATION_REQUEST, 1, codec.encode_one(change))
            session.receive(fragments.encode(request), 0)
        return session.key_state(user, 0)

    assert change_after_status(8, other) is KeyState.NOT_SET
    assert change_after_status(7, other, KEY) is KeyState.NOT_SET
    assert change_after_status(7, KEY) is KeyState.OK


def test_rejected_retry_of_control_counts_as_possibly_executed() -> None:
    link = pair(keys_uses=1)
    link.handle_events(link.outstation.receive(challenge(link), link.now_ns))
    link.outstation.to_send(link.now_ns)  # the response is lost
    failed = only(link.wait(6), Failed)
    assert failed == Failed("control", True, "the outstation rejected it: authentication failed")
    assert link.done == [Function.DIRECT_OPERATE]


def master_awaiting_key_status() -> tuple[SecureMasterSession, bytes]:
    """Return a master that has sent all-zero session keys, and its key change message."""
    session = SecureMasterSession(7, USER, CIPHER._replace(random=bytes))
    session.on_connect(0)
    session.to_send(0)
    session.receive(
        authentication_response(0, KeyStatus(1, 7, 1, KeyState.NOT_SET, Mac.SHA1_8, b"chance")), 0
    )
    (change,) = session.to_send(0)
    return session, change


def trusts(session: SecureMasterSession) -> bool:
    return session.has_keys


def authentication_response(sequence: int, item: security.Object) -> bytes:
    octets = codec.encode_one(security.wrap_object(item))
    return fragments.encode(Fragment(Function.AUTHENTICATION_RESPONSE, sequence, octets))


def test_master_accepts_session_keys_only_with_valid_mac() -> None:
    session, change = master_awaiting_key_status()
    proof = security.compute_mac(Mac.SHA1_8, bytes(16), change)
    good = KeyStatus(2, 7, 1, KeyState.OK, Mac.SHA1_8, b"chance", proof)
    for invalid in (
        good._replace(proof=bytes(8)), good._replace(state=KeyState.NOT_SET), good._replace(user=8),
        good._replace(mac=77), Challenge(1, 0, 4, 1, b"four"),
    ):  # fmt: skip
        other, _ = master_awaiting_key_status()
        assert isinstance(
            only(other.receive(authentication_response(1, invalid), 0), Unauthenticated), Unauthenticated
        )
        assert not trusts(other)
    assert session.receive(authentication_response(5, good), 0) == []
    assert not trusts(session)
    assert session.receive(authentication_response(1, good), 0) == []
    assert trusts(session)
    session.submit(requests.direct_operate(LATCH), token="control")
    assert len(session.to_send(0)) == 1
    session.receive(
        authentication_response(1, Challenge(1, 0, Mac.SHA1_8, 1, b"four")), 0
    )  # belongs to another request
    assert session.to_send(0) == []
    session.lost(0)
    session.on_connect(0)
    assert not trusts(session)
    assert len(session.to_send(0)) == 1
    session.lost(0)
    session.on_connect(0)
    assert len(session.to_send(0)) == 1


def test_broadcast_is_not_challenged_and_unanswered_challenge_times_out() -> None:
    link = pair()
    control = fragments.encode(Fragment(Function.DIRECT_OPERATE_NO_ACK, 5, codec.encode_one(LATCH)))
    assert link.outstation.receive(control, link.now_ns, Broadcast.CONFIRM) == []
    assert link.outstation.to_send(link.now_ns) == []
    link.outstation.receive(control, link.now_ns)
    assert link.outstation.to_send(link.now_ns)
    late = link.wait(3)
    assert late == [Unauthenticated("DIRECT_OPERATE_NO_ACK: no reply to the challenge within 2 s")]
    assert not link.done
    aggressive = codec.encode([codec.single(120, 3, 1, 7), LATCH])
    link.outstation.receive(fragments.encode(Fragment(Function.DIRECT_OPERATE, 6, aggressive)), link.now_ns)
    (rejection,) = link.outstation.to_send(link.now_ns)
    assert security_object_of(rejection) == AuthErrorMessage(0, 0, 0, AuthErrorCode.NO_AGGRESSIVE_MODE, 0)


def test_master_waits_for_challenge_after_no_ack_control() -> None:
    session = SecureMasterSession(7, USER, CIPHER)
    link = Pair(session, outstation())
    session.submit(requests.direct_operate_no_ack(LATCH), token="control")
    session.submit(requests.events(), token="poll")
    assert len(session.to_send(link.now_ns)) == 1
    assert session.on_deadline(link.now_ns) == [Sent("control")]
    assert session.deadline_ns() == link.now_ns + int(CHALLENGE_S * S)
    session.on_deadline(link.now_ns + int(CHALLENGE_S * S))
    assert len(session.to_send(link.now_ns + int(CHALLENGE_S * S))) == 1


def test_outstation_without_secure_authentication_still_gets_requests() -> None:
    link = Pair(
        SecureMasterSession(7, USER, CIPHER),
        OutstationSession(StaticPoints(g1=3), OutstationSettings()),
    )
    only(link.request(requests.direct_operate(LATCH)), ResponseComplete)
    reason = "session keys of user 7: the outstation responded only with DEVICE_RESTART NO_FUNCTION"
    assert Unauthenticated(reason) in link.events


@pytest.mark.parametrize(
    "found",
    [
        Challenge(1, 0, 4, 1, b"four"), Reply(2, 7, b"proof"), KeyChange(4, 7, b"wrapped"),
        KeyStatus(3, 7, 1, 1, 4, b"challenge", b"proof"),
        AuthErrorMessage(5, 7, 0, 1, 1_772_600_767_890, b"why"),
    ],
    ids=lambda found: type(found).__name__,
)  # fmt: skip
def test_security_objects_round_trip(found: security.Object) -> None:
    octets = security.encode(found)
    variation = security.VARIATIONS[type(found)]
    assert security.decode(variation, octets) == found
    with pytest.raises(RemoteProtocolError, match=f"g120v{variation}: found"):
        security.decode(variation, octets[:5])


def test_authentication_exchange_is_described() -> None:
    link = pair()
    link.request(requests.direct_operate(LATCH))
    descriptions = [f"{direction} {describe_fragment(octets)}" for direction, octets in link.wire]
    assert [
        line.replace(", DEVICE_RESTART", "").replace("AUTHENTICATION_", "").replace(" authentication", "")
        for line in descriptions
    ] == [
        "> REQUEST 0: g120v4: 7",
        "< RESPONSE 0: g120v5: sequence 1, user 7, wrap 1, not set, sha256 16, 16 octets",
        "> REQUEST 1: g120v6: sequence 1, user 7, wrapped of 72 octets",
        "< RESPONSE 1: g120v5: sequence 2, user 7, wrap 1, ok, sha256 16, 16 octets, proof of 16 octets",
        "> DIRECT_OPERATE 2: g12v1 binary command: 2: latch on 1 times 100 ms on 100 ms off success",
        "< RESPONSE 2: g120v1: sequence 1, sha256 16, 16 octets",
        "> REQUEST 2: g120v2: sequence 1, user 7, proof of 16 octets",
        "< RESPONSE 2: g12v1 binary command: 2: latch on 1 times 100 ms on 100 ms off success",
    ]


def test_invalid_settings_and_key_data_are_rejected() -> None:
    with pytest.raises(LocalProtocolError, match="found 5 octets, expected 16 or 32"):
        SecureMasterSession(1, Credential((b"short",)), CIPHER)
    with pytest.raises(LocalProtocolError, match="user: found 0"):
        SecureMasterSession(0, USER, CIPHER)
    with pytest.raises(LocalProtocolError, match=r"users: found \[\]"):
        SecureOutstationSession(StaticPoints(g1=1), {}, CIPHER)
    with pytest.raises(LocalProtocolError, match="challenge_size: found 3, expected 4 to 64"):
        SecuritySettings(challenge_size=3)
    with pytest.raises(LocalProtocolError, match="also"):
        SecuritySettings(also=frozenset({Function.WRITE}))
    assert CIPHER.unwrap(KEY, bytes(24)) == b""
    keys = SessionKeys(bytes(16), KEY)
    packed = security.pack_keys(keys, b"status")
    assert security.unpack_keys(packed, b"status") == keys
    assert security.unpack_keys(packed, b"statue") is None
    assert security.unpack_keys(packed + bytes(8), b"status") is None
    assert security.unpack_keys(b"", b"status") is None
    assert security.unpack_keys(security.pack_keys(SessionKeys(bytes(8), bytes(8)), b"s"), b"s") is None


def test_corrupted_authentication_messages_execute_nothing() -> None:
    dice = random.Random(120)
    lines = [line for mac in Mac for line in transcript(mac)[1]]
    link = pair()
    link.request(requests.direct_operate(LATCH))
    link.done.clear()
    for _ in range(SPOILED):
        octets = bytearray(dice.choice(lines)[1])
        for _ in range(dice.randint(1, 4)):
            octets[dice.randrange(1, len(octets))] = dice.randrange(256)
        link.handle_events(link.outstation.receive(bytes(octets), link.now_ns))
        link.handle_events(link.master.receive(bytes(octets), link.now_ns))
        link.outstation.to_send(link.now_ns)
        link.master.to_send(link.now_ns)
        assert describe_fragment(bytes(octets))
    assert not link.done


@pytest.mark.parametrize("is_given_up", [False, True])
def test_a_late_challenge_to_a_control_that_was_given_up_gets_no_reply(is_given_up: bool) -> None:
    link, token = pair(), object()
    link.master.submit(requests.direct_operate(LATCH), token=token)
    (request,) = link.master.to_send(link.now_ns)
    link.handle_events(link.outstation.receive(request, link.now_ns))
    if is_given_up:
        link.master.give_up(token)
    link.exchange()
    assert link.done == ([] if is_given_up else [Function.DIRECT_OPERATE])
