"""An authoriser that admits local programs without a token, for testing the services behind it."""

from __future__ import annotations

from typing import Any, Final

import grpc

from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated.error_pb2 import REASON_DENIED
from gateway.cluster.storage.rpc.calls import Context


class LocalApplication:
    """Any caller on this machine."""

    name: Final = "local"
    quota_bytes: Final = 0

    def may_read(self, _key: str) -> bool:
        """Allow every key."""
        return True

    may_read_tag = may_read


class LocalAuthorizer:
    """An authoriser that admits all local callers and rejects remote ones."""

    def __init__(self) -> None:
        self._application: Final = LocalApplication()

    def admit(self, _method: str, _request: Any, context: Context) -> LocalApplication:
        """Admit a local caller; see `CallAuthoriser.admit`."""
        peer = context.peer()
        if peer.startswith(("ipv4:127.", "ipv6:[::1]", "ipv6:%5B::1%5D", "unix:")):
            return self._application
        text = "only programs on this machine may call"
        raise Failure(REASON_DENIED, text, code=grpc.StatusCode.UNAUTHENTICATED)

    def authorise(self, _method: str, _request: Any, _application: object, _context: Context) -> None:
        """Allow every request; see `CallAuthoriser.authorise`."""

    def record(self, *_outcome: Any) -> None:
        """Ignore the outcome of a call."""

    def readmit(self, _method: str, _request: Any, _application: object, _response: Any) -> float:
        """Do nothing; see `CallAuthoriser.readmit`."""
        return 0.0
