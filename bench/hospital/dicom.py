"""Benchmark: storing and syncing DICOM images compared with pynetdicom, idle connections, and the effect on
polling.

For the last part, devices are polled while images and 100 HL7 messages per second arrive.
"""

from __future__ import annotations

import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final

from pynetdicom import AE

from bench.harness.formula import Mode
from bench.harness.rig import ROOT, Proc, Programs, RigError, plant, running, wait_for
from bench.harness.rows import GATEWAY, Figures, Plan
from bench.harness.scan_periods import TimeSpan, compute_scan_periods
from bench.hospital.dicom_peer import TITLE
from bench.telecontrol.iec104_server import REGISTERS, write_site_config
from gateway.features.demo.ports import free_port

SILENT: Final = 60
SILENT_S: Final = 6.0  # idle connections are dropped after 10 s
OPEN: Final = 20
DEVICES: Final = 10
IMAGES: Final = 500  # images sent while devices are polled
MESSAGES_PER_S: Final = 100
SITE: Final = f"""
version: 1
gateway: {{name: bench}}
http: {{listen: "127.0.0.1:0"}}
documents:
  sources:
    ct: {{driver: dicom, listen: "127.0.0.1:PORT", title: {TITLE}, per_caller: 100, associations: 100}}
"""
DEVICES_SITE: Final = f"""{SITE}    ward: {{driver: hl7, listen: "127.0.0.1:HL7"}}
links:
  plc: {{driver: modbus, host: "127.0.0.1:PLC"}}
scan: {{flat: SCAN}}
"""


def measure_dicom(programs: Programs, folder: Path, plan: Plan) -> Figures:
    """Run all DICOM measurements, with both sides of each comparison in the same run."""
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    count = 500 if plan.window_s > 10 else 100
    figures = Figures(row="dicom")
    ours_ms, rate = _measure_gateway_storing(figures, folder / "ours", count)
    theirs_ms, their_rate = _measure_pynetdicom_storing(folder / "theirs", count)
    figures.extra["store x"] = ours_ms / theirs_ms
    figures.lines.append(
        f"CPU to store an object of 512 KB: gateway {ours_ms:.1f} ms ({rate:.0f}/s), "
        f"pynetdicom {theirs_ms:.1f} ms ({their_rate:.0f}/s)"
    )
    _measure_scan_periods(figures, programs, folder / "field", plan)
    return figures


def _measure_gateway_storing(figures: Figures, folder: Path, count: int) -> tuple[float, float]:
    folder.mkdir()
    port, site = free_port(), folder / "gateway.yaml"
    site.write_text(SITE.replace("PORT", str(port)))
    with run_gateway(site, folder, port) as subject:
        result = _measure_image_storing(subject, port, folder, count)
        _measure_idle_connections(figures, subject, port)
        _measure_idle_associations(figures, subject, port)
        return result


def _measure_pynetdicom_storing(folder: Path, count: int) -> tuple[float, float]:
    folder.mkdir()
    stored = folder / "stored"
    stored.mkdir()
    with running(
        "pynetdicom", [sys.executable, "-m", "bench.hospital.dicom_peer", "store", stored], folder=folder
    ) as subject:
        wait_for("pynetdicom", lambda: subject.last_line.strip().isdigit(), subject)
        return _measure_image_storing(subject, int(subject.last_line), folder, count)


def _measure_image_storing(subject: Proc, port: int, folder: Path, count: int) -> tuple[float, float]:
    """Return the CPU time per object in ms, and the objects per second."""
    _send_images(port, folder, 5)
    before_s = _read_cpu_s(subject)
    began_ns, ended_ns = _send_images(port, folder, count)
    return 1000 * (_read_cpu_s(subject) - before_s) / count, count / (ended_ns - began_ns) * 1e9


def _measure_idle_connections(figures: Figures, subject: Proc, port: int) -> None:
    time.sleep(1.0)  # let the last association close
    threads, alone = _count_threads(subject), _measure_cpu_percent(subject)
    with ExitStack() as callers:
        for _ in range(SILENT):
            callers.enter_context(socket.create_connection(("127.0.0.1", port)))
        time.sleep(1.0)
        more, percent = _count_threads(subject) - threads, max(_measure_cpu_percent(subject) - alone, 0.0)
    figures.extra |= {"silent threads": more, "silent percent": percent}
    figures.lines.append(f"{SILENT} idle connections: {more} more threads and {percent:.1f} % of a core more")


