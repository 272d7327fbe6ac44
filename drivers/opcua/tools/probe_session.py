"""The session of `gateway probe opcua` and `gateway import opcua`, which share one client certificate."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Final

from drivers.opcua.client_channel import Security
from drivers.opcua.one_shot_client import CLOSED, Login, OneShotClient, connect, open_session
from drivers.opcua.wire.security import SecurityMode
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError

APPLICATION_URI: Final = "urn:edge-gateway:probe"
# Servers reject an unknown certificate with one of these, in an ERR message or a response, or they close the
# connection.
_DISTRUST: Final = ("BadSecurityChecksFailed", "BadCertificate", CLOSED)


@asynccontextmanager
async def probe_session(
    url: str, security: Security, login: Login, *, certificates: Path, clock: Clock, within_s: float
) -> AsyncIterator[OneShotClient]:
    """Connect and log in.

    Raises `GatewayError`; if the server may distrust the client, the message names the certificate to trust.
    """
    async with AsyncExitStack() as stack:
        try:
            client = await stack.enter_async_context(connect(url, security, clock=clock, within_s=within_s))
            await stack.enter_async_context(open_session(client, url, APPLICATION_URI, login))
        except GatewayError as error:
            if security.mode is not SecurityMode.NONE and any(sign in str(error) for sign in _DISTRUST):
                error.args = (_advice(error, certificates),)
            raise
        yield client


def _advice(error: GatewayError, certificates: Path) -> str:
    file = (certificates / "own" / "certificate.der").absolute()
    return (
        f"the server probably does not trust this client yet: add {file} to its trusted certificates and "
        "retry, or use --security none if the server offers it. `gateway run` uses a different certificate, "
        "opcua/LINK/own/certificate.der in the state directory, which the server must also trust. "
        f"Cause: {error}"
    )
