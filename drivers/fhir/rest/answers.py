"""What a server's answer to a write means: done, refused for good, or to be sent again."""

from __future__ import annotations

from email.utils import parsedate_to_datetime
from typing import Final

from drivers.fhir.rest.outcomes import read_outcome, summary
from gateway.aio.http.client_session import HttpResponse
from gateway.core.errors import LinkError

LATER: Final = frozenset({408, 425, 429, 500, 502, 503, 504, 507})
WRONG_PLACE: Final = frozenset({404, 405, 410})  # from something that is no FHIR server
RETRY_S_MAX: Final = 3600.0


class TryLater(LinkError):
    """The server cannot do it now."""

    def __init__(self, reason: str, wait_s: float) -> None:
        """`wait_s`: as it asks for, else 0."""
        super().__init__(reason)
        self.wait_s: Final = wait_s


def refusal_in(answer: HttpResponse, *, now_s: float) -> str | None:
    """None: it is done. Raises `LinkError` where the resource has to be sent again.

    The reason has codes and places, and no texts of the server, which may be a patient's.
    """
    if 200 <= answer.status < 300:
        if "html" in answer.headers.get("content-type", "").lower():  # of a login page or a proxy
            raise LinkError(
                f"found a page for people ({answer.status_text}): is the address that of a FHIR server?"
            )
        return None
    outcome = read_outcome(answer.body)
    said = "" if outcome is None else summary(outcome)
    reason = f"the server answers {answer.status_text}{said and f': {said}'}"
    if answer.status in LATER:
        raise TryLater(reason, _wait_s(answer.headers.get("retry-after", ""), now_s))
    if answer.status == 401 or "insufficient_scope" in answer.headers.get("www-authenticate", ""):
        raise LinkError(f"{reason}: it does not let the gateway in, or not for this type")
    if answer.status in WRONG_PLACE and outcome is None:
        raise LinkError(f"{reason}: is the address that of a FHIR server?")
    return reason


def _wait_s(text: str, now_s: float) -> float:
    """Retry-After (RFC 9110, 10.2.3): seconds, or a date."""
    if text.isascii() and text.isdigit():
        return min(float(text[:6]), RETRY_S_MAX)
    try:
        return min(max(0.0, parsedate_to_datetime(text).timestamp() - now_s), RETRY_S_MAX)
    except (ValueError, TypeError):
        return 0.0
