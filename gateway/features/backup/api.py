"""API routes for backup, restore and factory reset.

A backup is verified before it is restored. A restore or reset is performed at the gateway's next start.
"""

from __future__ import annotations

import datetime
import os
import re
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final

import msgspec

from gateway.aio.tasks.threads import Worker
from gateway.api.management.auth.access_log import AccessLog
from gateway.api.management.job import Job, JobView
from gateway.api.management.jobs import BACKUP_CONTENTS_FILE, Jobs
from gateway.api.management.parts import management
from gateway.api.ports import Configuration, Ports
from gateway.api.request import ApiError, Caller, Request, Response, json_response
from gateway.api.route import Route
from gateway.api.unknown_keys import UnknownKeys
from gateway.core.clock import Clock
from gateway.core.role import Role
from gateway.disk.atomic_file import replace_file
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.memory_file import create_memory_file
from gateway.disk.state_directory import RESTORE_REQUEST
from gateway.pipeline.status.status import Status
from gateway.pipeline.translate.payload import rfc3339

UPLOAD_BYTES_MAX: Final = 4 << 30
UPLOAD: Final = "uploaded.backup"
PASSPHRASE_MIN: Final = 8
RESET: Final = "back-to-as-delivered"
READING_JOBS: Final = ("check", "restore")  # jobs that read the uploaded backup
_NOT_IN_NAMES: Final = re.compile(r"[^A-Za-z0-9_.-]+")


class BackupBody(msgspec.Struct, frozen=True, kw_only=True):
    """Backup options.

    With a passphrase, the backup is encrypted and also includes documents, patient data and secrets.
    `without_history` omits older history, but no undelivered values.
    """

    passphrase: str = ""
    without_history: bool = False


class UploadPiece(msgspec.Struct, frozen=True, kw_only=True, rename={"start": "from"}):
    """The offset of an uploaded chunk. Chunks must arrive in order; offset 0 starts a new upload."""

    start: int = 0


class Uploaded(msgspec.Struct, frozen=True, kw_only=True):
    """The number of bytes uploaded so far."""

    size: int


class RestoreBody(msgspec.Struct, frozen=True, kw_only=True):
    """Restore options. `gateway` is this gateway's name, which the user types as confirmation."""

    gateway: str = ""
    passphrase: str = ""
    configuration_only: bool = False


class ResetBody(msgspec.Struct, frozen=True, kw_only=True):
    """Factory reset options. `gateway` is this gateway's name, which the user types as confirmation."""

    gateway: str = ""


