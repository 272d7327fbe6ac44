"""Run the whole plant with a console user, outages and reloads, and check that resource use levels off.

The configuration, simulators and checker are those of `gateway demo plant`, with limits that an hour reaches.
"""

from __future__ import annotations

import argparse
import asyncio
import itertools
import json
import logging
import shutil
import signal
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Final

from bench.harness.rig import ROOT, Proc, RigError, broker, descendants, running, wait_for
from bench.operation.console import PASSWORD, wait_for_log_match
from bench.soak import visitor
from bench.soak.cycles import run_cycles
from bench.soak.sampling import take_sample
from bench.soak.verdict import Sample, find_trends
from gateway.aio.clock import SystemClock
from gateway.api.users.store import Role, UserStore
from gateway.config.document_models import DocumentsSpec
from gateway.config.load import load
from gateway.config.values import duration_ns
from gateway.core.clock import TrustedClock
from gateway.features.demo.mqtt_client import MqttClient
from gateway.features.demo.ports import HOST, copy_with_free_ports, demo_config
from gateway.features.demo.sample_dashboard import install_dashboard
from gateway.features.demo.whole_plant import run as demo
from gateway.features.demo.whole_plant.checker import TOPICS, Checker
from gateway.features.demo.whole_plant.simulators import simulators_of
from gateway.kit.simulate.site import SimulatedSite
from gateway.pipeline.plan.kinds import kinds
from gateway.terminal.gateway_client import GatewayClient
from tests.matrix.fault_proxy import FaultProxy
from tests.matrix.rows import Fault

CYCLE_S: Final = 200.0  # six in each third of an hour
OUTAGE_SHARE: Final = 0.15  # of a cycle
SAMPLES_PER_CYCLE: Final = 40
TIMEOUT_S: Final = 180.0
SMALL_LIMITS: Final = (
    ("gateway.yaml", "history: {keep: 1d, max: 500MB}", "history: {keep: 10m, max: 10MB}"),
    ("areas/ward-and-radiology.yaml", "keep: 1h\n  max: 500MB", "keep: 5m\n  max: 16MB"),
)
RELOAD_CHANGES: Final = (("timeout: 3s", "timeout: 4s"), ("high: 95", "high: 87"))  # a link and an alarm
# Switching these off would lose their documents. The FHIR server is cut off by a proxy instead.
ALWAYS_ON: Final = frozenset({"hl7", "dicom", "fhir"})


