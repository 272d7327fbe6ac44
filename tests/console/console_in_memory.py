"""A console without sockets: requests go directly to its application, and the test scripts the gateway."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from pathlib import Path
from types import CodeType
from typing import Any, Final
from urllib.parse import unquote

import jinja2
import msgspec
from jinja2.bccache import Bucket

from gateway.api.management.gateway_link import GatewayLink
from gateway.api.management.wire import (
    VERSION,
    Catalogue,
    ChangedGroup,
    Changes,
    FrameReader,
    GroupInfo,
    Message,
    Reply,
    Settings,
    TagInfo,
    Tags,
    TagSubscription,
    Welcome,
    WireRequest,
    encode_frame,
)
from gateway.api.request import PROBLEM
from gateway.api.web.server_tls import ServerTls
from gateway.console.app import ConsoleApp
from tests.console.http_requests import HttpResponse

Answer = tuple[int, object]
USERS: Final = {"of-vera": ("vera", "viewer"), "of-anna": ("anna", "administrator")}


class Gateway(asyncio.Transport):
    """A fake gateway at the other end of the console's connection."""

    def __init__(
        self,
        answer: Callable[[WireRequest], Answer] = lambda _: (200, {}),
        headers: tuple[tuple[str, str], ...] = (),
        tags: tuple[TagInfo, ...] = (TagInfo(name="0"),),
    ) -> None:
        """Create the fake gateway.

        `answer(ask)` returns the status code and content of a response. `headers` are added to each response.
        `tags` are the tags of the device `oven`.
        """
        super().__init__()
        self.requests: Final[list[WireRequest]] = []
        self.is_subscribed = False
        self._answer: Final = answer
        self._headers: Final = headers
        self._tags: Final = tags
        self._reader: Final = FrameReader()
        self._link: Any = None

    def connect_console(self, app: ConsoleApp, **settings: Any) -> None:
        """Connect to the console `app` and apply the console configuration `settings`."""
        self._link = app.gateway
        self._link.connection_made(self)
        self.send_message(Welcome(VERSION, "gw1"))
        app.apply_settings(Settings(**{"listen": "127.0.0.1:0", "has_tls": False, **settings}))

    def send_message(self, message: Message) -> None:
        self._link.data_received(encode_frame(message))

    def _send_catalogue(self) -> None:
        catalogue = Catalogue(
            number=7,
            gateway="gw1",
            site="",
            version="1",
            time_zone="UTC",
            groups=(GroupInfo(device="oven", tags=self._tags),),
        )
        self.send_message(Tags(catalogue.number, msgspec.json.encode(catalogue)))
        self.change(*[1] * len(self._tags))

    def change(self, *values: Any, now_ms: int = 1_700_000_000_000) -> None:
        """Send new tag values to the console."""
        group = ChangedGroup(number=0, read_ms=now_ms, columns=None, values=list(values), quality=0)
        self.send_message(Changes(7, now_ms, is_synchronised=True, groups=[group]))

    def write(self, data: Any) -> None:
        for message in self._reader.receive(data):
            if isinstance(message, TagSubscription):
                self.is_subscribed = message.is_wanted
                if message.is_wanted:
                    asyncio.get_running_loop().call_soon(self._send_catalogue)
            if isinstance(message, WireRequest):
                self.requests.append(message)
                code, body = self._response_for(message)
                kind = PROBLEM if code >= 400 else "application/json"
                reply = Reply(message.number, code, msgspec.json.encode(body), kind, self._headers)
                asyncio.get_running_loop().call_soon(self.send_message, reply)

    def _response_for(self, request: WireRequest) -> Answer:
        if request.path == "/entry":
            return 200, {"has_administrator": True, "has_users": True}
        if (request.method, request.path) != ("GET", "/session"):
            return self._answer(request)
        if request.credential not in USERS:
            return 401, {"title": "Authentication required"}
        name, role = USERS[request.credential]
        return 200, {"name": name, "role": role, "kind": "session", "reads_documents": False}


