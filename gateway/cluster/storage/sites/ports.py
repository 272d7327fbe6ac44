"""The interfaces that the site agent's components use: requests to other sites, and this site's store."""

from __future__ import annotations

import enum
import math
from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import Any, ClassVar, Final, Protocol, TypeAlias

import msgspec

from gateway.cluster.replication.auto_tune import DEFAULTS, Transfer
from gateway.core.errors import GatewayError

SITES: Final = b"\x00sites/"  # prefix of the site agent's internal keys
AGENT: Final = SITES + b"agent"  # the member that holds this key is the site agent
REQUEST_BYTES_MAX: Final = 4 << 20  # maximum size of a request or response


class Urgency(enum.IntEnum):
    """The priority of a request on a congested line. No priority is starved."""

    URGENT = 0
    NORMAL = 1
    BULK = 2


class SiteRequest(msgspec.Struct, frozen=True, array_like=True):
    """A request to another site. It may be delivered twice, so its handler must be idempotent."""

    answer: ClassVar[type[msgspec.Struct]]  # the response type


class SiteUnreachableError(GatewayError):
    """No response from another site: the connection failed or the request timed out."""

    def __init__(self, reason: str, *, may_have_happened: bool) -> None:
        """Create the error. `may_have_happened` is true if the request had already been sent."""
        super().__init__(reason)
        self.may_have_happened = may_have_happened


class SiteRejectedError(GatewayError):
    """The other site rejected the request, with a reason. The request had no effect."""


Handler: TypeAlias = Callable[[str, Any], Awaitable[msgspec.Struct]]
"""A request handler, called with the requesting site and the request.

A `GatewayError` is sent back as a rejection.
"""


class LinkMetrics(msgspec.Struct, frozen=True, kw_only=True):
    """Measurements of the connection to a site."""

    line: str = ""
    round_trip_s: float = 0.0  # 0 until measured; likewise `bytes_per_s`
    bytes_per_s: float = 0.0
    clock_ahead_s: float = 0.0  # how far the other site's wall clock is ahead
    waiting_bytes: int = 0  # queued but not yet sent
    release: str = ""  # the version that the other site's agent runs


class SiteLines(Protocol):
    """The connections to all other sites."""

    @property
    def local_site(self) -> str:
        """The name of this site."""
        ...

    @property
    def others(self) -> Collection[str]:
        """The names of all other configured sites."""
        ...

    def is_reachable(self, site: str) -> bool:
        """Return whether the site's agent is currently reachable."""
        ...

    def down_s(self, site: str) -> float:
        """Return for how long the site has been unreachable, or 0."""
        ...

    def traffic(self) -> Mapping[tuple[str, str], int]:
        """Return the IP bytes of this agent's connections so far, in both directions, by site and line."""
        ...

    def metrics(self, site: str) -> LinkMetrics | None:
        """Return the measurements of the connection to a site, or None while it is unreachable."""
        ...

    async def request(
        self, site: str, request: SiteRequest, *, urgency: Urgency = Urgency.NORMAL, within_s: float = 30.0
    ) -> Any:
        """Send a request and return the response, whose type the request declares.

        Raises `SiteUnreachableError` or `SiteRejectedError`.
        """
        ...


class Backlog(msgspec.Struct, frozen=True, kw_only=True):
    """The changes under one rule that another site has not yet received."""

    site: str
    match: str  # the rule's key pattern
    keys: int
    size: int  # bytes
    oldest_s: float  # age of the oldest missing change


class Sending(msgspec.Struct, frozen=True, kw_only=True):
    """The current parameters for sending changes to another site."""

    is_due: bool = True  # if false, check again in a few seconds
    urgency: Urgency = Urgency.NORMAL
    batch: int = DEFAULTS.batch  # changes per message
    gather_s: float = DEFAULTS.gather_s  # how long to wait for more changes to batch
    compress_from: int = DEFAULTS.compress_from  # size in bytes from which a message is compressed
    rpo_s: float = math.inf
    affordable_bytes: float = math.inf  # the bytes that the rest of the budget pays for


class SendPolicy(Protocol):
    """The policies that the sender consults before each batch. The methods do no I/O."""

    def sending(self, backlog: Backlog) -> Sending | None:
        """Return how to send a backlog now, or None if its keys do not go to that site."""
        ...

    def sent(self, backlog: Backlog, *, size: int, transfer: Transfer | None) -> None:
        """Record `size` delivered bytes of a rule. `transfer` is their message, if a stream sent it."""
        ...


class AgentResponse(msgspec.Struct, frozen=True):
    """The agent's response to the CLI or the console: a JSON body, or an error code and message."""

    body: bytes = b"{}"
    code: int = 200
    fault: str = ""


class Part(Protocol):
    """A component of the site agent."""

    @property
    def handlers(self) -> Mapping[type[SiteRequest], Handler]:
        """The handlers for requests from other sites.

        They are called only on the agent, while `run` is running.
        """
        ...

    @property
    def operator_handlers(self) -> Mapping[str, Callable[[str, bytes, str], Awaitable[AgentResponse]]]:
        """The handlers for operator requests, by path after `/v1/sites/`.

        Each gets the method, body and user.
        """
        ...

    def warnings(self) -> Collection[str]:
        """Return the current warnings for operators. Each one also raises an alarm."""
        ...

    async def run(self) -> None:
        """Run while this member is the agent. The task is cancelled when it loses that role."""
        ...
