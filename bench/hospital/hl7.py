"""Benchmarks: HL7 parsing and the MLLP source, compared with `hl7` (Python) and `@medplum/hl7` (node).

The gateway stores each message on disk before acknowledging it; the others store nothing. The last benchmark
measures how evenly devices are polled while messages arrive.
"""

from __future__ import annotations

import shutil
import socket
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from statistics import median
from typing import Final

import hl7

from bench.harness.formula import Mode
from bench.harness.rig import READY_S, Proc, Programs, RigError, plant, running, wait_for
from bench.harness.rows import GATEWAY, Figures, Plan
from bench.harness.scan_periods import TimeSpan, compute_scan_periods
from bench.hospital.hl7_senders import HEAD
from bench.telecontrol.iec104_server import REGISTERS, write_site_config
from drivers.hl7.documents import KIND
from gateway.features.demo.ports import free_port
from tests.drivers.hl7.peer_programs import PEER
from tests.support.peers import PEERS

READ: Final = ("MSH-10", "PID-3.1", "PID-5.1", "OBR-4.1", "OBX-5.1")
ROUNDS: Final = 5  # the fastest round is reported
SENDERS: Final = 50
REPETITIONS: Final = 5
RESULTS: Final = (
    b"PID|||4711^^^CLINIC^MR||DOE^JANE||19700101|F\rOBR|1||77^LAB|58410-2^CBC panel^LN\r"
    + b"".join(
        b"OBX|%d|NM|%d-1^Result %d^LN^R%d^Own name^L|1|4.%d|10*9/L^^UCUM|3.9-10.2|N|||F|||202601310755+0100\r"
        % (number, 700 + number, number, number, number)
        for number in range(1, 21)
    )
)
"""The segments of a blood count result."""
SITE: Final = """
version: 1
gateway: {name: bench}
http: {listen: "127.0.0.1:0"}
documents:
  sources:
    ward: {driver: hl7, listen: "127.0.0.1:PORT"}
"""
DEVICES: Final = 10
MESSAGES_PER_S: Final = 100
DEVICES_SITE: Final = f"""{SITE}
links:
  plc: {{driver: modbus, host: "127.0.0.1:PLC"}}
scan: {{flat: SCAN}}
"""


