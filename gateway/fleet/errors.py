"""Why an update does not happen."""

from __future__ import annotations

from gateway.core.errors import GatewayError


class FleetError(GatewayError):
    """Something of the fleet cannot be done. The text says what, and what to do."""


class VersionExists(FleetError):
    """The repository already has a version with this name and number."""


class UpdateRefused(FleetError):
    """What was offered is not signed, not whole, or does not fit. Nothing was changed."""


class SourceUnavailable(FleetError):
    """The server, a neighbour or the stick does not deliver now. Another try may succeed."""


class NotPublished(SourceUnavailable):
    """The source answers, and has no such file."""
