"""The laws of the simulated pair, confirmed with real processes, a real network and third-party peers."""

import signal
from contextlib import ExitStack

import pytest

from tests.features.redundancy.namespace_site import NamespaceSite
from tests.system.process import no_tracebacks

pytestmark = [pytest.mark.interop, pytest.mark.timeout(900)]
INHIBIT = "/v1/interventions/station/setpoint"


class Shift(NamespaceSite):
    """Counts in the devices and sends commands. Each step waits for its effect."""

    count = rounds = 0

    def step(self, *readers):
        """Advance the shared device's counter, and wait until these gateways have read it."""
        self.count += 1
        self.devices["plc"].set("int16", 0, self.count, "good")
        self.until(lambda: all(self._read(member) == self.count for member in readers), "a scan")

    def _read(self, member):
        points = self.request(member, "GET", "/v1/points")["points"]
        return next(point.get("value") for point in points if point["name"] == "plc/count")

    def count_until_active(self, member, *readers):
        def is_active():
            self.step(*readers)
            return all(
                self.request(reader, "GET", "/v1/redundancy").get("active") == member for reader in readers
            )

        self.until(is_active, f"gateway {member} is active")

    def read_exclusive_links(self):
        self.step()
        self.devices["station"].set("scaled", 2, self.count, "good")
        self.devices["rtu"].set("ai", 0, self.count, "good")
        self.until(lambda: all(self.count in values for values in self.values.values()), "all devices")

    def operate(self):
        """Repeat all earlier commands, and send a new one to each device. Only that one may be written."""
        self.read_exclusive_links()
        self.rounds += 1
        for name, device in self.devices.items():
            for value in range(1, self.rounds + 1):
                reply = self.command(name, value)
                assert reply["outcome"] in {"sent", "confirmed"} or value < self.rounds, reply
            assert [value for _, value in device.take_commands()] == [self.rounds]

    def resend_until_answered(self, value):
        """Return the outcome of a command to the station. A message that no gateway takes has no reply."""
        start = len(self.replies)

        def outcome():
            identity = self.send("station", value)
            return next((reply["outcome"] for reply in self.replies[start:] if reply["id"] == identity), None)

        return self.until(outcome, f"a reply to {value}")

    def write_to_station(self):
        """Send new commands until the station has confirmed one, and return its value."""

        def is_written():
            self.rounds += 1
            return self.resend_until_answered(self.rounds) in {"sent", "confirmed"}

        self.until(is_written, "a write")
        return self.rounds

    def await_all_rows(self):
        self.until(lambda: set(range(1, self.count + 1)) <= set(self.rows("plc")), "all rows")

    def await_single_copies(self):
        """Count until five values in a row have reached the subscriber and the database exactly once."""
        start = self.count

        def has_overlap_ended():
            self.step(1, 2)
            settled = range(max(start, self.count - 25), self.count - 20)  # at least 4 s old
            receivers = (self.values["plc"], self.rows("plc"))
            return all(list(map(values.count, settled)) == [1] * 5 for values in receivers)

        self.until(has_overlap_ended, "the end of the overlap")


@pytest.mark.long
def test_a_pause_and_a_kill_leave_no_gap_in_the_database_and_repeat_no_command(tmp_path):
    """Every assertion also holds if a stalled machine moves the role or rejects a command."""
    with ExitStack() as stack:
        site = Shift(tmp_path, stack)
        first = site.until(
            lambda: site.request(3, "GET", "/v1/redundancy").get("active"), "an active gateway"
        )
        second = 3 - first
        site.step(1, 2)
        site.until(lambda: site.count in site.rows("plc"), "the first row")
        before = site.write_to_station()

        site.members[first].running.send_signal(signal.SIGSTOP)
        try:
            site.count_until_active(second, second)
            during = site.write_to_station()  # the command also waits in the socket of the paused gateway
        finally:
            site.members[first].running.send_signal(signal.SIGCONT)
        site.step(1, 2)
        site.await_all_rows()

        site.members[second].kill()
        site.count_until_active(first, first)
        after = site.write_to_station()
        site.resend_until_answered(before)
        site.resend_until_answered(during)
        site.devices["station"].set("scaled", 2, 77, "good")
        site.until(lambda: 77 in site.rows("station"), "a value of the exclusive link")
        site.await_all_rows()
        written = [value for _, value in site.devices["station"].take_commands()]
        assert {before, during, after} <= set(written)
        assert len(written) == len(set(written))


@pytest.mark.long
def test_a_pair_survives_a_kill_a_pause_a_one_way_partition_and_a_switch(tmp_path):
    with ExitStack() as stack:
        site = Shift(tmp_path, stack)
        first = site.until(
            lambda: site.request(3, "GET", "/v1/redundancy").get("active"), "an active gateway"
        )
        second = 3 - first
        site.count_until_active(first, 1, 2)
        site.operate()

        site.request(first, "PUT", INHIBIT, do="inhibit")
        site.until(
            lambda: (
                not site.request(first, "GET", "/v1/interventions")["interventions"][0].get("unconfirmed")
            ),
            "a confirmed inhibit",
        )
        before = {name: len(site.values[name]) for name in ("station", "rtu")}
        site.members[first].kill()
        site.count_until_active(second, second)
        site.read_exclusive_links()
        assert all(None in site.values[name][start:] for name, start in before.items()), "an unmarked gap"
        assert "inhibit" in site.command("station", 999)["reason"]
        site.request(second, "DELETE", INHIBIT)
        site.operate()
        site.start(first)
        site.count_until_active(second, 1, 2)

        site.members[second].running.send_signal(signal.SIGSTOP)
        site.count_until_active(first, first)
        site.operate()  # these commands also wait in the socket of the paused gateway
        site.members[second].running.send_signal(signal.SIGCONT)
        site.count_until_active(first, 1, 2)

        site.network.drop_from(first, second, 3)
        site.count_until_active(second, second)
        site.operate()
        site.network.heal()
        site.count_until_active(second, 1, 2)
        site.await_single_copies()

        site.request(second, "POST", "/v1/redundancy/switch")
        site.count_until_active(first, 1, 2)
        site.operate()

        expected = set(range(1, site.count + 1))
        site.until(lambda: expected <= set(site.values["plc"]), "all values at the subscriber")
        site.await_all_rows()
        assert not any(device.take_commands() for device in site.devices.values())
        no_tracebacks(site.members.values())
