"""Runs work that outlasts a request as separate processes, which have a result and can be stopped."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import secrets
import shutil
import signal
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from pathlib import Path
from typing import Final

import msgspec

from gateway.aio.host.children import python_command
from gateway.aio.tasks.threads import Worker
from gateway.api.management.job import BackupContents, EndedJob, Job, JobView
from gateway.api.management.wire import NEXT_CHUNK_HEADER
from gateway.api.request import ApiError, Request, Response, json_response
from gateway.api.route import Route
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError
from gateway.core.role import Role
from gateway.core.tasks import Launch
from gateway.disk.memory_file import create_memory_file

_log = logging.getLogger("gateway.management")

FINISHED_JOBS_MAX: Final = 10  # finished jobs to keep; older ones are deleted with their results
CHUNK_BYTES: Final = 4 << 20  # bytes of a result per response
BACKUP_CONTENTS_FILE: Final = "found.json"  # `BackupContents`, written by a job that reads a backup


class JobList(msgspec.Struct, frozen=True, kw_only=True):
    """The list of jobs, newest first."""

    jobs: list[JobView]


class _From(msgspec.Struct, frozen=True, kw_only=True, rename={"start": "from"}):
    start: int = 0


class Jobs:
    """The job manager and the routes of `/jobs`. Only one job of each kind runs at a time."""

    def __init__(
        self,
        directory: Path,
        *,
        clock: Clock,
        worker: Worker,
        launch: Launch,
        ended: Path | None = None,
    ) -> None:
        """`directory` holds the results and is emptied now, as they do not survive a restart.

        `ended` is the path of a stored `EndedJob`.
        """
        self._worker: Final = worker
        self.directory: Final = directory.absolute()
        self._clock: Final = clock
        self._launch: Final = launch
        self._jobs: Final[dict[str, Job]] = {}
        self._remove_all()
        if ended is not None and ended.exists():
            self._load_ended_job(ended)

    def routes(self) -> tuple[Route, ...]:
        """Return the job routes."""
        return (
            Route(
                method="GET",
                path="/jobs",
                role=Role.ENGINEER,
                handle=self._list,
                summary="List the running and recent jobs.",
                gives=JobList,
            ),
            Route(
                method="GET",
                path="/jobs/{id}",
                role=Role.ENGINEER,
                handle=self._show,
                summary="Get a job's progress.",
                gives=JobView,
            ),
            Route(
                method="DELETE",
                path="/jobs/{id}",
                role=Role.ENGINEER,
                handle=self._cancel,
                summary="Stop a running job, or delete a finished one.",
            ),
            Route(
                method="GET",
                path="/jobs/{id}/result",
                role=Role.ADMINISTRATOR,
                handle=self._download,
                summary="Download the file that a job has produced.",
                query=_From,
            ),
        )

    def start(
        self,
        kind: str,
        by: str,
        arguments: Sequence[str],
        *,
        about: str = "",
        role: Role = Role.ADMINISTRATOR,
        folder: Path | None = None,
        result: Path | None = None,
        input_text: str = "",
        module: str = "gateway.cli.main",
        then: Callable[[Job], Awaitable[None]] | None = None,
    ) -> Job:
        """Start a job that runs `gateway` with the given arguments at low priority.

        `module` selects another program.

        `role` is the minimum role that may stop it. `folder` comes from `new_folder`. `input_text` goes to
        its standard input, such as a password. `then(job)` is awaited once it has succeeded. Raises
        `ApiError` while another job of its kind is running.
        """
        if self.is_running(kind):
            if folder is not None:
                self._remove(folder)
            article = "an" if kind[0] in "aeiou" else "a"
            raise ApiError(409, f"{article} {kind} is in progress: wait for it, or stop it")
        ended = [job for job in self._jobs.values() if job.state != "running"]
        for job in ended[: max(0, len(ended) - FINISHED_JOBS_MAX + 1)]:
            self._discard(job)
        folder = folder or self.directory / secrets.token_hex(6)
        job = Job(kind, by, about=about, role=role, begun_ms=self._now_ms(), result=result, folder=folder)
        self._jobs[job.id] = job
        self._launch(f"job {kind}", self._run(job, (module, *arguments), input_text, then))
        return job

    def new_folder(self) -> Path:
        """Create a working folder for a job, whose name becomes the job's ID. Blocks."""
        self.directory.mkdir(mode=0o700, exist_ok=True)
        folder = self.directory / secrets.token_hex(6)
        folder.mkdir(mode=0o700)
        return folder

    def is_running(self, *kinds: str) -> bool:
        """Return whether a job of one of these kinds is running."""
        return any(job.kind in kinds and job.state == "running" for job in self._jobs.values())

    async def _run(
        self,
        job: Job,
        arguments: Sequence[str],
        stdin_text: str,
        on_success: Callable[[Job], Awaitable[None]] | None,
    ) -> None:
        try:
            process = job.process = await self._spawn(job, arguments, stdin_text)
            if job.state == "cancelled":  # cancelled before the process existed
                self._kill(job)
            assert process.stdout is not None
            async for text in _read_lines(process.stdout):
                if str(job.draft) not in text:  # the draft's internal path is of no use to users
                    job.lines.append(text.replace(f"{job.folder}/", "")[:500])
            code = await process.wait()
            if job.state == "running" and code == 0:
                job.backup = await self._worker.run(lambda: _backup_contents_of(job))
                if on_success is not None:
                    await on_success(job)
            if job.state == "running" and not job.is_final:
                job.state = "done" if code == 0 else "failed"
        except (OSError, GatewayError) as error:
            job.state = "failed"
            job.lines.append(str(error))
        except asyncio.CancelledError:
            self._kill(job)
            raise
        finally:
            job.ended_ms = None if job.is_final else self._now_ms()
            if job.state != "done":
                self._clear(job)

    async def _spawn(self, job: Job, arguments: Sequence[str], stdin_text: str) -> asyncio.subprocess.Process:
        with os.fdopen(create_memory_file("input"), "w+b") as stdin:  # the job may open it by name
            stdin.write(stdin_text.encode() + b"\n" if stdin_text else b"")
            stdin.seek(0)
            return await asyncio.create_subprocess_exec(
                *python_command("-m", *arguments, niceness=15),
                cwd=self.directory if job.folder.is_dir() else None,  # for temporary files next to its result
                stdin=stdin.fileno(),
                stdout=asyncio.subprocess.PIPE,
                stderr=asyncio.subprocess.STDOUT,
                start_new_session=True,
            )

    def find(self, request: Request) -> Job:
        """Return the job that a request names. Raises `ApiError`."""
        job = self._jobs.get(request.variables["id"])
        if job is None:
            raise ApiError(404, "no such job: jobs are discarded when the gateway starts")
        return job

    async def _list(self, _request: Request) -> Response:
        return json_response(JobList(jobs=[job.view() for job in reversed(self._jobs.values())]))

    async def _show(self, request: Request) -> Response:
        return json_response(self.find(request).view())

    async def _cancel(self, request: Request) -> Response:
        job = self.find(request)
        if request.caller.role is None or request.caller.role < job.role:
            raise ApiError(403, f"a {job.kind} requires the role {job.role.name.lower()} or above")
        if job.is_final:
            raise ApiError(409, f"this {job.kind} can no longer be stopped: the gateway is restarting")
        if job.state == "running":
            job.state = "cancelled"
            self._kill(job)
        else:
            self._discard(job)
        return Response(204, b"")

    async def _download(self, request: Request) -> Response:
        job, offset = self.find(request), request.fields(_From).start
        if job.result is None or job.state != "done":
            raise ApiError(409, "this job has no result file")
        result = job.result

        def read() -> tuple[bytes, int]:
            with result.open("rb") as file:
                file.seek(offset)
                return file.read(CHUNK_BYTES), os.fstat(file.fileno()).st_size

        try:
            data, size = await self._worker.run(read)
        except OSError as error:
            raise ApiError(404, f"{result.name}: {error.strerror}") from error
        headers = [("Content-Disposition", f'attachment; filename="{result.name}"')]
        if offset + len(data) < size:
            headers.append((NEXT_CHUNK_HEADER, str(offset + len(data))))
        return Response(200, data, "application/octet-stream", tuple(headers))

    def _discard(self, job: Job) -> None:
        self._jobs.pop(job.id, None)
        self._clear(job)

    def _clear(self, job: Job) -> None:
        self._remove(job.folder, *([] if job.result is None else [job.result]))

    def _remove(self, *paths: Path) -> None:
        """Delete paths in the worker thread, because gigabytes take a while."""

        def remove() -> None:
            for path in paths:
                if path.is_dir():
                    shutil.rmtree(path, ignore_errors=True)
                else:
                    path.unlink(missing_ok=True)

        try:
            self._worker.submit(remove, done=lambda _: None, failed=_warn)
        except RuntimeError:  # the worker has shut down with the gateway; the next start removes the paths
            pass

    def _remove_all(self) -> None:
        """Delete the directory's contents in the background, moving them away first so that their names can
        be reused.
        """
        left = list(self.directory.iterdir()) if self.directory.is_dir() else []
        if left:
            folder = self.directory / secrets.token_hex(6)
            folder.mkdir(mode=0o700)
            for path in left:
                path.rename(folder / path.name)
            self._remove(folder)

    def _load_ended_job(self, path: Path) -> None:
        """Load the result of a job from before this start, then delete its file."""
        try:
            ended = msgspec.json.decode(path.read_bytes(), type=EndedJob)
        except (OSError, msgspec.MsgspecError) as error:
            _log.warning("cannot read the stored result of a job", extra={"reason": str(error)})
        else:
            folder = self.directory / ended.id
            job = Job(
                ended.what,
                ended.by,
                about=ended.about,
                role=Role.ADMINISTRATOR,
                begun_ms=ended.begun_ms,
                result=None,
                folder=folder,
            )
            job.state, job.ended_ms = ended.state, ended.ended_ms
            job.lines.extend(ended.lines)
            self._jobs[job.id] = job
        path.unlink(missing_ok=True)

    @staticmethod
    def _kill(job: Job) -> None:
        if job.process is not None and job.process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(job.process.pid, signal.SIGTERM)

    def _now_ms(self) -> int:
        return self._clock.wall_ns() // 1_000_000


async def _read_lines(stream: asyncio.StreamReader) -> AsyncIterator[str]:
    """Yield a stream's lines.

    Lines over 64 KB, which the stream cannot buffer, are replaced with a notice.
    """
    while True:
        try:
            line = await stream.readline()
        except ValueError:
            yield "(line too long to show)"
            continue
        if not line:
            return
        yield line.decode(errors="replace").rstrip()


def _backup_contents_of(job: Job) -> BackupContents | None:
    path = job.folder / BACKUP_CONTENTS_FILE
    return msgspec.json.decode(path.read_bytes(), type=BackupContents) if path.exists() else None


def _warn(error: BaseException) -> None:
    _log.warning("cannot remove a job's files", extra={"reason": str(error)})
