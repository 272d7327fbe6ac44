"""`/v1/cluster`: who takes part and who leads; over the socket of the state also the store, and changes.

`GET` shows the cluster, `GET …/keys/KEY` a key, `GET …/keys?prefix=…` all that begin so. `PUT
…/keys/KEY?value=…` and `DELETE …/keys/KEY` change one. `GET …/changes?prefix=…&after=REVISION` waits for what
changes next. `PUT …?do=transfer&member=2` hands the lead over, `do=remove&member=3` takes a member out,
`do=snapshot` writes one.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Literal, Protocol, TypeAlias
from urllib.parse import unquote

import msgspec

from gateway.api.answers import Pending, Response, refusal
from gateway.api.query import (
    last_of_each,
)
from gateway.pipeline.views.source import ClusterView

PATH: Final = "/v1/cluster"
KEYS: Final = f"{PATH}/keys/"
CHANGES: Final = f"{PATH}/changes"
FILES: Final = f"{PATH}/files/"  # see `cluster_files`
ClusterAction: TypeAlias = Literal["get", "list", "put", "delete", "transfer", "remove", "snapshot"]


def takes_upload(method: bytes, target: bytes) -> bool:
    """Whether the body of a request is a file."""
    return method == b"PUT" and target.startswith(FILES.encode())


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


def answer_cluster(
    source: ClusterSource, method: bytes, path: str, query: str, who: str
) -> Response | Pending:
    """The answer to a request below `PATH`."""
    if method in {b"GET", b"HEAD"} and path == PATH:
        return Response(200, msgspec.json.encode(source.view()))
    if not who:
        return refusal(403, "the store is shown and changed by the socket `control` in the state directory")
    pending = Pending(is_brief=path != CHANGES)

    def done(found: msgspec.Struct) -> None:
        pending.answer(Response(200, msgspec.json.encode(found)))

    def refused(code: int, why: str) -> None:
        pending.answer(refusal(code, why))

    try:
        if path == CHANGES:
            source.follow(interest_of(method, query), done=done, refused=refused)
        else:
            source.execute(request_of(method, path, query), done=done, refused=refused)
    except ValueError as error:
        return refusal(400, str(error))
    return pending


def interest_of(method: bytes, query: str) -> Interest:
    """Whose changes a request asks for. Raises `ValueError`, for people."""
    fields = last_of_each(query)
    if method != b"GET" or len(fields.keys() & {"key", "prefix"}) != 1 or fields.get("key") == "":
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


def request_of(method: bytes, path: str, query: str) -> ClusterRequest:
    """What a request asks for. Raises `ValueError`, for people."""
    fields = last_of_each(query)
    if f"{path}/" == KEYS:
        if method != b"GET" or "prefix" not in fields:
            raise ValueError("expected GET with prefix=…, which may be empty")
        if fields["prefix"].startswith("\0"):
            raise ValueError("prefix: found keys of the gateway itself, expected others")
        return ClusterRequest(action="list", key=fields["prefix"])
    if path.startswith(KEYS):
        key = unquote(path.removeprefix(KEYS))
        if not key or key.startswith("\0"):
            found = "a key of the gateway itself" if key else "no key"
            raise ValueError(f"found {found}, expected one behind /keys/")
        if method == b"PUT" and "value" not in fields:
            raise ValueError("found no value, expected value=…")
        actions: dict[bytes, ClusterAction] = {b"GET": "get", b"PUT": "put", b"DELETE": "delete"}
        if method not in actions:
            raise ValueError(f"found {method.decode('ascii')}, expected GET, PUT or DELETE")
        return ClusterRequest(action=actions[method], key=key, value=fields.get("value", ""))
    action, member = fields.get("do", ""), fields.get("member", "0")
    if method != b"PUT" or action not in {"transfer", "remove", "snapshot"}:
        raise ValueError(f"found {action!r}, expected PUT with do=transfer, remove or snapshot")
    if not member.isascii() or not member.isdigit() or (action != "snapshot") != (int(member) > 0):
        raise ValueError(f"member: found {member!r}, expected a member's number with transfer and remove")
    return ClusterRequest(action=action, member=int(member))  # type: ignore[arg-type]  # one of them, see above
