"""The rules for device times, which the hub applies to the batches of every driver."""

from __future__ import annotations

import pytest

from gateway.core import quality as q
from gateway.core.batch import BatchCause
from gateway.kit.device_clock import report_clock
from gateway.pipeline.flow.reporting.report import ReportOn, ReportPolicy
from gateway.pipeline.flow.values.overrides import mark_substituted
from gateway.pipeline.flow.values.staleness import Staleness
from tests.pipeline.flow.hub_rig import MS, S
from tests.pipeline.flow.source_time_rig import DOUBTED, HOUR, LOST, YEAR, SourceTimeRig

STALE = q.UNCERTAIN | q.STALE


# Order


@pytest.mark.parametrize("is_response_timed", [False, True])
def test_buffered_event_that_arrives_after_the_response_is_history(is_response_timed: bool) -> None:
    site = SourceTimeRig()
    site.respond(10, site.now if is_response_timed else None)
    old = site.now - HOUR
    site.put((0, 5, old), (1, 6, old))
    assert (site.current(0), site.current(1)) == ((10, 0), (6, 0))
    assert site.stored_records()[-1] == (5, 0, old, BatchCause.HISTORY)
    site.wait(10)
    assert site.requests == 1
    site.respond(10)
    site.wait(2)
    assert (site.current(), site.warning()) == ((10, 0), "")
    site.event(11, site.now)
    assert site.current() == (11, 0)


def test_events_within_a_batch_are_ordered_by_time() -> None:
    site = SourceTimeRig()
    site.event(0, site.now)
    site.wait(5)
    site.put((0, 2, site.now), (0, 1, site.now - MS))
    assert site.current() == (2, 0)
    assert sorted(value for value, *_ in site.stored_records()) == [0, 1, 2]  # type: ignore[type-var]  # numbers


def test_a_heartbeat_does_not_repeat_an_older_event() -> None:
    site = SourceTimeRig(ReportPolicy(heartbeat_ns=5 * S))
    site.scan(10, 20)
    site.event(5, site.now - HOUR)
    site.wait(6)
    assert site.stored_records()[-1][0] == 10


def test_releasing_an_override_does_not_expose_an_older_event() -> None:
    site = SourceTimeRig()
    site.respond(10)
    site.hub.override({"d/t0": mark_substituted(7)})
    site.put((0, 5, site.now - HOUR), cause=BatchCause.HISTORY)
    site.hub.override({})
    assert site.current() == (10, 0)


@pytest.mark.parametrize("step", [10 * S, HOUR, 20 * YEAR])
def test_a_clock_that_is_set_back_does_not_freeze_a_busy_tag(step: int) -> None:
    site = SourceTimeRig()
    site.event(0, site.now)
    for value in range(1, 4):
        site.wait(1)
        site.event(value, site.now - step)
    for value in range(4, 8):
        site.wait(1)
        site.event(value, site.now - step)
        assert site.current() == (value, DOUBTED if step > 300 * S else 0)


def test_a_single_event_after_a_clock_was_set_back_is_verified_by_a_request() -> None:
    site = SourceTimeRig()
    site.event(0, site.now)
    site.wait(100)
    site.event(1, site.now - HOUR)
    site.wait(1)
    assert site.requests == 1
    site.respond(1)
    site.wait(1)
    assert site.current() == (1, 0)
    assert "60 min behind" in site.warning()
    site.event(2, site.now - HOUR)
    assert site.current() == (2, DOUBTED)


@pytest.mark.parametrize("ahead", [60 * S, HOUR, 70 * YEAR])
def test_a_time_in_the_future_does_not_freeze_a_tag(ahead: int) -> None:
    site = SourceTimeRig()
    site.event(1, site.now + ahead)
    site.wait(1)
    site.event(2, site.now)
    assert (site.current(), site.warning()) == ((2, 0), "")


def test_the_last_notification_of_a_subscription_is_current_whatever_its_time() -> None:
    site = SourceTimeRig(is_always_current=True)
    site.event(1, site.now)
    site.event(2, site.now - HOUR)
    assert site.current() == (2, 0)


