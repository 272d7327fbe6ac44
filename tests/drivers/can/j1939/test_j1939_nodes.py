"""Tests for J1939 addresses and NAMEs: claiming the gateway's address and tracking those of other nodes."""

from __future__ import annotations

import random

import pytest

from drivers.can.wire.frame import Frame
from drivers.can.wire.j1939.address_claim import AddressClaim
from drivers.can.wire.j1939.identifier import ADDRESS_CLAIMED, NULL, REQUEST, split
from drivers.can.wire.j1939.name import ARBITRARY_ADDRESS, NamePattern, compose, field
from drivers.can.wire.j1939.nodes import NodeTable

MS = 1_000_000
OWN = compose(identity=5, manufacturer=100, function=28, arbitrary_address=1)
FIXED = OWN & ~ARBITRARY_ADDRESS


def claims(frames: list[Frame]) -> list[tuple[int, int]]:
    """Return (address, NAME) for each address claim in `frames`."""
    return [
        (split(identifier).source, int.from_bytes(data, "little"))
        for identifier, data, _time in frames
        if split(identifier).pgn == ADDRESS_CLAIMED
    ]


def open_claim(name: int = OWN, address: int = 0xF9) -> AddressClaim:
    claim = AddressClaim(name, address)
    claim.on_open(0)
    return claim


def test_requests_claims_and_owns_address_after_250_ms() -> None:
    claim = open_claim()
    frames = claim.to_send()
    assert [f"{identifier & 0x1FFFFFFF:08X} {data.hex().upper()}" for identifier, data, _ in frames] == [
        "18EAFFFE 00EE00",
        "18EEFFF9 0500800C001C0080",
    ]
    assert claim.address is None
    assert claim.deadline_ns() == 250 * MS
    claim.on_deadline(250 * MS)
    assert claim.address == 0xF9


def test_echo_of_own_claim_is_not_a_conflict() -> None:
    """A node that responds to its own echo sends ten thousand frames within seconds."""
    claim = open_claim()
    sent = 0
    for now_ns in range(0, 6000 * MS, MS):
        due = claim.deadline_ns()
        if due is not None and now_ns >= due:
            claim.on_deadline(now_ns)
        for identifier, data, _ in claim.to_send():
            sent += 1
            header = split(identifier)
            if header.pgn == REQUEST:
                claim.on_request(header.source, now_ns)
            else:
                claim.on_claim(header.source, int.from_bytes(data, "little"), (), now_ns)
    assert sent == 2
    assert claim.address == 0xF9
    assert not claim.has_duplicate_name


@pytest.mark.parametrize("before_ns", [0, 300 * MS])
def test_address_is_defended_against_higher_name(before_ns: int) -> None:
    claim = open_claim()
    claim.on_deadline(300 * MS)
    claim.to_send()
    claim.on_claim(0xF9, OWN + 1, (), before_ns + 300 * MS)
    assert claims(claim.to_send()) == [(0xF9, OWN)]
    assert claim.address == 0xF9


def test_address_is_defended_at_most_50_times_per_second() -> None:
    claim = open_claim()
    sent = 0
    for now_ns in range(0, 1000 * MS, MS):
        claim.on_claim(0xF9, OWN + 1, (), now_ns)
        claim.on_deadline(now_ns)
        sent += len(claims(claim.to_send()))
    assert 45 <= sent <= 51


def test_yields_to_lower_name_and_claims_free_address() -> None:
    claim = open_claim()
    claim.on_deadline(300 * MS)
    claim.to_send()
    claim.on_claim(0xF9, OWN - 1, {0x80, 0x81, 0xF9}, 400 * MS)
    assert claim.address is None
    assert claims(claim.to_send()) == [(0x82, OWN)]
    claim.on_deadline(650 * MS)
    assert claim.address == 0x82


def test_fixed_address_conflict_sends_cannot_claim_once() -> None:
    claim = open_claim(FIXED)
    claim.to_send()
    claim.on_claim(0xF9, FIXED - 1, (), 100 * MS)
    due = claim.deadline_ns()
    assert due is not None
    assert 100 * MS <= due <= 253 * MS
    claim.on_deadline(due)
    assert claims(claim.to_send()) == [(NULL, FIXED)]
    assert claim.address is None
    assert "0xF9 belongs to the node" in claim.conflict
    claim.on_claim(0xF9, FIXED - 1, (), 300 * MS)
    assert claim.deadline_ns() is None


def test_a_tool_can_command_another_address() -> None:
    claim = open_claim(FIXED)
    claim.on_claim(0xF9, FIXED - 1, (), 100 * MS)
    claim.to_send()
    claim.on_commanded_address(FIXED + 1, 0x90, 200 * MS)
    assert claim.to_send() == []
    claim.on_commanded_address(FIXED, 0x90, 200 * MS)
    assert claims(claim.to_send()) == [(0x90, FIXED)]
    claim.on_deadline(450 * MS)
    assert (claim.address, claim.conflict) == (0x90, "")


