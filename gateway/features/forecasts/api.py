"""`/v1/analyze?tag=tank/level&ahead=2h`: what a value will probably be. Nothing acts on it by itself."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final, Protocol

import msgspec

from gateway.api.handlers import (
    called_back,
    not_served,
)
from gateway.api.query import (
    last_of_each,
)
from gateway.api.request import Answer, Listener, Refused, Request, answer
from gateway.api.route import Fallback, Route
from gateway.config.time_parsing import length_ns
from gateway.core.errors import GatewayError
from gateway.core.role import Role

if TYPE_CHECKING:  # the command line imports this module
    from gateway.api.ports import Ports

PATH: Final = "/v1/analyze"
SERIES_PATH: Final = "/analyze/series"  # at the management socket, for the storage platform alone
_KEYS: Final = frozenset({"tag", "ahead"})


class Advice(msgspec.Struct, frozen=True, kw_only=True):
    """What a tag will probably show at a time."""

    tag: str
    time: str
    value: float
    low: float  # the truth lies between them …
    high: float
    confidence: float  # … with this probability, 0 to 1
    unit: str = ""
    by: str  # who says so
    clamped: bool = False  # it said more than the tag can show


class SeriesQuestion(msgspec.Struct, frozen=True, kw_only=True):
    """What will the next value of a figure be that is no tag, and which of `choices` is the best then?"""

    name: str
    unit: str
    every_s: float
    values: list[float]  # the newest last
    choices: list[str]
    within_s: float


class SeriesAdvice(msgspec.Struct, frozen=True, kw_only=True):
    """As an analyst said it: whoever asked cuts it to what he allows."""

    value: float
    confidence: float
    choice: str = ""
    by: str


class Analyst(Protocol):
    """Who works it out."""

    def advise(
        self, tag: str, ahead_ns: int, *, done: Callable[[Advice], None], refused: Callable[[int, str], None]
    ) -> None:
        """Exactly one of them is called, with an HTTP status where it is refused."""
        ...

    async def advise_on(self, series: SeriesQuestion) -> SeriesAdvice:
        """Forecast a series that is not a tag. Raises `GatewayError` if no analyst can."""
        ...


def routes(ports: Ports) -> tuple[Route | Fallback, ...]:
    """Return the routes."""

    def forecast(request: Request) -> asyncio.Future[Answer]:
        analyst, fields = ports.service(Analyst), last_of_each(request.query)
        if analyst is None or fields.keys() != _KEYS:
            raise explain(request)
        try:
            ahead_ns = length_ns(fields["ahead"])
        except ValueError as error:
            raise Refused(400, f"ahead: {error}") from None
        return called_back(partial(analyst.advise, fields["tag"], ahead_ns))

    async def forecast_series(request: Request) -> Answer:
        analyst = ports.service(Analyst, running_only=False)
        if analyst is None:
            raise Refused(404, "no analyst runs yet")
        try:
            return answer(await analyst.advise_on(msgspec.json.decode(request.body, type=SeriesQuestion)))
        except (msgspec.MsgspecError, GatewayError) as error:
            raise Refused(404, str(error)) from None

    def explain(request: Request) -> Refused:
        if ports.service(Analyst) is None:
            return not_served(request)
        return Refused(400, "expected GET with tag=DEVICE/TAG and ahead=2h")

    return (
        Route(
            method="GET",
            path="/analyze",
            role=Role.VIEWER,
            handle=forecast,
            summary="What a value will probably be.",
            served=Listener.V1,
            gives=Advice,
            allows_head=False,
            is_slow=True,
        ),
        Route(
            method="POST",
            path=SERIES_PATH,
            role=Role.VIEWER,
            handle=forecast_series,
            summary="What the next value of a series will probably be.",
            served=Listener.APPLICATION,
            body=SeriesQuestion,
            gives=SeriesAdvice,
        ),
        Fallback(PATH, explain),
    )