# Outages


@pytest.mark.parametrize("is_always_current", [False, True])
@pytest.mark.parametrize("has_changed", [False, True])
def test_a_tag_is_good_in_the_history_after_an_outage(is_always_current: bool, has_changed: bool) -> None:
    site = SourceTimeRig(is_always_current=is_always_current)
    first = site.now
    site.event(1, first)
    for _ in range(2):
        site.wait(20)
        site.lose()
        site.wait(20)
        back, value, at = site.now, 1 + has_changed, first + has_changed * S
        site.event(value, at)
        site.wait(5)
        assert site.current() == site.latest_in_history() == (value, 0)
        assert site.stored_records()[-1][2] == back
        assert (value, 0, at, BatchCause.EVENT) in site.stored_records()
    assert not site.warning()


def test_an_unchanged_value_is_published_once_after_an_outage() -> None:
    site = SourceTimeRig(is_always_current=True)
    at = site.now - YEAR
    site.event(1, at)
    site.wait(1)
    site.lose()
    site.wait(1)
    site.event(1, at)
    back = site.now
    site.wait(5)
    assert [record[:3] for record in site.stored_records()[2:]] == [(1, 0, back)]
    site.event(2, site.now - 100 * MS)
    site.wait(5)
    assert [record[0] for record in site.stored_records()[3:]] == [2]


def test_a_late_point_with_an_old_time_is_good_in_the_history_at_once() -> None:
    site = SourceTimeRig(is_always_current=True)
    at = site.now - HOUR
    site.event(None, None, quality=q.BAD | q.NO_SUCH_ADDRESS)
    site.wait(5)
    site.event(1, at)
    expected = [(1, 0, at, BatchCause.EVENT), (1, 0, site.now, BatchCause.INTEGRITY)]
    assert site.stored_records()[1:] == expected
    site.wait(5)
    assert site.stored_records()[1:] == expected


def test_history_is_good_after_a_server_ends_an_outage_with_an_old_time() -> None:
    site = SourceTimeRig(is_always_current=True)
    at = site.now
    site.event(1, at)
    site.wait(5)
    site.event(None, site.now, quality=LOST)
    site.wait(5)
    site.event(1, at)
    site.wait(2)
    assert site.latest_in_history() == (1, 0)


def test_scans_with_an_unchanged_device_time_get_arrival_time_after_an_outage() -> None:
    site = SourceTimeRig(ReportPolicy(on=ReportOn.SCAN))
    at = site.now
    site.scan(1, 2, at=at)
    site.wait(1)
    site.lose()
    for _ in range(3):
        site.wait(1)
        site.scan(1, 2, at=at)
        assert site.stored_records()[-1][:3] == (1, 0, site.now)
    site.wait(1)
    site.scan(3, 4, at=site.now - MS)
    assert site.stored_records()[-1][:3] == (3, 0, site.now - MS)


def test_buffered_events_keep_their_times_and_raise_no_clock_warning() -> None:
    site = SourceTimeRig()
    site.event(0, site.now)
    site.wait(30)
    start = site.now - 20 * S  # the loss was noticed late
    site.lose()
    site.rig.clock.now_ns += 10 * HOUR
    for value in range(1, 10):
        site.event(value, start + value * 10 * S)
        site.wait(1)
    site.wait(5)
    assert site.stored_records()[2:] == [
        (value, 0, start + value * 10 * S, BatchCause.EVENT) for value in range(1, 10)
    ]
    assert (site.warning(), site.requests) == ("", 0)


# Clocks


