"""node-opcua's server, `peer/server.js`, on a free port of loopback."""

from __future__ import annotations

import asyncio
import os
import subprocess
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

from gateway.features.demo.ports import free_port
from tests.support.peers import PORT_TRIES, require
from tests.support.timeouts import within


@asynccontextmanager
async def node_server(folder: Path, *user: str, sessions_max: int = 100) -> AsyncIterator[int]:
    """Run the server and yield its port.

    `user` is a name and password; without it, anonymous login is allowed.
    """
    peer = require("node-opcua")
    for _ in range(PORT_TRIES):
        port = free_port()
        node = await asyncio.create_subprocess_exec(
            "node",
            f"{peer}/server.js",
            str(port),
            str(folder / "node"),
            *user,
            env=os.environ | {"NODE_PATH": f"{peer}/node_modules", "SESSIONS_MAX": str(sessions_max)},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        assert node.stdin is not None
        assert node.stdout is not None
        try:
            if (await within(20, node.stdout.readline())).startswith(b"READY"):
                yield port
                return
        finally:
            node.stdin.close()  # killing it would leave a lock on its certificates
            with suppress(TimeoutError):
                await within(5, node.wait())
            if node.returncode is None:
                node.kill()
            await node.communicate()
    raise AssertionError("node-opcua's server does not start")
