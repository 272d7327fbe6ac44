"""The hour of events with three-octet time tags."""

import asyncio

import pytest

from drivers.iec104.polling.short_times import ShortTimes
from drivers.iec104.timestamps import UNRELIABLE_TIME, Zone
from drivers.iec104.wire.asdu import Asdu
from drivers.iec104.wire.terms import Cause, TypeId
from tests.drivers.iec104.line_rig import DeviceServer, site
from tests.drivers.iec104.plant import driven

ZONE = Zone("+05:30")
MINUTE = 60 * 10**9
MIDNIGHT = 1_782_844_200 * 10**9  # in that zone


def at(text):
    hour, minute = text.split(":")
    return MIDNIGHT + (int(hour) * 60 + int(minute)) * MINUTE


@pytest.mark.parametrize(
    "story",
    [
        # Each step is its time of arrival, and then `up`, `down`, `set`, an announced hour, or an event's
        # true time with the time that it gets if that differs. `?` is a marked time.
        "12:10 up, 12:10 hour 10:00, 12:10 10:55, 12:10 hour 11:00, 12:10 11:30",
        "10:00 up, 10:01 hour 10:00, 10:20 down, 13:00 up, 13:00 10:45",
        "12:10 up, 12:10 10:55 11:55?, 12:10 11:10 12:10?, 12:10 11:30 11:30?, 12:12 12:11",
        "12:10 up, 12:10 12:10",
        "10:00 up, 11:25 down, 12:10 up, 12:10 11:30",
        "10:00 up, 12:00 down, 12:10 up, 12:10 12:25",  # a clock that is ahead
        "09:00 up, 10:00 down, 12:10 up, 12:10 down, 12:11 up, 12:11 10:55 11:55?",
        "10:00 up, 10:01 hour 10:00, 11:20 11:20, 11:30 down, 14:00 up, 14:00 12:45 13:45?",
        "10:00 up, 10:01 hour 10:00, 10:20 down, 13:00 up, 13:00 10:55, 13:00 11:10 12:10?",
        "10:00 up, 11:00 hour 11:00, 11:00 10:59, 11:01 11:01",
        "10:00 up, 10:10 hour 07:00, 10:11 07:11, 10:12 set, 10:13 10:13",
    ],
)
def test_event_has_its_hour_or_is_marked(story):
    times = ShortTimes(ZONE)
    for step in story.split(", "):
        arrival, what, *rest = step.split()
        if what == "hour":
            times.announce(ZONE.write(at(rest[0]) + 1234 * 10**6), at(arrival))
        elif ":" in what:
            expected = rest[0] if rest else what
            times.on_traffic(at(arrival))
            found = times.read(ZONE.write(at(what))[:3], at(arrival))
            assert found == (at(expected.rstrip("?")), UNRELIABLE_TIME if "?" in expected else 0), step
        else:
            actions = {
                "up": times.on_transfer_start,
                "down": times.on_transfer_stop,
                "set": times.on_clock_set,
            }
            actions[what](at(arrival))


def test_hour_that_is_announced_as_invalid_marks_its_events():
    times = ShortTimes(ZONE)
    times.announce(ZONE.write(at("10:00"), UNRELIABLE_TIME), at("12:00"))
    assert times.read(ZONE.write(at("10:05"))[:3], at("12:00")) == (at("10:05"), UNRELIABLE_TIME)


@pytest.mark.parametrize("is_announced", [True, False])
def test_buffered_trip_on_a_line(is_announced):
    async def script(rig):
        await asyncio.sleep(2)
        time_ns = (rig.shown.batches[-1].received_ns // MINUTE - 75) * MINUTE
        tag = Zone().write(time_ns)
        if is_announced:
            rig.station.queue(Asdu(TypeId.C_CS_NA_1, Cause.SPONTANEOUS, 3, (0,), ((tag,),)))
        rig.station.queue(Asdu(TypeId.M_DP_TA_1, Cause.SPONTANEOUS, 3, (2,), ((1,), (tag[:3],))))
        await asyncio.sleep(5)
        found = [(b.source_time_ns, b.time_quality) for b in rig.shown.batches if b.source_time_ns]
        assert found == [(time_ns, 0) if is_announced else (time_ns + 60 * MINUTE, UNRELIABLE_TIME)]

    driven(site(), script, station=DeviceServer)
