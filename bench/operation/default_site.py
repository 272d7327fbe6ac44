"""Benchmark: the starter configuration with the README's publish rule and the console, in all its processes.

The C program and Telegraf read the same devices, and send the same messages. The rows of this module measure
one program once, without compaction; `site_comparison` has the published rows.
"""

from __future__ import annotations

import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import Final, NamedTuple

from msgspec.structs import replace

from bench.harness.formula import RESIDUES, Mode
from bench.harness.rig import (
    ROOT,
    Plant,
    Programs,
    RigError,
    Usage,
    broker,
    checker,
    descendants,
    plant,
    running,
    usage_of,
    wait_for,
)
from bench.harness.rows import Figures, Plan, floor, percentiles, read_records
from bench.harness.sites import Topics
from bench.harness.telegraf import make_tag_launcher
from bench.operation.released import gateway_command, unpack_release
from gateway.config.starter import MAIN_FILE, STARTER
from gateway.features.demo.ports import free_port

PUBLISH_RULE: Final = '{match: "*/*", uplink: plant, topic: "plant/{site}/{device}/{tag}"}'
# The gateway's default of 256 messages in flight also applies to the subscriber, which bursts would flood.
BROKER_CONFIG: Final = "max_inflight_messages 256\nmax_queued_messages 0\nset_tcp_nodelay true\n"
DELIVERY_TIMEOUT_S: Final = 10.0  # for the messages of the window's last scan
BEFORE_SCAN_S: Final = -0.05  # the phase of a window's edges, so that they do not split a burst of work


class Load(NamedTuple):
    """The devices of a site. Each has its own connection, and is scanned every second."""

    title: str
    devices: int
    tags: int  # per device
    mode: Mode

    @property
    def messages_per_read(self) -> int:
        """The number of a device's tags that change in each scan."""
        return self.tags if self.mode is Mode.ALL else self.tags // RESIDUES


LOADS: Final = {
    "300": Load("300 tags, all changing", 10, 30, Mode.ALL),
    "3k": Load("3,000 tags, a tenth changing", 100, 30, Mode.TENTH),
    "10k": Load("10,000 tags, all changing", 100, 100, Mode.ALL),
}
SUBJECTS: Final = ("site", "release", "C", "Telegraf")  # `site` is this version
ROWS: Final = {f"{subject} {size}": (subject, load) for size, load in LOADS.items() for subject in SUBJECTS}


def site_rows(
    programs: Programs, folder: Path, plan: Plan, baseline: str
) -> dict[str, Callable[[], Figures]]:
    """Return a function for each of `ROWS`."""
    return {row: partial(_measure_row, row, programs, folder, plan, baseline) for row in ROWS}


def render_site(
    load: Load, *, modbus_ports: Sequence[int], mqtt_port: int, console_port: int, code: Path = ROOT
) -> str:
    """Return the starter configuration of `code` with the console, devices and the publish rule."""
    starter = (code / "gateway" / "config" / STARTER.name).read_text(encoding="utf-8")
    lines = [
        starter.replace("\ngateway:\n", "\ngateway:\n  site: north\n"),
        f'console: {{listen: "127.0.0.1:{console_port}"}}',
        'http: {listen: "127.0.0.1:0"}',
        "templates:\n  meter:\n    tags:",
        *(f'      r{at:03d}: {{at: "hr:{at}", type: uint16}}' for at in range(load.tags)),
        "devices:",
        *(
            f'  dev{unit:03d}: {{host: "127.0.0.1:{port}", unit: {unit}, use: meter}}'
            for unit, port in enumerate(modbus_ports, 1)
        ),
        f'uplinks:\n  plant: {{kind: mqtt, url: "mqtt://127.0.0.1:{mqtt_port}"}}',
        f"publish:\n  - {PUBLISH_RULE}\n",
    ]
    return "\n".join(lines)


class Sample(NamedTuple):
    """The usage of a program's processes, its broker and its checker at one moment."""

    processes: list[Usage]
    others: dict[str, Usage]