def routes(ports: Ports) -> tuple[Route, ...]:
    """Create the backup, restore and reset routes of this gateway."""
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
    """The routes `/backup`, `/restore` and `/reset`."""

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
        """`restart` shuts the gateway down cleanly and starts it again, as if it had been killed."""
        self._jobs: Final = jobs
        self._gateway: Final = gateway
        self._configuration: Final = configuration
        self._state: Final = state
        self._clock: Final = clock
        self._worker: Final = worker
        self._restart: Final = restart
        self._log: Final = log

    def routes(self) -> tuple[Route, ...]:
        """Return the backup, restore and reset routes."""
        return (
            Route(
                method="POST",
                path="/backup",
                role=Role.ADMINISTRATOR,
                handle=self._back_up,
                summary="Create a backup. Returns 202 with a job whose result is the backup file.",
                body=BackupBody,
                gives=JobView,
            ),
            Route(
                method="PUT",
                path="/restore/file",
                role=Role.ADMINISTRATOR,
                handle=self._upload,
                summary="Upload a backup in chunks of at most 8 MB.",
                query=UploadPiece,
                gives=Uploaded,
            ),
            Route(
                method="POST",
                path="/restore/look",
                role=Role.ADMINISTRATOR,
                handle=self._inspect,
                summary="Verify the uploaded backup. Returns 202 with a job whose `backup` field describes "
                "the contents.",
                body=RestoreBody,
                unknown_keys=UnknownKeys.REJECT_NEAR_MISSES,
                gives=JobView,
            ),
            Route(
                method="POST",
                path="/restore",
                role=Role.ADMINISTRATOR,
                handle=self._restore,
                summary="Restore the uploaded backup. Returns 202 with a job that can be stopped while it "
                "verifies the backup. The gateway then restarts and restores it, and the job reports "
                "the result.",
                body=RestoreBody,
                unknown_keys=UnknownKeys.REJECT_NEAR_MISSES,
                gives=JobView,
            ),
            Route(
                method="POST",
                path="/reset",
                role=Role.ADMINISTRATOR,
                handle=self._reset,
                summary="Perform a factory reset, which deletes the configuration, the users and all "
                "stored data.",
                body=ResetBody,
                unknown_keys=UnknownKeys.REJECT_NEAR_MISSES,
            ),
        )

    async def _back_up(self, request: Request) -> Response:
        options = request.json(BackupBody)
        passphrase = options.passphrase
        if passphrase and len(passphrase) < PASSPHRASE_MIN:
            raise ApiError(
                400, f"found {len(passphrase)} characters", field="passphrase", expected="8 or more"
            )
        await self._log.change(request.caller, "backup", "with documents and secrets" if passphrase else "")
        self._jobs.directory.mkdir(mode=0o700, exist_ok=True)
        day = datetime.datetime.fromtimestamp(self._clock.wall_ns() / 1e9, datetime.UTC)
        name = _NOT_IN_NAMES.sub("_", self._gateway()) or "gateway"
        file = self._jobs.directory / f"{name}-{day:%Y%m%d-%H%M%S}.backup"
        arguments = ["backup", str(file), "--config", str(self._configuration), "--state", str(self._state)]
        if options.without_history:
            arguments.append("--without-history")
        if passphrase:
            arguments += ["--with-secrets", "--passphrase-file", "/dev/fd/0"]
        job = self._jobs.start("backup", request.caller.name, arguments, result=file, input_text=passphrase)
        return json_response(job.view(), 202)

    async def _upload(self, request: Request) -> Response:
        offset = request.fields(UploadPiece).start
        if self._jobs.is_running(*READING_JOBS):
            raise ApiError(
                409, "the previously uploaded backup is still being read: wait for the job or stop it"
            )
        return json_response(Uploaded(size=await self._worker.run(lambda: self._write(offset, request.body))))

    def _write(self, offset: int, data: bytes) -> int:
        if offset + len(data) > UPLOAD_BYTES_MAX:
            raise ApiError(413, "this backup is too large for the console: use `gateway restore FILE`")
        self._jobs.directory.mkdir(mode=0o700, exist_ok=True)
        path = self._jobs.directory / UPLOAD
        try:
            size = path.stat().st_size if offset else 0
            if size != offset:
                raise ApiError(409, f"found a chunk at offset {offset}, expected offset {size}", field="from")
            with path.open("ab" if offset else "wb") as file:
                file.write(data)
                return file.tell()
        except OSError as error:
            raise ApiError(507, f"cannot store the backup: {error.strerror}") from error

    async def _inspect(self, request: Request) -> Response:
        job = await self._start_verification("check", request.caller, request.json(RestoreBody).passphrase)
        return json_response(job.view(), 202)

    async def _restore(self, request: Request) -> Response:
        body, caller = request.json(RestoreBody), request.caller
        self._check_typed_name(body.gateway)

        async def restart_with_backup(job: Job) -> None:
            assert job.backup is not None
            request.require_version(str(job.backup.created_ms), "another backup has been uploaded meanwhile")
            description = f"{job.backup.gateway}, created at {rfc3339(job.backup.created_ms * 1_000_000)}"
            await self._log.change(caller, "restore", description)
            upload = str(self._jobs.directory / UPLOAD)
            restore_request = RestoreRequest(
                backup=upload,
                by=caller.name,
                job=job.id,
                begun_ms=job.begun_ms,
                peer=caller.peer,
                configuration_only=body.configuration_only,
            )
            await self._worker.run(lambda: write_request(self._state, restore_request))
            if body.passphrase:
                # An in-memory file that only this process and its successor can read
                os.environ["GATEWAY_RESTORE_PASSPHRASE_FD"] = str(secret_file(body.passphrase))
            job.is_final = True
            job.lines.append("backup verified: the gateway is restarting to restore it")
            self._restart()

        job = await self._start_verification("restore", caller, body.passphrase, restart_with_backup)
        return json_response(job.view(), 202)

    async def _start_verification(
        self,
        job_kind: str,
        caller: Caller,
        passphrase: str,
        on_verified: Callable[[Job], Awaitable[None]] | None = None,
    ) -> Job:
        """Start a job that verifies the uploaded backup.

        `on_verified` is awaited with the job if the backup is valid.
        """
        upload = self._jobs.directory / UPLOAD
        if not await self._worker.run(upload.exists):
            raise ApiError(409, "upload a backup first")
        folder = await self._worker.run(self._jobs.new_folder)
        if self._jobs.is_running(*READING_JOBS):
            raise ApiError(409, "the uploaded backup is already being read: wait for the job or stop it")
        return self._jobs.start(
            job_kind,
            caller.name,
            [
                str(upload),
                str(folder / BACKUP_CONTENTS_FILE),
                str(self._state.absolute()),
                str(self._configuration.absolute()),
            ],
            module="gateway.features.backup.contents",
            about="uploaded backup",
            folder=folder,
            input_text=passphrase,
            then=on_verified,
        )

    async def _reset(self, request: Request) -> Response:
        self._check_typed_name(request.json(ResetBody).gateway)
        config_dir = self._configuration
        if not os.access(config_dir, os.W_OK):
            raise ApiError(
                409, f"cannot reset the configuration: the gateway has no write access to {config_dir}"
            )
        await self._log.change(request.caller, RESET)
        restore_request = RestoreRequest(backup="", by=request.caller.issuer, peer=request.caller.peer)
        await self._worker.run(lambda: write_request(self._state, restore_request))
        self._restart()
        return Response(202, b"{}")

    def _check_typed_name(self, typed: str) -> None:
        name = self._gateway()
        if typed != name:
            raise ApiError(
                400, "type this gateway's name to confirm", field="gateway", found=typed, expected=name
            )


class RestoreRequest(msgspec.Struct, frozen=True, kw_only=True):
    """A restore or factory reset that the gateway performs at its next start."""

    backup: str  # path of the backup; empty for a factory reset
    by: str
    peer: str = ""
    job: str = ""  # ID of the job that reports the outcome
    begun_ms: int = 0
    configuration_only: bool = False


def write_request(state: Path, request: RestoreRequest) -> None:
    """Write the request atomically and durably, so that it survives a power cut during the restart."""
    path, data = state / RESTORE_REQUEST, msgspec.json.encode(request)
    replace_file(RealFileSystem(), path, data)


def secret_file(text: str) -> int:
    """Return the descriptor of an anonymous in-memory file with `text`, for the next process to read."""
    descriptor = create_memory_file("secret", is_inheritable=True)
    os.write(descriptor, text.encode() + b"\n")
    os.lseek(descriptor, 0, os.SEEK_SET)
    return descriptor
