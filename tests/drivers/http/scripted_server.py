"""An HTTP server with fixed responses."""

import asyncio
import contextlib
import json

from driver_conformance import listen


def response(content, status=200, headers=""):
    body = content if isinstance(content, bytes) else json.dumps(content).encode()
    return f"HTTP/1.1 {status} X\r\n{headers}Content-Length: {len(body)}\r\n\r\n".encode() + body


@contextlib.asynccontextmanager
async def server(responses):
    """Yield a URL and the heads of the requests. Paths that are not in `responses` never respond."""
    heads = []

    async def serve(reader, writer):
        while True:
            heads.append((await reader.readuntil(b"\r\n\r\n")).decode())
            path = heads[-1].split()[1].partition("?")[0]
            if path == "/late":
                await asyncio.sleep(4)
            writer.write(responses.get(path, b""))

    async with contextlib.AsyncExitStack() as stack:
        yield f"http://127.0.0.1:{await listen(stack, serve)}", heads
