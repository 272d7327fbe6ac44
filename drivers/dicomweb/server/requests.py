"""Authenticates the requests of a connection, and passes each to its transaction."""

from __future__ import annotations

import base64
import contextlib
import hmac
import re
from collections.abc import Callable, Collection, Mapping
from typing import Final
from urllib.parse import parse_qsl, unquote

from drivers.dicomweb.config import DicomWebSource
from drivers.dicomweb.identity import UID
from drivers.dicomweb.scratch import Scratch
from drivers.dicomweb.server.exchange import Exchange
from drivers.dicomweb.server.holdings import Holdings
from drivers.dicomweb.server.retrieve import Retrieve
from drivers.dicomweb.server.search import search
from drivers.dicomweb.server.store import Store
from drivers.dicomweb.wire.media import parse_accept
from gateway.aio.http.server_session import BadRequestError, RequestError, RequestHead
from gateway.aio.http.server_stream import HEADER_BYTES_MAX, ClientGoneError, ServerStream
from gateway.config.keys.web_address import parse_url
from gateway.core.errors import LinkError, StorageError
from gateway.core.poison import failure_reason

_PATH: Final = re.compile(
    rf"(?:/studies/(?P<StudyInstanceUID>{UID.pattern})(?:/series/(?P<SeriesInstanceUID>{UID.pattern})"
    rf"(?:/instances/(?P<SOPInstanceUID>{UID.pattern}))?)?)?(?:/(?P<rest>.+?))?/?"
)
_SEARCHES: Final = (
    ("studies", "series", "instances"),
    ("series", "instances"),
    ("instances",),
    (),
)  # by depth
_FRAMES: Final = re.compile(r"frames/([1-9][0-9]{0,8}(?:,[1-9][0-9]{0,8})*)")
_BULK: Final = re.compile(r"bulk/((?:[0-9A-Fa-f]{8}/[0-9]{1,9}/)*[0-9A-Fa-f]{8})")
_HOST: Final = re.compile(r"[\w.:\[\]-]{1,255}", re.ASCII)
_ERROR_FIELDS: Final = {
    401: [("WWW-Authenticate", 'Basic realm="DICOMweb"'), ("WWW-Authenticate", 'Bearer realm="DICOMweb"')],
    405: [("Allow", "GET, POST")],
    503: [("Retry-After", "5")],
}
_COMMON_FIELDS: Final = (
    ("Cache-Control", "no-store"),
    ("X-Content-Type-Options", "nosniff"),
    ("Accept-Ranges", "none"),
)
_PREFLIGHT: Final = [
    ("Access-Control-Allow-Methods", "GET, POST"),
    ("Access-Control-Allow-Headers", "Accept, Authorization, Content-Type"),
    ("Access-Control-Max-Age", "600"),
]


