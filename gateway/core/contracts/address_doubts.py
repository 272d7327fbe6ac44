"""The optional interface of drivers that notice when a device's addresses may have moved."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple, Protocol, runtime_checkable


class AddressDoubt(NamedTuple):
    """Tags that are uncertain and take no commands until they are confirmed together."""

    tags: Sequence[str]  # as `device/tag`
    reason: str
    since_ns: int  # by the wall clock
    confirm: Callable[[], None]  # accepts what `reason` describes, but no later change


@runtime_checkable
class AddressCheckingDriver(Protocol):
    """A driver whose doubts are listed like inhibits, and confirmed by `gateway release`."""

    def address_doubts(self) -> Iterable[AddressDoubt]:
        """Return the current doubts."""
        ...

    def doubt_reason(self, device: str, tag: str) -> str:
        """Return why a writable tag may have moved, according to the last checks, or ""."""
        ...
