"""Receipts for batches that produce no journal record, or several records."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from gateway.core.ports import Receipt


class _NothingToStore:
    """The receipt of a batch that produced no report. It is always committed."""

    def is_committed(self) -> bool:
        return True

    def on_commit(self, callback: Callable[[], None]) -> None:
        callback()


class _JointReceipt:
    """A receipt that is committed when all of several receipts are."""

    def __init__(self, receipts: list[Receipt]) -> None:
        self._receipts = receipts

    def is_committed(self) -> bool:
        return all(receipt.is_committed() for receipt in self._receipts)

    def on_commit(self, callback: Callable[[], None]) -> None:
        waiting = len(self._receipts)

        def count_down() -> None:
            nonlocal waiting
            waiting -= 1
            if not waiting:
                callback()

        for receipt in self._receipts:
            receipt.on_commit(count_down)


class ManualReceipt:
    """A receipt for data outside the journal, which its writer commits."""

    def __init__(self) -> None:
        self._callbacks: list[Callable[[], None]] | None = []

    def is_committed(self) -> bool:
        """Return whether `commit` was called."""
        return self._callbacks is None

    def on_commit(self, callback: Callable[[], None]) -> None:
        """Call back after `commit`, or at once if it was called."""
        if self._callbacks is None:
            callback()
        else:
            self._callbacks.append(callback)

    def commit(self) -> None:
        """Report that the data is on disk."""
        callbacks, self._callbacks = self._callbacks or [], None
        for callback in callbacks:
            callback()


COMMITTED: Final = _NothingToStore()


def joint_receipt(receipts: list[Receipt]) -> Receipt:
    """Return a receipt that is committed when all of these are."""
    if len(receipts) == 1:
        return receipts[0]
    return _JointReceipt(receipts) if receipts else COMMITTED
