"""What takes longer than a request: a process of its own, with a result, and a way to stop it."""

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

from gateway.aio.children import python_command
from gateway.aio.threads import Worker
from gateway.api.management.job import BackupContents, EndedJob, Job, JobView
from gateway.api.management.wire import NEXT
from gateway.api.request import Answer, Refused, Request, answer
from gateway.api.route import Route
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError
from gateway.core.role import Role
from gateway.core.tasks import Launch

_log = logging.getLogger("gateway.management")

KEPT_MAX: Final = 10  # jobs that have ended; their results go with them
PIECE_BYTES: Final = 4 << 20  # of a result, in one answer
FOUND: Final = "found.json"  # of who reads a backup: `BackupContents`


class JobList(msgspec.Struct, frozen=True, kw_only=True):
    """Newest first."""

    jobs: list[JobView]


class _From(msgspec.Struct, frozen=True, kw_only=True, rename={"start": "from"}):
    start: int = 0


class Jobs:
    """`/jobs`. One of a kind at a time."""

    def __init__(
        self,
        directory: Path,
        *,
        clock: Clock,
        worker: Worker,
        launch: Launch,
        ended: Path | None = None,
    ) -> None:
        """`directory`: for results, emptied now: they do not outlive the gateway. `ended`: an `EndedJob`."""
        self._worker: Final = worker
        self.directory: Final = directory.absolute()
        self._clock: Final = clock
        self._launch: Final = launch
        self._jobs: Final[dict[str, Job]] = {}
        self._remove_all()
        if ended is not None and ended.exists():
            self._remember(ended)

    def routes(self) -> tuple[Route, ...]:
        """Of jobs."""
        return (
            Route(
                method="GET",
                path="/jobs",
                role=Role.ENGINEER,
                handle=self._list,
                summary="What runs, and what ran last.",
                gives=JobList,
            ),
            Route(
                method="GET",
                path="/jobs/{id}",
                role=Role.ENGINEER,
                handle=self._show,
                summary="How far a job is.",
                gives=JobView,
            ),
            Route(
                method="DELETE",
                path="/jobs/{id}",
                role=Role.ENGINEER,
                handle=self._cancel,
                summary="Stop a job, or forget it.",
            ),
            Route(
                method="GET",
                path="/jobs/{id}/result",
                role=Role.ADMINISTRATOR,
                handle=self._load,
                summary="The file that a job has made.",
                query=_From,
            ),
        )

    def start(
        self,
        what: str,
        by: str,
        words: Sequence[str],
        *,
        about: str = "",
        role: Role = Role.ADMINISTRATOR,
        folder: Path | None = None,
        result: Path | None = None,
        files: Sequence[int] = (),
        said: str = "",
        module: str = "gateway.cli.main",
        then: Callable[[Job], Awaitable[None]] | None = None,
    ) -> Job:
        """Run `gateway WORDS…`, behind everything else that this machine does. `module`: another program.

        `role`: who may stop it. `folder`: of `new_folder`. `said`: what it reads, a password. `files`:
        descriptors that it inherits; they are closed here. `then(job)`: what is done once it has succeeded.
        Raises `Refused` while another of its kind runs.
        """
        if any(job.what == what and job.state == "running" for job in self._jobs.values()):
            for descriptor in files:
                os.close(descriptor)
            if folder is not None:
                self._remove(folder)
            article = "an" if what[0] in "aeiou" else "a"
            raise Refused(409, f"{article} {what} is under way: wait for it, or stop it")
        ended = [job for job in self._jobs.values() if job.state != "running"]
        for job in ended[: max(0, len(ended) - KEPT_MAX + 1)]:
            self._forget(job)
        folder = folder or self.directory / secrets.token_hex(6)
        job = Job(what, by, about=about, role=role, begun_ms=self._now_ms(), result=result, folder=folder)
        self._jobs[job.id] = job
        self._launch(f"job {what}", self._run(job, (module, *words), tuple(files), said, then))
        return job

    def new_folder(self) -> Path:
        """For a job, which gets its name. Blocks."""
        self.directory.mkdir(mode=0o700, exist_ok=True)
        folder = self.directory / secrets.token_hex(6)
        folder.mkdir(mode=0o700)
        return folder

    def is_running(self, *kinds: str) -> bool:
        """Whether one of these is under way."""
        return any(job.what in kinds and job.state == "running" for job in self._jobs.values())

    async def _run(
        self,
        job: Job,
        words: Sequence[str],
        files: tuple[int, ...],
        said: str,
        then: Callable[[Job], Awaitable[None]] | None,
    ) -> None:
        try:
            process = job.process = await self._begun(job, words, files)
            if job.state == "cancelled":  # before there was a process
                self._kill(job)
            assert process.stdout is not None
            assert process.stdin is not None
            process.stdin.write(said.encode() + b"\n" if said else b"")
            process.stdin.close()
            async for text in _lines_of(process.stdout):
                if str(job.draft) not in text:  # where it wrote it is of no use to people
                    job.lines.append(text.replace(f"{job.folder}/", "")[:500])
            code = await process.wait()
            if job.state == "running" and code == 0:
                job.backup = await self._worker.run(lambda: _found_by(job))
                if then is not None:
                    await then(job)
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

    async def _begun(
        self, job: Job, words: Sequence[str], files: tuple[int, ...]
    ) -> asyncio.subprocess.Process:
        try:
            return await asyncio.create_subprocess_exec(
                *python_command("-m", *words, niceness=15),
                cwd=self.directory if job.folder.is_dir() else None,  # for what it keeps beside its result
                stdin=asyncio.subprocess.PIPE,
                stdout=asyncio.subprocess.PIPE,
                stderr=asyncio.subprocess.STDOUT,
                pass_fds=files,
                start_new_session=True,
            )
        finally:
            for descriptor in files:
                os.close(descriptor)

    def find(self, request: Request) -> Job:
        """The one that a request names. Raises `Refused`."""
        job = self._jobs.get(request.variables["id"])
        if job is None:
            raise Refused(404, "there is no such job: the gateway forgets them when it starts")
        return job

    async def _list(self, _request: Request) -> Answer:
        return answer(JobList(jobs=[job.view() for job in reversed(self._jobs.values())]))

    async def _show(self, request: Request) -> Answer:
        return answer(self.find(request).view())

    async def _cancel(self, request: Request) -> Answer:
        job = self.find(request)
        if request.caller.role is None or request.caller.role < job.role:
            raise Refused(403, f"a {job.what} is for the role {job.role.name.lower()} and above")
        if job.is_final:
            raise Refused(409, f"this {job.what} cannot be stopped any more: the gateway is beginning again")
        if job.state == "running":
            job.state = "cancelled"
            self._kill(job)
        else:
            self._forget(job)
        return Answer(204, b"")

    async def _load(self, request: Request) -> Answer:
        job, begin = self.find(request), request.fields(_From).start
        if job.result is None or job.state != "done":
            raise Refused(409, "this job has no file")
        result = job.result

        def read() -> tuple[bytes, int]:
            with result.open("rb") as file:
                file.seek(begin)
                return file.read(PIECE_BYTES), os.fstat(file.fileno()).st_size

        try:
            data, size = await self._worker.run(read)
        except OSError as error:
            raise Refused(404, f"{result.name}: {error.strerror}") from error
        headers = [("Content-Disposition", f'attachment; filename="{result.name}"')]
        if begin + len(data) < size:
            headers.append((NEXT, str(begin + len(data))))
        return Answer(200, data, "application/octet-stream", tuple(headers))

    def _forget(self, job: Job) -> None:
        self._jobs.pop(job.id, None)
        self._clear(job)

    def _clear(self, job: Job) -> None:
        self._remove(job.folder, *([] if job.result is None else [job.result]))

    def _remove(self, *paths: Path) -> None:
        """On the thread: some gigabytes take a while."""

        def remove() -> None:
            for path in paths:
                if path.is_dir():
                    shutil.rmtree(path, ignore_errors=True)
                else:
                    path.unlink(missing_ok=True)

        try:
            self._worker.submit(remove, done=lambda _: None, failed=_warn)
        except RuntimeError:  # the gateway ends, and with it the thread: the next start removes them
            pass

    def _remove_all(self) -> None:
        """What is there now, whatever comes to the same names next."""
        left = list(self.directory.iterdir()) if self.directory.is_dir() else []
        if left:
            folder = self.directory / secrets.token_hex(6)
            folder.mkdir(mode=0o700)
            for path in left:
                path.rename(folder / path.name)
            self._remove(folder)

    def _remember(self, path: Path) -> None:
        """A job of before this start. Its file is read once."""
        try:
            ended = msgspec.json.decode(path.read_bytes(), type=EndedJob)
        except (OSError, msgspec.MsgspecError) as error:
            _log.warning("the result of a job is lost", extra={"reason": str(error)})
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


async def _lines_of(stream: asyncio.StreamReader) -> AsyncIterator[str]:
    """Without those of more than 64 KB, which the stream cannot hold and nobody reads."""
    while True:
        try:
            line = await stream.readline()
        except ValueError:
            yield "(a line that is too long to be shown)"
            continue
        if not line:
            return
        yield line.decode(errors="replace").rstrip()


def _found_by(job: Job) -> BackupContents | None:
    path = job.folder / FOUND
    return msgspec.json.decode(path.read_bytes(), type=BackupContents) if path.exists() else None


def _warn(error: BaseException) -> None:
    _log.warning("what a job has left cannot be removed", extra={"reason": str(error)})
