"""How long continuous scans pause: for commands, for uplinks, and on a machine that is too slow."""

import time
from unittest.mock import Mock

import pytest

from gateway.aio.host.busy import busy_ns
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.scans import scan_throttle
from gateway.pipeline.flow.scans.scan_throttle import ScanThrottle
from gateway.pipeline.flow.values.image import Image

MS = 1_000_000


class Machine:
    """A simulated processor. `pass_time` advances in steps of 20 ms, of which reading uses `share`."""

    def __init__(self):
        self.now_ns = self.used_ns = 0
        self.lag, self.is_replaying, self.looks = 0, False, 0
        self.pace = ScanThrottle(self, lambda: self.used_ns)
        self.pace.windows = (self,)
        self.gets_commands = False

    def monotonic_ns(self):
        return self.now_ns

    def pass_time(self, *, share, windows=1):
        for _ in range(windows):
            self.now_ns += 20 * MS
            self.used_ns += int(20 * MS * share)
            if self.gets_commands:
                self.pace.on_command(self.now_ns)
            pause_ns = self.pace.pause_ns()
        return pause_ns


def test_reading_leaves_idle_time_while_commands_arrive():
    machine = Machine()
    machine.gets_commands = True
    assert machine.pass_time(share=0.99, windows=20) == 0  # without command rules
    machine.pace.has_command_rules = True
    machine.pass_time(share=0.99)
    assert 0 < machine.pass_time(share=0.95, windows=3) < machine.pass_time(share=0.95, windows=20)
    assert machine.pass_time(share=0.95, windows=200) == scan_throttle.SPACED_NS_MAX
    assert machine.pass_time(share=0.5, windows=200) == 0  # four seconds later
    assert machine.pass_time(share=0.95, windows=20) > 0


def test_command_rule_slows_scans_only_for_ten_seconds_after_a_command():
    machine = Machine()
    machine.pace.has_command_rules = True
    assert machine.pass_time(share=0.99, windows=20) == 0
    assert set(machine.pace.pauses_ns(5)) == {0}
    machine.pace.on_command(machine.now_ns)
    assert machine.pass_time(share=0.99, windows=499) == scan_throttle.SPACED_NS_MAX
    assert len(set(machine.pace.pauses_ns(5))) == 5, "scans start one at a time"
    assert machine.pass_time(share=0.99, windows=200) == 0


def test_hub_reports_each_command_to_the_throttle():
    machine = Machine()
    hub = Hub(
        clock=Mock(monotonic_ns=machine.monotonic_ns),
        journal=Mock(),
        epoch=1,
        image=Image(()),
        set_alarm=Mock(),
        busy_ns=Mock(),
    )
    hub.pace.on_command = Mock()
    hub.hold()
    hub.pace.on_command.assert_called_once_with(machine.now_ns)


def test_reading_slows_down_during_replay_on_a_saturated_processor():
    machine = Machine()
    machine.is_replaying = True
    assert machine.pass_time(share=0.8, windows=50) == 0  # the broker or the network is the bottleneck
    assert machine.pass_time(share=1.0, windows=50) == scan_throttle.SPACED_NS_MAX
    machine.is_replaying = False
    assert machine.pass_time(share=1.0, windows=200) == 0


@pytest.mark.parametrize("scans_per_s", [1_000, 4_000])
def test_values_are_delivered_from_memory_however_slow_the_processor_is(scans_per_s):
    """Simulate 100 devices and a processor that reads or delivers `scans_per_s` scans a second."""
    machine = Machine()
    ready_ns, waiting, delivered = [0] * 100, 0, 0
    cost_ns = 1_000_000_000 // scans_per_s
    worst = 0
    for _ in range(6 * scans_per_s):
        machine.now_ns += cost_ns
        due = min(range(100), key=ready_ns.__getitem__)
        if ready_ns[due] <= machine.now_ns:  # reading has priority, as in the event loop
            waiting += 1
            machine.lag = waiting
            machine.used_ns += cost_ns
            ready_ns[due] = machine.now_ns + machine.pace.pause_ns()
        elif waiting:
            waiting -= 1
            machine.lag = waiting
            machine.used_ns += cost_ns
            delivered += 1
        if machine.now_ns > 3_000_000_000:
            worst = max(worst, waiting)
    assert worst < 500  # the window holds 500 records of 100 values
    assert delivered > 0.4 * 6 * scans_per_s  # the maximum is 0.5


@pytest.mark.parametrize(
    ("lags", "gets_commands", "pauses"),
    [((16, 64), False, False), ((48, 64), False, True), ((16, 200), False, True), ((16, 64), True, True)],
    ids=["bursts", "standing queue", "large bursts", "bursts with commands"],
)
def test_bursts_that_the_uplink_clears_do_not_pause_scans(lags, gets_commands, pauses):
    machine = Machine()
    machine.pace.has_command_rules = gets_commands
    machine.pace.on_command(0)
    for lag in lags * 20:
        machine.lag = lag
        machine.now_ns += 2 * MS
        machine.used_ns += 2 * MS
        pause_ns = machine.pace.pause_ns()
    assert (pause_ns > 0) == pauses


def test_scans_that_end_together_get_the_same_pause():
    machine = Machine()
    machine.lag = 100
    machine.now_ns += 20 * MS
    first_ns = machine.pace.pause_ns()
    machine.lag = 300
    assert machine.pace.pause_ns() == first_ns > 0
    machine.now_ns += scan_throttle.PAUSE_CACHE_NS
    assert machine.pace.pause_ns() == 3 * first_ns


def test_working_thread_counts_as_busy_and_sleeping_thread_does_not():
    def busy_share(step):
        start_ns, before_ns = time.monotonic_ns(), busy_ns()
        while time.monotonic_ns() < start_ns + 15 * MS:
            step()
        return (busy_ns() - before_ns) / (time.monotonic_ns() - start_ns)

    # Waiting for a processor counts as busy. Try several times, because the whole machine may stall.
    assert any(busy_share(lambda: sum(range(1000))) > 0.8 for _ in range(100))
    assert any(busy_share(lambda: time.sleep(0.1)) < 0.2 for _ in range(40))