class Soak:
    """One soak test. Call `run` once."""

    def __init__(self, directory: Path, *, for_s: float, samples_file: Path) -> None:
        self.samples: Final[list[Sample]] = []
        self.counts: Final[Counter[str]] = Counter()
        self._directory, self._config, self._state = directory, directory / "config", directory / "state"
        self._samples_file = samples_file
        self._cycles = max(1, round(for_s / CYCLE_S))
        self._cycle_s = for_s / self._cycles
        copy_with_free_ports(demo_config("plant"), copy_to=self._config)
        for change in SMALL_LIMITS:
            self._edit(*change)
        self._site, clock = load(self._config, kinds()), TrustedClock(SystemClock())
        self.checker: Final = Checker(self._site, clock, step_ns=demo.STEP_NS)
        self._simulated = SimulatedSite(
            site=self._site,
            clock=clock,
            witness=self.checker,
            directory=directory,
            step_ns=demo.STEP_NS,
            message_every_ns=demo.MESSAGE_EVERY_NS // 3,  # fills the FHIR client's cache during the warm-up
            image_every_ns=demo.IMAGE_EVERY_NS,
        )
        self._client = GatewayClient(f"http://{self._site.http}", timeout_s=TIMEOUT_S)
        self._processes: dict[str, Proc] = {}
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._group = asyncio.TaskGroup()

    async def run(self) -> None:
        """Run all cycles, then wait for the values and documents that are still due."""
        with broker(self._directory) as mosquitto, closing(self._client), ExitStack() as processes:
            # Only the gateway loses the broker, so that the checker sees every message.
            port = dict(self._site.uplinks["broker"].model)["url"].address.port
            documents = self._site.section(DocumentsSpec)
            assert documents is not None
            fhir_port = dict(documents.destinations["records"].model)["url"].host.port
            proxies = [
                await self._insert_proxy("gateway.yaml", port, target=mosquitto.port),
                await self._insert_proxy("areas/ward-and-radiology.yaml", fhir_port, target=fhir_port),
            ]
            async with self._group as group:
                self._tasks["checker"] = group.create_task(self._check_messages(mosquitto.port))
                for name in simulators_of(self._site):
                    self._start_simulator(name)
                url = await asyncio.to_thread(self._start_processes, processes)
                visits = visitor.visit_console(url, self.counts, round_s=self._cycle_s / 5)
                observers = group.create_task(visits), group.create_task(self._sample())
                for cycle in range(self._cycles):
                    await asyncio.gather(self._disturb(cycle, proxies), asyncio.sleep(self._cycle_s))
                    print(f"cycle {cycle + 1} of {self._cycles}: {self.checker.values}", flush=True)
                for task in observers:
                    task.cancel()
                status = await asyncio.to_thread(self._client.status)
                self.checker.close_at({status.epoch: status.seq})
                await _wait_while(self.checker.outstanding)
                self.checker.finish()
                await asyncio.to_thread(processes.close)
                for task in self._tasks.values():
                    task.cancel()
            for proxy in proxies:
                await proxy.close()

    async def _insert_proxy(self, file: str, port: int, *, target: int) -> FaultProxy:
        proxy = FaultProxy(target)
        await proxy.repair()
        self._edit(file, f"{HOST}:{port}", f"{HOST}:{proxy.port}")
        return proxy

    def _start_processes(self, stack: ExitStack) -> str:
        """Start the gateway and its console, and return the console's URL."""
        self._state.mkdir()
        UserStore(self._state).add(visitor.NAME, Role.ENGINEER, PASSWORD)
        install_dashboard(Path(demo.__file__).with_name("dashboard.json"), self._state)
        for name, arguments in (
            ("gateway", ["bench.soak.small_gateway", "run", str(self._config)]),
            ("console", ["gateway.cli.main", "console"]),
        ):
            command = [sys.executable, "-m", *arguments, "--state", str(self._state)]
            process = stack.enter_context(running(name, command, folder=self._directory))
            self._processes[name] = process
            wait_for("the gateway", (self._state / "console").exists, process, within_s=TIMEOUT_S)
        return wait_for_log_match(
            self._directory / "console.err", r"console listens.*?address=(\S+)", process
        )

    def _start_simulator(self, name: str) -> None:
        self._tasks[name] = self._group.create_task(simulators_of(self._site)[name](self._simulated))

    async def _check_messages(self, port: int) -> None:
        with closing(MqttClient(host=HOST, port=port, client_id="checker")) as subscriber:
            subscriber.connect(timeout_s=TIMEOUT_S)
            for topic in TOPICS:
                subscriber.subscribe(topic, timeout_s=TIMEOUT_S)
            while True:
                for message in await asyncio.to_thread(subscriber.messages, wait_s=0.5):
                    self.checker.on_message(message.topic, message.payload)
                await asyncio.sleep(0.1)

    async def _disturb(self, cycle: int, proxies: list[FaultProxy]) -> None:
        """Cut off the servers and half of the devices, and reload during the outage and after it."""
        devices = sorted(simulators_of(self._site).keys() - ALWAYS_ON)[cycle % 2 :: 2]
        pause_s = self._cycle_s * OUTAGE_SHARE
        await asyncio.sleep(pause_s)
        for proxy in proxies:
            await proxy.block(Fault.HANG if cycle % 3 == 2 else Fault.REFUSE)
        for name in devices:
            self._tasks[name].cancel()
        await asyncio.gather(self._reload(), asyncio.sleep(pause_s))
        await asyncio.wait([self._tasks[name] for name in devices])
        for name in devices:
            self._start_simulator(name)
        for proxy in proxies:
            await proxy.repair()
        self.counts.update({"broker outages": 1, "device outages": len(devices)})
        await asyncio.sleep(2 * pause_s)
        await self._reload()

    async def _reload(self) -> None:
        before = (await asyncio.to_thread(self._client.status)).config_version
        for change in RELOAD_CHANGES:
            self._edit("areas/boiler-house.yaml", *(change[::-1] if self.counts["reloads"] % 2 else change))
        gateway = self._processes["gateway"]
        gateway.signal(signal.SIGHUP)

        def is_reloaded() -> bool:
            return self._client.status().config_version != before

        await asyncio.to_thread(wait_for, "the reload", is_reloaded, gateway, within_s=TIMEOUT_S, every_s=1)
        self.counts["reloads"] += 1

    async def _sample(self) -> None:
        pids, started_s = {name: process.pid for name, process in self._processes.items()}, time.monotonic()
        holder = pids["console"]
        with self._samples_file.open("w") as file:
            for number in itertools.count(1):
                for process in self._processes.values():
                    process.check()
                pids["console"] = next(iter(descendants(holder)), holder)
                self.samples.append(take_sample(pids, self._state))
                elapsed_s = time.monotonic() - started_s
                print(json.dumps({"seconds": round(elapsed_s), **self.samples[-1]}), file=file, flush=True)
                await asyncio.sleep(number * self._cycle_s / SAMPLES_PER_CYCLE - elapsed_s)

    def _edit(self, name: str, before: str, after: str) -> None:
        file = self._config / name
        if before not in (text := file.read_text()):
            raise RigError(f"{file} does not contain {before!r}")
        file.write_text(text.replace(before, after))


