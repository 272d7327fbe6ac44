"""Reads the state of the boards that get their firmware from the fleet."""

from __future__ import annotations

import logging
import re
from pathlib import Path

import msgspec

from gateway.core.contracts.firmware import BoardFirmware, FirmwareState
from gateway.fleet.agent.gateway_client import GET_ERRORS, get
from gateway.fleet.locations import Locations
from gateway.fleet.manifest import NAME_PATTERN
from gateway.fleet.update_api import BOARDS_PATH

_log = logging.getLogger("gateway.fleet")


class Boards(msgspec.Struct, frozen=True):
    """One sample of the boards, by device."""

    states: dict[str, FirmwareState] = {}
    firmware_names: dict[str, str] | None = None  # None if the gateway does not list its boards


def read_boards(locations: Locations) -> Boards:
    """Query the gateway. Blocks. A board is omitted if the gateway does not report it."""
    try:
        boards = get(locations, BOARDS_PATH, list[BoardFirmware])
    except GET_ERRORS as error:
        _log.debug("cannot read the boards' states", extra={"reason": str(error)})
        return Boards()
    names = {
        board.device: folder.name
        for board in boards
        if (folder := Path(board.folder)).parent == locations.firmware.absolute()
        and re.match(NAME_PATTERN, folder.name)
    }
    return Boards({board.device: board.state for board in boards}, names)