@pytest.mark.parametrize("is_always_current", [False, True])
@pytest.mark.parametrize("offset", [-14 * YEAR, -HOUR, HOUR, 70 * YEAR])
def test_a_clock_that_is_far_off_is_reported_until_it_is_set(
    is_always_current: bool, offset: int, caplog: pytest.LogCaptureFixture
) -> None:
    site = SourceTimeRig(is_always_current=is_always_current)
    for value in range(6):
        site.event(value, site.now + offset)
        site.wait(1)
    assert site.current() == (5, DOUBTED)
    assert site.stored_records()[-1][2] == site.now - S + offset
    assert ("ahead" if offset > 0 else "behind") in site.warning()
    assert "the clock of d is" in site.warning()
    assert "timestamps: gateway" in site.warning()
    assert [record.message for record in caplog.records] == ["device clock has a large offset"]
    site.event(6, site.now)
    assert (site.current(), site.warning()) == ((6, 0), "")


def test_a_wrong_time_does_not_leave_the_previous_value_good_in_the_history() -> None:
    site = SourceTimeRig()
    site.respond(1)
    site.wait(1)
    now, wrong_time = site.now, site.now + 70 * YEAR
    site.event(2, wrong_time)
    site.event(3, wrong_time + S)
    records = [record[:3] for record in site.stored_records()[1:]]
    assert records == [(2, DOUBTED, now), (2, DOUBTED, wrong_time), (3, DOUBTED, wrong_time + S)]


def test_a_wrong_time_affects_only_its_own_tag() -> None:
    site = SourceTimeRig()
    site.put((0, 1, site.now + 100 * YEAR), (1, 2, site.now))
    assert (site.current(0), site.current(1)) == ((1, DOUBTED), (2, 0))


def test_old_times_of_unchanged_values_raise_no_clock_warning() -> None:
    site = SourceTimeRig()
    at = site.now - 3 * YEAR
    for _ in range(10):
        site.scan(1, 2, at=at)
        site.wait(1)
    assert (site.current(), site.warning()) == ((1, 0), "")


def test_a_reported_clock_applies_to_the_first_value() -> None:
    site = SourceTimeRig(is_always_current=True)
    report_clock(site.hub, ["d"], site.now - 14 * YEAR)
    site.event(1, site.now - 14 * YEAR)
    assert site.current() == (1, DOUBTED)
    assert "14.0 years behind" in site.warning()
    report_clock(site.hub, ["d"], site.now)
    assert not site.warning()


def test_gateway_time_replaces_device_time_but_not_that_of_recorded_values() -> None:
    site = SourceTimeRig(uses_gateway_time=True)
    report_clock(site.hub, ["d"], site.now - 14 * YEAR)
    site.event(1, site.now - 14 * YEAR)
    site.put((0, 2, site.now - HOUR), cause=BatchCause.HISTORY)
    assert site.stored_records() == [
        (1, 0, site.now, BatchCause.EVENT),
        (2, DOUBTED, site.now - HOUR, BatchCause.HISTORY),
    ]
    assert not site.warning()


# Values that are not read again


@pytest.mark.parametrize("on", list(ReportOn))
@pytest.mark.parametrize("has_event", [False, True])
def test_a_stale_value_is_published_once_with_its_time(on: ReportOn, has_event: bool) -> None:
    site = SourceTimeRig(ReportPolicy(on=on))
    site.hub.staleness = Staleness({site.layout: 13 * S})
    site.wait(20)
    assert not site.stored_records()
    site.scan(1, 2)
    read = site.now
    if has_event:
        site.event(3, None, column=1)
    site.wait(13)
    assert site.current() == (1, 0)
    site.wait(1)
    assert site.current() == (1, STALE)
    site.wait(60)
    assert [record[:3] for record in site.stored_records()] == [(1, 0, read), (1, STALE, read)]
    site.scan(1, 2)
    assert site.stored_records()[-1][:3] == (1, 0, site.now)


def test_an_event_does_not_change_the_time_of_a_neighbour_in_a_heartbeat() -> None:
    site = SourceTimeRig(ReportPolicy(heartbeat_ns=5 * S))
    site.scan(1, 2)
    read = site.now
    site.wait(2)
    site.event(3, None, column=1)
    site.wait(10)
    assert [at for _, _, at, _ in site.stored_records("t0")] == [read] * 3
    assert site.stored_records("t1")[-1][2] == read + 2 * S
