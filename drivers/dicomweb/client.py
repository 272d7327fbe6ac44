"""Creates the HTTP client for an archive, explains its statuses, and checks that it speaks DICOMweb."""

from __future__ import annotations

from typing import Final

import msgspec

from drivers.dicomweb.config import DicomWebDestination
from drivers.dicomweb.credentials import destination_credentials
from drivers.dicomweb.wire import media
from gateway.aio.http.client_session import HttpResponse
from gateway.core.clock import Clock
from gateway.core.errors import LinkError
from gateway.kit.http.web_client import WebClient

# Limit (DICOMweb): An archive's response to a store request.
# Beyond: The connection is closed, and the object is sent again.
RESPONSE_BYTES_MAX: Final = 4 << 20
CHECK_URL: Final = "check that `url` is the base URL of a DICOMweb service"
_UNUSED_STUDY: Final = "2.25.1"  # so that a test discloses no patient
_HINTS: Final = {
    401: "check the token or password",
    403: "check the gateway's rights in the archive",
    404: CHECK_URL,
    405: CHECK_URL,
    407: "check the login for `proxy`",
}


def create_client(model: DicomWebDestination, clock: Clock) -> WebClient:
    """Read the credentials and return a client. Blocks. Raises `LinkError`."""
    credentials, timeout_s = destination_credentials(model), model.timeout_ns / 1e9
    return WebClient(
        model,
        credentials,
        clock=clock,
        timeout_s=timeout_s,
        body_bytes_max=RESPONSE_BYTES_MAX,
        is_device=True,
    )


def describe_status(response: HttpResponse) -> str:
    """Return the status, and what to do about it if that is known."""
    is_redirect = response.status // 100 == 3
    hint = "redirects are not followed, so set `url` to the new address" if is_redirect else ""
    return ": ".join(filter(None, (response.status_text, _HINTS.get(response.status, hint))))


async def check_service(client: WebClient, model: DicomWebDestination) -> tuple[bool, str]:
    """Search for a study that does not exist. Return whether that worked, and a description.

    It does not work, without being an error, if the archive only allows storing. Raises `LinkError` or
    TimeoutError.
    """
    target = model.studies_target(f"StudyInstanceUID={_UNUSED_STUDY}&limit=1")
    response = await client.request("GET", target, {"Accept": media.JSON})
    if response.status in {403, 405, 501}:
        return False, f"{model.address} does not allow a search ({response.status_text}); it may still store"
    if response.status not in {200, 204}:
        raise LinkError(f"{model.address} responded with {describe_status(response)}")
    try:
        msgspec.json.decode(response.body or b"[]", type=list[msgspec.Raw])
    except (ValueError, RecursionError):
        raise LinkError(f"{model.address} responded with something other than results: {CHECK_URL}") from None
    return True, f"{model.address} responds to a search (QIDO-RS)"
