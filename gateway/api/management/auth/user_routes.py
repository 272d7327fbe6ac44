"""API routes with which administrators manage users."""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable
from typing import Final, Literal

import msgspec

from gateway.api.management.auth.accounts import Accounts
from gateway.api.management.auth.sessions import Sessions
from gateway.api.management.auth.tokens import Tokens
from gateway.api.request import ApiError, Caller, Request, Response, json_response
from gateway.api.route import Route
from gateway.api.unknown_keys import UnknownKeys
from gateway.api.users.store import Account, normalise_name
from gateway.core.role import Role
from gateway.core.shown_state import state_version

RoleName = Literal["viewer", "operator", "engineer", "administrator"]


class UserView(msgspec.Struct, frozen=True, kw_only=True):
    """A user account."""

    name: str
    role: str
    has_password: bool
    reads_documents: bool  # permission to view document content, which no role includes
    sessions: int  # number of active sessions
    # in the list: name and role of each token that the user has created, also through other tokens
    tokens: tuple[tuple[str, str], ...] | msgspec.UnsetType = msgspec.UNSET


class NewUser(msgspec.Struct, frozen=True, kw_only=True):
    """A user to create."""

    name: str
    role: RoleName
    password: str


class UserChange(msgspec.Struct, frozen=True, kw_only=True):
    """Changes to a user. A new password ends the user's sessions."""

    role: RoleName | None = None
    password: str | None = None
    reads_documents: bool | None = None


class UserRoutes:
    """The `/users` routes."""

    def __init__(
        self,
        accounts: Accounts,
        sessions: Sessions,
        tokens: Tokens,
        revoke: Callable[[Caller, str, Role | None], Awaitable[None]],
    ) -> None:
        """`revoke(caller, user, role)` revokes the user's tokens above `role`, or all if it is None."""
        self._revoke: Final = revoke
        self._accounts: Final = accounts
        self._sessions: Final = sessions
        self._tokens: Final = tokens

    def routes(self) -> tuple[Route, ...]:
        """Return the routes that list, add, change and remove users."""
        return (
            Route(
                method="GET",
                path="/users",
                role=Role.ADMINISTRATOR,
                handle=self._list,
                summary="List all users.",
                gives=tuple[UserView, ...],
            ),
            Route(
                method="POST",
                path="/users",
                role=Role.ADMINISTRATOR,
                handle=self._add,
                summary="Add a user.",
                body=NewUser,
                unknown_keys=UnknownKeys.REJECT,
                gives=UserView,
            ),
            Route(
                method="PATCH",
                path="/users/{name}",
                role=Role.ADMINISTRATOR,
                handle=self._change,
                summary="Change a user's role, password or permission to view documents.",
                body=UserChange,
                unknown_keys=UnknownKeys.REJECT,
                gives=UserView,
            ),
            Route(
                method="DELETE",
                path="/users/{name}",
                role=Role.ADMINISTRATOR,
                handle=self._remove,
                summary="Remove a user and revoke the user's tokens.",
            ),
        )

    async def _list(self, _request: Request) -> Response:
        counts = Counter(session.user for session in self._sessions.active())
        accounts = (await self._accounts.current()).values()
        owned = self._tokens.by_creator()
        views = [
            msgspec.structs.replace(
                _view(account, sessions=counts[account.name]), tokens=tuple(owned.get(account.name, ()))
            )
            for account in accounts
        ]
        return json_response(sorted(views, key=lambda view: view.name.casefold()))

    async def _add(self, request: Request) -> Response:
        new, store = request.json(NewUser), self._accounts.store
        role, name = Role.of(new.role), normalise_name(new.name)
        await self._accounts.change(
            request.caller, "add-user", f"{name} as {new.role}", lambda: store.add(name, role, new.password)
        )
        return await self._view(name, 201)

    async def _change(self, request: Request) -> Response:
        name, change, store = request.variables["name"], request.json(UserChange), self._accounts.store
        if change == UserChange():
            raise ApiError(400, "the request contains no change", expected="role, password, reads_documents")
        self._require_shown_tokens(request, name)
        if change.role is not None:
            role = Role.of(change.role)
            await self._accounts.change(
                request.caller,
                "change-role",
                f"{name} to {change.role}",
                lambda: store.set_role(name, role, keeps_administrator=True),
            )
            await self._revoke(request.caller, normalise_name(name), role)
        if (password := change.password) is not None:
            await self._accounts.change(
                request.caller, "change-password", name, lambda: store.set_password(name, password)
            )
        if (is_allowed := change.reads_documents) is not None:
            await self._accounts.change(
                request.caller,
                "allow-documents" if is_allowed else "forbid-documents",
                name,
                lambda: store.set_reads_documents(name, is_allowed=is_allowed),
            )
        return await self._view(name, 200)

    async def _remove(self, request: Request) -> Response:
        name, store = request.variables["name"], self._accounts.store
        self._require_shown_tokens(request, name)
        await self._accounts.change(
            request.caller, "remove-user", name, lambda: store.remove(name, keeps_administrator=True)
        )
        await self._revoke(request.caller, normalise_name(name), None)
        return Response(204, b"")

    def _require_shown_tokens(self, request: Request, name: str) -> None:
        tokens = self._tokens.by_creator().get(normalise_name(name), ())
        request.require_version(state_version(tokens), f"the tokens of {name} have changed meanwhile")

    async def _view(self, name: str, code: int) -> Response:
        return json_response(_view((await self._accounts.current())[normalise_name(name)], sessions=0), code)


def _view(account: Account, *, sessions: int) -> UserView:
    return UserView(
        name=account.name,
        role=account.role.word,
        has_password=account.has_password,
        reads_documents=account.reads_documents,
        sessions=sessions,
    )
