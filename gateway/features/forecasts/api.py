"""`/v1/analyze?tag=tank/level&ahead=2h`: what a value will probably be. Nothing acts on it by itself."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Protocol

import msgspec

from gateway.api.answers import Pending, Response, refusal
from gateway.api.query import (
    last_of_each,
)
from gateway.config.time_parsing import length_ns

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


def answer_analyze(analyst: Analyst, method: bytes, _path: str, query: str, _who: str) -> Response | Pending:
    """The answer to a request below `PATH`."""
    fields = last_of_each(query)
    if method != b"GET" or fields.keys() != _KEYS:
        return refusal(400, "expected GET with tag=DEVICE/TAG and ahead=2h")
    try:
        ahead_ns = length_ns(fields["ahead"])
    except ValueError as error:
        return refusal(400, f"ahead: {error}")
    pending = Pending()
    analyst.advise(
        fields["tag"],
        ahead_ns,
        done=lambda advice: pending.answer(Response(200, msgspec.json.encode(advice))),
        refused=lambda code, why: pending.answer(refusal(code, why)),
    )
    return pending
