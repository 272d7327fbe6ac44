"""What the parts of a site's agent are made of: questions to other sites, and the store of this one."""

from __future__ import annotations

import enum
from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import Any, ClassVar, Final, Protocol, TypeAlias

import msgspec

from gateway.core.errors import GatewayError

SITES: Final = b"\x00sites/"  # begins the keys that the agent of a site keeps
AGENT: Final = SITES + b"agent"  # whoever holds it speaks for the site
REQUEST_BYTES_MAX: Final = 4 << 20  # of a request, or an answer


class Urgency(enum.IntEnum):
    """What goes first on a full line. Nothing starves."""

    URGENT = 0
    NORMAL = 1
    BULK = 2


class SiteRequest(msgspec.Struct, frozen=True, array_like=True):
    """A question to another site. It may come twice, so whoever answers it must stand that."""

    answer: ClassVar[type[msgspec.Struct]]  # of what kind its answer is


class SiteSilent(GatewayError):
    """There is no answer: the line failed, or it took too long."""

    def __init__(self, reason: str, *, may_have_happened: bool) -> None:
        """`may_have_happened`: the question had left."""
        super().__init__(reason)
        self.may_have_happened = may_have_happened


class SiteRefused(GatewayError):
    """The other site has answered that it will not, and why. Nothing has happened."""


Handler: TypeAlias = Callable[[str, Any], Awaitable[msgspec.Struct]]
"""Answers a request: which site asks, and what. What it raises as `GatewayError` is told as a refusal."""


class Figures(msgspec.Struct, frozen=True, kw_only=True):
    """What is measured of the line to a site."""

    line: str = ""
    round_trip_s: float = 0.0  # 0: not known yet, as the next one
    bytes_per_s: float = 0.0
    clock_ahead_s: float = 0.0  # of the wall clock there
    waiting_bytes: int = 0  # that have not left


class SiteLines(Protocol):
    """The lines to all other sites."""

    @property
    def own(self) -> str:
        """The name of this site."""
        ...

    @property
    def others(self) -> Collection[str]:
        """Names of all others that the configuration has."""
        ...

    def is_reached(self, site: str) -> bool:
        """Whether its agent answers now."""
        ...

    def figures(self, site: str) -> Figures | None:
        """None while it is not reached."""
        ...

    async def ask(
        self, site: str, request: SiteRequest, *, urgency: Urgency = Urgency.NORMAL, within_s: float = 30.0
    ) -> Any:
        """The answer, of the kind that the request names. Raises `SiteSilent` and `SiteRefused`."""
        ...


class Backlog(msgspec.Struct, frozen=True, kw_only=True):
    """What another site lacks of one rule."""

    site: str
    match: str  # of the rule
    keys: int
    size: int  # bytes
    oldest_s: float  # for how long it has lacked the oldest change


class Sending(msgspec.Struct, frozen=True, kw_only=True):
    """How changes go to another site now."""

    is_due: bool = True  # otherwise ask again some seconds later
    urgency: Urgency = Urgency.NORMAL
    batch: int = 256  # changes in one message
    gather_s: float = 0.0  # for which changes wait for others
    is_compressed: bool = True


class SendPolicy(Protocol):
    """The policies, as whoever sends changes asks them before each batch. It answers from memory."""

    def sending(self, backlog: Backlog) -> Sending | None:
        """None: these keys do not go to that site."""
        ...

    def sent(self, backlog: Backlog, *, keys: int, size: int, delay_s: float) -> None:
        """Changes have arrived: how many, their bytes, and how long after they were made, in the mean."""
        ...


class AgentAnswer(msgspec.Struct, frozen=True):
    """To somebody at a terminal or in the console: JSON, or what was wrong with the question."""

    body: bytes = b"{}"
    code: int = 200
    fault: str = ""


class Part(Protocol):
    """One of the things that the agent of a site does."""

    @property
    def handlers(self) -> Mapping[type[SiteRequest], Handler]:
        """Questions of other sites. They come only while this member is the agent, and `run` runs."""
        ...

    @property
    def answers(self) -> Mapping[str, Callable[[str, bytes, str], Awaitable[AgentAnswer]]]:
        """Questions of people, by path behind `/v1/sites/`: method, body, and who asks."""
        ...

    def troubles(self) -> Collection[str]:
        """What people should know of now: each is a warning, and an alarm."""
        ...

    async def run(self) -> None:
        """While this member is the agent. Cancelled when it no longer is."""
        ...
