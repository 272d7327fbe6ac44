"""`/v1/cluster`: who takes part and who leads; over the socket of the state also the store, and changes.

`GET` shows the cluster, `GET …/keys/KEY` a key, `GET …/keys?prefix=…` all that begin so. `PUT
…/keys/KEY?value=…` and `DELETE …/keys/KEY` change one. `GET …/changes?prefix=…&after=REVISION` waits for what
changes next. `PUT …?do=transfer&member=2` hands the lead over, `do=remove&member=3` takes a member out,
`do=snapshot` writes one.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Annotated, Final, Literal, Protocol, TypeAlias
from urllib.parse import unquote

import msgspec

from gateway.api.handlers import (
    bad_request,
    called_back,
    not_allowed,
    not_served,
)
from gateway.api.query import (
    last_of_each,
)
from gateway.api.questions import about
from gateway.api.request import Answer, Listener, Refused, Request, answer
from gateway.api.route import Fallback, Route, Upload
from gateway.core.role import Role
from gateway.pipeline.views.source import ClusterView

if TYPE_CHECKING:  # the command line imports this module
    from gateway.api.ports import Ports

PATH: Final = "/v1/cluster"
KEYS: Final = f"{PATH}/keys/"
CHANGES: Final = f"{PATH}/changes"
FILES: Final = f"{PATH}/files/"  # see `cluster_files`
ClusterAction: TypeAlias = Literal["get", "list", "put", "delete", "transfer", "remove", "snapshot"]


class KeyView(msgspec.Struct, frozen=True, kw_only=True):
    """A key. Bytes that are no UTF-8 are shown escaped."""

    key: str
    value: str | None = None  # null: there is no such key
    revision: int = 0
    member: int = 0  # who answered
    age_s: float = 0.0  # for how long nobody could say whether this still holds


class KeysView(msgspec.Struct, frozen=True, kw_only=True):
    """Keys that begin alike, in order, at one revision of the store."""

    revision: int
    keys: tuple[KeyView, ...]
    is_all: bool  # whether there are no more than fit an answer


class Applied(msgspec.Struct, frozen=True, kw_only=True):
    """What became of a change."""

    done: str
    revision: int = 0


class ChangeView(msgspec.Struct, frozen=True, kw_only=True):
    """What a key held from a revision on."""

    revision: int
    key: str
    value: str | None  # null: it was removed


class ChangesView(msgspec.Struct, frozen=True, kw_only=True):
    """All that changed up to a revision: ask again for what comes after it."""

    revision: int
    changes: tuple[ChangeView, ...] = ()


class Interest(msgspec.Struct, frozen=True, kw_only=True):
    """Whose changes somebody wants to hear of, and after which revision: null for those from now on."""

    key: str
    is_prefix: bool
    after: int | None = None


class ClusterRequest(msgspec.Struct, frozen=True, kw_only=True):
    """What somebody wants of the cluster."""

    action: ClusterAction
    key: str = ""
    value: str = ""
    member: int = 0
    is_exact: bool = False  # the value of `get` has a character for each byte


def text_of(value: bytes, *, is_exact: bool = False) -> str:
    """A value as text; see `ClusterRequest.is_exact`."""
    return value.decode("latin-1") if is_exact else value.decode(errors="backslashreplace")


class LargeValues(Protocol):
    """Keeps what does not fit a value as a file."""

    async def keep(self, data: bytes, content_type: str) -> str:
        """The value that stands for it, to be put at a key. Raises `GatewayError`."""
        ...

    async def content(self, value: str) -> bytes | None:
        """What a value stands for; None for an ordinary one. Raises `GatewayError`."""
        ...


class ClusterSource(Protocol):
    """Who carries it out."""

    def large_values(self) -> LargeValues | None:
        """None where there are no files."""
        ...

    def view(self) -> ClusterView:
        """The cluster as this member sees it."""
        ...

    def execute(
        self,
        request: ClusterRequest,
        *,
        done: Callable[[KeyView | KeysView | Applied], None],
        refused: Callable[[int, str], None],
    ) -> None:
        """Exactly one of the callbacks is called."""
        ...

    def follow(
        self,
        interest: Interest,
        *,
        done: Callable[[ChangesView], None],
        refused: Callable[[int, str], None],
    ) -> None:
        """As `execute`, once something changed, or after a while."""
        ...


class FileRequests(Protocol):
    """The handlers for `FILES`. See `gateway.cluster.file_api`."""

    async def download(self, request: Request) -> Answer:
        """Return the file of a key."""
        ...

    def upload(self, request: Request) -> Upload:
        """Return the receiver of a key's new file."""
        ...


class ClusterServer(ClusterSource, Protocol):
    """A member of the cluster, or a copy of its store."""

    def serves(self, path: str, /) -> bool:
        """Return whether it handles a path of `/v1`. The first service that does gets the request."""
        ...

    def file_requests(self) -> FileRequests:
        """Return the handlers for files. Raises `Refused` if it keeps none."""
        ...


