"""All exceptions of the gateway, and `Problem`, an error in the configuration."""

from __future__ import annotations

import msgspec

PathPart = str | int


class Problem(msgspec.Struct, frozen=True):
    """An error in the configuration. `gateway.config` turns its path into file:line:column.

    `path` leads to the value in the user's YAML, for example ("devices", "pump-07", "tags", "speed", "at").
    """

    path: tuple[PathPart, ...]
    found: str
    expected: str

    def __str__(self) -> str:
        return f"{'.'.join(map(str, self.path))}: found {self.found}, expected {self.expected}"


class FoundExpectedError(ValueError):
    """An invalid value, with the message "found …, expected …".

    Raise it where a caller needs the parts. `position`, such as a key, precedes the message.
    """

    def __init__(self, found: str, expected: str, position: str = "") -> None:
        super().__init__(found, expected, position)
        self.found = found
        self.expected = expected
        self.position = position

    def __str__(self) -> str:
        message = f"found {self.found}, expected {self.expected}"
        return f"{self.position}: {message}" if self.position else message


def split_found_expected(error: ValueError) -> tuple[str, str]:
    """Return what an error found and what it expected. The first part includes any position.

    The message of a plain `ValueError`, such as a plug-in's, is parsed. If it does not have the form
    "found …, expected …", it is returned as the first part.
    """
    if isinstance(error, FoundExpectedError):
        return f"{error.position}: found {error.found}" if error.position else error.found, error.expected
    found, _, expected = str(error).removeprefix("found ").partition(", expected ")
    return found, expected


def first_exception(error: BaseException) -> BaseException:
    """Return the first exception inside nested groups, or `error` if it is not a group."""
    return first_exception(error.exceptions[0]) if isinstance(error, BaseExceptionGroup) else error


class GatewayError(Exception):
    """Base of all exceptions of the gateway."""


class ConfigError(GatewayError):
    """The configuration is invalid. The process exits with status 78, and systemd does not restart it."""


class FileContentError(ConfigError):
    """A table or text file cannot be read. `detail` has the parts of the message."""

    def __init__(self, detail: FoundExpectedError) -> None:
        super().__init__(detail)
        self.detail = detail


class LinkError(GatewayError):
    """A link cannot be opened or was lost. It is opened again; until then its tags are bad/comm-lost."""


class AccessRejectedError(LinkError):
    """The peer responds, but rejects the login or the request. Quick retries could lock the account."""


class PortInUseError(OSError):
    """Another process has opened the serial port."""


class RemoteProtocolError(GatewayError):
    """The peer violated its protocol. The link is closed and opened again."""


class LocalProtocolError(GatewayError):
    """The caller requested something that the session's protocol forbids: a bug in the driver."""


class StorageError(GatewayError):
    """The disk cannot write or sync."""


class StorageFull(StorageError):
    """The disk or a buffer is full. Readers pause until there is room."""


class InvariantError(GatewayError):
    """An internal invariant was violated. The process stops."""
