"""Soak the whole plant for days of virtual time with outages of every part, checking for errors, loss and
leaks.

It runs `configs/plant` with the simulators and the checker of `gateway demo plant`, at the lower rates in
`SLOWER`. In each cycle every outage happens once, at a random time, so that they overlap.
"""

from __future__ import annotations

import asyncio
import logging
import random
import tempfile
from collections import Counter, deque
from collections.abc import Awaitable, Callable
from contextlib import ExitStack
from contextvars import copy_context
from functools import partial
from pathlib import Path
from typing import Any, Final
from unittest.mock import patch

from msgspec.structs import replace

from gateway.config.document_models import DocumentsSpec
from gateway.config.load import load
from gateway.features.demo.ports import HOST, copy_with_free_ports, demo_config
from gateway.features.demo.whole_plant.checker import Checker
from gateway.features.demo.whole_plant.simulators import simulators_of
from gateway.kit.simulate.site import SimulatedSite
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.streams.stream_reports import StreamReports
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime.runtime import Gateway
from tests.disk.small import SmallDisk
from tests.support.virtual_time import Outside, run
from tests.torture.growth import HOUR_NS, WARM_UP, Sample, SoakResult, growth, minimum_counts, process_counts
from tests.torture.plant_surroundings import IS_SPARED, Broker, FailingNetwork, VirtualClock, stand_ins

STEP_NS: Final = 300 * 10**9
OUTAGE_S_MAX: Final = 1800
QUIET_S: Final = 1800  # at the end of a cycle, for deliveries to catch up
SLOWER: Final = (
    ("gateway.yaml", "normal: 1s", "normal: 5m"),
    ("areas/boiler-house.yaml", "silent: 1m", "silent: 20m"),
    ("areas/control-room.yaml", "every: 10s", "every: 1h"),
    ("areas/control-room.yaml", "# water_leak:", "water_leak:"),
    ("areas/generator.yaml", "cycle: 1s", "cycle: 5m"),
    ("areas/sterile-services.yaml", "security: sign_encrypt", "security: sign_encrypt, keep_alive: 5m"),
    ("areas/substation.yaml", "driver: iec104", "driver: iec104, t3: 2m"),
    ("areas/water.yaml", "driver: dnp3", "driver: dnp3, keep_alive: 2m"),
)
ARCHIVE: Final = "dicom archive"
Outage = Callable[[float], Awaitable[None]]


class _WarningCollector(logging.Handler):
    """Collects the latest warnings and errors of links, the journal and services."""

    def __init__(self) -> None:
        super().__init__(logging.WARNING)
        self.lines: deque[str] = deque(maxlen=5)

    def emit(self, record: logging.LogRecord) -> None:
        if record.name != "gateway.alarms":  # the plant's alarms are expected
            self.lines.append(f"{record.getMessage()}: {getattr(record, 'reason', '')}")


