"""Requests a commit a little later, so that further reads of a busy link can share it."""

from __future__ import annotations

import asyncio
from typing import Final

from gateway.core.ports import Sink

_DELAY_S: Final = 0.125  # with its default interval, the journal has committed by then


class DeferredCommit:
    """At most one pending request."""

    def __init__(self, sink: Sink) -> None:
        self._sink: Final = sink
        self._timer: asyncio.TimerHandle | None = None

    @property
    def is_pending(self) -> bool:
        """Whether a request is waiting."""
        return self._timer is not None

    def request(self) -> None:
        """Have the journal commit at the latest after the delay."""
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(_DELAY_S, self._commit)

    def cancel(self) -> None:
        """Withdraw the request, because nothing waits for it any more."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _commit(self) -> None:
        self._timer = None
        self._sink.commit_soon()
