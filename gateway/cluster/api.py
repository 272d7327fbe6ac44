"""`/v1/cluster`: the members and the leader and, on the control socket, the store and its changes.

`GET` returns the cluster status, `GET …/keys/KEY` one key, and `GET …/keys?prefix=…` all keys with a prefix.
`PUT …/keys/KEY?value=…` and `DELETE …/keys/KEY` change a key. `GET …/changes?prefix=…&after=REVISION` waits
for the next changes. `PUT …?do=transfer&member=2` transfers leadership, `do=remove&member=3` removes a
member, and `do=snapshot` writes a snapshot.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Annotated, Any, Final, Literal, Protocol, TypeAlias
from urllib.parse import unquote

import msgspec

from gateway.api.handlers import (
    bad_request,
    check_running,
    future_from_callbacks,
    not_allowed,
    not_served,
)
from gateway.api.query import (
    last_values,
)
from gateway.api.query_types import about
from gateway.api.request import ApiError, Listener, Request, Response, json_response
from gateway.api.route import Fallback, Route, Upload
from gateway.cluster.rejected_api import rejected_routes
from gateway.cluster.wire.history import HistoryMark
from gateway.core.role import Role
from gateway.pipeline.views.source import ClusterView

if TYPE_CHECKING:  # the command line imports this module
    from gateway.api.ports import Ports
    from gateway.cluster.wire.caching import ProgramsStore

PATH: Final = "/v1/cluster"
KEYS: Final = f"{PATH}/keys/"
CHANGES: Final = f"{PATH}/changes"
FILES: Final = f"{PATH}/files/"  # see `gateway.cluster.file_api`
STILL_MOVING: Final = 425  # Too Early: the status of a removal that only has to be repeated
MOVED: Final = 421  # Misdirected Request: the status of a read of keys that have moved to etcd or NATS
PAUSED_COPY: Final = "this site's copy is paused or was restored, and may be out of date"
ClusterAction: TypeAlias = Literal["get", "list", "put", "delete", "transfer", "remove", "snapshot"]


class KeyView(msgspec.Struct, frozen=True, kw_only=True):
    """A key and its value. Bytes that are not valid UTF-8 are escaped."""

    key: str
    value: str | None = None  # null if the key does not exist
    revision: int = 0
    member: int = 0  # the member that responded
    age_s: float = 0.0  # time since the value was last confirmed to be current
    may_be_stale: bool | None = None  # a policy has paused this copy; null from a cache that cannot tell
    notice: str | msgspec.UnsetType = msgspec.UNSET  # set if programs use another store


class KeysView(msgspec.Struct, frozen=True, kw_only=True):
    """The keys with a common prefix, in order, at one revision of the store."""

    revision: int
    keys: tuple[KeyView, ...]
    is_all: bool  # false if there are more keys than fit in one response
    may_be_stale: bool | None = None  # as in `KeyView`; if true, keys may be missing
    notice: str | msgspec.UnsetType = msgspec.UNSET  # set if programs use another store


class Applied(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a change."""

    done: str
    revision: int = 0
    notice: str | msgspec.UnsetType = msgspec.UNSET  # set if programs use another store


class ChangeView(msgspec.Struct, frozen=True, kw_only=True):
    """The value of a key from a revision onwards."""

    revision: int
    key: str
    value: str | None  # null if the key was deleted


class ChangesView(msgspec.Struct, frozen=True, kw_only=True):
    """All changes up to a revision. Request again with this revision to get later changes."""

    revision: int
    changes: tuple[ChangeView, ...] = ()
    marks: tuple[HistoryMark, ...] = ()  # for the detection of a restore
    notice: str | msgspec.UnsetType = msgspec.UNSET  # programs use another store, or the copy is paused


class WatchRequest(msgspec.Struct, frozen=True, kw_only=True):
    """The key or prefix to watch, and the revision after which to report changes (null: from now on)."""

    key: str
    is_prefix: bool
    after: int | None = None


class ClusterRequest(msgspec.Struct, frozen=True, kw_only=True):
    """A request to read or change the store, or to manage the cluster."""

    action: ClusterAction
    key: str = ""
    value: str = ""
    member: int = 0
    is_exact: bool = False  # return the value of `get` as Latin-1, one character per byte


