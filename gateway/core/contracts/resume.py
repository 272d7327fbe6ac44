"""Resume positions: where a driver continues in a device's event buffer after a restart or a takeover."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Final, Protocol, runtime_checkable

from gateway.core.batch import Batch
from gateway.core.ports import Receipt

POSITION_BYTES_MAX: Final = 256
KEY_CHARACTERS_MAX: Final = 256
SHARED_KEY: Final = "shared "  # a pair shares the keys that start with it, even on a shared link


class ResumePositions(Protocol):
    """The resume positions of one link: opaque bytes under keys that the driver chooses."""

    def get(self, key: str) -> bytes | None:
        """Return the newest position of a key, or None. Call it at each connect: a partner may change it."""
        ...

    def put_all(self, batches: Sequence[Batch], positions: Mapping[str, bytes]) -> Receipt:
        """Accept batches as `Sink.put_all` does, and store the positions that follow them in the same commit.

        `batches` may be empty. An empty position removes its key. Raises `ValueError` for a key or a
        position that is longer than 256.
        """
        ...


@runtime_checkable
class ResumingDriver(Protocol):
    """A driver whose devices can send their events again from a position."""

    def use_positions(self, positions: ResumePositions) -> None:
        """Set the positions of the driver's link. Called once, before `run`."""
        ...


@runtime_checkable
class RequestPositions(ResumePositions, Protocol):
    """The positions of a link whose senders repeat a request without any sign that it is a repeat."""

    def has_disk_failed(self) -> bool:
        """Return whether nothing more will be stored in this run."""
        ...

    def withhold_while(self, condition: Callable[[], bool]) -> None:
        """Let no withheld event be sent from a blocked journal while `condition` holds."""
        ...


class ServicePositions(ResumePositions, Protocol):
    """The positions of the gateway's services."""

    def put_later(self, positions: Mapping[str, bytes]) -> None:
        """Store positions with the next record, or at the stop, so that they cost no commit."""
        ...