def _measure_idle_associations(figures: Figures, subject: Proc, port: int) -> None:
    """Measure the extra threads and CPU for open but idle associations."""
    caller = AE()
    caller.add_requested_context("1.2.840.10008.1.1")
    time.sleep(2.0)
    threads, alone = _count_threads(subject), _measure_cpu_percent(subject)
    associations = [caller.associate("127.0.0.1", port, ae_title=TITLE) for _ in range(OPEN)]
    if not all(association.is_established for association in associations):
        raise RigError("the gateway did not accept an association")
    time.sleep(3.0)
    more, percent = _count_threads(subject) - threads, max(_measure_cpu_percent(subject) - alone, 0.0)
    for association in associations:
        association.release()
    figures.extra |= {"open threads": more, "open percent": percent}
    figures.lines.append(f"{OPEN} open associations: {more} more threads and {percent:.1f} % of a core more")


def _measure_cpu_percent(subject: Proc) -> float:
    """Return the process's CPU use over the next few seconds, in percent of one core."""
    cpu_s = _read_cpu_s(subject)
    time.sleep(SILENT_S)
    return 100 * (_read_cpu_s(subject) - cpu_s) / SILENT_S


def _measure_scan_periods(figures: Figures, programs: Programs, folder: Path, plan: Plan) -> None:
    """Measure the scan period when idle, and while images and messages arrive.

    An average would hide late scans, so the median and the 95th percentile are compared.
    """
    folder.mkdir()
    port, hl7_port = free_port(), free_port()
    site_text = DEVICES_SITE.replace("HL7", str(hl7_port))
    messages: list[str | Path] = [
        sys.executable, "-m", "bench.hospital.hl7_senders", str(hl7_port), "4", str(MESSAGES_PER_S)
    ]  # fmt: skip
    with plant(
        programs, folder, mode=Mode.ALL, units=DEVICES, registers=REGISTERS, ports=1, logs_reads=True
    ) as load:
        site = write_site_config(
            site_text, "", folder, plc=load.ports[0], port=port, devices=DEVICES, scan="100ms"
        )
        with run_gateway(site, folder, port) as subject:
            wait_for("values", lambda: load.counters()["registers"] > 0, subject, load.proc)
            _send_images(port, folder, 5)
            began_ns = time.monotonic_ns()
            time.sleep(min(plan.window_s, 10.0))
            alone_until_ns = time.monotonic_ns()
            with running("messages", messages, folder=folder) as senders:
                senders.json_line()
                since_s = time.monotonic()
                before = senders.json_line()["answered"]
                first_ns, last_ns = _send_images(port, folder, IMAGES)
                counts = senders.json_line()
                per_s = (counts["answered"] - before) / (time.monotonic() - since_s)
            figures.wrong += counts["wrong"]
            load.counters()  # flushes its log
            alone = compute_scan_periods(load.reads_log, [TimeSpan(began_ns, alone_until_ns)])
            busy = compute_scan_periods(load.reads_log, [TimeSpan(first_ns, last_ns)])
            rate = IMAGES / (last_ns - first_ns) * 1e9
    figures.extra |= busy.ratios_to(alone)
    figures.lines.append(
        f"scan period {alone}; with {IMAGES} images at {rate:.0f}/s and {per_s:.0f} HL7 messages/s: {busy}"
    )


@contextmanager
def run_gateway(site: Path, folder: Path, port: int) -> Iterator[Proc]:
    """Run a gateway, and wait until its DICOM source listens."""
    with running("subject", [GATEWAY, "run", site, "--state", folder / "state"], folder=folder) as subject:

        def is_listening() -> bool:
            try:
                socket.create_connection(("127.0.0.1", port)).close()
            except OSError:
                return False
            return True

        wait_for("the DICOM port", is_listening, subject)
        yield subject


def _send_images(port: int, folder: Path, count: int) -> tuple[int, int]:
    """Send images. Return the monotonic times in ns at which the first was sent and the last was accepted."""
    done = subprocess.run(
        [sys.executable, "-m", "bench.hospital.dicom_peer", "send", str(port), folder, str(count)],
        capture_output=True, text=True, check=False, cwd=ROOT, timeout=600,
    )  # fmt: skip
    if done.returncode:
        raise RigError(f"the image sender failed: {done.stderr or done.stdout}")
    first_ns, last_ns = map(int, done.stdout.split())
    return first_ns, last_ns


def _list_process_dirs(subject: Proc) -> list[Path]:
    """Return the /proc directories of the process and its children."""
    children = Path(f"/proc/{subject.pid}/task/{subject.pid}/children").read_text().split()
    return [Path("/proc") / str(pid) for pid in (subject.pid, *children)]


def _read_cpu_s(subject: Proc) -> float:
    return sum(usage.cpu_s for usage in subject.usage_with_children())


def _count_threads(subject: Proc) -> int:
    return sum(len(list((process / "task").iterdir())) for process in _list_process_dirs(subject))
