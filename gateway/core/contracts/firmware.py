"""Driver interfaces through which the fleet updates device firmware."""

from __future__ import annotations

import enum
from typing import Final, Protocol, runtime_checkable

import msgspec

FLEET_ISSUER: Final = "fleet"  # the issuer of the commands that carry a `FirmwareOrder`
GO_AHEAD_S: Final = 10.0  # how long a go-ahead is valid


class FirmwareStep(enum.StrEnum):
    """The state of a board's latest update."""

    UNREPORTED = ""  # the driver is no `OrderedFirmwareDriver`
    IDLE = "idle"
    UPLOADING = "uploading"
    STAGED = "staged"  # the image is on the board, but a restart would not start it
    STARTING = "starting"
    PROBATION = "probation"
    REVERTING = "reverting"
    CANCELLING = "cancelling"
    CONFIRMED = "confirmed"
    REVERTED = "reverted"  # the image did not start or was not healthy, and the previous one runs
    FAILED = "failed"
    CANCELLED = "cancelled"

    @property
    def is_busy(self) -> bool:
        """Whether the update is in progress."""
        return self in {"uploading", "staged", "starting", "probation", "reverting", "cancelling"}


class FirmwareWait(enum.StrEnum):
    """The cause for which an update is waiting."""

    NONE = ""
    BOARD = "board"  # the board does not respond, or is not ready
    CONDITION = "condition"  # the device's `when` is false
    GO_AHEAD = "go_ahead"  # only the installer's go-ahead is missing


class FirmwareOrder(msgspec.Struct, frozen=True, kw_only=True):
    """The fleet's order to install an image. The board is restarted only after a go-ahead."""

    id: str  # differs for each attempt; empty for an update without the fleet, which needs no go-ahead
    version: str
    image_hash: str = ""  # in hex; if empty, the version selects the image
    watch_s: float = 0  # the minimum length of the probation
    is_rollback: bool = False  # tags that only the newer firmware has may turn bad


class FirmwareState(msgspec.Struct, frozen=True, kw_only=True):
    """The firmware update status of one board."""

    version: str = ""  # the running version; empty until the board reports it
    is_busy: bool = False  # an update is in progress: the board has neither confirmed nor discarded it
    progress: str = ""  # human-readable progress text
    fault: str = ""  # why the last update failed
    image_hash: str = ""  # the hash of the running image in hex; empty while it is unknown
    order: str = ""  # the id of the latest update's order; empty if a write started it
    step: FirmwareStep = FirmwareStep.UNREPORTED
    wait: FirmwareWait = FirmwareWait.NONE
    attention: str = ""  # a state of the board that an operator must resolve, such as a pending image
    probation_s: float = 0  # the length of the latest update's probation


class BoardFirmware(msgspec.Struct, frozen=True, kw_only=True):
    """A board for which firmware updates are configured."""

    device: str
    folder: str
    state: FirmwareState


@runtime_checkable
class FirmwareLink(Protocol):
    """A compiled link to a board that gets new firmware when its version is written to a tag."""

    @property
    def board_name(self) -> str:
        """The board's device name."""
        ...

    @property
    def firmware_folder(self) -> str:
        """The folder with the firmware images; empty if updates are not configured."""
        ...

    @property
    def firmware_tag(self) -> str:
        """The tag that reports the version and is written to request another; empty if there is none."""
        ...

    def firmware_version_in(self, folder: str) -> str:
        """Return the version that the images in `folder` would install. Blocks. Raises `ValueError`."""
        ...


@runtime_checkable
class FirmwareDriver(Protocol):
    """The driver of a `FirmwareLink`."""

    def firmware_state(self) -> FirmwareState:
        """Return the update status. `version` is left empty, because the firmware tag reports it."""
        ...


@runtime_checkable
class HashedFirmwareLink(Protocol):
    """A `FirmwareLink` whose board identifies images by their hash."""

    def firmware_hash_in(self, folder: str) -> str:
        """Return the hash in hex of the image that `folder` would install. Blocks. Raises `ValueError`."""
        ...


class FirmwareUpdates(Protocol):
    """The resumable firmware updates of one board. No method waits for the board."""

    def expect_order(self, order: FirmwareOrder) -> None:
        """Set the order that applies to a write of the firmware tag by `FLEET_ISSUER`."""
        ...

    def go_ahead(self, order: str, valid_s: float) -> None:
        """Permit the restart for `valid_s`, if the update with this order id waits for nothing else."""
        ...

    async def cancel(self, order: str, by: str) -> None:
        """Cancel the update with this order id, or any update if it is empty. Raises `StorageError`.

        An image on probation is reverted. The cancellation is stored before this returns.
        """
        ...


@runtime_checkable
class OrderedFirmwareDriver(Protocol):
    """A `FirmwareDriver` that reports every field of `FirmwareState`, including `version`."""

    def firmware_updates(self) -> FirmwareUpdates | None:
        """Return the board's updates, or None if they are not configured."""
        ...
