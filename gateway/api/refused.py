"""`/v1/uplinks/refused`: list the messages that receivers refuse; resend or discard them.

`GET` lists their topics. `PUT …?do=resend|discard&uplink=NAME&topic=…` is served by the control socket only.
"""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.api.answers import Pending, Response, refusal
from gateway.api.query import parameters, printable_of, signed_by
from gateway.pipeline.delivery.refused_stores import RefusedStores
from gateway.pipeline.views.refused import RefusedDone, RefusedList, RefusedRequest, RefusedTopicView  # noqa: F401

PATH: Final = "/v1/uplinks/refused"
_KEYS: Final = ("do", "uplink", "topic", "to", "via", "why", "by")


def answer_refused(
    stores: RefusedStores, method: bytes, path: str, query: str, who: str
) -> Response | Pending:
    """Answer a request below `PATH`."""
    if path != PATH:
        return refusal(404, f"found {path}, expected {PATH}")
    if method in {b"GET", b"HEAD"}:
        return Response(200, msgspec.json.encode(stores.requests().topics()))
    if method != b"PUT":
        return refusal(405, "found another method, expected GET or PUT", ("Allow", "GET, PUT"))
    if not who:
        return refusal(403, "changes are accepted only over the socket `control` in the state directory")
    pending = Pending()
    try:
        stores.requests().execute(
            parse_request(query, who=who),
            done=lambda result: pending.answer(Response(200, msgspec.json.encode(result))),
            refused=lambda code, why: pending.answer(refusal(code, why)),
        )
    except ValueError as error:
        return refusal(400, str(error))
    return pending


def parse_request(query: str, *, who: str) -> RefusedRequest:
    """Parse the query of a `PUT` by the user `who`. Raises `ValueError`."""
    fields = parameters(query, _KEYS, repeated=("topic",))
    action, to = printable_of(fields, "do"), printable_of(fields, "to")
    topics = tuple(dict.fromkeys(fields.get("topic", ())))
    if action not in {"resend", "discard"}:
        raise ValueError(f"do: found {action!r}, expected resend or discard")
    if to and (action != "resend" or len(topics) != 1 or to in topics):
        raise ValueError("to: expected it only with resend and exactly one other topic")
    if "+" in to or "#" in to:
        raise ValueError(f"to: found {to!r}, expected a topic without wildcards")
    via = printable_of(fields, "via")
    if via and (action != "resend" or via == printable_of(fields, "uplink")):
        raise ValueError("via: expected it only with resend and another uplink")
    return RefusedRequest(
        action="resend" if action == "resend" else "discard",
        uplink=printable_of(fields, "uplink"),
        topics=topics,
        to=to,
        via=via,
        by=signed_by(who, printable_of(fields, "by")),
        why=printable_of(fields, "why"),
    )