def decode_text(value: bytes, *, is_exact: bool = False) -> str:
    """Decode a value as text. See `ClusterRequest.is_exact`."""
    return value.decode("latin-1") if is_exact else value.decode(errors="backslashreplace")


class LargeValues(Protocol):
    """Stores data that is too large for a value as a file."""

    async def keep(self, data: bytes, content_type: str) -> str:
        """Store the data and return the reference to use as a key's value. Raises `GatewayError`."""
        ...

    async def content(self, value: str) -> bytes | None:
        """Return the content that a value refers to, or None for an ordinary value. Raises `GatewayError`."""
        ...


class ClusterSource(Protocol):
    """Executes requests for the cluster and its store."""

    def large_values(self) -> LargeValues | None:
        """Return the store for large values, or None if files are not supported."""
        ...

    def programs_store(self) -> ProgramsStore | None:
        """Return the external engine that programs use, or None if they use this store."""
        ...

    def view(self) -> ClusterView:
        """Return the cluster's status as this member sees it."""
        ...

    def execute(
        self,
        request: ClusterRequest,
        *,
        done: Callable[[KeyView | KeysView | Applied], None],
        refused: Callable[[int, str], None],
    ) -> None:
        """Execute a request. Exactly one of the callbacks is called."""
        ...

    def follow(
        self,
        interest: WatchRequest,
        *,
        done: Callable[[ChangesView], None],
        refused: Callable[[int, str], None],
    ) -> None:
        """Wait for a change or the idle timeout. Exactly one of the callbacks is called."""
        ...


class FileRequests(Protocol):
    """The handlers for `FILES`. See `gateway.cluster.file_api`."""

    async def download(self, request: Request) -> Response:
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
        """Return the handlers for files. Raises `ApiError` if it stores no files."""
        ...


