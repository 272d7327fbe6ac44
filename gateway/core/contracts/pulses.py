"""The contract for pulses that the gateway times itself, and whose ends it therefore stores."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final, Protocol, runtime_checkable

import msgspec

NO_LINK: Final = "no running link has this address; enable or add a device there to end the pulse"
HELD_PULSES: Final = "held-pulses"  # the service that is down while an end is held; its alarm has no delay


class PulseEnd(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A write that must still turn an output off. Its fields are stored.

    It identifies the output physically, because a reload can rename or remove the tag, device and link.
    """

    peer: str  # network address or serial port
    output: str  # human-readable address, unique within `peer`
    device: str  # with `tag`: the name that the output had when the pulse began
    tag: str
    write: dict[str, Any]  # the driver's description of the write, as JSON
    identity: str = ""  # of the tag, if a `uid` made it differ from its name


class PulseStore(Protocol):
    """Keeps the ends of pulses across restarts, and raises an alarm for those that are overdue."""

    def ends_for(self, peer: str) -> Sequence[PulseEnd]:
        """Return the stored ends of one peer, each with the present name of its tag."""
        ...

    async def add(self, end: PulseEnd) -> None:
        """Store an end durably. Raises `StorageError`, and the pulse must then not begin."""
        ...

    async def remove(self, end: PulseEnd) -> None:
        """Remove an end durably. Raises `StorageError`."""
        ...

    def mark_overdue(self, end: PulseEnd, reason: str, *, is_held: bool = False) -> None:
        """Report why an end is not complete. The report lasts until the end is removed.

        `is_held` means that the driver does not send the end, because its address has lost its meaning.
        """
        ...


class PulseSharing(Protocol):
    """The ends of pulses that both gateways of a pair have."""

    def ends(self) -> Sequence[PulseEnd]:
        """Return the shared ends."""
        ...

    async def add(self, end: PulseEnd) -> bool:
        """Share an end. Return False if it must be stored locally instead. Raises `StorageError`."""
        ...

    async def remove(self, end: PulseEnd) -> None:
        """Remove an end if it is shared. Raises `StorageError`."""
        ...


@runtime_checkable
class SharedPulseStore(PulseStore, Protocol):
    """A store whose ends may pass from one gateway of a pair to the other while their drivers run."""

    def watch(self, on_lost: Callable[[], None], on_added: Callable[[], None]) -> Callable[[], None]:
        """Register a driver, and return a function that undoes this.

        At `on_lost`, it must abandon its pulses. At `on_added`, it must send the ends that are new to it.
        """
        ...

    def share(self, sharing: PulseSharing) -> None:
        """Keep new ends in `sharing`."""
        ...

    def on_shared_change(self) -> None:
        """Pass a change of the shared ends on to the drivers."""
        ...

    async def move_local_ends(self, upload: Callable[[PulseEnd], Awaitable[object]]) -> None:
        """Pass each end in the local file to `upload`, and remove it there. Raises `StorageError`."""
        ...


@runtime_checkable
class PulsingDriver(Protocol):
    """A driver that makes a pulse from two writes. Its `run` sends the stored ends of its peer."""

    def store_pulses_in(self, store: PulseStore) -> None:
        """Set the store. Called once, before `run`."""
        ...

    def is_pulsing(self) -> bool:
        """Return whether a pulse has begun whose time is not over."""
        ...

    async def end_pulses(self) -> None:
        """End all pulses now and begin no more, because the link will stop. The caller limits the wait."""
        ...


@runtime_checkable
class BusyTarget(Protocol):
    """A driver whose outputs can stay busy after a command has finished."""

    def busy_reason(self, device: str, tag: str) -> str:
        """Return why a command for the tag would be rejected as busy now, or an empty string."""
        ...
