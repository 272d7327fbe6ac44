"""Every kind of point against every served and bridged type, with third-party software at both ends.

Each pair gives the result in `pairs.py`, or `gateway check` names it. One gateway serves them all.
"""

from __future__ import annotations

import time
from collections import defaultdict
from contextlib import ExitStack

import pytest

from gateway.features.demo.ports import free_port
from tests.conversions import pairs
from tests.conversions.ends import CLIENTS, DEVICES
from tests.conversions.pair_site import PairSite
from tests.support.peers import require
from tests.support.timeouts import Deadline, scaled_timeout
from tests.system.process import Gateway, no_tracebacks
from tests.system.waiting import POLL_MAX_S, until

# Long: it is the whole matrix of the conversions.
pytestmark = [pytest.mark.interop, pytest.mark.long]
POSITIONS = {"single": {"off": False, "on": True}, "double": {"off": 1, "on": 2}}


def raw_value(form, column):
    value = pairs.value_of(form, column)
    return value if form.kind in pairs.STATES else form.encode(value)


def remaining(find_problems):
    """Poll until there are no problems, and return those that are left at the deadline."""
    deadline = Deadline(10)
    while (problems := list(find_problems())) and not deadline.has_expired():
        time.sleep(POLL_MAX_S)
    return problems


class ProtocolPairRig:
    """The devices, the gateway and the clients."""

    def __init__(self, stack, folder):
        self.site, self.gateway = PairSite(), Gateway(folder)
        ports = {protocol: free_port() for protocol in DEVICES}
        self.site.write_checked(self.gateway.config_dir / "gateway.yaml", ports)
        self.power = stack.enter_context(ExitStack())
        self.devices = {}
        for protocol, start in DEVICES.items():
            points = [
                (place.form.name, place.at, raw_value(place.form, 0) if place in self.site.inputs else 0)
                for place in self.site.places(protocol)
            ]
            self.devices[protocol] = start(self.power, ports[protocol], points)
        stack.callback(self.gateway.kill)
        self.gateway.start()
        for place in self.site.outputs:
            self.gateway.await_good(place.tag)
        self.clients = {
            protocol: connect(stack, self.gateway.server_port(f"{protocol}-server"), scaled_timeout(20))
            for protocol, connect in CLIENTS.items()
        }
        self.samples = {}  # the value and quality of each input
        self.good_values = defaultdict(list)
        self.received = defaultdict(list)  # by protocol and address

    def set_inputs(self, column, quality):
        for place in self.site.inputs:
            form = place.form
            if quality == "good" or quality in form.flags:
                # Devices start with the first value, but a station's counters are in no interrogation.
                if column or str(form) == "iec104-counter":
                    self.devices[form.protocol].set(form.name, place.at, raw_value(form, column), quality)
                self.samples[place] = (pairs.value_of(form, column), quality)
            if quality == "good":
                self.good_values[place].append(pairs.value_of(form, column))

    def collect_commands(self, *protocols):
        for protocol in protocols:
            for at, effect in self.devices[protocol].take_commands():
                self.received[protocol, at].append(effect)

    def wrong_verdicts(self):
        for pair in self.site.pairs:
            point, other, verdict = pair.point.form, pair.other.form, pair.error or pair.warning
            is_required = pairs.must_convert(point, other)
            if pair.use == "command":
                effects = [pairs.right_effects(point, other, meaning) for meaning, _ in pairs.requests(other)]
                has_meaning = any(map(any, effects))
                is_required = is_required and any(map(all, effects))
            else:
                has_meaning = pairs.has_meaning(point, other, is_bridge=pair.use == "bridge")
            if not has_meaning and not verdict:
                yield f"{pair}: has no meaning, but check does not name it"
            if has_meaning and is_required and verdict:
                yield f"{pair}: must work, but check says {verdict}"

    def wrong_readings(self):
        for protocol, client in self.clients.items():
            served = [pair for pair in self.site.running("read") if pair.other.form.protocol == protocol]
            readings = client.read([(pair.other.form.name, pair.other.at) for pair in served])
            for pair, reading in zip(served, readings, strict=True):
                sample = (None, "invalid") if pair.warning else self.samples[pair.point]
                if not pairs.is_right_reading(pair.point.form, pair.other.form, sample, reading):
                    yield f"{pair}: {sample} reads as {reading}"

    def wrong_bridges(self):
        self.collect_commands(*self.devices)
        for pair in self.site.running("bridge"):
            target = pair.other.form
            effects = [
                pairs.bridged_effect(pair.point.form, target, value) for value in self.good_values[pair.point]
            ]
            # The state that the gateway finds at its start is no reason for a pulse, step or double command.
            if target.name in {"pulse", "step", "double", "breaker"}:
                del effects[0]
            expected = [part for effect in effects for part in effect]
            if (found := self.received[target.protocol, pair.other.at]) != expected:
                yield f"{pair}: the target received {found}, expected {expected}"

    def wrong_commands(self):
        for pair in self.site.running("command"):
            for meaning, raw in pairs.requests(pair.other.form):
                right = pairs.right_effects(pair.point.form, pair.other.form, meaning)
                if str(pair.point.form) == str(pair.other.form) == "iec104-double":
                    right = [[raw]]  # including its qualifier
                is_confirmed, found = self._command(pair, raw, has_end=["on", "off"] in right)
                if is_confirmed != bool(found) or (found not in right and (found or not pair.warning)):
                    yield f"{pair}: {raw!r} ({is_confirmed=}) arrived as {found}, expected one of {right}"
        self.collect_commands(*self.devices)
        for place in self.site.inputs + self.site.outputs:
            if found := self.received[place.form.protocol, place.at]:
                yield f"{place.tag} received {found} without a command"

    def _command(self, pair, raw, *, has_end):
        served, protocol = pair.other.form, pair.point.form.protocol
        is_confirmed = self.clients[served.protocol].command(served.name, pair.other.at, raw)

        def received():
            self.collect_commands(protocol)
            return self.received[protocol, pair.point.at]

        if "on" in received() and (has_end or pair.point.form.name == "pulse"):
            until(lambda: received()[-1] == "off", f"{pair}: the end of the pulse")
            self._await_idle(pair.point)
        if received() and protocol == "iec104" and str(served) == "iec104-double":
            self._move(pair, raw, received()[-1])
        return is_confirmed, self.received.pop((protocol, pair.point.at))

    def _move(self, pair, request, effect):
        """Report the commanded position, because a moving switch takes no further command."""
        name, centre = pair.point.form.name, self.clients["iec104"]
        raw = POSITIONS[name][effect.split()[0]] if name in POSITIONS else effect
        self.devices["iec104"].set(name, pair.point.at, raw, "good")
        position = POSITIONS["double"][request.split()[0]]
        until(lambda: centre.read([("double", pair.other.at)])[0][0] == position, f"{pair}: the position")

    def _await_idle(self, point):
        """Wait until the gateway knows that a pulse has ended, which it shows by accepting "off"."""
        until(lambda: self.clients["opcua"].command("Boolean", point.tag, False), "the output is not busy")
        self.collect_commands("modbus")
        assert self.received["modbus", point.at].pop() == "off"


def assert_none(problems):
    lines = list(problems)
    assert not lines, "\n".join(lines)


@pytest.mark.timeout(180)
def test_every_pair_is_right_or_named_by_check(tmp_path):
    for peer in "c104", "opendnp3", "pymodbus", "asyncua":
        require(peer)
    with ExitStack() as stack:
        plant = ProtocolPairRig(stack, tmp_path)
        assert_none(plant.wrong_verdicts())
        for column, quality in pairs.ROUNDS:
            plant.set_inputs(column, quality)
            assert_none(remaining(plant.wrong_bridges))
            assert_none(remaining(plant.wrong_readings))
        assert_none(plant.wrong_commands())
        assert_none(plant.wrong_bridges())
        plant.power.close()
        plant.samples = dict.fromkeys(plant.samples, (None, "invalid"))
        assert_none(remaining(plant.wrong_readings))
    no_tracebacks([plant.gateway])