class PlantSoak:
    """A soak of the whole plant. Call `run` once."""

    def __init__(self, folder: Path, *, seed: int, cycle_hours: float) -> None:
        self._config, self._state = folder / "config", folder / "state"
        copy_with_free_ports(demo_config("plant"), copy_to=self._config)
        for change in SLOWER:
            self._edit(*change)
        self._site = load(self._config, kinds())
        self._clock, self._disk = VirtualClock(), SmallDisk()
        self.checker = Checker(self._site, self._clock, step_ns=STEP_NS)
        self._simulated = SimulatedSite(
            site=self._site,
            clock=self._clock,
            witness=self.checker,
            directory=folder,
            step_ns=STEP_NS,
            message_every_ns=3 * STEP_NS,
            image_every_ns=round(cycle_hours * HOUR_NS / 2),
        )
        self._seed, self._chance, self._cycle_s = seed, random.Random(seed), cycle_hours * 3600
        self._simulators: dict[str, asyncio.Task[None]] = {}
        self._last_numbers: dict[int, int] = {}
        self._other_records = 0  # those that take a sequence number, but are not published as values
        self._outages: Counter[str] = Counter()
        self._faults: list[str] = []
        self._warnings = _WarningCollector()

    def run(self, *, cycles: int, say: Callable[[str], None] = lambda _line: None) -> SoakResult:
        """Run `cycles` cycles of outages and recovery. Use `growth` to check the result for leaks."""
        with ExitStack() as stack:
            stack.enter_context(stand_ins(self._disk, self._clock))
            for owner, name in ((Hub, "put_server_event"), (StreamReports, "repeat_in_history")):
                stack.enter_context(patch.object(owner, name, self._counting_records(getattr(owner, name))))
            logging.getLogger("gateway").addHandler(self._warnings)
            stack.callback(logging.getLogger("gateway").removeHandler, self._warnings)
            limit_ns = round((cycles + 1) * self._cycle_s * 1e9)
            samples = run(self._main(cycles, say), limit_ns=limit_ns, outside=Outside.LOOPBACK)
        checker = self.checker
        for title in ("values", "bridged", "alarms", "items"):
            say(f"{title}: {getattr(checker, title)}")
        return SoakResult(
            seed=self._seed,
            hours=cycles * self._cycle_s / 3600,
            samples=samples,
            values=checker.values.right,
            duplicates=checker.values.repeated,
            outages=dict(self._outages),
            faults=self._faults + checker.errors,
        )

    def _counting_records(self, method: Callable[..., Any]) -> Callable[..., Any]:
        def count(*arguments: Any) -> Any:
            _, before = self._gateway.hub.position
            result = method(*arguments)
            self._other_records += self._gateway.hub.position[1] - before
            return result

        return count

    async def _main(self, cycles: int, log: Callable[[str], None]) -> list[Sample]:
        loop, samples = asyncio.get_running_loop(), []
        self._clock.loop = loop
        loop.add_signal_handler = lambda *_args: None
        self._network = FailingNetwork()
        self._broker_port = dict(self._site.uplinks["broker"].model)["url"].address.port
        broker = await loop.create_server(lambda: Broker(self.checker.on_message), HOST, self._broker_port)
        async with broker, asyncio.TaskGroup() as self._group:
            for name in (*simulators_of(self._site), ARCHIVE):
                self._start_simulator(name)
            self._start_gateway()
            for cycle in range(cycles):
                await self._cycle(may_restart=cycle < WARM_UP)  # a later restart would hide leaks
                samples.append(await self._sample((cycle + 1) * self._cycle_s / 3600))
                log(f"{samples[-1].line()}; {len(self._faults + self.checker.errors)} faults")
            await self._stop_gateway()
            for task in self._simulators.values():
                task.cancel()
        return samples

    # Components

    def _start_simulator(self, name: str) -> None:
        """Start a simulator.

        The scanner and the archive run separately, so that images queue for the archive.
        """
        kind, documents = name.partition(" ")[0], self._site.section(DocumentsSpec)
        if kind == "dicom":
            documents = replace(documents, **{"destinations" if name == kind else "sources": {}})
        simulated = replace(self._simulated, site=self._site.with_spec("documents", documents))
        context = copy_context()
        context.run(IS_SPARED.set, kind in {"mqtt", "sparkplug"})  # these connect to their own brokers
        simulate = simulators_of(self._site)[kind]
        self._simulators[name] = self._group.create_task(simulate(simulated), context=context)

    def _start_gateway(self) -> None:
        self._gateway = Gateway(self._config, state=self._state, clock=self._clock)
        self._running = self._group.create_task(self._gateway.run(load(self._config, kinds())))

    async def _stop_gateway(self) -> None:
        hub = self._gateway.hub
        self._gateway._stop.set()
        if code := await self._running:
            self._faults.append(f"the gateway ended with {code}")
        epoch, number = hub.position
        self._last_numbers[epoch] = number

    def _edit(self, name: str, before: str, after: str) -> None:
        file = self._config / name
        assert before in file.read_text(), (name, before)
        file.write_text(file.read_text().replace(before, after))

    # Outages

    async def _cycle(self, *, may_restart: bool) -> None:
        """Run one cycle.

        The outages of each peer are sequential, and those of different peers are concurrent.
        """
        site, network = self._site, self._network
        ports = {
            name: site.links[name].model.host.port
            for name in ("boiler-house", "substation", "water", "steriliser", "washer")
        }
        ports |= {name: site.links[name].model.url.address.port for name in ("sensors", "solar")}
        ports["weather"] = site.links["weather"].model.address.host.port
        records = site.section(DocumentsSpec).destinations["records"].model.url.host.port
        monitors = site.section(DocumentsSpec).sources["monitors"].model.listen.port
        ports |= {"broker": self._broker_port, "records": records, "monitors": monitors}
        peers: list[dict[str, Outage]] = [
            {"line cut": partial(network.refuse, port), "line silent": partial(network.block_responses, port)}
            for port in ports.values()
        ]
        peers += [
            {"simulator off": partial(self._simulator_off, name)}
            for name in self._simulators
            if name not in {"hl7", "dicom", ARCHIVE}  # senders keep unaccepted data only while they run
        ]
        gateway_outages = {
            "disk full": self._disk_full,
            "reload": self._reload,
            "clock step": self._clock_step,
        }
        peers.append(gateway_outages | ({"restart": self._restart} if may_restart else {}))
        archive = {"simulator off": partial(self._simulator_off, ARCHIVE)}  # long, because images are rare
        await asyncio.gather(
            self._run_in_sequence(archive, self._cycle_s), *map(self._run_in_sequence, peers)
        )
        await asyncio.sleep(QUIET_S / 2)
        self._warnings.lines.clear()
        await asyncio.sleep(QUIET_S / 2)
        self._faults += [f"logged without an outage: {line}" for line in self._warnings.lines]

    async def _run_in_sequence(self, outages: dict[str, Outage], longest_s: float = OUTAGE_S_MAX) -> None:
        share_s = (self._cycle_s - QUIET_S) / len(outages)
        for name in self._chance.sample(list(outages), len(outages)):
            for_s = min(share_s / 2, longest_s) * self._chance.uniform(0.05, 1)
            before_s = self._chance.uniform(60, share_s - for_s)
            await asyncio.sleep(before_s)
            self._outages[name] += 1
            await asyncio.gather(outages[name](for_s), asyncio.sleep(share_s - before_s))

    async def _simulator_off(self, name: str, for_s: float) -> None:
        self._simulators[name].cancel()
        await asyncio.sleep(for_s)
        self._start_simulator(name)

    async def _disk_full(self, for_s: float) -> None:
        self._disk.is_full = True
        await asyncio.sleep(min(for_s, 330))  # drivers poll for space several times a second
        self._disk.is_full = False

    async def _clock_step(self, for_s: float) -> None:
        """Step the clock forward, for the devices too: the checker compares their times with
        the gateway's.
        """
        self._clock.offset_ns += round(for_s * 1e9)

    async def _reload(self, for_s: float) -> None:
        """Change an alarm limit and a timeout, so that a link is reopened."""
        before = self._gateway.site.version
        is_first = "timeout: 3s" in (self._config / "areas/boiler-house.yaml").read_text()
        for pair in (("timeout: 3s", "timeout: 2s"), ("high: 95", "high: 87")):
            self._edit("areas/boiler-house.yaml", *(pair if is_first else reversed(pair)))
        self._gateway._reloader.request()
        await asyncio.sleep(for_s)
        if self._gateway.site.version == before:
            self._faults.append("a reload changed nothing")

    async def _restart(self, for_s: float) -> None:
        await self._stop_gateway()
        await asyncio.sleep(min(for_s, 300))
        self._start_gateway()

    # Sampling

    async def _sample(self, hour: float) -> Sample:
        gateway, checker = self._gateway, self.checker
        epoch, number = gateway.hub.position
        checker.close_at({**self._last_numbers, epoch: number})
        for _ in range(QUIET_S):
            if not checker.outstanding() and checker.absent_numbers == self._other_records:
                break
            await asyncio.sleep(1)
        else:
            numbers = f"{checker.absent_numbers} numbers without a value, expected {self._other_records}"
            self._faults.append(f"hour {hour}: missing: {dict(checker.outstanding())}; {numbers}")
        if not (health := gateway.status.health()).ok:
            self._faults.append(f"hour {hour}: {health.reasons}")
        if any(gateway._supervisor.crashes.values()):
            self._faults.append(f"hour {hour}: crashed: {gateway._supervisor.crashes}")
        return Sample(hour, await minimum_counts(self._count))

    def _count(self) -> dict[str, int]:
        files = [path for path in self._state.rglob("*") if path.is_file() and "audit" not in path.parts]
        sizes = Counter[bool]()
        for path in files:
            sizes["documents" in path.relative_to(self._state).parts] += path.stat().st_size
        counts = {
            "journal_bytes": sizes[False],
            "document_bytes": sizes[True],
            "files": len(files),
        }
        del files
        return counts | process_counts(asyncio.get_running_loop())


def soak_plant(days: float, *, seed: int, say: Callable[[str], None]) -> SoakResult:
    """Run one cycle per day, or shorter cycles if there would be too few to detect growth."""
    cycles = max(WARM_UP + 3, round(days))
    with tempfile.TemporaryDirectory(prefix="gateway-soak-") as folder:
        soaked = PlantSoak(Path(folder), seed=seed, cycle_hours=days * 24 / cycles).run(
            cycles=cycles, say=say
        )
    soaked.faults += growth(soaked.samples)
    return soaked
