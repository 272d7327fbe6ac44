"""A TLS context whose certificates can be replaced while it is in use."""

from __future__ import annotations

import ssl
from typing import Any


class RenewableContext(ssl.SSLContext):
    """A TLS context that delegates each new connection to `current`, which can be replaced.

    Its own settings have no effect.

    Loading new files into a context in use is not enough: it would still trust a removed CA, and still offer
    the old certificate if the new key has another type.
    """

    current: ssl.SSLContext

    def wrap_bio(self, *args: Any, **kwargs: Any) -> ssl.SSLObject:
        """Delegate `wrap_bio`, which event loops call, to the current context."""
        return self.current.wrap_bio(*args, **kwargs)

    def wrap_socket(self, *args: Any, **kwargs: Any) -> ssl.SSLSocket:
        """Delegate `wrap_socket` to the current context."""
        return self.current.wrap_socket(*args, **kwargs)