async def _wait_while(condition: Callable[[], object]) -> None:
    for _ in range(round(TIMEOUT_S)):
        if not condition():
            return
        await asyncio.sleep(1)


def main() -> int:
    """Return 1 if a resource kept growing, or if a value or document was wrong or missing."""
    parser = argparse.ArgumentParser(prog="script/bench soak", description=__doc__)
    parser.add_argument(
        "--for", dest="duration", default="1h", help="default: 1h; a shorter run may end during the warm-up"
    )
    for name in ("reloads", "reconnections"):
        parser.add_argument(
            f"--{name}",
            type=int,
            default=0,
            metavar="N",
            help=f"instead, count objects during N quick {name}",
        )
    options = parser.parse_args()
    directory = Path(tempfile.mkdtemp(prefix="gateway-soak-"))
    samples_file = ROOT / "bench" / "results" / time.strftime("soak-%Y%m%dT%H%M%SZ.jsonl", time.gmtime())
    samples_file.parent.mkdir(exist_ok=True)
    print(f"samples: {samples_file}\nlogs, kept on failure: {directory}", flush=True)
    logging.basicConfig(filename=directory / "simulators.log")
    if options.reloads or options.reconnections:
        has_passed = run_cycles(
            directory, reloads=options.reloads, reconnections=options.reconnections, samples_file=samples_file
        )
    else:
        for_s = duration_ns(options.duration) / 1e9
        has_passed = _run_in_real_time(Soak(directory, for_s=for_s, samples_file=samples_file))
    if has_passed:
        shutil.rmtree(directory)
    return 0 if has_passed else 1


def _run_in_real_time(soak: Soak) -> bool:
    asyncio.run(soak.run())
    trends, errors = find_trends(soak.samples), soak.checker.errors
    if not soak.counts["live values"]:
        errors.append("the console sent no live values")
    print(", ".join(f"{number:,} {name}" for name, number in soak.counts.items()))
    print(f"values: {soak.checker.values}\ndocuments: {soak.checker.items}\nlevels in each third of the run:")
    print(*(trend.describe() for trend in trends), *(f"failed: {error}" for error in errors), sep="\n")
    return not errors and not any(trend.is_growing for trend in trends)


if __name__ == "__main__":
    sys.exit(main())
