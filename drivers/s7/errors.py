"""Classification of the error codes in a controller's responses, for tag quality and command outcomes."""

from __future__ import annotations

import enum
from typing import Final

from snap7.s7protocol import get_return_code_description


class Cause(enum.Enum):
    """Why a controller did not execute a request."""

    NO_AREA = enum.auto()  # the data block does not exist
    ADDRESS = enum.auto()  # beyond the end of the area
    SETTINGS = enum.auto()  # not permitted or not supported: a retry gives the same result
    BUSY = enum.auto()  # no resources, or not in this state: a retry may succeed
    FAULT = enum.auto()  # hardware fault, aborted service or unknown code: a write may have taken effect


_BY_RETURN_CODE: Final = {
    0x03: Cause.SETTINGS,  # access not allowed
    0x05: Cause.ADDRESS,
    0x06: Cause.SETTINGS,  # data type not supported
    0x07: Cause.SETTINGS,  # data type inconsistent
    0x0A: Cause.NO_AREA,
}
_NOT_PERMITTED: Final = 0x8104
_BY_HEADER_ERROR: Final = {
    0x8305: Cause.SETTINGS,  # function not available
    0x8402: Cause.BUSY,  # not possible in the object's current state
    0x8404: Cause.SETTINGS,  # function cannot be performed
    0x8500: Cause.SETTINGS,  # wrong frame, for example larger than the PDU
}
_BY_ERROR_CLASS: Final = {0x81: Cause.SETTINGS, 0x82: Cause.SETTINGS, 0x83: Cause.BUSY, 0x87: Cause.SETTINGS}


class ControllerError(Exception):
    """The controller responded with an error."""

    def __init__(self, reason: str, cause: Cause) -> None:
        super().__init__(reason)
        self.cause: Final = cause

    @property
    def is_address(self) -> bool:
        """Whether the address does not exist."""
        return self.cause in {Cause.NO_AREA, Cause.ADDRESS}


def item_error(return_code: int) -> ControllerError:
    """Return the error for the return code of an item."""
    reason = get_return_code_description(return_code).lower()
    return ControllerError(reason, _BY_RETURN_CODE.get(return_code, Cause.FAULT))


def header_error(error: int, description: str) -> ControllerError:
    """Return the error for the error class and code in the header of a response."""
    cause = _BY_HEADER_ERROR.get(error) or _BY_ERROR_CLASS.get(error >> 8, Cause.FAULT)
    if error == _NOT_PERMITTED:
        description = "allow PUT/GET access in the protection settings of the CPU"
    elif cause is Cause.BUSY:
        description = f"the controller is busy or has no free resources (error {error:#06x})"
    return ControllerError(description, cause)
