"""`/config/secrets`: sets the secrets that the configuration references as `credential:NAME`.

They can never be read back.
"""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import ClassVar, Final, Literal

import msgspec

from gateway.aio.tasks.threads import Worker
from gateway.api.request import ApiError, Caller, Request, Response, json_response
from gateway.api.route import Route
from gateway.api.unknown_keys import UnknownKeys
from gateway.config.credentials import FOLDER, PREFIX, credential_path, is_credential_name
from gateway.core.errors import StorageError
from gateway.core.role import Role
from gateway.disk.atomic_file import UNFINISHED

BYTES_MAX: Final = 100_000


class SecretView(msgspec.Struct, frozen=True, kw_only=True):
    """The metadata of a secret, without its value."""

    name: str
    source: Literal["console", "machine"]  # machine: provided by root, and only root can change it
    changed_ms: int


class NewSecret(msgspec.Struct, frozen=True, kw_only=True):
    """A password, token or key."""

    openapi_name: ClassVar[str] = "gateway.management.configuration_secrets.NewSecret"

    value: str


class SecretsResource:
    """The routes for secrets.

    They are stored in the state directory, which only the gateway's user can read.
    """

    def __init__(
        self,
        config_dir: Path,
        state: Path,
        *,
        worker: Worker,
        apply: Callable[[Caller, str, bytes | None], Awaitable[None]],
        environ: Mapping[str, str] = os.environ,
    ) -> None:
        """The first argument is the configuration directory.

        `apply(caller, name, value)` applies and audits a change; a value of None deletes the secret.
        """
        self._config_dir: Final = config_dir
        self._console_secrets_dir: Final = state / FOLDER
        self._worker: Final = worker
        self._apply: Final = apply
        self._environ: Final = environ

    def routes(self) -> tuple[Route, ...]:
        """Return the routes for secrets."""
        return (
            Route(
                method="GET",
                path="/config/secrets",
                role=Role.ENGINEER,
                handle=self._list,
                summary="List the names of secrets, never their values.",
                gives=list[SecretView],
            ),
            Route(
                method="PUT",
                path="/config/secrets/{name}",
                role=Role.ENGINEER,
                handle=self._set,
                summary="Set a secret. If connections stay down with it, the previous value is restored.",
                body=NewSecret,
                unknown_keys=UnknownKeys.REJECT_NEAR_MISSES,
            ),
            Route(
                method="DELETE",
                path="/config/secrets/{name}",
                role=Role.ENGINEER,
                handle=self._delete,
                summary="Delete a secret.",
            ),
        )

    async def _list(self, _request: Request) -> Response:
        def list_secrets() -> list[SecretView]:
            return [*self._machine_secrets(), *self._views(self._console_secrets_dir, "console")]

        return json_response(await self._worker.run(list_secrets))

    def _machine_secrets(self) -> list[SecretView]:
        credentials_dir = self._environ.get("CREDENTIALS_DIRECTORY")
        return self._views(Path(credentials_dir) if credentials_dir else self._config_dir / FOLDER, "machine")

    def _views(self, folder: Path, source: Literal["console", "machine"]) -> list[SecretView]:
        try:
            files = sorted(path for path in folder.iterdir() if path.is_file() and path.suffix != UNFINISHED)
        except OSError as error:
            if source == "machine" or isinstance(error, FileNotFoundError):  # root's folder may be closed
                return []
            raise ApiError(503, f"cannot list the secrets in {folder}: {error.strerror}") from error
        return [
            SecretView(
                name=path.name.removeprefix(PREFIX),
                source=source,
                changed_ms=int(path.stat().st_mtime * 1000),
            )
            for path in files
        ]

    async def _set(self, request: Request) -> Response:
        name, value = request.variables["name"], request.json(NewSecret).value
        if not is_credential_name(name):
            expected = "a name of letters, digits and . _ -"
            raise ApiError(400, f"found {name!r:.100}, expected {expected}", field="name", expected=expected)
        if not value or len(value) > BYTES_MAX:
            raise ApiError(400, f"expected a secret of 1 to {BYTES_MAX} characters", field="value")
        await self._worker.run(lambda: self._reject_machine_secret(name))
        await self._require_shown(request, name)
        await self._change(request.caller, name, value.encode())
        return Response(204, b"")

    async def _delete(self, request: Request) -> Response:
        name = request.variables["name"]
        if not is_credential_name(name) or not (self._console_secrets_dir / name).is_file():
            raise ApiError(404, f"no secret {name:.100} was set in the console")
        await self._require_shown(request, name)
        await self._change(request.caller, name, None)
        return Response(204, b"")

    async def _require_shown(self, request: Request, name: str) -> None:
        """Check If-Match, which has the secret's `changed_ms`, or 0 if it must be new."""
        if request.if_match:
            views = await self._worker.run(lambda: self._views(self._console_secrets_dir, "console"))
            changed_ms = next((view.changed_ms for view in views if view.name == name), 0)
            changed = "already exists, or has been replaced" if changed_ms else "has been deleted"
            request.require_version(str(changed_ms), f"the secret {name} {changed}")

    def _reject_machine_secret(self, name: str) -> None:
        if os.access(credential_path(name, self._config_dir, self._environ), os.F_OK):
            path = self._config_dir / FOLDER / name
            raise ApiError(
                409, f"{name} comes from {path}, which only root can change: delete it there first"
            )

    async def _change(self, caller: Caller, name: str, value: bytes | None) -> None:
        try:
            await self._apply(caller, name, value)
        except StorageError as error:
            raise ApiError(503, str(error)) from error
