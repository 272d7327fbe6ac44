"""Tests for converting between DNP3 point flags and the gateway's quality."""

from __future__ import annotations

import pytest

from drivers.dnp3.point_address import FAMILIES, parse_point_address
from drivers.dnp3.quality import MASKS, QUALITIES, Flags, quality_to_flags
from drivers.dnp3.wire.terms import Flag
from gateway.core import quality as q

KINDS = [kind for kind in Flags if kind is not Flags.NONE]


@pytest.mark.parametrize("kind", KINDS)
def test_a_value_that_passes_through_keeps_every_flag(kind: Flags) -> None:
    for octet in range(256):
        assert quality_to_flags(QUALITIES[kind][octet], kind, own=octet) == octet & MASKS[kind]


@pytest.mark.parametrize("kind", KINDS)
def test_quality_round_trips_through_flags(kind: Flags) -> None:
    for octet in range(256):
        quality = QUALITIES[kind][octet]
        assert QUALITIES[kind][quality_to_flags(quality, kind)] == quality


@pytest.mark.parametrize("kind", KINDS)
def test_bad_and_uncertain_quality_is_visible_in_flags(kind: Flags) -> None:
    for reason in (0, *q.REASON_NAMES):
        assert not quality_to_flags(q.BAD | reason, kind) & Flag.ONLINE
        if reason in {q.CLOCK_NOT_SYNCHRONISED, q.POSSIBLE_REPEAT}:  # they describe the event, not the value
            assert quality_to_flags(q.UNCERTAIN | reason, kind) == Flag.ONLINE
            continue
        assert quality_to_flags(q.UNCERTAIN | reason, kind) & ~Flag.ONLINE, q.describe(q.UNCERTAIN | reason)
    assert quality_to_flags(q.GOOD, kind) == Flag.ONLINE


def test_state_bits_in_flags_do_not_affect_quality() -> None:
    assert QUALITIES[Flags.BINARY][0x81] == QUALITIES[Flags.DOUBLE][0xC1] == q.GOOD
    assert QUALITIES[Flags.ANALOG][0x21] == q.UNCERTAIN | q.OVERFLOW
    assert QUALITIES[Flags.COUNTER][0x61] == q.GOOD  # rollover and discontinuity: the count itself is valid


def test_changed_quality_is_not_hidden_by_original_flags() -> None:
    stale = quality_to_flags(
        q.UNCERTAIN | q.SUBSTITUTED | q.STALE, Flags.ANALOG, own=Flag.ONLINE | Flag.LOCAL_FORCED
    )
    assert stale == Flag.ONLINE | Flag.LOCAL_FORCED | Flag.COMM_LOST


def test_addresses_round_trip_through_str() -> None:
    for key in FAMILIES:
        assert str(parse_point_address(f"{key}:65535")) == f"{key}:65535"


@pytest.mark.parametrize("text", ["ai", "ai:", "ai:-1", "ai:65536", "xi:1", "4", 4, None, "ai:٣", "ai: 1"])
def test_invalid_address_is_rejected_with_a_message(text: object) -> None:
    with pytest.raises(ValueError, match=r"expected|found") as caught:
        parse_point_address(text)
    assert "ai" in str(caught.value)
