"""Descriptions of the error codes that a board returns: those of Zephyr's MCUmgr and its groups."""

from __future__ import annotations

from typing import Final

GENERAL: Final = (
    "no error",
    "an unknown error",
    "not enough memory",
    "an invalid parameter",
    "the operation timed out on the board",
    "no such entry",
    "not possible in the current state",
    "the response does not fit into the board's buffer",
    "the firmware does not support this command",
    "corrupt data",
    "the board is busy with another command",
    "access denied by the firmware",
    "the firmware requires a newer protocol version",
    "the firmware supports only the older protocol version",
)
UNKNOWN_ERROR: Final = 1
NO_MEMORY: Final = 2
TIMED_OUT: Final = 4
TOO_LONG: Final = 7  # the response is too long
NOT_SUPPORTED: Final = 8
BUSY: Final = 10
ACCESS_DENIED: Final = 11
TOO_NEW: Final = 13  # the request's protocol version is too new
SESSION_OVER: Final = 256  # from the gateway's agent: the board restarted, or dropped the session for others
_AGENT_ERRORS: Final = {
    SESSION_OVER: "the board has restarted in the meantime",
    257: "the firmware currently rejects this value",
}

_GROUP_ERRORS: Final = {
    0: (
        "no error",
        "an unknown error",
        "an invalid format",
        "the bootloader does not support this query",
        "its clock is not set",
        "its clock does not respond",
        "no valid response to this query",
        "no heap statistics",
    ),
    1: (
        "no error",
        "an unknown error",
        "no flash area is configured for it",
        "no image in the slot",
        "the image has no trailer",
        "the image's trailer is corrupt",
        "the image has several hashes",
        "the image's trailer has an invalid size",
        "the image has no hash",
        "no free slot",
        "the flash memory cannot be opened",
        "the flash memory cannot be read",
        "the flash memory cannot be written",
        "the flash memory cannot be erased",
        "no such slot",
        "not enough memory",
        "another upload is in progress",
        "no upload is in progress",
        "the flash memory has no driver",
        "an invalid flash page",
        "an upload without an offset",
        "an upload without a length",
        "data shorter than an image header",
        "not an MCUboot image: wrong magic number",
        "an invalid hash",
        "the image is built for a different flash address",
        "the running version cannot be read",
        "a newer version is running",
        "another image is already pending",
        "an invalid vector table",
        "the image is too large for the slot",
        "more data than the image's length",
        "this image cannot be confirmed",
        "the running image cannot be marked for a test",
    ),
    2: ("no error", "an unknown error", "no such group", "no such statistic", "a statistic of unknown size"),
    3: (
        "no error",
        "an unknown error",
        "the name is too long",
        "no such setting",
        "the setting cannot be read",
        "no such settings tree",
        "the setting cannot be written",
        "the setting cannot be deleted",
    ),
    8: (
        "no error",
        "an unknown error",
        "an invalid file name",
        "no such file",
        "it is a directory",
        "the file cannot be opened",
        "no such offset in the file",
        "the file cannot be read",
        "the file cannot be truncated",
        "the file cannot be deleted",
        "the file cannot be written",
        "the file has changed in the meantime",
        "the offset is beyond the end of the file",
        "no such checksum type",
        "no such directory",
        "the file system is read-only",
        "the file is empty",
        "the file cannot be closed",
    ),
    9: ("no error", "an unknown error", "the command is too long", "an empty command"),
    10: (
        "no error",
        "an unknown error",
        "too many groups for the response",
        "not enough memory",
    ),
}


def describe_error(code: int, group: int | None = None) -> str:
    """Return the description of an error code. `group` is set for a group-specific SMP 2 error."""
    descriptions = GENERAL if group is None else _GROUP_ERRORS.get(group, ())
    group_suffix = "" if group is None else f" of group {group}"
    if group is None and code in _AGENT_ERRORS:
        return _AGENT_ERRORS[code]
    return (
        f"{descriptions[code]} (error {code}{group_suffix})"
        if 0 <= code < len(descriptions)
        else f"error {code}{group_suffix}"
    )
