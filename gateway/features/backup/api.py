"""Backups: made and restored from the console; and the way back to as delivered.

A restore is looked into first. Both are done by the next start.
"""

from __future__ import annotations

import datetime
import os
import re
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final

import msgspec

from gateway.aio.threads import Worker
from gateway.api.management.access_log import AccessLog
from gateway.api.management.job import Job, JobView
from gateway.api.management.jobs import FOUND, Jobs
from gateway.api.management.parts import management
from gateway.api.ports import Configuration, Ports
from gateway.api.request import Answer, Caller, Refused, Request, answer
from gateway.api.route import Route
from gateway.core.clock import Clock
from gateway.core.role import Role
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.state_directory import RESTORE_REQUEST
from gateway.disk.whole import replace_file
from gateway.pipeline.status.status import Status
from gateway.pipeline.translate.payload import rfc3339

UPLOAD_BYTES_MAX: Final = 4 << 30
UPLOAD: Final = "uploaded.backup"
PASSPHRASE_MIN: Final = 8
RESET: Final = "back-to-as-delivered"
READING: Final = ("check", "restore")  # jobs that read the uploaded backup
_NOT_IN_NAMES: Final = re.compile(r"[^A-Za-z0-9_.-]+")


class BackupBody(msgspec.Struct, frozen=True, kw_only=True):
    """With a passphrase it is encrypted, and has documents, patients and secrets too."""

    passphrase: str = ""


class UploadPiece(msgspec.Struct, frozen=True, kw_only=True, rename={"start": "from"}):
    """Pieces come in order; the first begins anew."""

    start: int = 0


class Uploaded(msgspec.Struct, frozen=True, kw_only=True):
    """So much is here."""

    size: int


class RestoreBody(msgspec.Struct, frozen=True, kw_only=True):
    """`gateway`: the name of this gateway, typed by who wants it."""

    gateway: str = ""
    passphrase: str = ""


class ResetBody(msgspec.Struct, frozen=True, kw_only=True):
    """`gateway`: its name, typed by who wants it."""

    gateway: str = ""


def routes(ports: Ports) -> tuple[Route, ...]:
    """Return the routes."""
    parts, configuration = management(ports), ports.host(Configuration)
    return Backups(
        parts.jobs,
        gateway=lambda: ports.host(Status).status().gateway,
        configuration=configuration.directory,
        state=ports.state,
        clock=ports.clock,
        worker=parts.slow_worker,
        restart=configuration.restart,
        log=parts.audit,
    ).routes()


