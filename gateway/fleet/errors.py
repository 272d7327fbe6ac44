"""The exceptions of the fleet feature."""

from __future__ import annotations

from gateway.core.errors import GatewayError


class FleetError(GatewayError):
    """A fleet operation failed. The message says what went wrong and how to fix it."""


class VersionExistsError(FleetError):
    """The repository already has a version with this name and number."""


class UpdateRejectedError(FleetError):
    """An update is not properly signed, is incomplete, or does not suit this gateway. Nothing was changed."""


class SourceUnavailableError(FleetError):
    """The server, a neighbour or the USB stick is currently unavailable. A retry may succeed."""


class NotPublishedError(SourceUnavailableError):
    """The source is reachable, but does not have the requested file."""
