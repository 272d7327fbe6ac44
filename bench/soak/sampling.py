"""Reads the memory, threads and open files of processes, and the size of a state directory."""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from bench.soak.verdict import AUDIT, DISK, MEMORY, OPEN_FILES, THREADS, Sample


def take_sample(pids: Mapping[str, int], state: Path) -> Sample:
    """Sample the named processes, their descendants, and the files in `state`."""
    sample: dict[str, dict[str, float]] = {
        resource: defaultdict(float) for resource in (MEMORY, THREADS, OPEN_FILES, DISK, AUDIT)
    }
    pending = [(name, name, Path(f"/proc/{pid}")) for name, pid in pids.items()]
    while pending:
        name, owner, process = pending.pop()
        with suppress(FileNotFoundError, ProcessLookupError):  # a worker has just ended
            status = dict(line.split(":", 1) for line in (process / "status").read_text().splitlines())
            # File-backed pages are left out, because the kernel drops them under memory pressure.
            kilobytes = sum(int(status.get(key, "0").split()[0]) for key in ("RssAnon", "RssShmem", "VmSwap"))
            sample[MEMORY][owner] += kilobytes / 1024
            sample[THREADS][owner] += int(status["Threads"])
            sample[OPEN_FILES][owner] += len(list((process / "fd").iterdir()))
            for file in process.glob("task/*/children"):
                pending += [(name, f"{name} workers", Path("/proc", pid)) for pid in file.read_text().split()]
    for directory, _, names in os.walk(state):
        parts = Path(directory).relative_to(state).parts
        owner = next((part for part in ("documents", "journal") if part in parts), "other state")
        for name in names:
            resource = AUDIT if "audit" in parts or name == "audit-reserve" else DISK
            with suppress(FileNotFoundError):  # retention has just deleted it
                sample[resource][owner] += Path(directory, name).lstat().st_size / 1000
    return sample
