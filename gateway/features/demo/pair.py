"""`gateway redundancy demo`: kills the active gateway while a subscriber counts gaps and duplicates."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Final

import msgspec

from gateway.cluster.embedded.initialise import initialise_member
from gateway.core.errors import GatewayError
from gateway.features.demo import broker
from gateway.features.demo.child import START_TIMEOUT_S
from gateway.features.demo.local_gateways import LocalGateways, run_demo
from gateway.features.demo.mqtt_client import MqttClient
from gateway.features.demo.pair_counter import CounterDevice
from gateway.features.demo.ports import HOST, free_port
from gateway.features.redundancy.starter import create_pair
from gateway.features.redundancy.views import PairView
from gateway.terminal.control_client import ControlRequestError, NoGatewayError, call
from gateway.terminal.text import echo

STEPS: Final = 8  # of the counter, in each calm phase
BACKLOG_S: Final = 30.0  # after this time, a missing value counts as a gap
_POLL_S: Final = 0.2
_PLANT: Final = """
scan: {{normal: 200ms}}
links: {{line: {{driver: http, url: "http://{host}:{device}/", timeout: 60s}}}}
devices: {{press: {{link: line, tags: {{strokes: {{at: strokes, type: int}}}}}}}}
uplinks: {{broker: {{kind: mqtt, url: "mqtt://{host}:{broker}"}}}}
publish: [{{uplink: broker, match: "press/*", topic: "demo/{{gateway}}/{{device}}"}}]
"""


def pair_demo() -> int:
    """Run the demo to its end. Return 1 if a value is missing or the demo fails, and otherwise 0."""

    def play(gateways: LocalGateways) -> None:
        with ExitStack() as stack:
            _Demo(gateways, stack).run()

    return run_demo("pair", play)


class _Demo:
    """The device, the broker, the subscriber and the three members. `stack` stops them."""

    def __init__(self, gateways: LocalGateways, stack: ExitStack) -> None:
        folder, self._gateways, self._report = gateways.folder, gateways, gateways.report
        self._received: Final[Counter[int]] = Counter()
        self._device: Final = stack.enter_context(closing(CounterDevice()))
        server = broker.start(broker.choose(), directory=folder, port=free_port())
        stack.callback(server.child.stop)
        server.wait_ready()
        self._client: Final = stack.enter_context(
            closing(MqttClient(host=HOST, port=server.port, client_id="counter"))
        )
        self._client.connect(timeout_s=START_TIMEOUT_S)
        self._client.subscribe("demo/#", timeout_s=START_TIMEOUT_S)
        addresses = [f"{HOST}:{free_port()}" for _ in range(3)]
        self._configs: Final = create_pair(
            folder / "config", "north", addresses, days=365, http_ports=(0, 0, 0)
        )
        for config in self._configs[:2]:
            with (config / "gateway.yaml").open("a", encoding="utf-8") as file:
                file.write(_PLANT.format(host=HOST, device=self._device.port, broker=server.port))
        stack.callback(gateways.close)

    def run(self) -> None:
        """Run the scenario and print its result. Raises `GatewayError`."""
        device = self._device
        active = self._start()
        standby = 3 - active
        self._report(f"gateway {active} is active, and gateway {standby} is the standby")
        device.is_counting = True
        self._count()
        self._gateways.children.pop(f"member {active}").kill()
        killed_s, killed_at = time.monotonic(), device.value
        self._report(f"gateway {active} killed with kill -9 at the value {killed_at}")
        self._require(
            "the failover", lambda: self._active(standby) == standby and max(self._received) > killed_at
        )
        pause_s = time.monotonic() - killed_s
        self._report(f"gateway {standby} has taken over, and sends the values of the last {pause_s:.1f} s")
        self._launch(active)
        self._require("the restart", lambda: self._active(active) is not None)
        self._report(f"gateway {active} is back; gateway {self._active(active)} is active")
        self._count()
        device.is_counting = False
        expected = range(1, device.value + 1)
        self._wait(lambda: all(value in self._received for value in expected), BACKLOG_S)
        gaps = [value for value in expected if value not in self._received]
        echo(f"  values      {len(expected)}")
        echo(f"  gaps        {len(gaps)}")
        echo(f"  duplicates  {sum(max(0, self._received[value] - 1) for value in expected)}")
        echo(f"  pause       {pause_s:.1f} s")
        if gaps:
            raise GatewayError(f"the values {gaps} did not arrive")

    def _start(self) -> int:
        """Start the members, and return the active gateway."""
        echo("Two gateways read a counter and publish it as one. A third member only votes.")
        for member, config in enumerate(self._configs, 1):
            self._state(member).mkdir()
            initialise_member(config, self._state(member), is_joining=False)
            self._launch(member)
        self._require("the first value", lambda: bool(self._received) and self._device.readers == 2)
        self._require("the election", lambda: all(map(self._active, (1, 2, 3))))
        return self._active(3) or 1

    def _state(self, member: int) -> Path:
        return self._gateways.folder / f"state-{member}"

    def _launch(self, member: int) -> None:
        self._gateways.launch(
            f"member {member}", "run", self._configs[member - 1], "--state", self._state(member)
        )

    def _active(self, member: int) -> int | None:
        """Return the active gateway according to a member, or None while that member is starting."""
        try:
            body = call("GET", "/v1/redundancy", self._state(member), {})
        except (NoGatewayError, ControlRequestError):
            return None
        return msgspec.json.decode(body, type=PairView).active

    def _count(self) -> None:
        target = self._device.value + STEPS
        self._require("the next values", lambda: max(self._received) >= target)

    def _require(self, description: str, condition: Callable[[], bool]) -> None:
        if not self._wait(condition, START_TIMEOUT_S):
            raise GatewayError(f"waited {START_TIMEOUT_S:g} s for {description}")

    def _wait(self, condition: Callable[[], bool], timeout_s: float) -> bool:
        """Run the device and the subscriber until a condition is true. Return False at the timeout."""
        deadline_s = time.monotonic() + timeout_s
        while not condition():
            if (now_s := time.monotonic()) > deadline_s:
                return False
            self._gateways.require_running()
            while time.monotonic() < now_s + _POLL_S:
                self._device.serve()
                for message in self._client.messages(wait_s=0.01):
                    self._received.update(_values_of(message.payload))
        return True


class _Report(msgspec.Struct):
    v: dict[str, int | None]


def _values_of(payload: bytes) -> list[int]:
    values = msgspec.json.decode(payload, type=_Report).v.values()
    return [value for value in values if value is not None]
