"""A pair of an earlier release is upgraded one member at a time, with real processes and a real broker."""

from __future__ import annotations

import json
import subprocess
import sys
import time
from collections import defaultdict
from contextlib import ExitStack, closing

import pytest

from gateway.features.demo import broker
from gateway.features.demo.mqtt_client import MqttClient
from gateway.features.demo.pair_counter import CounterDevice
from gateway.features.demo.ports import HOST, free_port
from script.releases import PREVIOUS_RELEASE, Release
from tests.cluster.members import Members
from tests.support.release import STEP, release_prefix, unpack_release
from tests.support.timeouts import scaled_timeout
from tests.system.process import no_tracebacks
from tests.system.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(240)]
PAIR = {"redundancy": {"name": "north", "gateways": [1, 2]}}
TAGS = {
    "strokes": {"at": "strokes", "type": "int", "alarm": {"high": 1}},
    "made": {"expr": "prev + strokes - prev(strokes)", "start": 0},
    "used": {"expr": "delta(strokes)", "every": "2s"},
}


class UpgradingPair:
    """The members, a counter and a subscriber. The last two run only during `wait`."""

    def __init__(self, folder, stack):
        self.device = stack.enter_context(closing(CounterDevice()))
        server = broker.start(broker.choose(), directory=folder, port=free_port())
        stack.callback(server.child.stop)
        server.wait_ready()
        self._client = stack.enter_context(closing(MqttClient(host=HOST, port=server.port, client_id="test")))
        site = {
            "scan": {"normal": "500ms"},
            "links": {
                "line": {"driver": "http", "url": f"http://{HOST}:{self.device.port}/", "timeout": "60s"}
            },
            "devices": {"press": {"link": "line", "tags": TAGS}},
            "uplinks": {"broker": {"kind": "mqtt", "url": f"mqtt://{HOST}:{server.port}"}},
            "publish": [{"uplink": "broker", "match": "press/*", "topic": "{gateway}/{tag}"}],
            "alarms": {"publish": [{"uplink": "broker", "topic": "north/alarms"}]},
        }
        self.members = Members(folder / "pair", site=lambda member: PAIR | (site if member < 3 else {}))
        stack.callback(self.members.stop)
        self.received = defaultdict(list)
        self.agreed = {}  # the total of both gateways, by time in ms

    def start(self, prefix):
        gateways = self.members.gateways.values()
        for gateway in gateways:
            arguments = ["cluster", "init", gateway.config_dir, "--state", gateway.state]
            subprocess.run([*prefix, sys.executable, "-m", "gateway.cli.main", *arguments], check=True)
        self._client.connect(timeout_s=scaled_timeout(10))
        self._client.subscribe("north/#", timeout_s=scaled_timeout(10))
        for gateway in gateways:
            gateway.launch(*prefix)
        self.settle()
        # Without this file, a gateway of the release looks like one that has counted alone.
        files = [
            self.members.gateways[member].state / "features/redundancy/shared-totals" for member in (1, 2)
        ]
        self.wait(lambda: all(file.exists() for file in files), "the first exchange of totals")

    def wait(self, condition, description):
        def step():
            self.device.serve()
            for message in self._client.messages(wait_s=0.1):
                self.received[message.topic.removeprefix("north/")].append(json.loads(message.payload))
            return condition()

        until(step, description, within_s=30)

    def view(self, member):
        return self.members.gateways[member].get("/v1/redundancy").json

    def good(self, tag, after_ms=0):
        return [body["v"] for body in self.received[tag] if body["q"] == "good" and body["t"] > after_ms]

    def settle(self):
        """Wait until both gateways read, agree on the total, and report no problem."""
        gateways, seen = self.members.gateways, {}

        def is_settled(member):
            view, total = self.view(member), gateways[member].points()["press/made"]
            seen[member] = total, view["problems"]
            is_current = (total["value"], total["quality"]) == (self.device.value, "good")
            return is_current and view["active"] and view["has_majority"] and not view["problems"]

        self.wait(lambda: all("gateway runs" in each.log for each in gateways.values()), "the start")
        self.wait(
            lambda: self.device.readers == 2 and is_settled(1) and is_settled(2), lambda: f"the pair: {seen}"
        )
        self.agreed[time.time() * 1000] = self.device.value

    def produce(self):
        """Count, and wait for the reading, the total and a new span at the subscriber."""
        self.device.value += 100
        value, spans = self.device.value, len(self.received["used"])
        self.wait(lambda: value in self.good("strokes") and value in self.good("made"), f"the count {value}")
        self.wait(lambda: len(self.received["used"]) > spans, "a span")

    def restart(self, member, *prefix):
        """Restart a member, and produce both while it is off and afterwards."""
        gateway = self.members.gateways[member]
        assert gateway.stop()[0] == 0
        self.produce()
        gateway.launch(*prefix)
        self.settle()
        self.produce()