def measure_parsing(plan: Plan) -> Figures:
    """Measure the CPU time in µs to parse a message and extract five fields."""
    figures = Figures(row="hl7 reading")
    data = (HEAD % 1)[1:] + RESULTS
    text = data.decode()
    selects = [KIND.select(field_path) for field_path in READ]

    def parse_with_gateway() -> list[str]:
        (part,) = KIND.parts(data, "")
        return [str(select(part)) for select in selects]

    def parse_with_hl7() -> list[str]:
        message = hl7.parse(text)
        return [
            str(message[f"{field_path[:3]}.F{field_path[4:].replace('.', '.R1.C')}"]) for field_path in READ
        ]

    figures.wrong = int(parse_with_gateway() != parse_with_hl7())
    count = 2000 if plan.window_s > 10 else 500
    our_us, their_us = float("inf"), float("inf")
    for _ in range(ROUNDS):  # alternate, so that a busy machine slows both equally
        our_us = min(our_us, _measure_us_per_call(parse_with_gateway, count))
        their_us = min(their_us, _measure_us_per_call(parse_with_hl7, count // 50))
    figures.extra = {"reading us": our_us, "reading x": their_us / our_us}
    figures.lines.append(
        f"{len(data):,} bytes, {len(READ)} fields: {our_us:.0f} us, hl7 {their_us:,.0f} us "
        f"({their_us / our_us:.0f} x)"
    )
    return figures


def _measure_us_per_call(work: Callable[[], object], count: int) -> float:
    started = time.thread_time()
    for _ in range(count):
        work()
    return (time.thread_time() - started) * 1e6 / count


def measure_receiving(folder: Path, plan: Plan) -> Figures:
    """Measure messages/s and CPU per message, with 50 senders that each wait for the acknowledgement."""
    if PEERS["hl7-node"].find() is None:
        raise RigError("@medplum/hl7 is missing: script/setup --test installs it, with node and npm")
    shutil.rmtree(folder, ignore_errors=True)
    (folder / "site").mkdir(parents=True)
    figures = Figures(row="hl7 source")
    ports = {name: free_port() for name in ("gateway", "medplum", "hl7")}
    (folder / "site" / "gateway.yaml").write_text(SITE.replace("PORT", str(ports["gateway"])))
    commands: dict[str, list[str | Path]] = {
        "gateway": [GATEWAY, "run", folder / "site", "--state", folder / "state"],
        "medplum": ["node", PEER / "receive.js", "medplum", str(ports["medplum"]), "silent"],
        "hl7": [sys.executable, PEER / "receive.py", "hl7", str(ports["hl7"]), "silent"],
    }
    results: dict[str, list[tuple[float, float]]] = {name: [] for name in ports}
    with ExitStack() as stack:
        servers = {
            name: stack.enter_context(running(name, command, folder=folder))
            for name, command in commands.items()
        }
        for name, server in servers.items():
            wait_until_listening(ports[name], server)
        for _ in range(REPETITIONS):  # alternate, so that a busy machine slows all equally
            for name, server in servers.items():
                results[name].append(_measure_server(server, ports[name], folder, plan, figures))
    rates = {name: median([rate for rate, _ in turns]) for name, turns in results.items()}
    cpu_us = {name: median([us for _, us in turns]) for name, turns in results.items()}
    ratios = [
        gateway_rate / medplum_rate
        for (gateway_rate, _), (medplum_rate, _) in zip(results["gateway"], results["medplum"], strict=True)
    ]
    figures.extra = {
        "cpu x": cpu_us["gateway"] / cpu_us["hl7"],
        "medplum x": median(ratios),
        "message us": cpu_us["gateway"],
    }
    summaries = [f"{name} {rates[name]:,.0f}/s, {cpu_us[name]:.0f} us CPU each" for name in ports]
    figures.lines.append(
        f"{summaries[0]}, on disk; without storing: {summaries[1]}; {summaries[2]}; gateway relative to "
        f"medplum {min(ratios):.2f} to {max(ratios):.2f} x"
    )
    return figures


def wait_until_listening(port: int, server: Proc) -> None:
    """Wait until the server is listening."""
    deadline = time.monotonic() + READY_S
    while time.monotonic() < deadline:
        server.check()
        with suppress(OSError), socket.create_connection(("127.0.0.1", port), timeout=5):
            return
        time.sleep(0.05)
    raise RigError(f"{server.name} is not listening: {server.errors}")


def _measure_server(
    server: Proc, port: int, folder: Path, plan: Plan, figures: Figures
) -> tuple[float, float]:
    """Return the server's messages/s and its CPU time per message in µs."""
    senders_command: list[str | Path] = [
        sys.executable,
        "-m",
        "bench.hospital.hl7_senders",
        str(port),
        str(SENDERS),
    ]
    with running(f"{server.name}-senders", senders_command, folder=folder) as senders:
        senders.json_line()
        time.sleep(min(plan.settle_s, 1.0))
        first, before = senders.json_line(), server.usage()
        time.sleep(plan.window_s / REPETITIONS)
        last, after = senders.json_line(), server.usage()
        senders.check()
    figures.wrong += last["wrong"]
    count = last["answered"] - first["answered"]
    if not count:
        raise RigError(f"{server.name} acknowledged no messages: {server.errors}")
    return count / (after.t_ns - before.t_ns) * 1e9, (after.cpu_s - before.cpu_s) * 1e6 / count


def measure_polling_jitter(programs: Programs, folder: Path, plan: Plan) -> Figures:
    """Measure how evenly devices are polled, when idle and while messages arrive."""
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    figures, port = Figures(row="hl7 beside modbus"), free_port()
    senders_command: list[str | Path] = [
        sys.executable, "-m", "bench.hospital.hl7_senders", str(port), "4", str(MESSAGES_PER_S)
    ]  # fmt: skip
    spans: dict[bool, list[TimeSpan]] = {False: [], True: []}
    count, seconds = 0, 0.0
    with plant(
        programs, folder, mode=Mode.ALL, units=DEVICES, registers=REGISTERS, ports=1, logs_reads=True
    ) as load:
        site = write_site_config(
            DEVICES_SITE, "", folder, plc=load.ports[0], port=port, devices=DEVICES, scan="100ms"
        )
        with running(
            "gateway", [GATEWAY, "run", site, "--state", folder / "state"], folder=folder
        ) as subject:
            wait_until_listening(port, subject)
            wait_for("values", lambda: load.counters()["registers"] > 0, subject, load.proc)
            time.sleep(plan.settle_s)
            for _ in range(REPETITIONS):  # alternate, so that a busy machine slows both equally
                spans[False].append(_sleep_for_window(plan))
                with running("senders", senders_command, folder=folder) as senders:
                    first = senders.json_line()
                    spans[True].append(span := _sleep_for_window(plan))
                    last = senders.json_line()
                figures.wrong += last["wrong"]
                count += last["answered"] - first["answered"]
                seconds += (span.until_ns - span.since_ns) / 1e9
            load.counters()  # flushes its log
            alone, busy = (compute_scan_periods(load.reads_log, spans[is_busy]) for is_busy in (False, True))
    figures.extra = busy.ratios_to(alone)
    figures.lines.append(f"scan period {alone}; with {count / seconds:.0f} messages/s: {busy}")
    return figures


def _sleep_for_window(plan: Plan) -> TimeSpan:
    began_ns = time.monotonic_ns()
    time.sleep(plan.window_s / REPETITIONS)
    return TimeSpan(began_ns, time.monotonic_ns())
