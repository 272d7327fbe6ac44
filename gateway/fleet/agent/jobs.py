"""Jobs that the agent runs in a short-lived subprocess: everything that needs TUF, libcurl or much memory.

The job is passed as JSON on standard input. The output is lines of `JobState`, of which the last is the
result.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from pathlib import Path
from subprocess import PIPE
from typing import Final, TypeAlias

import msgspec

from gateway.aio.host.children import child_process, python_command
from gateway.fleet.agent.memory import InboxContents
from gateway.fleet.identity import Identity
from gateway.fleet.locations import Locations
from gateway.fleet.manifest import Manifest
from gateway.fleet.report import Report
from gateway.fleet.settings import FleetSettings
from gateway.fleet.trust.verified import Verified

LINE_BYTES_MAX: Final = 64_000_000


class Verify(msgspec.Struct, frozen=True, tag=True):
    """A task to verify the server's repository and store its metadata in the inbox."""


class Fetch(msgspec.Struct, frozen=True, kw_only=True, tag=True):
    """A task to determine which pieces a manifest needs, and download the missing ones."""

    manifest: Manifest
    missing_bytes_max: int | None = None  # if more than this is missing, only determine the size


class Import(msgspec.Struct, frozen=True, tag=True):
    """A task to import a USB stick into the inbox."""

    folder: str


class WriteReport(msgspec.Struct, frozen=True, tag=True):
    """A task to sign a report and write it to a USB stick."""

    folder: str
    report: Report


Task: TypeAlias = Verify | Fetch | Import | WriteReport


class Gateway(msgspec.Struct, frozen=True, kw_only=True):
    """The locations, identity and settings of the gateway for which the agent works."""

    locations: Locations
    identity: Identity
    settings: FleetSettings

    @property
    def shares_at(self) -> str:
        """The URL at which this gateway shares pieces, or an empty string. See `Report.shares_at`."""
        return "" if self.settings.share is None else f"http://{self.settings.share.listen}"


class Job(msgspec.Struct, frozen=True):
    """The input of the worker process."""

    gateway: Gateway
    task: Task
    neighbours: tuple[str, ...] = ()


class JobState(msgspec.Struct, kw_only=True, omit_defaults=True):
    """The progress or result of a job."""

    verified: Verified | None = None
    has_new_keys: bool = False
    stock: InboxContents | None = None
    line_bytes: int = 0
    line_s: float = 0.0  # time spent downloading pieces from the server
    neighbour_bytes: int = 0
    protocol: str = ""
    trouble: str = ""  # why the job failed
    is_refused: bool = False  # see `InboxContents.is_refused`


def decode_job(data: bytes) -> Job:
    """Decode a job that `run_job` has encoded."""
    return msgspec.json.decode(data, type=Job, dec_hook=lambda _kind, text: Path(text))


async def run_job(job: Job, progressed: Callable[[JobState], None] = lambda _: None) -> JobState:
    """Run a job in a subprocess and return its result. Any failure is reported in the result's `trouble`.

    Cancelling kills the process, which loses no data.
    """
    state = JobState()
    command = python_command("-m", "gateway.fleet.agent.worker")
    async with contextlib.AsyncExitStack() as stack:
        try:
            process = await stack.enter_async_context(
                child_process(command, stdin=PIPE, stdout=PIPE, limit=LINE_BYTES_MAX)
            )
        except OSError as error:
            return JobState(trouble=f"the agent cannot start its worker process: {error.strerror}")
        assert process.stdin is not None
        assert process.stdout is not None
        process.stdin.write(msgspec.json.encode(job, enc_hook=str))
        process.stdin.close()
        while (line := await process.stdout.readline()).endswith(b"\n"):
            state = msgspec.json.decode(line, type=JobState)
            progressed(state)
        code = await process.wait()
    if code:
        state.trouble = f"the agent's worker process exited with code {code}: see the agent's log"
    return state
