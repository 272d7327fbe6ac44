"""Benchmark: a redundant pair with its defaults and TLS. Its CPU use, its failover and a planned switch."""

from __future__ import annotations

import json
import shutil
import signal
import struct
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager
from pathlib import Path
from typing import Any, Final

import msgspec
import yaml

from bench.harness.formula import Mode
from bench.harness.rig import Plant, Proc, Programs, RigError, broker, checker, plant, running, wait_for
from bench.harness.rows import GATEWAY, Figures, Plan, gateway
from bench.harness.sites import SiteSpec, write_site
from gateway.cluster.embedded.initialise import initialise_member
from gateway.features.demo.mqtt_client import MqttClient
from gateway.features.demo.ports import HOST, free_port
from gateway.features.redundancy.starter import create_pair
from gateway.terminal.control_client import ControlRequestError, NoGatewayError, call

KILLS: Final = 2  # with and without the consensus lead
SWITCHES: Final = 4
COMMAND_EVERY_S: Final = 0.05
CALM_S: Final = 5.0  # longer than the overlap after a start
LIVE_MS: Final = 1100  # an older value is backlog
_VOTER: Final = 3


class _Pair:
    """The three members, a plant and a broker. `stack` stops them."""

    def __init__(
        self, stack: ExitStack, programs: Programs, folder: Path, plan: Plan, spec: SiteSpec
    ) -> None:
        self.stack, self._folder = stack, folder
        self.broker = stack.enter_context(broker(folder))
        self.plant = stack.enter_context(_plant(programs, folder, plan))
        site = write_site(folder / "site", spec, modbus_ports=self.plant.ports, mqtt_port=self.broker.port)
        addresses = [f"{HOST}:{free_port()}" for _ in range(3)]
        self._configs = create_pair(folder / "config", "north", addresses, days=365, http_ports=(0, 0, 0))
        self.members: dict[int, Proc] = {}
        for member, config in enumerate(self._configs, 1):
            if member != _VOTER:
                path = config / "gateway.yaml"
                merged = yaml.safe_load(site.read_text()) | yaml.safe_load(path.read_text())
                path.write_text(yaml.safe_dump(merged, sort_keys=False))
            self._state(member).mkdir()
            initialise_member(config, self._state(member), is_joining=False)
            self.launch(member)

    def _state(self, member: int) -> Path:
        return self._folder / f"state-{member}"

    def launch(self, member: int) -> None:
        """Start a member's process."""
        command: list[str | Path] = [
            GATEWAY,
            "run",
            self._configs[member - 1],
            "--state",
            self._state(member),
        ]
        self.members[member] = self.stack.enter_context(
            running(f"member-{member}", command, folder=self._folder)
        )

    def request(self, member: int, method: str, path: str, /, **query: str) -> Any:
        """Return the response of a member's control socket."""
        return json.loads(call(method, path, self._state(member), query))

    def agreed(self, path: str, field: str) -> int:
        """Wait until all members show the same member number in a field of their status, and return it."""
        seen: list[int] = []

        def is_agreed() -> bool:
            try:
                seen[:] = {self.request(member, "GET", path).get(field) for member in self.members}
            except (NoGatewayError, ControlRequestError):
                return False
            return len(seen) == 1 and bool(seen[0])

        wait_for(f"agreement on {field}", is_agreed, *self.members.values(), every_s=0.3)
        return seen[0]

    def settle(self, *, active_leads: bool) -> int:
        """Give the consensus lead to the active gateway or to the voter, and return the active gateway."""
        active = self.agreed("/v1/redundancy", "active")
        wanted = active if active_leads else _VOTER
        if (leader := self.agreed("/v1/cluster", "leader")) != wanted:
            self.request(leader, "PUT", "/v1/cluster", do="transfer", member=str(wanted))
        time.sleep(CALM_S)
        if (self.agreed("/v1/redundancy", "active"), self.agreed("/v1/cluster", "leader")) != (
            active,
            wanted,
        ):
            raise RigError("the role or the consensus lead has moved without a fault")
        return active

    @contextmanager
    def client(self, topics: str) -> Iterator[MqttClient]:
        """Yield a subscriber."""
        with closing(MqttClient(host=HOST, port=self.broker.port, client_id="bench")) as client:
            client.connect()
            client.subscribe(topics)
            yield client


def _plant(programs: Programs, folder: Path, plan: Plan) -> AbstractContextManager[Plant]:
    return plant(programs, folder, mode=Mode.ALL, units=plan.devices, registers=plan.registers,
                 ports=plan.connections, logs_reads=False)  # fmt: skip


def _empty(folder: Path) -> Path:
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    return folder


