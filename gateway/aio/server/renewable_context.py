"""A TLS context whose certificates can be replaced while it is in use."""

from __future__ import annotations

import ssl
from functools import cached_property
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from gateway.aio.transport.pump import Pump

_WITHDRAWN: Final = "closed to verify the peer again, because a CA is no longer trusted"


class RenewableContext(ssl.SSLContext):
    """A TLS context that delegates each new connection to `current`, which can be replaced.

    Its own settings have no effect.

    Loading new files into a context in use is not enough: it would still trust a removed CA, and still offer
    the old certificate if the new key has another type.
    """

    current: ssl.SSLContext

    @cached_property
    def _pumps(self) -> dict[Pump, ssl.SSLContext]:
        """The open connections, each with the context that verified its peer."""
        return {}

    def renew(self, context: ssl.SSLContext) -> None:
        """Use `context` from now on, and close the connections that may depend on a CA that it lacks."""
        self.current = context
        for pump, verifier in list(self._pumps.items()):
            self._close_if_withdrawn(pump, verifier)

    def track_connection(self, pump: Pump, verifier: ssl.SSLContext) -> None:
        """Remember a connection until it closes. The pump calls this after the handshake."""
        self._pumps[pump] = verifier
        pump.lost.add_done_callback(lambda _lost: self._pumps.pop(pump))
        if verifier is not self.current:  # renewed during the handshake
            self._close_if_withdrawn(pump, verifier)

    def _close_if_withdrawn(self, pump: Pump, verifier: ssl.SSLContext) -> None:
        if set(verifier.get_ca_certs(binary_form=True)) - set(self.current.get_ca_certs(binary_form=True)):
            pump.drop(_WITHDRAWN)

    def wrap_bio(self, *args: Any, **kwargs: Any) -> ssl.SSLObject:
        """Delegate `wrap_bio`, which event loops call, to the current context."""
        return self.current.wrap_bio(*args, **kwargs)

    def wrap_socket(self, *args: Any, **kwargs: Any) -> ssl.SSLSocket:
        """Delegate `wrap_socket` to the current context."""
        return self.current.wrap_socket(*args, **kwargs)