class _TemplateCache(jinja2.BytecodeCache):
    """Compiled templates, shared by all consoles: compiling them takes longer than most tests do."""

    def __init__(self) -> None:
        self._code: Final[dict[tuple[str, str], CodeType | None]] = {}

    def load_bytecode(self, bucket: Bucket) -> None:
        bucket.code = self._code.get((bucket.key, bucket.checksum))

    def dump_bytecode(self, bucket: Bucket) -> None:
        self._code[bucket.key, bucket.checksum] = bucket.code


_COMPILED_TEMPLATES: Final = _TemplateCache()


def console(folder: Path) -> ConsoleApp:
    """Return a console that is not connected to a gateway."""
    app = ConsoleApp(GatewayLink(folder / "no-gateway"), tls=ServerTls(folder), secret=b"secret")
    app._frame._templates.bytecode_cache = _COMPILED_TEMPLATES
    return app


Headers = dict[str, "str | list[str]"]


def _scope(kind: str, path: str, headers: Headers, client: str) -> dict[str, Any]:
    path, _, query = path.partition("?")
    fields: Headers = {"host": "gw1", **headers}
    return {
        "type": kind,
        "http_version": "1.1",
        "scheme": "http" if kind == "http" else "ws",
        "path": unquote(path),
        "raw_path": path.encode(),
        "root_path": "",
        "query_string": query.encode(),
        "headers": [
            (name.lower().replace("_", "-").encode(), text.encode())
            for name, texts in fields.items()
            for text in ([texts] if isinstance(texts, str) else texts)
        ],
        "client": (client, 50_000),
        "server": ("gw1", 80),
        "state": {},
    }


async def send_request(
    app: ConsoleApp, method: str, path: str, body: bytes = b"", *, client: str = "10.0.0.9", **headers: Any
) -> HttpResponse:
    """Send a request to the application. `path` starts with a slash."""
    messages: list[Any] = []
    left = [{"type": "http.request", "body": body, "more_body": False}]

    async def receive() -> Any:
        if left:
            return left.pop()
        return await asyncio.Event().wait()

    async def send(message: Any) -> None:
        messages.append(message)

    scope: Any = {**_scope("http", path, headers, client), "method": method}
    await app.asgi(scope, receive, send)
    start, *parts = messages
    names = {name.decode().lower(): text.decode() for name, text in start["headers"]}
    return HttpResponse(start["status"], names, b"".join(part.get("body", b"") for part in parts))


class Tab:
    """The browser's end of a WebSocket. It stops reading while `is_slow` is set."""

    def __init__(self, app: ConsoleApp, path: str = "/live", **headers: Any) -> None:
        self.received: Final[list[Any]] = []
        self.closed = 0
        self._to_console: Final[asyncio.Queue[Any]] = asyncio.Queue()
        self._can_receive: Final = asyncio.Event()
        self._can_receive.set()
        self._to_console.put_nowait({"type": "websocket.connect"})
        scope = {**_scope("websocket", path, headers, "10.0.0.9"), "subprotocols": []}
        self._task: Final = asyncio.ensure_future(app.asgi(scope, self._to_console.get, self._send))

    @property
    def is_slow(self) -> bool:
        return not self._can_receive.is_set()

    @is_slow.setter
    def is_slow(self, is_slow: bool) -> None:
        if is_slow:
            self._can_receive.clear()
        else:
            self._can_receive.set()

    def send_json(self, content: object) -> None:
        text = msgspec.json.encode(content).decode()
        self._to_console.put_nowait({"type": "websocket.receive", "text": text})

    async def close(self) -> None:
        self._to_console.put_nowait({"type": "websocket.disconnect", "code": 1001})
        await self._task

    async def _send(self, message: Any) -> None:
        if message["type"] == "websocket.send":
            self.received.append(msgspec.json.decode(message["text"]))
            await self._can_receive.wait()
        elif message["type"] == "websocket.close":
            self.closed = message["code"]
            self._to_console.put_nowait({"type": "websocket.disconnect", "code": self.closed})


async def run_loop_iterations(turns: int = 20) -> None:
    """Run the event loop for `turns` iterations, so that pending messages are delivered."""
    for _ in range(turns):
        await asyncio.sleep(0)


def values_of(messages: Iterable[Any]) -> list[Any]:
    """Return the value of the first tag from each message that has values."""
    return [message["v"][1] for message in messages if message.get("v")]
