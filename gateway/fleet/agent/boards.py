"""Reads the state of the boards that get their firmware from the fleet."""

from __future__ import annotations

import logging
import re
from pathlib import Path
from urllib.parse import urlencode

import msgspec

from gateway.core.contracts.firmware import BoardFirmware, FirmwareState
from gateway.fleet.agent.gateway_client import GET_ERRORS, get
from gateway.fleet.locations import Locations
from gateway.fleet.manifest import NAME_PATTERN
from gateway.fleet.update_api import BOARDS_PATH, FIRMWARE_PATH
from gateway.fleet.updates.install_request import InstallerStatus

_log = logging.getLogger("gateway.fleet")


class Boards(msgspec.Struct, frozen=True):
    """One sample of the boards, by device."""

    states: dict[str, FirmwareState] = {}
    firmware_names: dict[str, str] | None = None  # None if the gateway does not list its boards


def read_boards(locations: Locations, installer: InstallerStatus) -> Boards:
    """Query the gateway. Blocks. A board is omitted if the gateway does not report it."""
    known = {board.device for board in (*installer.boards, *installer.new_boards)}
    try:
        boards = get(locations, BOARDS_PATH, list[BoardFirmware])
    except GET_ERRORS:  # an older gateway does not have the route
        return Boards(_read_each(locations, sorted(known)))
    names = {
        board.device: folder.name
        for board in boards
        if (folder := Path(board.folder)).parent == locations.firmware.absolute()
        and re.match(NAME_PATTERN, folder.name)
    }
    return Boards({board.device: board.state for board in boards}, names)


def _read_each(locations: Locations, devices: list[str]) -> dict[str, FirmwareState]:
    states = {}
    for device in devices:
        try:
            states[device] = get(locations, f"{FIRMWARE_PATH}?{urlencode({'device': device})}", FirmwareState)
        except GET_ERRORS as error:
            _log.debug("cannot read a board's state", extra={"device": device, "reason": str(error)})
            if isinstance(error, TimeoutError):
                break
    return states
