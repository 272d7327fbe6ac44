"""Benchmark: a search for one patient among 100,000 documents, compared with reading all of them."""

from __future__ import annotations

import asyncio
import json
import shutil
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any, Final

from bench.harness.rig import running
from bench.harness.rows import GATEWAY, Figures
from bench.hospital.hl7 import SITE, wait_until_listening
from bench.hospital.hl7_senders import HEAD, REST
from gateway.aio.clock import SystemClock
from gateway.core.documents.document import Document
from gateway.features.demo.ports import free_port
from gateway.features.documents.delivery.router import DocumentService
from gateway.features.documents.storage.store import DocumentSettings
from gateway.terminal.control_client import call

DOCUMENTS: Final = 100_000
PER_PATIENT: Final = 20
_TIMEOUT_S: Final = 600.0


def measure_search(folder: Path, count: int = DOCUMENTS) -> Figures:
    """Measure the response times of `documents search` and of `documents list --where`."""
    shutil.rmtree(folder, ignore_errors=True)
    (folder / "site").mkdir(parents=True)
    state, port, figures = folder / "state", free_port(), Figures(row="document search")
    (folder / "site" / "gateway.yaml").write_text(SITE.replace("PORT", str(port)) + "\n  readers: [bench]\n")
    asyncio.run(_fill(state / "journal", count))

    def seconds(search: Callable[[Path, int], Any], patient: int) -> float:
        start = time.perf_counter()
        found = {document["label"] for document in search(state, patient)["documents"]}
        figures.wrong += found != set(map(_label, range(patient, count, count // PER_PATIENT)))
        return time.perf_counter() - start

    started = partial(running, "gateway", [GATEWAY, "run", folder / "site", "--state", state], folder=folder)
    with started() as gateway:
        wait_until_listening(port, gateway)
        first_s = seconds(_search, 0)
    with started() as gateway:
        wait_until_listening(port, gateway)
        restarted_s = seconds(_search, 1)
        search_s, scan_s = median(seconds(_search, patient) for patient in range(2, 9)), seconds(_scan, 9)
    figures.extra = {"search x": search_s / scan_s, "search ms": search_s * 1e3, "scan s": scan_s}
    figures.lines.append(
        f"one patient among {count} documents: {search_s * 1e3:.0f} ms, by reading all {scan_s:.1f} s; "
        f"building the index {first_s:.1f} s, first search after a restart {restarted_s:.1f} s"
    )
    return figures


def _label(number: int) -> str:
    return f"ORU^R01 {number} from ICU"


async def _fill(journal: Path, count: int) -> None:
    service = DocumentService(journal, clock=SystemClock(), settings=DocumentSettings(keep_ns=1 << 60))
    await service.start([], [])
    for number in range(count):
        data = HEAD[1:] % number + REST.replace(b"4711", b"P%d" % (number % (count // PER_PATIENT)))
        await service.wait_for_capacity()
        service.require_open()[0].put(Document.of("hl7v2", data), label=_label(number))
    await service.stop()


def _search(state: Path, patient: int) -> Any:
    fields = {"by": "bench", "json": json.dumps({"text": f"p{patient}"})}
    while True:
        result = json.loads(call("POST", "/v1/documents/find", state, fields, timeout_s=_TIMEOUT_S))
        if result["indexing"] is None:
            return result


def _scan(state: Path, patient: int) -> Any:
    return json.loads(
        call("GET", "/v1/documents/list", state, {"where": f"PID-3=P{patient}"}, timeout_s=_TIMEOUT_S)
    )
