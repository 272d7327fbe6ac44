"""The interfaces of the server's service sets (Part 4, 5) and of the client session that they see.

A service set has `services`, which maps each request type to a handler. The server decodes the message, looks
up the session, checks that it is activated, and fills in the request handle and timestamp of the response
header.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Protocol, TypeAlias

from drivers.opcua.structures import Structure
from drivers.opcua.wire.status_codes import StatusCode, name_of
from drivers.opcua.wire.values import NodeId
from gateway.core.role import Role


class ServiceError(Exception):
    """A service request failed as a whole. The client receives a ServiceFault with this status code."""

    def __init__(self, status_code: StatusCode, reason: str = "") -> None:
        super().__init__(f"{name_of(status_code)}{reason and ': '}{reason}")
        self.status: int = status_code


class Session(Protocol):
    """An activated session. It outlives its connection until it times out; compare it by identity."""

    @property
    def id(self) -> NodeId:
        """The session's node ID, which is public, unlike its authentication token."""

    @property
    def name(self) -> str:
        """The session name that the client chose."""

    @property
    def client(self) -> str:
        """The client's address, used in logs and as the issuer of commands."""

    @property
    def user(self) -> str:
        """The name of the logged-in user, or empty for an anonymous session."""

    @property
    def role(self) -> Role:
        """The role of the session's user."""

    @property
    def locale_ids(self) -> Sequence[str]:
        """The client's preferred locales, most preferred first."""

    @property
    def response_size_max(self) -> int:
        """The maximum size in bytes of a response to this client."""

    @property
    def is_connected(self) -> bool:
        """Whether the session has a connection on which responses can be sent."""

    def respond(self, request: Structure, response: Structure | ServiceError) -> bool:
        """Send the deferred response to a request whose handler returned None.

        Return False if the client is no longer waiting for it.
        """


Service: TypeAlias = Callable[[Any, Any, int], Structure | None]
"""A request handler: `(session, request, now_ns) -> response`.

A handler that returns None must call `session.respond(request, response)` later. `now_ns` is wall-clock time,
as in a DataValue. A handler raises ServiceError if the whole request fails.
"""


class ServiceSet(Protocol):
    """A group of the server's services. Its methods are never called concurrently.

    Subclasses inherit default methods that do nothing and set no timer.
    """

    @property
    def services(self) -> Mapping[type[Structure], Service]:
        """The handler for each request type, such as `{structures.ReadRequest: self.read}`."""

    def session_closed(self, session: Session, *, delete_subscriptions: bool) -> None:  # noqa: ARG002 - hook
        """Handle a session that was closed or timed out. `delete_subscriptions` is false after a timeout."""
        return

    def next_timer_ns(self) -> int | None:
        """Return the monotonic time at which `tick` is due, or None if nothing is due before the next
        request.
        """
        return None

    def tick(self, monotonic_ns: int) -> None:  # noqa: ARG002 - used by overrides
        """Do the work that is due. Called when the time from `next_timer_ns` is reached."""
        return
