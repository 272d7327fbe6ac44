"""Call the analyst of the `analyze` feature from the storage process, through its gateway."""

from __future__ import annotations

import msgspec

from gateway.api.management.gateway_link import GatewayLink
from gateway.api.request import ProblemDetails
from gateway.cluster.replication.advice import Advice
from gateway.core.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError
from gateway.features.forecasts.api import SERIES_PATH, SeriesRequest


async def request_advice(gateway: GatewayLink, request: SeriesRequest) -> Advice:
    """Return the analyst's advice on a time series. Raises `GatewayError` if none is available."""
    body = msgspec.json.encode(request)
    reply = await gateway.request(
        "POST", SERIES_PATH, application="sites", body=body, within_s=request.within_s
    )
    try:
        if reply.code != 200:
            raise GatewayError(msgspec.json.decode(reply.body, type=ProblemDetails).detail)
        return msgspec.json.decode(reply.body, type=Advice)
    except DECODE_ERRORS as error:
        raise GatewayError(f"invalid response from the analyst: {error}") from error