class Requests:
    """The application behind all connections of one source."""

    def __init__(
        self,
        model: DicomWebSource,
        tokens: Mapping[str, str],
        *,
        store: Store,
        retrieve: Retrieve,
        holdings: Holdings,
        scratch: Scratch,
        port: Callable[[], int],
        on_rejected: Callable[[str, str], None],
    ) -> None:
        """`tokens` is by client. `on_rejected` is called with the client's address and the reason."""
        self._model: Final = model
        self._tokens: Final = {name: token.encode() for name, token in tokens.items()}
        self._root: Final = model.path.rstrip("/")
        self._store: Final = store
        self._retrieve: Final = retrieve
        self._holdings: Final = holdings
        self._scratch: Final = scratch
        self._port: Final = port
        self._on_rejected: Final = on_rejected

    async def serve(self, stream: ServerStream) -> None:
        """Handle a connection's requests until it ends. A failure affects no other connection."""
        try:
            while await self._serve_next(stream):
                pass
        except ClientGoneError:
            pass  # between two requests, or while it was sent an error
        await stream.close()

    async def _serve_next(self, stream: ServerStream) -> bool:
        """Handle one request, and return whether another may follow."""
        head, host, detail = None, stream.connection.peer.host, ""
        try:
            if (head := await stream.next_request()) is not None:
                await self._handle(stream, head)
        except ClientGoneError as error:
            if head is not None and head.method == "POST":
                self._on_rejected(host, f"a store request was not completed: {error}")
            return False
        except RequestError as error:
            status, reason = error.status, str(error)
        except BadRequestError as error:  # its text may quote the request
            expected = f"HTTP/1.1 with a header of at most {HEADER_BYTES_MAX} bytes"
            status, reason = error.status, f"found an unreadable request, expected {expected}"
        except (StorageError, LinkError, OSError) as error:
            status, reason, detail = 503, "the gateway cannot serve this request at the moment", f": {error}"
        except Exception as error:  # noqa: BLE001 - the other connections must continue
            status, reason = 500, failure_reason(error)
        else:
            return head is not None
        if not stream.can_respond:  # the missing end tells the client that the response is incomplete
            self._on_rejected(host, f"a response was aborted: {reason}{detail}")
            return False
        if status != 404 or not stream.connection.is_valid:
            self._on_rejected(host, f"{status}: {reason}{detail}")
        fields = [("Content-Type", "text/plain; charset=utf-8"), *_ERROR_FIELDS.get(status, ())]
        await stream.respond(status, fields, f"{reason}\n".encode())
        return True

    async def _handle(self, stream: ServerStream, head: RequestHead) -> None:
        model, headers, host = self._model, head.headers, stream.connection.peer.host
        stream.fields = _COMMON_FIELDS
        if (origin := headers.get("origin")) in model.origins:
            allowed = ("Access-Control-Allow-Origin", origin), ("Access-Control-Expose-Headers", "Warning")
            stream.fields = [*stream.fields, *allowed]
            if head.method == "OPTIONS":
                await stream.respond(204, _PREFLIGHT)
                return
        elif head.method == "OPTIONS" and origin is not None:
            raise RequestError(403, "found a request from another web page, expected one of `origins`")
        try:
            name, rights = self._authenticate(headers.get("authorization", ""))
        except RequestError:
            found = "unknown token" if "authorization" in headers else "no token"
            await self._audit_denial(stream, host, f"DICOMweb request with {found}")
            raise
        target, _, query = head.target.partition("?")
        path = unquote(target)
        matched = _PATH.fullmatch(path, len(self._root)) if path.startswith(self._root) else None
        if matched is None or not matched.lastgroup:
            raise RequestError(404, f"found another path, expected one such as {self._root}/studies")
        uids = {key: uid for key, uid in matched.groupdict().items() if uid}
        rest = uids.pop("rest", "")
        try:
            parameters = parse_qsl(query, keep_blank_values=True, errors="strict")
        except ValueError:
            raise RequestError(400, "found an undecodable query, expected percent-encoded UTF-8") from None
        accepted = (value for key, value in (*parameters, *head.fields) if key == "accept")
        by = f"{name} at {host}" if name else host
        exchange = Exchange(
            stream, headers, parameters, parse_accept(",".join(accepted)), uids, self._base_url(headers), by
        )
        await self._dispatch(exchange, head.method, rest, rights)

    async def _dispatch(self, exchange: Exchange, method: str, rest: str, rights: Collection[str]) -> None:
        depth = len(exchange.uids)
        is_store = method == "POST" and (depth, rest) in {(0, "studies"), (1, "")}
        if method != "GET" and not is_store:
            raise RequestError(405, f"found another method, expected GET, or POST to {self._root}/studies")
        right = "store" if is_store else "search" if rest in _SEARCHES[depth] else "retrieve"
        if right not in rights:
            await self._audit_denial(exchange.stream, exchange.by, f"DICOMweb {right}")
            reason = (
                f"may not {right}: found the client {exchange.by}, expected one with `{right}` in its `may`"
            )
            raise RequestError(403, reason)
        exchange.stream.connection.mark_valid()
        if is_store:
            await self._store.handle(exchange, may_retrieve="retrieve" in rights)
        elif right == "search":
            await search(exchange, rest, self._holdings, self._scratch)
        elif depth and not rest:
            await self._retrieve.instances(exchange)
        elif depth and rest == "metadata":
            await self._retrieve.metadata(exchange)
        elif depth == 3 and (frames := _FRAMES.fullmatch(rest)):
            await self._retrieve.frames(exchange, [int(number) for number in frames[1].split(",")])
        elif depth == 3 and (bulk := _BULK.fullmatch(rest)):
            steps = enumerate(bulk[1].split("/"))
            await self._retrieve.bulk_data(exchange, [int(step, 10 if at % 2 else 16) for at, step in steps])
        else:
            expected = "a study, series or instance, its metadata, or its frames from 1"
            raise RequestError(404, f"found an unsupported resource, expected {expected}")

    async def _audit_denial(self, stream: ServerStream, by: str, subject: str) -> None:
        """Record a denied request. Strangers get one record an hour, so that they cannot flush the log."""
        if by != stream.connection.peer.host or stream.connection.is_log_due(("audit", subject)):
            with contextlib.suppress(StorageError):  # the audit log reports it, and the denial stands
                await self._holdings.audit.record_access("denied", by=by, resources=[subject])

    def _authenticate(self, authorization: str) -> tuple[str, Collection[str]]:
        """Return the client's name and rights. Raises `RequestError`."""
        if not self._tokens:
            return "", ("store",)
        scheme, _, value = authorization.partition(" ")
        token = value.strip().encode("latin-1") if scheme.lower() in {"basic", "bearer"} else b""
        if scheme.lower() == "basic":
            try:
                token = base64.b64decode(token).partition(b":")[2]
            except ValueError:
                token = b""
        for name in [name for name, known in self._tokens.items() if hmac.compare_digest(token, known)]:
            return name, self._model.clients[name].may
        found = "an unknown token" if authorization else "no token"
        raise RequestError(401, f"found {found}, expected the token of a client that is listed in `clients`")

    def _base_url(self, headers: Mapping[str, str]) -> str:
        model, host = self._model, headers.get("host", "")
        if model.public_url is not None:
            return str(parse_url(model.public_url)).rstrip("/")
        scheme = "http" if model.cert is None else "https"
        if not _HOST.fullmatch(host):
            host = str(model.listen)
        elif not re.search(r":[0-9]+$", host):  # some clients omit the port, even if it is not the default
            host = f"{host}:{self._port()}"
        return f"{scheme}://{host}{self._root}"
