"""Classifies a server's response to a write: accepted, permanently rejected, or to be retried."""

from __future__ import annotations

from typing import Final

from drivers.fhir.rest.outcomes import errors_of, read_outcome, summary
from drivers.fhir.updates.server_state import RequestDeniedError, UnauthorisedError, UnknownPathError
from gateway.aio.http.client_session import HttpResponse
from gateway.core.errors import LinkError
from gateway.kit.http.http_client import retry_after_s

RETRY_STATUSES: Final = frozenset({408, 425, 429, 500, 502, 503, 504, 507})
# without an OperationOutcome, these suggest that the URL is not a FHIR server
WRONG_URL_STATUSES: Final = frozenset({404, 405, 410})
RETRY_S_MAX: Final = 3600.0
# R4's issue type `transient` and its children
_TRANSIENT: Final = ("transient", "lock-error", "no-store", "exception", "timeout", "incomplete", "throttled")


class RetryLaterError(LinkError):
    """The server is temporarily unable to process the request."""

    def __init__(self, reason: str, wait_s: float) -> None:
        """Create the error. `wait_s` is the delay that the server requests, or 0."""
        super().__init__(reason)
        self.wait_s: Final = wait_s


def rejection_reason(response: HttpResponse, *, now_s: float) -> str | None:
    """Return the reason for a permanent rejection, or None on success.

    Raises `LinkError` if a retry is needed.

    The reason has only codes and element paths, because the server's texts may contain patient data.
    """
    if 200 <= response.status < 300:
        if "html" in response.headers.get("content-type", "").lower():  # probably a login page or a proxy
            raise LinkError(
                f"received an HTML page ({response.status_text}): is this the URL of a FHIR server?"
            )
        return _failure_despite_success(response, now_s=now_s)
    outcome = read_outcome(response.body)
    details = "" if outcome is None else summary(outcome)
    reason = f"the server responded with {response.status_text}{details and f': {details}'}"
    if response.status in RETRY_STATUSES:
        raise RetryLaterError(reason, min(retry_after_s(response, now_s=now_s), RETRY_S_MAX))
    if response.status == 401 or "insufficient_scope" in response.headers.get("www-authenticate", ""):
        error = UnauthorisedError if response.status == 401 else RequestDeniedError
        raise error(f"{reason}: the gateway is not authorised, or not for this resource type")
    if response.status in WRONG_URL_STATUSES and outcome is None:
        raise UnknownPathError(f"{reason}: is this the URL of a FHIR server?")
    return reason


def _failure_despite_success(response: HttpResponse, *, now_s: float) -> str | None:
    """Return the errors of an OperationOutcome that comes with 200, as from some interface engines."""
    may_have_error = response.status == 200 and (b'"error"' in response.body or b'"fatal"' in response.body)
    outcome = read_outcome(response.body) if may_have_error else None
    if outcome is None or not (errors := errors_of(outcome)):
        return None
    details = summary(outcome)
    reason = (
        f"the server responded with {response.status_text}, but with an error{details and f': {details}'}"
    )
    if all(error.get("code") in _TRANSIENT for error in errors):
        raise RetryLaterError(reason, min(retry_after_s(response, now_s=now_s), RETRY_S_MAX))
    return reason