class Backups:
    """`/backup`, `/restore` and `/reset`."""

    def __init__(
        self,
        jobs: Jobs,
        *,
        gateway: Callable[[], str],
        configuration: Path,
        state: Path,
        clock: Clock,
        worker: Worker,
        restart: Callable[[], None],
        log: AccessLog,
    ) -> None:
        """`restart()`: end in order and begin again, as after a kill."""
        self._jobs: Final = jobs
        self._gateway: Final = gateway
        self._configuration: Final = configuration
        self._state: Final = state
        self._clock: Final = clock
        self._worker: Final = worker
        self._restart: Final = restart
        self._log: Final = log

    def routes(self) -> tuple[Route, ...]:
        """Of all three."""
        return (
            Route(
                method="POST",
                path="/backup",
                role=Role.ADMINISTRATOR,
                handle=self._back_up,
                summary="Make a backup. 202: a job, whose result is the file.",
                body=BackupBody,
                gives=JobView,
            ),
            Route(
                method="PUT",
                path="/restore/file",
                role=Role.ADMINISTRATOR,
                handle=self._upload,
                summary="Upload a backup, in pieces of at most 8 MB.",
                query=UploadPiece,
                gives=Uploaded,
            ),
            Route(
                method="POST",
                path="/restore/look",
                role=Role.ADMINISTRATOR,
                handle=self._look,
                summary="Read the uploaded backup whole. 202: a job, which says in `backup` what is in it.",
                body=RestoreBody,
                gives=JobView,
            ),
            Route(
                method="POST",
                path="/restore",
                role=Role.ADMINISTRATOR,
                handle=self._restore,
                summary="Restore the uploaded backup. 202: a job, which can be stopped while it reads it. "
                "Then the gateway begins again with it, and the job says how that went.",
                body=RestoreBody,
                gives=JobView,
            ),
            Route(
                method="POST",
                path="/reset",
                role=Role.ADMINISTRATOR,
                handle=self._reset,
                summary="Back to as delivered: configuration, users and everything stored are deleted.",
                body=ResetBody,
            ),
        )

    async def _back_up(self, request: Request) -> Answer:
        passphrase = request.json(BackupBody).passphrase
        if passphrase and len(passphrase) < PASSPHRASE_MIN:
            raise Refused(
                400, f"found {len(passphrase)} characters", field="passphrase", expected="8 or more"
            )
        await self._log.change(request.caller, "backup", "with documents and secrets" if passphrase else "")
        self._jobs.directory.mkdir(mode=0o700, exist_ok=True)
        day = datetime.datetime.fromtimestamp(self._clock.wall_ns() / 1e9, datetime.UTC)
        name = _NOT_IN_NAMES.sub("_", self._gateway()) or "gateway"
        file = self._jobs.directory / f"{name}-{day:%Y%m%d-%H%M%S}.backup"
        words = ["backup", str(file), "--config", str(self._configuration), "--state", str(self._state)]
        secret: list[int] = []
        if passphrase:
            secret.append(secret_file(passphrase))
            words += ["--with-secrets", "--passphrase-file", f"/dev/fd/{secret[0]}"]
        job = self._jobs.start("backup", request.caller.name, words, result=file, files=secret)
        return answer(job.view(), 202)

    async def _upload(self, request: Request) -> Answer:
        begin = request.fields(UploadPiece).start
        if self._jobs.is_running(*READING):
            raise Refused(409, "the backup of before is being read: wait for that, or stop it")
        return answer(Uploaded(size=await self._worker.run(lambda: self._write(begin, request.body))))

    def _write(self, begin: int, data: bytes) -> int:
        if begin + len(data) > UPLOAD_BYTES_MAX:
            raise Refused(413, "this backup is too large for the console: `gateway restore FILE` takes it")
        self._jobs.directory.mkdir(mode=0o700, exist_ok=True)
        path = self._jobs.directory / UPLOAD
        try:
            size = path.stat().st_size if begin else 0
            if size != begin:
                raise Refused(409, f"found a piece from {begin}, expected one from {size}", field="from")
            with path.open("ab" if begin else "wb") as file:
                file.write(data)
                return file.tell()
        except OSError as error:
            raise Refused(507, f"the backup cannot be stored: {error.strerror}") from error

    async def _look(self, request: Request) -> Answer:
        job = await self._read("check", request.caller, request.json(RestoreBody).passphrase)
        return answer(job.view(), 202)

    async def _restore(self, request: Request) -> Answer:
        body, caller = request.json(RestoreBody), request.caller
        self._judge_name(body.gateway)

        async def begin_again(job: Job) -> None:
            assert job.backup is not None
            made = f"{job.backup.gateway}, made at {rfc3339(job.backup.created_ms * 1_000_000)}"
            await self._log.change(caller, "restore", made)
            upload = str(self._jobs.directory / UPLOAD)
            asked = RestoreRequest(backup=upload, by=caller.name, job=job.id, begun_ms=job.begun_ms)
            await self._worker.run(lambda: write_request(self._state, asked))
            if body.passphrase:
                # An open file that only this process and the one after it have
                os.environ["GATEWAY_RESTORE_PASSPHRASE_FD"] = str(secret_file(body.passphrase))
            job.is_final = True
            job.lines.append("all of it is sound: the gateway begins again with it")
            self._restart()

        job = await self._read("restore", caller, body.passphrase, begin_again)
        return answer(job.view(), 202)

    async def _read(
        self,
        what: str,
        caller: Caller,
        passphrase: str,
        then: Callable[[Job], Awaitable[None]] | None = None,
    ) -> Job:
        """A job that reads the uploaded backup. `then(job)`: what follows if it is sound."""
        upload = self._jobs.directory / UPLOAD
        if not await self._worker.run(upload.exists):
            raise Refused(409, "upload a backup first")
        folder = await self._worker.run(self._jobs.new_folder)
        if self._jobs.is_running(*READING):
            raise Refused(409, "the uploaded backup is being read: wait for that, or stop it")
        return self._jobs.start(
            what,
            caller.name,
            [str(upload), str(folder / FOUND), str(self._state.absolute())],
            module="gateway.features.backup.contents",
            about="uploaded backup",
            folder=folder,
            said=passphrase,
            then=then,
        )

    async def _reset(self, request: Request) -> Answer:
        self._judge_name(request.json(ResetBody).gateway)
        home = self._configuration
        if not os.access(home, os.W_OK):
            raise Refused(409, f"the gateway may not write {home}, so its configuration would stay")
        await self._log.change(request.caller, RESET)
        asked = RestoreRequest(backup="", by=request.caller.issuer, peer=request.caller.peer)
        await self._worker.run(lambda: write_request(self._state, asked))
        self._restart()
        return Answer(202, b"{}")

    def _judge_name(self, typed: str) -> None:
        name = self._gateway()
        if typed != name:
            raise Refused(400, "type the name of this gateway", field="gateway", found=typed, expected=name)


class RestoreRequest(msgspec.Struct, frozen=True, kw_only=True):
    """For the next start."""

    backup: str  # empty: back to as delivered
    by: str
    peer: str = ""
    job: str = ""  # which says what became of it
    begun_ms: int = 0


def write_request(state: Path, request: RestoreRequest) -> None:
    """On the disk when it returns: a power cut during the restart loses nothing, and leaves no half of it."""
    path, data = state / RESTORE_REQUEST, msgspec.json.encode(request)
    replace_file(RealFileSystem(), path, data)


def secret_file(text: str) -> int:
    """A file in memory that a child or the next program reads; it has no name."""
    descriptor = os.memfd_create("secret", 0)  # inherited by who is told of it
    os.write(descriptor, text.encode() + b"\n")
    os.lseek(descriptor, 0, os.SEEK_SET)
    return descriptor
