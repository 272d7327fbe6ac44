"""Tells those who wait for a commit whether it succeeded. A receipt alone reports only success."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final

from gateway.core.errors import StorageError
from gateway.core.ports import Receipt
from gateway.disk.writer import Notify


class CommitCallbacks:
    """The callbacks of each pending commit. For the owner's thread."""

    def __init__(self, notify: Notify) -> None:
        self._notify: Final = notify
        self._waiting: Final[dict[Receipt, deque[Callable[[StorageError | None], None]]]] = {}

    def add(
        self, receipt: Receipt, callback: Callable[[StorageError | None], None], failure: StorageError | None
    ) -> None:
        """See `DocumentStore.when_committed`. `failure` is the journal's error, if it has one."""
        waiting = self._waiting.get(receipt)
        if waiting is None:  # otherwise other callbacks are waiting for the same commit
            error = None if receipt.is_committed() else failure
            if error is not None or receipt.is_committed():
                callback(error)
                return
            waiting = self._waiting[receipt] = deque()
            receipt.on_commit(partial(self._run, receipt))
        waiting.append(callback)

    def fail(self, error: StorageError) -> None:
        """Pass the error of a failed journal to all callbacks."""
        for receipt in tuple(self._waiting):
            self._run(receipt, error)

    def _run(self, receipt: Receipt, error: StorageError | None = None) -> None:
        waiting = self._waiting.pop(receipt, None)
        try:
            while waiting:
                waiting.popleft()(error)
        finally:
            if waiting:  # a callback raised: the others must still be called
                self._waiting[receipt] = waiting
                self._notify(partial(self._run, receipt, error))
