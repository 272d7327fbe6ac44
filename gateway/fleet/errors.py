"""The exceptions of the fleet feature."""

from __future__ import annotations

from gateway.core.errors import GatewayError


class FleetError(GatewayError):
    """A fleet operation failed. The message says what went wrong and how to fix it."""


class VersionExists(FleetError):
    """The repository already has a version with this name and number."""


class UpdateRefused(FleetError):
    """An update is not properly signed, is incomplete, or does not suit this gateway. Nothing was changed."""


class SourceUnavailable(FleetError):
    """The server, a neighbour or the USB stick is currently unavailable. A retry may succeed."""


class NotPublished(SourceUnavailable):
    """The source is reachable, but does not have the requested file."""
