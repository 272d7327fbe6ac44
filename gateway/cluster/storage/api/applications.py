"""Applications that use the site's store, for administrators. The storage service keeps them and answers."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import Annotated, ClassVar, Final, TypeAlias
from urllib.parse import quote

import msgspec

from gateway.api.management.access_log import AccessLog
from gateway.api.request import Answer, Request
from gateway.api.route import Route
from gateway.core.role import Role

PATH: Final = "/applications"
Count = Annotated[int, msgspec.Meta(ge=0, le=1 << 53)]


class ApplicationView(msgspec.Struct, frozen=True, kw_only=True):
    """One application. What it uses is counted by this gateway since the storage service started."""

    id: str
    may: tuple[str, ...]
    stored_bytes_max: int
    keys_max: int
    calls_per_s: int
    bytes_per_s: int
    until_ms: int | None
    state: str  # active, revoked, ended
    made_ms: int
    made_by: str
    stored_bytes: int  # in values and objects that it wrote
    quota_used_bytes: int = 0  # also in keys and labels: what counts against `stored_bytes_max`
    keys: int
    is_counted: bool = True  # False until the first count after a start: its usage is unknown
    calls: int
    denied: int
    used_ms: int | None  # last call
    secret: str | msgspec.UnsetType = msgspec.UNSET  # only where it was made just now


class NewApplication(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A limit of 0 is none."""

    id: str
    may: tuple[str, ...] = ()  # such as "read,write recipes/*"
    stored_bytes_max: Count = 0
    keys_max: Count = 0
    calls_per_s: Count = 0
    bytes_per_s: Count = 0
    until_ms: Count | None = None


class ApplicationChange(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """What is to be another."""

    may: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    stored_bytes_max: Count | msgspec.UnsetType = msgspec.UNSET
    keys_max: Count | msgspec.UnsetType = msgspec.UNSET
    calls_per_s: Count | msgspec.UnsetType = msgspec.UNSET
    bytes_per_s: Count | msgspec.UnsetType = msgspec.UNSET
    until_ms: Count | msgspec.UnsetType | None = msgspec.UNSET


class NewSecret(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """For how long the old one holds too; 0: it ends at once, and the tokens with it."""

    openapi_name: ClassVar[str] = "gateway.management.applications.NewSecret"

    keep_old_s: Annotated[int, msgspec.Meta(ge=0, le=90 * 86_400)] = 86_400


def said_of(fields: Mapping[str, object]) -> str:
    """A change as the audit has it."""
    return " ".join(
        f"{field}={'; '.join(value) if isinstance(value, tuple) else value}"
        for field, value in fields.items()
    )


AskStorage: TypeAlias = Callable[[str, str, bytes, str], Awaitable[Answer]]
"""Method, path, body and who asks → what the storage service of this gateway answers. Never raises."""


class ApplicationRoutes:
    """`/applications`."""

    def __init__(self, ask: AskStorage, log: AccessLog) -> None:
        self._ask: Final = ask
        self._log: Final = log

    def routes(self) -> tuple[Route, ...]:
        """Handed on, once they are in the audit."""
        one = PATH + "/{id}"
        return (
            Route(
                method="GET",
                path=PATH,
                role=Role.ADMINISTRATOR,
                handle=self._list,
                summary="Applications, without their secrets.",
                gives=tuple[ApplicationView, ...],
            ),
            Route(
                method="POST",
                path=PATH,
                role=Role.ADMINISTRATOR,
                handle=self._add,
                summary="Add an application. Its secret is shown this once.",
                body=NewApplication,
                gives=ApplicationView,
            ),
            Route(
                method="PATCH",
                path=one,
                role=Role.ADMINISTRATOR,
                handle=self._change,
                summary="Change what an application may do, until when, or its limits.",
                body=ApplicationChange,
                gives=ApplicationView,
            ),
            Route(
                method="POST",
                path=f"{one}/secret",
                role=Role.ADMINISTRATOR,
                handle=self._rotate,
                summary="Make a new secret, also for one that was revoked. It is shown this once.",
                body=NewSecret,
                gives=ApplicationView,
            ),
            Route(
                method="DELETE",
                path=f"{one}/secret",
                role=Role.ADMINISTRATOR,
                handle=self._revoke,
                summary="End an application's secrets and tokens. It stays in the list.",
                gives=ApplicationView,
            ),
            Route(
                method="DELETE",
                path=one,
                role=Role.ADMINISTRATOR,
                handle=self._remove,
                summary="Remove an application.",
            ),
        )

    async def _list(self, request: Request) -> Answer:
        return await self._ask("GET", PATH, b"", request.caller.issuer)

    async def _add(self, request: Request) -> Answer:
        new = request.json(NewApplication)
        return await self._pass_on(request, "add-application", f"{new.id}: {'; '.join(new.may)}")

    async def _change(self, request: Request) -> Answer:
        change, name = request.json(ApplicationChange), request.variables["id"]
        fields = msgspec.structs.asdict(change).items()
        said = said_of({field: value for field, value in fields if value is not msgspec.UNSET})
        return await self._pass_on(request, "change-application", f"{name}: {said}")

    async def _rotate(self, request: Request) -> Answer:
        request.json(NewSecret)
        return await self._pass_on(request, "change-application-secret", request.variables["id"])

    async def _revoke(self, request: Request) -> Answer:
        return await self._pass_on(request, "revoke-application", request.variables["id"])

    async def _remove(self, request: Request) -> Answer:
        return await self._pass_on(request, "remove-application", request.variables["id"])

    async def _pass_on(self, request: Request, did: str, whom: str) -> Answer:
        caller = request.caller
        await self._log.change(caller, did, whom)
        path = "/".join(["", *(quote(part, safe="") for part in request.path.strip("/").split("/"))])
        answer = await self._ask(request.method, path, request.body, caller.issuer)
        if answer.code >= 400:
            await self._log.note(
                caller.issuer, caller.peer, did, whom=whom, why_not=f"refused: {answer.code}"
            )
        return answer
