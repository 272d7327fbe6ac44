"""Driver interfaces through which the fleet updates device firmware."""

from __future__ import annotations

from typing import Protocol, runtime_checkable

import msgspec


class FirmwareState(msgspec.Struct, frozen=True, kw_only=True):
    """The firmware update status of one board."""

    version: str = ""  # the running version; empty until the board reports it
    is_busy: bool = False  # an update is in progress: the board has neither confirmed nor discarded it
    progress: str = ""  # human-readable progress text
    fault: str = ""  # why the last update failed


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
