"""Run the Node.js helper programs of these tests."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import msgspec

from tests.support.line_peer import LinePeer, line_peer
from tests.support.peers import require


class NodePeer(LinePeer):
    """A Node.js program that uses `sparkplug-payload`."""

    def request(self, **request: Any) -> Any:
        """Send a request to `peer.js` and return its result. Raise `ValueError` if it reports an error."""
        response = self.send_request(msgspec.json.encode(request).decode())
        if "error" in response:
            raise ValueError(response["error"])
        return response.get("ok")


@contextmanager
def node_peer(program: str) -> Iterator[NodePeer]:
    """Run `peer.js` or `host.js`."""
    folder = require("sparkplug-payload")
    with line_peer(NodePeer, ["node", program], cwd=folder) as peer:
        yield peer
