"""Benchmark: the CPU that an edit adds to forwarding an HL7 message from one MLLP connection to another."""

from __future__ import annotations

import shutil
import sys
import time
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from typing import Final, NamedTuple

from bench.harness.rig import READY_S, Proc, RigError, running
from bench.harness.rows import GATEWAY, Figures, Plan
from bench.hospital.hl7 import REPETITIONS, SITE, wait_until_listening
from bench.hospital.hl7_senders import REPORT_INTERVAL_S
from gateway.features.demo.ports import free_port

SENDERS: Final = 10
MESSAGES_PER_S: Final = 1000
FORWARDING: Final = f"""{SITE}
  destinations:
    lab: {{driver: hl7, host: "127.0.0.1:RECEIVER"}}
  routes:
    - to: lab
"""
EDIT: Final = """
      edit:
        - {set: {MSH-5: LAB}}
        - {copy: {PID-18: PID-3}}
        - {replace: {PID-3.1: {pattern: "^4", with: "04"}}}
        - {remove: "Z*"}
"""


class _Chain(NamedTuple):
    port: int
    gateway: Proc
    receiver: Proc


def measure_edit(folder: Path, plan: Plan) -> Figures:
    """Measure the CPU per received, stored and delivered message, without and with an edit of four steps."""
    shutil.rmtree(folder, ignore_errors=True)
    figures = Figures(row="hl7 edit")
    with ExitStack() as stack:
        chains = [
            _start(stack, folder / "plain", FORWARDING, "|4711^"),
            _start(stack, folder / "edited", FORWARDING + EDIT, "|04711^"),
        ]
        # Alternate, so that a busy machine slows both equally.
        turns = [[_forward(chain, folder, plan, figures) for chain in chains] for _ in range(REPETITIONS)]
        figures.wrong += sum(chain.receiver.json_line()["wrong"] for chain in chains)
    plain_us, edited_us = map(median, zip(*turns, strict=True))
    ratios = [edited / plain for plain, edited in turns]
    figures.extra = {"edit x": median(ratios), "plain us": plain_us, "edited us": edited_us}
    figures.lines.append(
        f"CPU per forwarded message: {plain_us:.0f} us, with an edit {edited_us:.0f} us "
        f"({min(ratios):.2f} to {max(ratios):.2f} x)"
    )
    return figures


def _start(stack: ExitStack, folder: Path, site: str, expected: str) -> _Chain:
    (folder / "site").mkdir(parents=True)
    port, receiver_port = free_port(), str(free_port())
    (folder / "site" / "gateway.yaml").write_text(
        site.replace("PORT", str(port)).replace("RECEIVER", receiver_port)
    )
    command: list[str | Path] = [sys.executable, "-m", "bench.hospital.hl7_receiver", receiver_port, expected]
    receiver = stack.enter_context(running("receiver", command, folder=folder))
    receiver.json_line()
    command = [GATEWAY, "run", folder / "site", "--state", folder / "state"]
    gateway = stack.enter_context(running("gateway", command, folder=folder))
    wait_until_listening(port, gateway)
    return _Chain(port, gateway, receiver)


def _forward(chain: _Chain, folder: Path, plan: Plan, figures: Figures) -> float:
    """Send messages, wait until all are delivered, and return the gateway's CPU time for each in µs."""
    first, before = chain.receiver.json_line()["received"], chain.gateway.usage()
    command: list[str | Path] = [
        sys.executable,
        "-m",
        "bench.hospital.hl7_senders",
        str(chain.port),
        str(SENDERS),
    ]
    # New control ids, because the gateway would not forward a repeated message.
    with running(
        "senders", [*command, str(MESSAGES_PER_S), str(time.time_ns() // 1000)], folder=folder
    ) as senders:
        senders.json_line()
        time.sleep(plan.window_s / REPETITIONS)
        sent = senders.json_line()
    figures.wrong += sent["wrong"]
    deadline = time.monotonic() + READY_S
    count = previous = -1
    while count < sent["answered"] or count != previous:
        if time.monotonic() > deadline:
            raise RigError(
                f"the gateway delivered {count} of {sent['answered']} messages: {chain.gateway.errors}"
            )
        time.sleep(3 * REPORT_INTERVAL_S)
        previous, count = count, chain.receiver.json_line()["received"] - first
    return (chain.gateway.usage().cpu_s - before.cpu_s) * 1e6 / count
