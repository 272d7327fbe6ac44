"""Work that the agent gives to a process that ends: all that needs TUF, libcurl or much memory.

The job goes in as JSON. Out come lines of `JobState`, of which the last is the result.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from pathlib import Path
from subprocess import PIPE
from typing import Final, TypeAlias

import msgspec

from gateway.aio.children import child_process, python_command
from gateway.fleet.agent.memory import InboxContents
from gateway.fleet.identity import Identity
from gateway.fleet.locations import Locations
from gateway.fleet.manifest import Manifest
from gateway.fleet.report import Report
from gateway.fleet.settings import FleetSettings
from gateway.fleet.trust.verified import Verified

LINE_BYTES_MAX: Final = 64_000_000


class Verify(msgspec.Struct, frozen=True, tag=True):
    """Verify what the server has, and put its metadata into the inbox."""


class Fetch(msgspec.Struct, frozen=True, kw_only=True, tag=True):
    """Find out what a manifest needs, and fetch what is missing."""

    manifest: Manifest
    missing_bytes_max: int | None = None  # where more is missing, it only finds out how much


class Import(msgspec.Struct, frozen=True, tag=True):
    """Take a stick into the inbox."""

    folder: str


class WriteReport(msgspec.Struct, frozen=True, tag=True):
    """Sign a report, and put it on a stick."""

    folder: str
    report: Report


Task: TypeAlias = Verify | Fetch | Import | WriteReport


class Gateway(msgspec.Struct, frozen=True, kw_only=True):
    """The gateway for which the agent works."""

    locations: Locations
    identity: Identity
    settings: FleetSettings

    @property
    def shares_at(self) -> str:
        """As `Report.shares_at`."""
        return "" if self.settings.share is None else f"http://{self.settings.share.listen}"


class Job(msgspec.Struct, frozen=True):
    """What the process reads."""

    gateway: Gateway
    task: Task
    neighbours: tuple[str, ...] = ()


class JobState(msgspec.Struct, kw_only=True, omit_defaults=True):
    """How far a job is."""

    verified: Verified | None = None
    has_new_keys: bool = False
    stock: InboxContents | None = None
    line_bytes: int = 0
    line_s: float = 0.0  # that pieces took over the line
    neighbour_bytes: int = 0
    protocol: str = ""
    trouble: str = ""  # why it has ended early
    is_refused: bool = False  # as `InboxContents.is_refused`


def decode_job(data: bytes) -> Job:
    """As `run_job` wrote it."""
    return msgspec.json.decode(data, type=Job, dec_hook=lambda _kind, text: Path(text))


async def run_job(job: Job, progressed: Callable[[JobState], None] = lambda _: None) -> JobState:
    """The result; every failure is in its `trouble`. Cancelling kills the process, which loses nothing."""
    state = JobState()
    command = python_command("-m", "gateway.fleet.agent.worker")
    async with contextlib.AsyncExitStack() as stack:
        try:
            process = await stack.enter_async_context(
                child_process(command, stdin=PIPE, stdout=PIPE, limit=LINE_BYTES_MAX)
            )
        except OSError as error:
            return JobState(trouble=f"the agent cannot start a process: {error.strerror}")
        assert process.stdin is not None
        assert process.stdout is not None
        process.stdin.write(msgspec.json.encode(job, enc_hook=str))
        process.stdin.close()
        while (line := await process.stdout.readline()).endswith(b"\n"):
            state = msgspec.json.decode(line, type=JobState)
            progressed(state)
        code = await process.wait()
    if code:
        state.trouble = f"the agent's process for this has ended with code {code}: see the agent's log"
    return state