class ClusterBody(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An administrative action on the cluster."""

    do: Literal["transfer", "remove", "snapshot"]
    member: Annotated[int, about("The member to transfer leadership to, or to remove.")] = 0


def routes(ports: Ports) -> tuple[Route | Fallback, ...]:
    """Return the routes of `/cluster`."""

    def server(request: Request) -> ClusterServer:
        if request.listener is Listener.API and {"cluster", "cache"}.isdisjoint(ports.site().sections):
            raise ApiError(
                404,
                "this gateway is not in a cluster: add a `cluster:` section to the configuration to make it "
                "a member",
            )
        if request.method != "GET" and request.path.startswith((KEYS, FILES)):
            # Otherwise an older queued change could later overwrite this one.
            check_running(ports, "cache", "cache queue")
        for service in ports.services(ClusterServer):
            if service.serves(request.path):
                return service
        check_running(ports, "cluster", "cache")
        raise not_served(request)

    def execute(request: Request) -> asyncio.Future[Response]:
        source = server(request)
        with bad_request():
            parsed = parse_cluster_request(request.method, request.path, request.form())
        call = partial(source.execute, parsed)
        check_write(source, parsed)
        is_for_keys = parsed.action in {"get", "list", "put", "delete"}
        return future_from_callbacks(partial(without_old_copy, source, call) if is_for_keys else call)

    def follow(request: Request) -> asyncio.Future[Response]:
        source = server(request)
        with bad_request():
            call = partial(source.follow, parse_watch_request(request.method, request.query))
        return future_from_callbacks(partial(without_old_copy, source, call))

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
            handle=lambda request: json_response(server(request).view()),
            summary="Get the cluster's members and leader.",
            served=Listener.API | Listener.V1,
            gives=ClusterView,
        ),
        Route(
            method="PUT",
            path="/cluster",
            role=Role.ENGINEER,
            handle=execute,
            summary="Transfer leadership or remove a member.",
            served=Listener.API | Listener.SOCKET,
            body=ClusterBody,
            gives=Applied,
        ),
        store(
            method="GET", path="/cluster/keys", handle=execute, summary="List keys by prefix.", gives=KeysView
        ),
        key(method="GET", summary="Get a key.", gives=KeyView),
        key(method="PUT", summary="Set a key.", gives=Applied),
        key(method="DELETE", summary="Delete a key.", gives=Applied),
        store(
            method="GET",
            path="/cluster/changes",
            handle=follow,
            summary="Wait for changes to keys.",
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
        *rejected_routes(ports),
        Fallback(PATH, lambda request: _unmatched_request_error(server(request), request)),
    )


def check_write(source: ClusterSource, request: ClusterRequest) -> None:
    """Raise `ApiError` for a user's `put` that no program would see."""
    from gateway.cluster.keyvalue.shadow_keys import unseen_write_error  # commands load this module

    values = [request.value.encode()] if request.action == "put" else []
    if error := unseen_write_error(source.programs_store(), values):
        raise ApiError(MOVED, error)


def without_old_copy(
    source: ClusterSource,
    call: Callable[..., None],
    *,
    done: Callable[[Any], None],
    refused: Callable[[int, str], None],
) -> None:
    """Make a user's request for keys. If programs use another store, say so, and reject their old values."""

    def check(result: KeyView | KeysView | Applied | ChangesView) -> None:
        if (programs := source.programs_store()) is None:
            done(result)
        elif programs.has_moved and not isinstance(result, Applied) and not _has_only_shadows(result):
            refused(
                MOVED,
                f"the store has moved, or is being moved, to {programs.engine}: read its keys with a storage "
                "client, or one at a time with `gateway cluster get KEY` on a member that has `storage`",
            )
        else:
            notice = f"programs use {programs.engine}, not this store: a storage client reaches their keys"
            done(msgspec.structs.replace(result, notice=notice))

    call(done=check, refused=refused)


def _has_only_shadows(result: KeyView | KeysView | ChangesView) -> bool:
    """Return whether a read has found only shadows, which a move leaves in the embedded store."""
    from gateway.cluster.keyvalue.shadow_keys import is_shadow_state  # only needed after a move

    views = (
        () if isinstance(result, ChangesView) else result.keys if isinstance(result, KeysView) else (result,)
    )
    return bool(views) and all(is_shadow_state((view.value or "").encode()) for view in views)


def _unmatched_request_error(server: ClusterServer, request: Request) -> ApiError:
    is_local = request.listener is Listener.SOCKET
    if request.path.startswith(FILES):
        server.file_requests()
        if not is_local:
            return ApiError(
                403, "files can only be accessed through the `control` socket in the state directory"
            )
        return not_allowed(f"found {request.method}, expected GET or PUT", "GET, PUT")
    if not is_local:
        return ApiError(
            403, "the store can only be accessed through the `control` socket in the state directory"
        )
    with bad_request():  # the parsers produce the error message for a wrong method
        if request.path == CHANGES:
            parse_watch_request(request.method, request.query)
        parse_cluster_request(request.method, request.path, request.query)
    return ApiError(404, f"nothing at {request.path}, expected {PATH}")


def parse_watch_request(method: str, query: str) -> WatchRequest:
    """Parse a watch request. Raises `ValueError` with a message for the user."""
    fields = last_values(query)
    if method != "GET" or len(fields.keys() & {"key", "prefix"}) != 1 or fields.get("key") == "":
        raise ValueError(
            "expected GET with key=… or prefix=…, and optionally after=REVISION to include past changes"
        )
    key = fields.get("key", fields.get("prefix", ""))
    if key.startswith("\0"):
        raise ValueError("found a key reserved for the gateway, expected a user key")
    after = fields.get("after")
    if after is not None and not (after.isascii() and after.isdigit() and len(after) < 19):
        raise ValueError(f"after: found {after!r}, expected a revision")
    return WatchRequest(
        key=key,
        is_prefix="prefix" in fields,
        after=None if after is None else int(after),
    )


def parse_cluster_request(method: str, path: str, query: str) -> ClusterRequest:
    """Parse a cluster or store request. Raises `ValueError` with a message for the user."""
    fields = last_values(query)
    if f"{path}/" == KEYS:
        if method != "GET" or "prefix" not in fields:
            raise ValueError("expected GET with prefix=…, which may be empty")
        if fields["prefix"].startswith("\0"):
            raise ValueError("prefix: found keys reserved for the gateway, expected user keys")
        return ClusterRequest(action="list", key=fields["prefix"])
    if path.startswith(KEYS):
        key = unquote(path.removeprefix(KEYS))
        if not key or key.startswith("\0"):
            description = "a key reserved for the gateway" if key else "no key"
            raise ValueError(f"found {description}, expected a user key after /keys/")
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
        raise ValueError(f"member: found {member!r}, expected a member number for transfer and remove only")
    return ClusterRequest(action=action, member=int(member))  # type: ignore[arg-type]  # validated above