class RunningProgram:
    """The program of one of `ROWS`, with its own devices, broker and checker, after its first scan."""

    def __init__(
        self,
        stack: ExitStack,
        row: str,
        programs: Programs,
        folder: Path,
        plan: Plan,
        *,
        code: Path = ROOT,
        before_start: Callable[[], None] | None = None,
    ) -> None:
        """`code` has the packages of a gateway. `before_start` can delay the start, and so the scans."""
        subject, load = ROWS[row]
        plan = replace(plan, devices=load.devices, registers=load.tags)
        self.folder: Final = Path(tempfile.mkdtemp(prefix=f"{subject}-", dir=folder))
        self.state: Final = self.folder / "state"
        self._row, console_port = row, None
        if subject == "Telegraf":
            start = make_tag_launcher(folder, plan, load.mode)
        elif subject == "C":
            start = floor(programs, plan, period_ms=1000, topics=Topics.TAG)
        else:
            console_port = free_port()
            start = partial(_prepare_gateway, code, load, console_port)
        self._broker = stack.enter_context(broker(self.folder, BROKER_CONFIG))
        self._devices = stack.enter_context(
            plant(programs, self.folder, mode=load.mode, units=load.devices, registers=load.tags,
                  ports=load.devices, logs_reads=True)
        )  # fmt: skip
        self._checker = check = stack.enter_context(
            checker(self.folder, mqtt_port=self._broker.port, topics="plant/#", mode=load.mode,
                    registers=load.tags, logs_arrivals=True)
        )  # fmt: skip
        if before_start is not None:
            before_start()
        command = start(self._devices, self._broker.port, self.folder)
        self._process = stack.enter_context(running("subject", command, folder=self.folder))
        if console_port is not None:
            wait_for("an idle console", self._is_console_idle, self._process)
        wait_for("the first scan", lambda: check.counters().points >= load.devices * load.tags, self._process)

    def _is_console_idle(self) -> bool:
        """Return whether the console listens, in one process. A connection would start a second one."""
        is_listening = b"console listens" in (self.folder / "subject.err").read_bytes()
        return is_listening and len(descendants(self._process.pid)) == 1

    def sleep_until_phase(self, phase_s: float) -> None:
        """Sleep for less than a second, until `phase_s` after the start of a scan."""
        self._devices.counters()  # flushes the log
        scan_ns = max(
            t_ns for unit, _, _, t_ns in read_records(self._devices.reads_log, "<HHIQ") if unit == 1
        )
        time.sleep(((scan_ns - time.monotonic_ns()) / 1e9 + phase_s) % 1)

    def sample(self) -> Sample:
        """Return the usage so far."""
        others = {"broker": usage_of(self._broker.pid), "checker": self._checker.proc.usage()}
        return Sample(self._process.usage_with_children(), others)

    def compute_figures(self, first: Sample, last: Sample) -> Figures:
        """Return the figures between two samples. Raises `RigError` if the program did other work."""
        before, after = first.processes, last.processes
        window = range(before[0].t_ns, after[0].t_ns)
        figures = _count_deliveries(self._row, self._devices, self._checker.arrivals, window)
        counted = self._checker.counters()
        if len(before) != len(after):
            raise RigError(f"the number of processes changed from {len(before)} to {len(after)}")
        if counted.qos_0:
            raise RigError(f"found {counted.qos_0} messages with QoS 0, expected QoS 1")
        if counted.duplicates:
            raise RigError(
                f"found {counted.duplicates} messages with an unchanged value, expected only changes"
            )
        if figures.missing:
            raise RigError(
                f"{self._row}: {figures.missing} messages did not arrive within {DELIVERY_TIMEOUT_S:g} s"
            )
        pairs = list(zip(before, after, strict=True))
        cores = sum(end.cpu_share_since(begin) for begin, end in pairs)
        figures.cpu_percent, figures.cpu_us_per_message = cores * 100, cores * 1e6 / figures.messages_per_s
        figures.rss_mb = sum(usage.rss_mb for usage in after)
        figures.wrong = counted.wrong + counted.bad
        figures.others = {
            name: 100 * usage.cpu_share_since(first.others[name]) for name, usage in last.others.items()
        }
        figures.extra["message bytes"] = counted.bytes / counted.messages
        if consoles := pairs[1:]:
            wakeups = sum(end.wakeups - begin.wakeups for begin, end in consoles)
            figures.extra["console wake-ups"] = wakeups / figures.seconds
        return figures


