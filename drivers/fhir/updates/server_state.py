"""The interface for reading a remote or the gateway's own FHIR server while a transaction is completed."""

from __future__ import annotations

from typing import Protocol

from drivers.fhir.definitions.resource import Resource
from gateway.core.errors import LinkError


class UpdateRejectedError(Exception):
    """The document cannot be applied and is dead-lettered. The message must not contain patient data."""


class RequestDeniedError(LinkError):
    """The server does not support a search, or the gateway lacks the permission for a resource type."""


class UnauthorisedError(LinkError):
    """The server rejects the login. Some servers also respond so if it lacks the scope for a type."""


class UnknownPathError(LinkError):
    """The server does not know a URL, and its response is not that of a FHIR server."""


class ServerState(Protocol):
    """Read access for one attempt at one transaction. Callers must not modify the results."""

    async def search(self, type_: str, query: str) -> list[Resource]:
        """Return the results of a search. A server may ignore parameters, so callers check them.

        If the query ends with `_count`, the results beyond that number may be left out.
        """
        ...

    async def matching(self, type_: str, condition: str) -> list[Resource]:
        """Return the resources that a conditional update with this condition addresses."""
        ...

    async def read(self, type_: str, id_: str) -> Resource | None:
        """Return a resource, or None if it does not exist."""
        ...
