"""Update keys that change over the wire, between our own stations and against octets of others."""

from __future__ import annotations

import hmac

import pytest

from drivers.dnp3.cipher import CIPHER
from drivers.dnp3.wire import authentication as security
from drivers.dnp3.wire import fragment as fragments
from drivers.dnp3.wire import update_keys
from drivers.dnp3.wire.authentication import KeyState, Refusal, Statistic
from drivers.dnp3.wire.events import Event, Unauthenticated
from drivers.dnp3.wire.fragment import Fragment
from drivers.dnp3.wire.objects import Objects, encode_one
from drivers.dnp3.wire.secure_master import SecureMasterSession
from drivers.dnp3.wire.secure_outstation import SecureOutstationSession
from drivers.dnp3.wire.terms import Function
from drivers.dnp3.wire.update_key_change import UpdateKeyChange
from drivers.dnp3.wire.update_key_receiver import UpdateKeyReceiver
from drivers.dnp3.wire.update_keys import (
    Authority,
    Confirmation,
    Credential,
    KeyReply,
    KeyRequest,
    NewKey,
    UserStatus,
)
from gateway.core.errors import LocalProtocolError, RemoteProtocolError
from tests.drivers.dnp3.outstation_rig import ALICE, AUTHORITY, controls
from tests.drivers.dnp3.pair import KEY, Pair
from tests.drivers.dnp3.plant import Plant

DAY_MS = 86_400_000


def pair(authority: Authority | None = AUTHORITY, credential: Credential = ALICE) -> Pair:
    station = SecureOutstationSession(
        Plant(g1=3), {7: credential, 8: Credential((KEY,), b"Bob")}, CIPHER, authority=authority,
        utc_ms=lambda now_ns: now_ns // 1_000_000,
    )  # fmt: skip
    return Pair(SecureMasterSession(7, ALICE, CIPHER), station)


def change(both: Pair, authority: Authority = AUTHORITY, sequence: int = 1) -> list[Event]:
    assert isinstance(both.master, SecureMasterSession)
    both.master.change_update_key(authority, sequence)
    return both.talk()


def keys(both: Pair) -> tuple[bytes, ...]:
    assert isinstance(both.master, SecureMasterSession)
    return both.master.credential.keys


def count(both: Pair, what: Statistic) -> int:
    assert isinstance(both.outstation, SecureOutstationSession)
    return both.outstation.statistics[what]


def refusals(both: Pair) -> list[int]:
    found = [security.only_object(fragments.decode(octets)) for way, octets in both.wire if way == "<"
             and octets[1] == Function.AUTHENTICATION_RESPONSE]  # fmt: skip
    return [one.reason for one in found if isinstance(one, security.Fault)]


# --- the whole way ------------------------------------------------------------------------------------------


def test_a_new_key_is_on_both_disks_before_it_is_confirmed_and_then_the_only_one() -> None:
    both = pair()
    assert not [one for one in change(both) if isinstance(one, Unauthenticated)]
    (new,) = keys(both)
    assert (len(new), new != KEY) == (32, True)
    awaited = [(one.is_awaited, one.credential.keys) for one in both.kept]
    assert awaited == [(True, (new, KEY)), (True, (new, KEY)), (False, (new,)), (False, (new,))]
    assert controls(both)
    both.outstation.lost(both.now_ns)
    both.master.lost(both.now_ns)
    both.connect()
    assert controls(both)
    assert count(both, Statistic.UPDATE_KEY_CHANGES) == 1
    change(both, sequence=2)
    assert keys(both) != (new,), "and another one after it"
    assert controls(both)


def test_without_an_authority_keys_stay() -> None:
    both = pair(authority=None)
    refused = [str(one) for one in change(both) if isinstance(one, Unauthenticated)]
    assert "new update key of user 7: the outstation refused it" in refused[-1]
    assert refusals(both) == [Refusal.KEY_CHANGE_NOT_PERMITTED]
    assert (keys(both), controls(both)) == ((KEY,), True)


@pytest.mark.parametrize(
    ("authority", "reason"),
    [
        (Authority(bytes(32), b"Bay 7"), Refusal.INVALID_CERTIFICATION),
        (Authority(AUTHORITY.key, b"Bay 8"), Refusal.AUTHENTICATION_FAILED),
    ],
)
def test_the_word_of_another_authority_or_for_another_outstation_counts_for_nothing(
    authority: Authority, reason: Refusal
) -> None:
    both = pair()
    change(both, authority)
    assert refusals(both) == [reason]
    assert (keys(both), controls(both)) == ((KEY,), True)


