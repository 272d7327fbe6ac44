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


def split_found_expected(error: ValueError) -> tuple[str, str]:
    """Split a "found …, expected …" message into its two parts.

    Any other message is returned as the first part.
    """
    found, _, expected = str(error).removeprefix("found ").partition(", expected ")
    return found, expected


def first_exception(error: BaseException) -> BaseException:
    """Return the first exception inside nested groups, or `error` if it is not a group."""
    return first_exception(error.exceptions[0]) if isinstance(error, BaseExceptionGroup) else error


class GatewayError(Exception):
    """Base of all exceptions of the gateway."""


class ConfigError(GatewayError):
    """The configuration is invalid. The process exits with status 78, and systemd does not restart it."""


class LinkError(GatewayError):
    """A link cannot be opened or was lost. It is opened again; until then its tags are bad/comm-lost."""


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