@pytest.mark.long  # repeats tests/cluster/membership/test_mixed_releases.py for a pair
def test_a_partner_that_is_too_old_is_named_and_only_one_gateway_is_active(tmp_path):
    released = release_prefix(unpack_release(tmp_path / "release", Release.V0_5_0))
    with ExitStack() as stack:
        plant = UpgradingPair(tmp_path, stack)
        plant.start(released)
        plant.produce()
        gateways, old = plant.members.gateways, plant.view(1)["active"]
        new = 3 - old

        def upgrade(member):
            assert gateways[member].stop()[0] == 0
            gateways[member].launch()
            plant.wait(lambda: "gateway runs" in gateways[member].log, "the start")

        def warnings():
            return " ".join(gateways[new].status()["health"]["warnings"])

        def await_roles(active, passive):
            def is_reached():
                views = [plant.view(member) for member in (active, passive)]
                assert [view["role"] for view in views].count("active") <= 1
                return views[0]["role"] == "active" and not views[1]["has_majority"]

            plant.wait(is_reached, lambda: f"gateway {active} is active: {plant.view(active)}")
            plant.device.value += 100
            plant.wait(lambda: plant.device.value in plant.good("strokes"), "the count")
            assert plant.view(passive)["role"] == "standby"
            assert not plant.view(passive)["can_force"]

        upgrade(new)
        plant.wait(lambda: f"member {old} runs 0.5.0" in warnings(), "the warning")
        assert STEP in warnings()
        assert STEP in gateways[new].log
        # Without its partner, a total omits and marks what is counted before its first reading.
        plant.wait(lambda: gateways[new].points()["press/strokes"]["value"] is not None, "the first reading")
        await_roles(old, new)
        upgrade(3)
        await_roles(new, old)
        plant.produce()  # the total continues from the store
        upgrade(old)
        plant.settle()
        assert STEP not in warnings()
        plant.produce()
    no_tracebacks(gateways.values())


def test_a_pair_is_upgraded_and_rolled_back_one_member_at_a_time(tmp_path):
    released = release_prefix(unpack_release(tmp_path / "release", PREVIOUS_RELEASE))
    with ExitStack() as stack:
        plant = UpgradingPair(tmp_path, stack)
        plant.start(released)
        plant.produce()
        active = plant.view(1)["active"]
        for member in (3 - active, active, 3):
            plant.restart(member)
        for at_ms, total in plant.agreed.items():
            assert all(value >= total for value in plant.good("made", after_ms=at_ms))
        assert plant.device.value in plant.good("made", after_ms=min(plant.agreed))
        plant.restart(active, *released)
        events = sorted(plant.received["alarms"], key=lambda event: event["sequence"])
        states = [event["active"] for event in events if event["name"] == "press/strokes:high"]
        assert all(states[states.index(True) :])
    no_tracebacks(plant.members.gateways.values())