def test_a_user_whose_name_the_outstation_has_for_another_or_not_at_all() -> None:
    for name, reason in ((b"Carol", Refusal.UNKNOWN_USER), (b"Bob", None)):
        both = pair()
        assert isinstance(both.master, SecureMasterSession)
        both.master.credential = ALICE._replace(name=name)
        change(both)
        assert refusals(both) == ([] if reason is None else [reason])
        assert (keys(both), controls(both)) == ((KEY,), True)


def test_a_master_needs_a_name_for_its_user() -> None:
    with pytest.raises(LocalProtocolError, match="found no name"):
        SecureMasterSession(7, Credential((KEY,)), CIPHER).change_update_key(AUTHORITY, 1)


# --- what gets lost -----------------------------------------------------------------------------------------


@pytest.mark.parametrize("lost", range(6))
def test_whatever_gets_lost_on_the_way_both_have_a_key_in_common(lost: int) -> None:
    """Three messages of the master, three of the outstation."""
    both = pair()
    before = len(both.wire)
    both.is_lost = lambda _way, _octets: len(both.wire) - before == lost + 1
    change(both)
    both.wait(60)
    assert controls(both)
    assert (len(keys(both)), keys(both) != (KEY,)) == (1, lost == 5), "the confirmation alone may be missing"
    assert isinstance(both.outstation, SecureOutstationSession)
    change(both, sequence=2)
    assert (len(keys(both)), keys(both) != (KEY,), controls(both)) == (1, True, True)


def test_a_link_that_is_lost_while_a_disk_is_slow() -> None:
    both = pair()
    both.is_disk_awaited = True
    change(both)
    for station in (both.master, both.outstation):
        station.lost(both.now_ns)
    both.keep()
    both.connect()
    assert (keys(both), controls(both)) == ((KEY,), True)


@pytest.mark.parametrize("is_master", [True, False])
def test_a_key_that_finds_no_room_on_a_disk_is_not_used(is_master: bool) -> None:
    both = pair()
    both.is_disk_good = lambda at_master: at_master is not is_master
    told = [str(one) for one in change(both) if isinstance(one, Unauthenticated)]
    assert "new update key of user 7" in told[-1]
    assert (keys(both), controls(both)) == ((KEY,), True)


# --- what is forged or comes again --------------------------------------------------------------------------


def send(both: Pair, *found: security.Object) -> None:
    """As a master that was not asked to."""
    octets = b"".join(encode_one(security.objects_of(one)) for one in found)
    both.outstation.receive(
        fragments.encode(Fragment(Function.AUTHENTICATION_REQUEST, 3, octets)), both.now_ns
    )
    both.wire += [("<", octets) for octets in both.outstation.to_send(both.now_ns)]


def certified(**others: object) -> UserStatus:
    status = UserStatus(4, 3, 9, update_keys.SINGLE_USER, 30, b"Alice")._replace(**others)
    return status._replace(proof=update_keys.certify(AUTHORITY.key, status))


def test_an_exchange_that_comes_again_changes_nothing() -> None:
    both = pair()
    before = len(both.wire)
    change(both)
    said = [octets for way, octets in both.wire[before:] if way == ">"]
    for octets in said:
        both.take(both.outstation.receive(octets, both.now_ns))
        both.outstation.to_send(both.now_ns)
    assert count(both, Statistic.UPDATE_KEY_CHANGES) == 1
    both.wait(3)
    assert controls(both)


@pytest.mark.parametrize(
    ("others", "reason"),
    [
        ({"method": 3}, Refusal.KEY_CHANGE_NOT_PERMITTED),
        ({"method": 68}, Refusal.KEY_CHANGE_NOT_PERMITTED),
        ({"operation": 2}, Refusal.KEY_CHANGE_NOT_PERMITTED),
        ({"role": 0}, Refusal.NOT_AUTHORIZED),
        ({"name": b"Eve"}, Refusal.UNKNOWN_USER),
    ],
)
def test_what_an_authority_may_say_and_we_do_not_do_is_refused(
    others: dict[str, object], reason: Refusal
) -> None:
    both = pair()
    send(both, certified(**others))
    assert refusals(both) == [reason]


def test_an_older_word_of_the_authority_is_refused_and_the_same_one_answered_again() -> None:
    both = pair()
    for _ in range(2):
        send(both, certified())
    assert not refusals(both)
    send(both, certified(sequence=8))
    send(both, certified(days=9999))
    assert refusals(both) == [Refusal.INVALID_CERTIFICATION] * 2