class ClusterBody(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What is to be done about the cluster."""

    do: Literal["transfer", "remove", "snapshot"]
    member: Annotated[int, about("Who is to lead, or to leave.")] = 0


def routes(ports: Ports) -> tuple[Route | Fallback, ...]:
    """Return the routes of `/cluster`."""

    def server(request: Request) -> ClusterServer:
        if request.listener is Listener.API and {"cluster", "cache"}.isdisjoint(ports.site().sections):
            raise Refused(
                404, "this gateway is in no cluster: `cluster:` in the configuration makes it a member"
            )
        for service in ports.services(ClusterServer):
            if service.serves(request.path):
                return service
        raise not_served(request)

    def execute(request: Request) -> asyncio.Future[Answer]:
        source = server(request)
        with bad_request():
            return called_back(
                partial(source.execute, request_of(request.method, request.path, request.form()))
            )

    def follow(request: Request) -> asyncio.Future[Answer]:
        source = server(request)
        with bad_request():
            return called_back(partial(source.follow, interest_of(request.method, request.query)))

    store = partial(Route, role=Role.ENGINEER, served=Listener.SOCKET, allows_head=False)
    files = partial(
        Route, path="/cluster/files/{key*}", role=Role.ENGINEER, served=Listener.SOCKET, is_slow=True
    )
    key = partial(store, path="/cluster/keys/{key*}", handle=execute)
    return (
        Route(
            method="GET",
            path="/cluster",
            role=Role.VIEWER,
            handle=lambda request: answer(server(request).view()),
            summary="Members of the cluster, and who leads.",
            served=Listener.API | Listener.V1,
            gives=ClusterView,
        ),
        Route(
            method="PUT",
            path="/cluster",
            role=Role.ENGINEER,
            handle=execute,
            summary="Hand the lead over, or take a member out.",
            served=Listener.API | Listener.SOCKET,
            body=ClusterBody,
            gives=Applied,
        ),
        store(method="GET", path="/cluster/keys", handle=execute, summary="Keys by prefix.", gives=KeysView),
        key(method="GET", summary="One key.", gives=KeyView),
        key(method="PUT", summary="Set a key.", gives=Applied),
        key(method="DELETE", summary="Delete a key.", gives=Applied),
        store(
            method="GET",
            path="/cluster/changes",
            handle=follow,
            summary="Wait for changes of keys.",
            gives=ChangesView,
            is_slow=True,
        ),
        files(
            method="GET",
            handle=lambda request: server(request).file_requests().download(request),
            summary="Download a file.",
        ),
        files(
            method="PUT",
            handle=lambda request: server(request).file_requests().upload(request),
            summary="Upload a file.",
            gives=Applied,
            takes_upload=True,
        ),
        Fallback(PATH, lambda request: _explain(server(request), request)),
    )


def _explain(server: ClusterServer, request: Request) -> Refused:
    is_local = request.listener is Listener.SOCKET
    if request.path.startswith(FILES):
        server.file_requests()
        if not is_local:
            return Refused(403, "files are shown and changed by the socket `control` in the state directory")
        return not_allowed(f"found {request.method}, expected GET or PUT", "GET, PUT")
    if not is_local:
        return Refused(403, "the store is shown and changed by the socket `control` in the state directory")
    with bad_request():  # the parsers know what is wrong with the method
        if request.path == CHANGES:
            interest_of(request.method, request.query)
        request_of(request.method, request.path, request.query)
    return Refused(404, f"nothing at {request.path}, expected {PATH}")


def interest_of(method: str, query: str) -> Interest:
    """Whose changes a request asks for. Raises `ValueError`, for people."""
    fields = last_of_each(query)
    if method != "GET" or len(fields.keys() & {"key", "prefix"}) != 1 or fields.get("key") == "":
        raise ValueError("expected GET with key=… or prefix=…, and after=REVISION for what changed already")
    key = fields.get("key", fields.get("prefix", ""))
    if key.startswith("\0"):
        raise ValueError("found a key of the gateway itself, expected another one")
    after = fields.get("after")
    if after is not None and not (after.isascii() and after.isdigit() and len(after) < 19):
        raise ValueError(f"after: found {after!r}, expected a revision")
    return Interest(
        key=key,
        is_prefix="prefix" in fields,
        after=None if after is None else int(after),
    )


def request_of(method: str, path: str, query: str) -> ClusterRequest:
    """What a request asks for. Raises `ValueError`, for people."""
    fields = last_of_each(query)
    if f"{path}/" == KEYS:
        if method != "GET" or "prefix" not in fields:
            raise ValueError("expected GET with prefix=…, which may be empty")
        if fields["prefix"].startswith("\0"):
            raise ValueError("prefix: found keys of the gateway itself, expected others")
        return ClusterRequest(action="list", key=fields["prefix"])
    if path.startswith(KEYS):
        key = unquote(path.removeprefix(KEYS))
        if not key or key.startswith("\0"):
            found = "a key of the gateway itself" if key else "no key"
            raise ValueError(f"found {found}, expected one behind /keys/")
        if method == "PUT" and "value" not in fields:
            raise ValueError("found no value, expected value=…")
        actions: dict[str, ClusterAction] = {"GET": "get", "PUT": "put", "DELETE": "delete"}
        if method not in actions:
            raise ValueError(f"found {method}, expected GET, PUT or DELETE")
        return ClusterRequest(action=actions[method], key=key, value=fields.get("value", ""))
    action, member = fields.get("do", ""), fields.get("member", "0")
    if method != "PUT" or action not in {"transfer", "remove", "snapshot"}:
        raise ValueError(f"found {action!r}, expected PUT with do=transfer, remove or snapshot")
    if not member.isascii() or not member.isdigit() or (action != "snapshot") != (int(member) > 0):
        raise ValueError(f"member: found {member!r}, expected a member's number with transfer and remove")
    return ClusterRequest(action=action, member=int(member))  # type: ignore[arg-type]  # one of them, see above
