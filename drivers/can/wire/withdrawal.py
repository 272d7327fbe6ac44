"""Lets the frames of a transfer be withdrawn from the queues that they pass on their way to the adapter."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from drivers.can.wire.frame import Frame


class Withdrawal:
    """A check that stays true once it was true, so that a transfer does not continue after a gap."""

    def __init__(self, is_withdrawn: Callable[[], bool]) -> None:
        self._is_withdrawn: Final = is_withdrawn
        self.has_happened = False

    def __call__(self) -> bool:
        """Return whether a frame whose turn has come must be dropped."""
        self.has_happened = self.has_happened or self._is_withdrawn()
        return self.has_happened


class WithdrawableFrame(tuple[int, bytes, int]):
    """A frame that is not sent if `is_withdrawn()` at its turn."""

    is_withdrawn: Callable[[], bool]


class RepeatedFrame(WithdrawableFrame):
    """A frame of a cyclic message. It is worthless once it is late."""


def withdrawable(frame: Frame, is_withdrawn: Callable[[], bool] | None) -> Frame:
    """Return a frame for `Sender.send_soon` that carries this check, if there is one."""
    if is_withdrawn is None:
        return frame
    result = WithdrawableFrame(frame)
    result.is_withdrawn = is_withdrawn
    return result
