"""Whether the configuration or the release may still be rolled back."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Protocol, runtime_checkable


class Probation:
    """Active while a configuration change or a release update is pending confirmation.

    It begins before the new configuration is applied and lasts across its restart. While it is active,
    nothing may be deleted because of the configuration. Any thread may read `is_active`.
    """

    def __init__(self, *, is_active: bool = False) -> None:
        self.is_active = is_active
        self._callbacks: Final[list[Callable[[], None]]] = []

    def on_end(self, callback: Callable[[], None]) -> None:
        """Call `callback` in the event loop after each probation, once the final configuration is active."""
        self._callbacks.append(callback)

    def remove_callback(self, callback: Callable[[], None]) -> None:
        """Undo `on_end`, for a service that stops."""
        self._callbacks[:] = [other for other in self._callbacks if other != callback]

    def begin(self) -> None:
        """Suspend deletions."""
        self.is_active = True

    def end(self) -> None:
        """Allow deletions again."""
        if self.is_active:
            self.is_active = False
            for callback in tuple(self._callbacks):
                callback()


@runtime_checkable
class ObservesProbation(Protocol):
    """A document source or destination whose settings make it delete stored data."""

    def set_probation(self, probation: Probation) -> None:
        """Receive the gateway's probation, before the start."""
        ...
