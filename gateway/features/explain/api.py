"""`/v1/explain`: a value's whole way through the running gateway, or what a command would come to.

`?tag=DEVICE/TAG` alone shows the value as it is now; `raw` (hexadecimal) or `value` put another one in its
place, and `write` goes the other way. Nothing is read, sent or written for it.
"""

from __future__ import annotations

from typing import Annotated

import msgspec

from gateway.api.handlers import (
    bad_request,
)
from gateway.api.ports import Ports
from gateway.api.query import parameters
from gateway.api.questions import about
from gateway.api.request import Answer, Listener, Request, answer
from gateway.api.route import Route
from gateway.core.role import Role
from gateway.features.explain.payloads import KEYS, Explanation, Question, checked
from gateway.features.explain.service import ExplainService


class ExplainQuery(msgspec.Struct, frozen=True, kw_only=True):
    """At most one of the last three."""

    tag: Annotated[str, about("device/tag")]
    raw: Annotated[str, about("Bytes of the device as hexadecimal digits, instead of those it has.")] = ""
    value: Annotated[str, about("A value, instead of the one there is.")] = ""
    write: Annotated[str, about("A value to be written: nothing is.")] = ""


def routes(ports: Ports) -> tuple[Route, ...]:
    """Return the route."""
    service = ExplainService(ports)

    def explain(request: Request) -> Answer:
        with bad_request():
            return answer(service.explain(question_of(request.form())))

    return (
        Route(
            method="GET",
            path="/explain",
            role=Role.VIEWER,
            handle=explain,
            summary="A value's way.",
            served=Listener.API | Listener.V1,
            query=ExplainQuery,
            gives=Explanation,
        ),
    )


def question_of(query: str) -> Question:
    """The question in a URL's query. Raises ValueError, for people."""
    fields = parameters(query, KEYS, repeated=KEYS)
    if "tag" not in fields:
        raise ValueError("no tag, expected tag=DEVICE/TAG")
    return checked(Question(**{name: texts[-1] for name, texts in fields.items()}))
