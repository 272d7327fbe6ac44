"""`/config/secrets`: what the configuration names as `credential:NAME` can be set here, and never be read."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import ClassVar, Final, Literal

import msgspec

from gateway.aio.threads import Worker
from gateway.api.request import Answer, Caller, Refused, Request, answer
from gateway.api.route import Route
from gateway.config.credentials import FOLDER, PREFIX, credential_path, is_credential_name
from gateway.core.errors import StorageError
from gateway.core.role import Role
from gateway.disk.whole import UNFINISHED

BYTES_MAX: Final = 100_000


class SecretView(msgspec.Struct, frozen=True, kw_only=True):
    """One secret: not what it is."""

    name: str
    source: Literal["console", "machine"]  # machine: root put it there, and only root changes it
    changed_ms: int


class NewSecret(msgspec.Struct, frozen=True, kw_only=True):
    """A password, token or key."""

    openapi_name: ClassVar[str] = "gateway.management.configuration_secrets.NewSecret"

    value: str


class SecretsResource:
    """Secrets that were set here lie in the state, which only the gateway's user can read."""

    def __init__(
        self,
        home: Path,
        state: Path,
        *,
        worker: Worker,
        take_over: Callable[[Caller, str, bytes | None], Awaitable[None]],
        environ: Mapping[str, str] = os.environ,
    ) -> None:
        """`home`: of the configuration. `take_over(caller, name, value)` also audits; None deletes."""
        self._home: Final = home
        self._own: Final = state / FOLDER
        self._worker: Final = worker
        self._take_over: Final = take_over
        self._environ: Final = environ

    def routes(self) -> tuple[Route, ...]:
        """Of secrets."""
        return (
            Route(
                method="GET",
                path="/config/secrets",
                role=Role.ENGINEER,
                handle=self._list,
                summary="Names of secrets, never what they are.",
                gives=list[SecretView],
            ),
            Route(
                method="PUT",
                path="/config/secrets/{name}",
                role=Role.ENGINEER,
                handle=self._set,
                summary="Set a secret. If connections stay down with it, the one of before comes back.",
                body=NewSecret,
            ),
            Route(
                method="DELETE",
                path="/config/secrets/{name}",
                role=Role.ENGINEER,
                handle=self._delete,
                summary="Forget a secret.",
            ),
        )

    async def _list(self, _request: Request) -> Answer:
        def look() -> list[SecretView]:
            return [*self._of_machine(), *self._views(self._own, "console")]

        return answer(await self._worker.run(look))

    def _of_machine(self) -> list[SecretView]:
        given = self._environ.get("CREDENTIALS_DIRECTORY")
        return self._views(Path(given) if given else self._home / FOLDER, "machine")

    def _views(self, folder: Path, source: Literal["console", "machine"]) -> list[SecretView]:
        try:
            files = sorted(path for path in folder.iterdir() if path.is_file() and path.suffix != UNFINISHED)
        except OSError:  # there is none, or it is not for us
            return []
        return [
            SecretView(
                name=path.name.removeprefix(PREFIX),
                source=source,
                changed_ms=int(path.stat().st_mtime * 1000),
            )
            for path in files
        ]

    async def _set(self, request: Request) -> Answer:
        name, value = request.variables["name"], request.json(NewSecret).value
        if not is_credential_name(name):
            expected = "a name of letters, digits and . _ -"
            raise Refused(400, f"found {name!r:.100}, expected {expected}", field="name", expected=expected)
        if not value or len(value) > BYTES_MAX:
            raise Refused(400, f"expected a secret of 1 to {BYTES_MAX} characters", field="value")
        await self._worker.run(lambda: self._refuse_of_machine(name))
        await self._change(request.caller, name, value.encode())
        return Answer(204, b"")

    async def _delete(self, request: Request) -> Answer:
        name = request.variables["name"]
        if not is_credential_name(name) or not (self._own / name).is_file():
            raise Refused(404, f"no secret {name:.100} was set here")
        await self._change(request.caller, name, None)
        return Answer(204, b"")

    def _refuse_of_machine(self, name: str) -> None:
        if os.access(credential_path(name, self._home, self._environ), os.F_OK):
            place = self._home / FOLDER / name
            raise Refused(409, f"{name} comes from {place}, which root changes: delete it there first")

    async def _change(self, caller: Caller, name: str, value: bytes | None) -> None:
        try:
            await self._take_over(caller, name, value)
        except StorageError as error:
            raise Refused(503, str(error)) from error
