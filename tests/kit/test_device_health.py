"""Unresponsive devices: when they are demoted, for how long, and what the status shows."""

from __future__ import annotations

from gateway.config.models import Demote
from gateway.kit.device_health import UNRESPONSIVE_SHARE, DeviceHealth, SharedLinkState

S = 10**9
DEMOTE = Demote(after=3, retry="30s")  # type: ignore[call-arg]  # as users write it


def test_device_is_demoted_after_consecutive_failures() -> None:
    device = DeviceHealth("a", demote=DEMOTE)
    assert device.state == "unknown"
    assert not device.record_response()
    assert device.state == "ok"
    assert [device.record_failure("no answer", at * S) for at in (1, 2)] == [False, False]
    device.record_response()
    assert device.state == "degraded", "the caller must clear the reason after recovery"
    assert [device.record_failure("no answer", at * S) for at in (3, 4, 5)] == [False, False, True]
    assert (device.state, device.reason, device.failure_count) == ("demoted", "no answer", 5)
    assert device.is_backing_off(35 * S - 1)
    assert not device.is_backing_off(35 * S)
    assert device.record_failure("no answer", 36 * S), "one more is enough"
    assert device.is_backing_off(40 * S)
    assert device.record_response()
    assert not device.is_backing_off(40 * S)


def test_concurrent_requests_count_as_one_failure() -> None:
    device = DeviceHealth("a", demote=DEMOTE)
    assert not any(
        device.record_failure("no answer", (10 + number) * S, sent_ns=9 * S) for number in range(5)
    )
    assert (device.consecutive_failures, device.failure_count) == (1, 5)


def test_unresponsive_devices_get_a_limited_share_of_the_line() -> None:
    line = SharedLinkState()
    devices = [DeviceHealth(name, demote=DEMOTE, line=line, silence_ns=2 * S) for name in "abc"]
    for device in devices:
        device.demote(0)
    assert [device.retry_at_ns for device in devices] == [
        count * UNRESPONSIVE_SHARE * 2 * S for count in (1, 2, 3)
    ]
    devices[0].demote(0, took_ns=S // 100)
    assert devices[0].retry_at_ns == 30 * S, "an intermediary reports the failure immediately"


def test_a_rejection_and_a_battery_keep_the_slow_pace() -> None:
    plain, rejecting, battery = DeviceHealth("a"), DeviceHealth("b"), DeviceHealth("c", has_battery=True)
    for _ in range(3):
        for device in plain, rejecting, battery:
            device.record_failure("no", 0, is_rejection=device is rejecting)
    assert [device.retry_at_ns for device in (plain, rejecting, battery)] == [5 * S, 30 * S, 30 * S]


def test_device_that_never_responded_while_others_do_is_absent() -> None:
    for drops_absent in (True, False):
        line = SharedLinkState(drops_absent=drops_absent)
        present, absent = (DeviceHealth(name, demote=DEMOTE, line=line) for name in "ab")
        assert not absent.record_failure("no answer", 0), "no device has responded yet"
        present.record_response()
        assert absent.record_failure("no answer", S) is drops_absent
        assert not present.record_failure("no answer", S)


def test_problem_is_cleared_only_by_its_own_cause() -> None:
    device = DeviceHealth("a")
    device.set_problem("poll", "clock: rejected")
    assert not device.clear_problem("clock")
    assert device.clear_problem("poll")
    assert device.reason == ""
    assert not device.clear_problem("poll")

    device.set_problem("poll", "rejected")
    device.record_failure("timeout", 0)
    assert not device.clear_problem("poll")
    assert device.reason == "timeout"