def measure_rounds(
    programs: Sequence[RunningProgram], settle_s: float, windows_s: Sequence[float]
) -> list[list[Figures]]:
    """Return the figures of each program for each of the consecutive windows."""
    time.sleep(settle_s)
    programs[0].sleep_until_phase(BEFORE_SCAN_S)
    due_s, samples = time.monotonic(), [[program.sample() for program in programs]]
    for window_s in windows_s:
        due_s += max(1, round(window_s))  # whole scan periods
        time.sleep(max(0, due_s - time.monotonic()))
        samples.append([program.sample() for program in programs])
    return [
        [program.compute_figures(*edges) for program, *edges in zip(programs, before, after, strict=True)]
        for before, after in pairwise(samples)
    ]


def _measure_row(row: str, programs: Programs, folder: Path, plan: Plan, baseline: str) -> Figures:
    is_release = ROWS[row][0] == "release"
    code = folder / "site-release" if is_release else ROOT
    if not code.exists():
        unpack_release(code, baseline)
    with ExitStack() as stack:
        program = RunningProgram(stack, row, programs, folder, plan, code=code)
        [[figures]] = measure_rounds([program], plan.settle_s, [plan.window_s])
    figures.note = baseline if is_release else ""
    return figures


def _prepare_gateway(
    code: Path, load: Load, console_port: int, devices: Plant, mqtt_port: int, folder: Path
) -> list[str | Path]:
    (site := folder / "site").mkdir()
    text = render_site(
        load, modbus_ports=devices.ports, mqtt_port=mqtt_port, console_port=console_port, code=code
    )
    (site / MAIN_FILE).write_text(text)
    # The console's process must not import this checkout from its working directory.
    return ["env", "-C", code, *gateway_command(code), "run", site, "--state", folder / "state", "--console"]


def _count_deliveries(row: str, devices: Plant, arrivals_log: Path, window: range) -> Figures:
    """Return the rates in a window of monotonic ns, and the latency and missing messages of its reads."""
    subject, load = ROWS[row]
    is_telegraf = subject == "Telegraf"  # it may fall behind, and its latency depends on when it flushes
    devices.counters()  # flushes the log
    records = read_records(devices.reads_log, "<HHIQ")
    reads = {(unit, read): t_ns for unit, _, read, t_ns in records if t_ns in window}
    deadline = time.monotonic() + DELIVERY_TIMEOUT_S
    while True:
        time.sleep(0.3)  # the checker flushes its log with each snapshot
        arrivals = read_records(arrivals_log, "<HHIQ")
        latencies_ms = [
            (t_ns - reads[unit, read]) / 1e6 for unit, _, read, t_ns in arrivals if (unit, read) in reads
        ]
        missing = len(reads) * load.messages_per_read - len(latencies_ms)
        if not missing or is_telegraf or time.monotonic() > deadline:
            break
    seconds = len(window) / 1e9
    # The other programs send each scan at once, though the subscriber may get it later.
    sent = sum(t_ns in window for *_, t_ns in arrivals) if is_telegraf else len(latencies_ms)
    rate = sent / seconds
    if not rate:
        raise RigError(f"{row}: no values were delivered")
    return Figures(
        row=row,
        seconds=seconds,
        read_points_per_s=len(reads) * load.tags / seconds,
        points_per_s=rate,
        messages_per_s=rate,
        missing=0 if is_telegraf else missing,
        extra={f"{name} ms": ms for name, ms in percentiles([] if is_telegraf else latencies_ms).items()},
    )
