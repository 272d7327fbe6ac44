"""Raw HTTP requests and a sample route for tests of the API."""

from __future__ import annotations

import asyncio
from typing import Any

from gateway.api.http import HttpServer
from gateway.api.request import Listener, json_response
from gateway.api.route import Route
from gateway.core.role import Role


async def send_raw(server: HttpServer, data: bytes, *, chunk: int | None = None, eof: bool = True) -> bytes:
    """Send raw bytes and return everything received until the server closes the connection."""
    reader, writer = await asyncio.open_connection(*server.address)
    step = chunk or max(len(data), 1)
    for start in range(0, len(data), step):
        writer.write(data[start : start + step])
        await writer.drain()
    if eof:
        writer.write_eof()
    response = await reader.read()
    writer.close()
    return response


def get(path: str, *, host: str = "localhost", method: str = "GET", more: str = "") -> bytes:
    return f"{method} {path} HTTP/1.1\r\nHost: {host}\r\n{more}\r\n".encode()


def route(path: str = "/hello", **fields: Any) -> Route:
    defaults = {"method": "GET", "role": Role.VIEWER, "served": Listener.V1, "summary": "Hello."}
    return Route(
        **{**defaults, "path": path, "handle": lambda request: json_response(request.variables), **fields}
    )
