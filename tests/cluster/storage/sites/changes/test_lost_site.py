"""Failover among three real sites: when the leader is lost, another site continues with all
confirmed writes.
"""

from __future__ import annotations

import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.cluster.storage.sites.real_recording import RealRecorder
from tests.cluster.storage.sites.site_processes import RealSite, RealSites
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import until

pytestmark = pytest.mark.kills
RULES = [
    {
        "match": "batches/*",
        "at": ["north", "south"],
        "lead": "north",
        "take_over": "automatic",
        "witness": "west",
        "send": "wait",
        "alone": "continue",
        "rto": "60s",
    }
]


def batches(site: RealSite) -> dict[str, str]:
    output = site.cluster("get", "batches/*", "--json")
    records = [json.loads(line) for line in output.splitlines() if line[:1] == "{"]
    return {record["key"]: record["value"] for record in records}


def test_failover_keeps_all_confirmed_writes(tmp_path: Path) -> None:
    with RealSites(tmp_path, ("north", "south", "west"), rules=RULES) as sites:
        north, south, recorder = sites["north"], sites["south"], RealRecorder(sites)
        until(lambda: "put is done" in north.cluster("put", "batches/0", "north"), "that north leads")
        until(lambda: "put is done" in south.cluster("put", "batches/0", "south"), "a write by way of north")
        assert batches(north) == {"batches/0": "south"}
        confirmed, stop = [], threading.Event()

        def write() -> None:
            number = 1
            while not stop.is_set() and "put is done" in north.cluster("put", f"batches/{number}", "north"):
                confirmed.append(f"batches/{number}")
                number += 1

        with ThreadPoolExecutor() as threads:
            writing = threads.submit(write)
            try:
                until(lambda: len(confirmed) >= 5 or writing.done(), "some batches", within_s=90)
                north.stop()
            finally:
                stop.set()  # otherwise, after a failure, the executor waits for the writer forever
            lost_s = time.monotonic()
            writing.result(scaled_timeout(60))
        assert len(confirmed) >= 5, "a write failed while north was running"
        until(
            lambda: "put is done" in south.cluster("put", "batches/after", "south"),
            "that south leads",
            within_s=90,
        )
        assert time.monotonic() - lost_s < scaled_timeout(60)
        assert set(confirmed) <= batches(south).keys(), "a confirmed batch is lost"
        for gateway in north.members.gateways.values():  # north returns as a follower
            gateway.start()
        for storage in north.storages.values():
            storage.start()
        until(
            lambda: batches(north) == batches(south),
            lambda: f"{batches(north)} {batches(south)}",
            within_s=90,
        )
        assert "put is done" in north.cluster("put", "batches/0", "by way of south")
        assert batches(south)["batches/0"] == "by way of south"
        recorder.check()
