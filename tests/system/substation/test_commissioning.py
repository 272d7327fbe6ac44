"""A substation is commissioned with real processes, and judged by the devices' own logs.

Three relays (libiec61850) and a serial station (hat-drivers) have 300 signals, whose addresses come from a
spreadsheet. Two control centres (c104 and opendnp3) keep their default timeouts.
"""

import itertools
import time
from contextlib import ExitStack, closing, contextmanager

import pytest

from tests.support.cable import private_network
from tests.support.data_checks import data_check
from tests.system.substation.event_checks import Outage, check_events, logged, outstanding
from tests.system.substation.station_rig import (
    CENTRE_PORTS,
    CLOSED,
    GROUP,
    OPEN,
    RELAY_PORTS,
    SIGNALS,
    Centre,
    configuration,
    import_signal_list,
    now_ms,
    start_devices,
)
from tests.system.waiting import until

pytestmark = [pytest.mark.interop, pytest.mark.kills, pytest.mark.long, pytest.mark.timeout(900)]
RECOVERS_WITHIN_S = 60
QUIET_S = 4  # for events that must not come; late results and invalid states take up to 3 s
TRAVEL_MS = 12_000


class Job:
    def __init__(self, devices, gateway):
        self.devices, self.gateway, self.centres, self.outages = devices, gateway, [], []
        self._currents = itertools.count(4000)

    def trip(self, *relays):
        """In three stages of each relay, a start in L1 spreads to L2, trips and resets."""
        for relay, n in itertools.product(relays, (1, 2, 3)):
            tags = [f"start-{n}-a", f"start-{n}", f"start-{n}-b", f"trip-{n}"]
            self.devices[relay].change(
                (f"analog-{n}", next(self._currents)),
                *[(tag, 1) for tag in tags],
                *[(tag, 0) for tag in reversed(tags)],
                (f"analog-{n}", 100),
            )

    def pulse_station(self):
        self.devices["rtu"].change(*[(f"input-{n}", value) for value in (1, 0) for n in range(1, 6)])

    def await_centres(self):
        def missing():
            return {c.name: some[:5] for c in self.centres if (some := outstanding(c, self.devices))}

        with data_check():
            until(
                lambda: not missing(), lambda: f"{missing()}\n{self.gateway.log}", within_s=RECOVERS_WITHIN_S
            )

    @contextmanager
    def outage(self, kind, *devices):
        start_ms = now_ms()
        yield
        self.await_centres()
        time.sleep(QUIET_S)
        self.outages.append(Outage(kind, devices or self.devices, start_ms, now_ms()))


def switch_bays(job):
    """Each centre closes a disconnector, and the other one opens that bay's breaker meanwhile."""
    iec, dnp = job.centres
    orders = [
        (iec, "q1/disconnector", CLOSED),
        (dnp, "q2/disconnector", CLOSED),
        (dnp, "q1/breaker", OPEN),
        (iec, "q2/breaker", OPEN),
    ]
    for centre, name, position in orders:
        assert centre.operate(name, position), f"{centre.name} gives up on {name}"

    def ends():
        positions = {change.name: change for change in logged(job.devices, "change")}
        return all(name in positions and positions[name].value == to for _, name, to in orders) and positions

    end = until(ends, "the switches have arrived", within_s=30)
    commands = {command.name: command for command in logged(job.devices, "command")}
    for bay in ("q1", "q2"):
        start_ms = commands[f"{bay}/disconnector"].time_ms
        assert start_ms <= end[f"{bay}/breaker"].time_ms < start_ms + TRAVEL_MS - 1
    until(lambda: len(iec.log("termination")) == 2, "both terminations")
    for line, name in zip(iec.log("termination"), ("q2/breaker", "q1/disconnector"), strict=True):
        assert (line["at"], line["is_positive"]) == (SIGNALS[name].command_address("iec"), True)
        assert line["arrival_ms"] >= end[name].time_ms
    return sorted((name, position) for _, name, position in orders)


def cut_two_bays(job, cable):
    with job.outage("cut", "q1", "q2"):
        cable.cut(RELAY_PORTS["q1"], RELAY_PORTS["q2"])
        job.trip("q1", "q3")  # before the gateway can know
        job.devices["q2"].change(("input-1", 1))
        lost = "q1/breaker", "q2/breaker", GROUP
        until(
            lambda: all(centre.shown()[name] is None for centre in job.centres for name in lost),
            "both centres show the cut",
            within_s=40,
        )
        job.pulse_station()
        job.trip("q2", "q3")
        cable.heal()


def test_centres_get_each_change_with_its_time_and_nothing_else(tmp_path, make_gateway):
    with private_network() as cable, ExitStack() as stack:
        devices, gateway = start_devices(stack, tmp_path), make_gateway(configuration(tmp_path / "line"))
        stack.callback(gateway.kill)
        job = Job(devices, gateway)
        assert len(SIGNALS) == 300
        assert "606 points to add" in import_signal_list(gateway)  # at both centres, and six DNP3 controls
        with job.outage("start"):
            gateway.start()
            job.centres += [stack.enter_context(closing(Centre(name))) for name in CENTRE_PORTS]

        job.trip(*RELAY_PORTS)
        job.pulse_station()
        orders = switch_bays(job)
        job.await_centres()

        cut_two_bays(job, cable)
        with job.outage("restart", "q2"):
            devices["q2"].kill()
            devices["q2"].start()
            job.trip("q2")
        assert "events may be lost: q2" in gateway.log

        with job.outage("kill"):
            job.trip("q1")  # partly delivered, partly stored, and partly in transit
            gateway.kill()
            job.trip(*RELAY_PORTS)
            job.pulse_station()
            devices["q3"].change(("input-2", 1))
            gateway.start()
        assert "events may be lost" not in gateway.log

        job.trip(*RELAY_PORTS)
        job.pulse_station()
        job.await_centres()
        for centre in job.centres:
            check_events(centre, devices, job.outages)
        with data_check():
            assert sorted(command[:2] for command in logged(devices, "command")) == orders
        assert {link["state"] for link in gateway.status()["links"]} == {"up"}