def test_a_change_that_nobody_asked_for_or_that_names_another_is_refused() -> None:
    both = pair()
    send(both, KeyRequest(4, b"Alice", bytes(32)))
    assert refusals(both) == [Refusal.UNKNOWN_USER], "she was not certified"
    send(both, certified())
    send(both, KeyRequest(3, b"Alice", bytes(32)))
    send(both, KeyRequest(4, b"Alice", b"123"))
    send(both, NewKey(1, 7, bytes(80)), Confirmation(bytes(32)))
    assert len(refusals(both)) == 4
    send(both, KeyRequest(4, b"Alice", bytes(32)))
    reply = security.only_object(fragments.decode(both.wire[-1][1]))
    assert isinstance(reply, KeyReply)
    send(both, NewKey(reply.sequence, 8, bytes(80)), Confirmation(bytes(32)))
    assert refusals(both)[4:] == [Refusal.AUTHENTICATION_FAILED]
    assert not both.kept


def test_a_key_ends_with_its_user() -> None:
    """The authority certified him for 30 days."""
    errand = UpdateKeyChange(b"Alice", AUTHORITY, 1, CIPHER)
    both = pair()
    assert isinstance(both.outstation, SecureOutstationSession)
    send(both, certified())
    setup = UpdateKeyReceiver(AUTHORITY, {b"Alice": 7}, CIPHER)
    assert setup.certify(certified()) is None
    (asked,) = security.objects_in(as_request(errand.request()))
    assert isinstance(asked, KeyRequest)
    reply = setup.begin(asked, 5)
    assert isinstance(reply, KeyReply)
    errand.meet(reply)
    new, proof = security.objects_in(as_request(*errand.change()))
    assert isinstance(new, NewKey)
    assert isinstance(proof, Confirmation)
    offer = setup.take(new, proof)
    assert offer is not None
    assert (offer.user, offer.key, offer.days) == (7, errand.key, 30)
    assert errand.is_confirmed(offer.confirmation)
    assert setup.take(new, proof) is None, "it comes again"
    over = pair(credential=ALICE._replace(until_ms=2_000))
    assert controls(over)
    assert isinstance(over.outstation, SecureOutstationSession)
    assert over.outstation.key_state(7, over.now_ns) is KeyState.OK
    over.wait(2)
    assert over.outstation.key_state(7, over.now_ns) is KeyState.NOT_SET
    assert not controls(over)


def as_request(*found: Objects) -> Fragment:
    return Fragment(Function.AUTHENTICATION_REQUEST, 0, b"".join(map(encode_one, found)))


# --- octets -------------------------------------------------------------------------------------------------


def test_proofs_are_those_that_another_stack_computes() -> None:
    """Octets from tests of DNP3-EXTRA, which name tables A-10 and A-13 of IEEE 1815."""
    status = UserStatus(4, 1, 0x04030201, 1, 2, b"Alice")
    covered = bytes.fromhex("0101020304010002000500416C696365")
    assert update_keys.certify(b"key", status) == hmac.digest(b"key", covered, "sha256")
    ours, theirs = bytes(range(32)), bytes(range(32, 64))
    parties = update_keys.Parties(b"B", b"U", 0x0605, 0x04030201, ours, theirs)
    for is_master, proof in (
        (True, "59D9C79EFF31EB5A83EBA3FCFD9FFCF31DF2D1F9675A6F3E4C11AF1E959C7DEA"),
        (False, "A75E01E160FF9B952AD5347C9AEC572D65B626E4812A83078462487252E00073"),
    ):
        assert update_keys.confirm(b"\x11" * 32, parties, is_master=is_master) == bytes.fromhex(proof)


@pytest.mark.parametrize(
    ("found", "octets"),
    [
        (
            UserStatus(4, 3, 9, 1, 2, b"Al", b"P", b"xyz"),
            "04 03 09000000 0100 0200 0200 0100 0300 416c 50 78797a",
        ),
        (KeyRequest(4, b"Al", b"xyz"), "04 0200 0300 416c 78797a"),
        (KeyReply(9, 7, b"xyz"), "09000000 0700 0300 78797a"),
        (NewKey(9, 7, b"xyz"), "09000000 0700 0300 78797a"),
        (Confirmation(b"xyz"), "78797a"),
    ],
)
def test_objects_have_their_sizes_first(found: update_keys.Object, octets: str) -> None:
    wire = bytes.fromhex(octets)
    variation = update_keys.VARIATIONS[type(found)]
    assert update_keys.encode(found) == wire
    assert update_keys.decode(variation, wire) == found
    if variation != 15:
        for other in (wire[:-1], wire + b"1", wire[:3]):
            with pytest.raises(RemoteProtocolError, match=f"g120v{variation}: found"):
                update_keys.decode(variation, other)


def test_no_key_is_in_a_log() -> None:
    assert repr((ALICE, AUTHORITY)) == "(Credential(1 keys, b'Alice', 0), Authority(b'Bay 7'))"
