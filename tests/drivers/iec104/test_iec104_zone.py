"""Conversion between time tags in the station's time zone and gateway time, including quality."""

from __future__ import annotations

import datetime
import time

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.iec104.timestamps import Zone
from drivers.iec104.wire.timetag import Cp24Time2a, Cp56Time2a, encode_cp56
from gateway.core import quality as q
from tests.drivers.iec104.octets import encode_cp24

BERLIN = Zone("Europe/Berlin")
FROM_S = 946_684_800 + 86_400  # the year 2000, plus a day for zones west of UTC
UNTIL_S = 4_102_444_800 - 86_400


def ns(text: str) -> int:
    return int(datetime.datetime.fromisoformat(text).timestamp() * 1000) * 1_000_000


def tag(hour: int, minute: int = 0, *, month: int, day: int, **flags: bool) -> bytes:
    return encode_cp56(Cp56Time2a(12_345, minute, hour, day, month, 26, **flags))


@pytest.mark.parametrize("name", ["UTC", "Europe/Berlin", "America/New_York", "+05:30", "-03:00", "local"])
@given(seconds=st.integers(FROM_S, UNTIL_S), ms=st.integers(0, 999), bits=st.integers(0, 3))
def test_time_round_trips(name: str, seconds: int, ms: int, bits: int) -> None:
    zone = Zone(name)
    quality = (
        (q.UNCERTAIN if bits else 0) | (bits & 1 and q.CLOCK_NOT_SYNCHRONISED) | (bits & 2 and q.SUBSTITUTED)
    )
    time_ns = seconds * 1_000_000_000 + ms * 1_000_000
    assert zone.read(zone.write(time_ns, quality)) == (time_ns, quality)


def test_repeated_hour_is_resolved_by_the_summer_flag() -> None:
    first, second = tag(2, 30, month=10, day=25, summer=True), tag(2, 30, month=10, day=25)
    assert BERLIN.read(first)[0] == ns("2026-10-25T02:30:12.345+02:00")
    assert BERLIN.read(second)[0] == ns("2026-10-25T02:30:12.345+01:00")
    assert BERLIN.write(ns("2026-10-25T02:30:12.345+02:00"))[:3] == first[:3]


def test_summer_flag_is_ignored_for_unambiguous_times() -> None:
    for summer in (True, False):
        assert BERLIN.read(tag(12, month=7, day=1, summer=summer))[0] == ns("2026-07-01T12:00:12.345+02:00")


def test_fixed_offset_ignores_summer_time() -> None:
    assert Zone("+01:00").read(tag(12, month=7, day=1))[0] == ns("2026-07-01T12:00:12.345+01:00")


def test_invalid_date_gives_no_time() -> None:
    assert BERLIN.read(tag(12, month=13, day=1)) == (None, 0)
    assert BERLIN.read(b"\xff" * 7) == (None, 0)


def test_flags_map_to_quality() -> None:
    _, quality = BERLIN.read(tag(12, month=7, day=1, invalid=True, substituted=True))
    assert q.describe(quality) == "uncertain/substituted+clock-not-synchronised"


@pytest.mark.parametrize(
    ("received", "minute", "expected"),
    [
        ("2026-07-01T12:10:00+02:00", 9, "2026-07-01T12:09:12.345+02:00"),
        ("2026-07-01T12:10:00+02:00", 55, "2026-07-01T11:55:12.345+02:00"),
        ("2026-07-01T12:59:59+02:00", 1, "2026-07-01T13:01:12.345+02:00"),
    ],
)
def test_short_time_uses_the_hour_nearest_to_receipt(received: str, minute: int, expected: str) -> None:
    assert BERLIN.read_short(encode_cp24(Cp24Time2a(12_345, minute)), ns(received)) == (ns(expected), 0)


def test_short_time_in_half_hour_zone() -> None:
    octets = encode_cp24(Cp24Time2a(0, 15))
    expected = ns("2026-07-01T17:15:00+05:30")
    assert Zone("+05:30").read_short(octets, ns("2026-07-01T17:20:00+05:30")) == (expected, 0)


def test_local_is_the_zone_of_the_machine(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TZ", "Europe/Berlin")
    time.tzset()
    try:
        local = Zone("local")
        for month in (1, 7):
            octets = tag(12, month=month, day=1)
            assert local.read(octets) == BERLIN.read(octets)
            time_ns = BERLIN.read(octets)[0]
            assert time_ns is not None
            assert local.write(time_ns) == BERLIN.write(time_ns)
    finally:
        monkeypatch.undo()
        time.tzset()


@pytest.mark.parametrize("name", ["Berlin", "", "+1", "+25:00", "../etc", "utc+1"])
def test_unknown_zone_is_rejected(name: str) -> None:
    with pytest.raises(ValueError, match="expected UTC, local"):
        Zone(name)
