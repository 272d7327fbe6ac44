"""What a driver offers so that the fleet can send firmware to its devices."""

from __future__ import annotations

from typing import Protocol, runtime_checkable

import msgspec


class FirmwareState(msgspec.Struct, frozen=True, kw_only=True):
    """Of one board."""

    version: str = ""  # that it runs; empty while it does not tell
    is_busy: bool = False  # an update is under way: the board has neither kept nor dropped it
    progress: str = ""  # for people
    fault: str = ""  # why the last update failed


@runtime_checkable
class FirmwareLink(Protocol):
    """A compiled link to a board that gets new firmware when its version is written to a tag."""

    @property
    def board_name(self) -> str:
        """Of the device."""
        ...

    @property
    def firmware_folder(self) -> str:
        """From which it takes its images; empty where it takes none."""
        ...

    @property
    def firmware_tag(self) -> str:
        """The tag that shows the version and takes another one; empty where there is none."""
        ...

    def firmware_version_in(self, folder: str) -> str:
        """The version that the board would get from the images there. Blocks. Raises `ValueError`."""
        ...


@runtime_checkable
class FirmwareDriver(Protocol):
    """The driver of such a link."""

    def firmware_state(self) -> FirmwareState:
        """Without `version`, which its tag has."""
        ...