def measure_cpu(programs: Programs, folder: Path, plan: Plan, spec: SiteSpec) -> Figures:
    """Compare the active gateway with a single one. They run at the same time, each with its own plant."""
    figures = Figures(row="pair cpu", seconds=plan.window_s)
    with ExitStack() as stack:
        pair, alone = _Pair(stack, programs, _empty(folder), plan, spec), _empty(folder / "single")
        port = stack.enter_context(broker(alone)).port
        command = gateway(spec)(stack.enter_context(_plant(programs, alone, plan)), port, alone)
        single = stack.enter_context(running("single", command, folder=alone))
        checks = [
            stack.enter_context(checker(place, mqtt_port=at, topics="bench/+", mode=Mode.ALL,
                                        registers=plan.registers, logs_arrivals=False))
            for place, at in ((folder, pair.broker.port), (alone, port))
        ]  # fmt: skip
        wait_for("the first values", lambda: all(check.counters().points for check in checks), single)
        time.sleep(plan.settle_s)
        for name, leads in (("following", False), ("leading", True)):
            active = pair.settle(active_leads=leads)
            procs = [single, *(pair.members[member] for member in (active, 3 - active, _VOTER))]
            before, counted = [proc.usage() for proc in procs], [check.counters() for check in checks]
            time.sleep(plan.window_s)
            cpu = [
                100 * (p.usage().cpu_s - u.cpu_s) / plan.window_s for p, u in zip(procs, before, strict=True)
            ]
            for check, first in zip(checks, counted, strict=True):
                last = check.counters()
                rate = (last.points - first.points) / (last.t_ns - first.t_ns) * 1e9
                if abs(rate / (spec.devices * spec.registers) - 1) > 0.1:
                    raise RigError(f"found {rate:.0f} values a second, expected each tag once a second")
            figures.extra[f"{name} x"] = cpu[1] / cpu[0]
            shares = "single {:.1f} %, active {:.1f} %, standby {:.1f} %, voter {:.1f} %".format(*cpu)
            figures.lines.append(f"active gateway {name} in the consensus: {shares} of a core")
        figures.wrong = sum(check.counters().wrong for check in checks)
    return figures


def measure_failover(programs: Programs, folder: Path, plan: Plan, spec: SiteSpec) -> Figures:
    """Measure the time from `kill -9` until each device has a live value again."""
    figures = Figures(row="pair failover")
    with ExitStack() as stack:
        pair = _Pair(stack, programs, _empty(folder), plan, spec)
        for name, leads in (("following", False), ("leading", True)):
            pauses = [_kill(pair, pair.settle(active_leads=leads), spec.devices) for _ in range(KILLS)]
            figures.extra[f"{name} s"] = max(pauses)
            times = ", ".join(f"{pause_s:.1f} s" for pause_s in pauses)
            figures.lines.append(f"active gateway {name} in the consensus: live values after {times}")
    return figures


def _kill(pair: _Pair, active: int, devices: int) -> float:
    live: set[str] = set()

    def have_resumed() -> bool:
        for message in client.messages(wait_s=0.05):
            body = json.loads(message.payload)
            is_from_partner = body["e"] % 2 != active - 1
            if is_from_partner and "q" not in body and time.time() * 1000 - body["t"] < LIVE_MS:
                live.add(message.topic)
        return len(live) == devices

    with pair.client("bench/+") as client:
        killed_s = time.monotonic()
        pair.members.pop(active).signal(signal.SIGKILL)
        wait_for("live values", have_resumed, *pair.members.values(), every_s=0)
        pause_s = time.monotonic() - killed_s
    pair.launch(active)
    return pause_s


def measure_switch(programs: Programs, folder: Path, plan: Plan, spec: SiteSpec) -> Figures:
    """Count the writes of commands that are sent during planned switches. Every second one has no id."""
    with ExitStack() as stack:
        pair = _Pair(stack, programs, _empty(folder), plan, msgspec.structs.replace(spec, is_writable=True))
        pair.settle(active_leads=True)
        client = stack.enter_context(pair.client("ack/#"))
        switches = stack.enter_context(ThreadPoolExecutor(1)).submit(
            lambda: [_switch(pair) for _ in range(SWITCHES)]
        )
        count = 0
        while not switches.done():
            count += 1
            command = {"v": count, "id": f"b{count}"} if count % 2 else {"v": count}
            client.publish(f"set/dev{count % spec.devices + 1:03d}/sp", json.dumps(command).encode())
            time.sleep(COMMAND_EVERY_S)
        time.sleep(CALM_S)
        pair.plant.counters()
        written = Counter(row[2] for row in struct.iter_unpack("<HHHHQ", pair.plant.writes_log.read_bytes()))
    lost, repeated = count - len(written), written.total() - len(written)
    summary = f"{SWITCHES} switches of up to {max(switches.result()):.2f} s, {count} commands"
    return Figures(
        row="pair switch",
        extra={"lost or repeated": lost + repeated},
        lines=[f"{summary}: {lost} lost, {repeated} repeated"],
    )


def _switch(pair: _Pair) -> float:
    time.sleep(1)
    started_s = time.monotonic()
    pair.request(1, "POST", "/v1/redundancy/switch")
    took_s = time.monotonic() - started_s
    time.sleep(1)
    return took_s
