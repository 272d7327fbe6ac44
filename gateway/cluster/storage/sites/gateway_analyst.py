"""The analyst of `analyze`, as the storage platform's process reaches it: by way of its gateway."""

from __future__ import annotations

import msgspec

from gateway.api.management.gateway_link import GatewayLink
from gateway.api.request import ProblemDetails
from gateway.cluster.replication.advice import Advice
from gateway.core.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError
from gateway.features.forecasts.api import SERIES_PATH, SeriesQuestion


async def ask_analyst(gateway: GatewayLink, question: SeriesQuestion) -> Advice:
    """Raises `GatewayError` where nobody can say."""
    body = msgspec.json.encode(question)
    reply = await gateway.ask("POST", SERIES_PATH, application="sites", body=body, within_s=question.within_s)
    try:
        if reply.code != 200:
            raise GatewayError(msgspec.json.decode(reply.body, type=ProblemDetails).detail)
        return msgspec.json.decode(reply.body, type=Advice)
    except DECODE_ERRORS as error:
        raise GatewayError(f"found an answer that is none: {error}") from error