@pytest.mark.parametrize("address", [0xF9, 0x33])
def test_another_node_with_the_same_name_is_detected(address: int) -> None:
    claim = open_claim()
    claim.on_claim(address, OWN, (), 100 * MS)
    assert claim.has_duplicate_name


def test_name_fields_are_composed_and_extracted() -> None:
    assert compose(identity=0x1FFFFF, manufacturer=0x7FF) == 0xFFFFFFFF
    assert field(OWN, "function") == 28
    assert field(OWN, "arbitrary_address") == 1
    with pytest.raises(ValueError, match="function 256: must be 0 to 255"):
        compose(function=256)


ENGINE = compose(identity=1, function=0)
SECOND = compose(identity=2, function=0, function_instance=1)
PATTERN = NamePattern(ENGINE)


def test_node_is_tracked_across_address_change() -> None:
    nodes = NodeTable()
    assert nodes.record_claim(0x00, ENGINE, 0)
    assert nodes.find(PATTERN) == (0x00, "")
    assert not nodes.record_claim(0x00, ENGINE, 5)
    assert nodes.record_claim(0x80, ENGINE, 1000 * MS)
    assert nodes.find(PATTERN) == (0x80, "")
    assert not nodes.record_frame(0x00, 1100 * MS)  # frame was still in flight
    assert nodes.find(PATTERN) == (0x80, "")


def test_duplicate_name_is_ambiguous_until_one_node_goes_silent() -> None:
    nodes = NodeTable()
    nodes.record_claim(0x00, ENGINE, 0)
    nodes.record_claim(0x80, ENGINE, 1000 * MS)
    assert nodes.is_watched(0x00)
    assert nodes.record_frame(0x00, 1300 * MS)  # the first node is still at its address
    address, reason = nodes.find(PATTERN)
    assert address is None
    assert reason == (
        f"more than one node has this NAME: 0x{ENGINE:016X} at 0x00 and 0x{ENGINE:016X} at 0x80"
    )
    for now_ns in range(2000 * MS, 20_000 * MS, 1000 * MS):
        nodes.record_frame(0x80, now_ns)
        nodes.on_deadline(now_ns)
    assert nodes.find(PATTERN) == (0x80, "")


def test_alternating_claims_of_one_name_are_ambiguous() -> None:
    nodes = NodeTable()
    for now_ns, address in enumerate([0x00, 0x80, 0x00]):
        nodes.record_claim(address, ENGINE, now_ns * MS)
    assert nodes.find(PATTERN)[0] is None


def test_node_is_removed_when_another_claims_its_address() -> None:
    nodes = NodeTable()
    nodes.record_claim(0x00, SECOND, 0)
    nodes.record_claim(0x00, ENGINE, 1)
    assert nodes.find(NamePattern(SECOND)) == (None, "no node with this NAME has claimed an address")
    nodes.record_claim(0x01, SECOND, 2)
    assert nodes.find(NamePattern(SECOND)) == (0x01, "")
    nodes.record_claim(NULL, SECOND, 3)  # "cannot claim address"
    assert nodes.find(NamePattern(SECOND))[0] is None


def test_function_is_assumed_at_preferred_address_until_claims_arrive() -> None:
    nodes = NodeTable()
    engine = NamePattern(0, compose(function=0xFF), expected_at=0x00)
    assert nodes.find(engine) == (0x00, "")
    nodes.record_claim(0x00, compose(function=3), 0)
    assert nodes.find(engine)[0] is None  # 0x00 now belongs to the transmission
    nodes.record_claim(0x05, ENGINE, 0)
    assert nodes.find(engine) == (0x05, "")
    nodes.record_claim(0x06, SECOND, 0)
    assert nodes.find(engine)[0] is None


def test_preferred_address_selects_between_two_engines() -> None:
    nodes = NodeTable()
    nodes.record_claim(0x00, ENGINE, 0)
    nodes.record_claim(0x01, SECOND, 0)
    for address in (0x00, 0x01):
        assert nodes.find(NamePattern(0, compose(function=0xFF), expected_at=address)) == (address, "")


def test_all_zero_name_does_not_match_engine() -> None:
    nodes = NodeTable()
    nodes.record_claim(0x03, 0, 0)
    assert nodes.find(NamePattern(0, compose(function=0xFF), expected_at=0x00)) == (0x00, "")
    assert nodes.find(NamePattern(0)) == (0x03, "")


def test_node_table_stays_bounded_under_random_claims() -> None:
    chance, nodes = random.Random(1939), NodeTable()
    now_ns = 0
    for _ in range(20_000):
        now_ns += chance.randrange(100 * MS)
        nodes.record_claim(chance.randrange(256), chance.randrange(400), now_ns)
        nodes.record_frame(chance.randrange(256), now_ns)
        due = nodes.deadline_ns()
        if due is not None and due <= now_ns:
            nodes.on_deadline(now_ns)
            later = nodes.deadline_ns()
            assert later is None or later > now_ns
    assert len(nodes.names) <= 254
