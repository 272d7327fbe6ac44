"""Open and close client sessions: choose the URL and security policy, check the server certificate and log
in.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any, Final

from asyncua import Client, ua
from asyncua.crypto import security_policies
from cryptography import x509

from drivers.opcua.client.connection.left_session import LeftSession
from drivers.opcua.client.connection.server_condition import ServerCondition, read_condition
from drivers.opcua.client.connection.session import ServerSession, describe_error, new_client
from drivers.opcua.client.connection.trust import ServerTrust, load_user_certificate
from drivers.opcua.client.link import DEPRECATED_POLICIES, OpcUaLink
from drivers.opcua.wire.status_codes import StatusCode
from gateway.core.errors import AccessRejectedError, LinkError

CLOSE_TIMEOUT_S: Final = 1.0
_REJECTED_LOGINS: Final = frozenset(
    {StatusCode.BadUserAccessDenied, StatusCode.BadIdentityTokenInvalid, StatusCode.BadIdentityTokenRejected}
)
_MODES: Final = {
    "sign_encrypt": ua.MessageSecurityMode.SignAndEncrypt,
    "sign": ua.MessageSecurityMode.Sign,
    "none": ua.MessageSecurityMode.None_,
}
_POLICIES: Final = {  # strongest first
    "Aes256-Sha256-RsaPss": security_policies.SecurityPolicyAes256Sha256RsaPss,
    "Aes128-Sha256-RsaOaep": security_policies.SecurityPolicyAes128Sha256RsaOaep,
    "Basic256Sha256": security_policies.SecurityPolicyBasic256Sha256,
    "Basic256": security_policies.SecurityPolicyBasic256,
    "Basic128Rsa15": security_policies.SecurityPolicyBasic128Rsa15,
}


@asynccontextmanager
async def open_session(
    model: OpcUaLink, trust: ServerTrust, left: LeftSession
) -> AsyncIterator[ServerSession]:
    """Open a session at the first URL that works, and close it on exit.

    Raises `LinkError` with each URL's error.

    `left` holds the previous session if that could not be closed. The new session is stored there if closing
    fails.
    """
    reasons: list[str] = []
    is_rejected = False
    for url in (model.url, *model.standby):
        try:
            async with asyncio.timeout(connect_timeout_s(model)):
                client, is_reactivated = await _connect(url, model, trust, left)
            break
        except TimeoutError:
            reasons.append(f"{url}: no response within {model.timeout_ns / 1e9:g} s")
        except (OSError, LinkError, ua.UaError) as error:
            reasons.append(f"{url}: {describe_error(error)}")
            is_rejected |= getattr(error, "code", None) in _REJECTED_LOGINS
    else:
        raise (AccessRejectedError if is_rejected else LinkError)("; ".join(reasons))
    session = ServerSession(client, url, model.timeout_ns / 1e9, is_reactivated=is_reactivated)
    try:
        yield session
    finally:
        if not await _close_session(client, is_silent=session.is_unresponsive or left.has_successor):
            left.keep(client)


async def try_address(url: str, model: OpcUaLink, trust: ServerTrust) -> ServerCondition | str:
    """Open a session at `url` and close it again. Return the server's condition or the error message.

    The message is empty if the server has no free session.
    """
    try:
        async with asyncio.timeout(connect_timeout_s(model)):
            client, _ = await _connect(url, model, trust, LeftSession())
        try:
            return await read_condition(ServerSession(client, url, model.timeout_ns / 1e9))
        finally:
            await _close_session(client, is_silent=False)
    except TimeoutError:
        return f"no response within {model.timeout_ns / 1e9:g} s"
    except (OSError, LinkError, ua.UaError) as error:
        # The URL may lead to the same server, and the link may already hold the only session it allows.
        return "" if getattr(error, "code", None) == StatusCode.BadTooManySessions else describe_error(error)


def connect_timeout_s(model: OpcUaLink) -> float:
    """Return the timeout for connecting to one URL, which covers endpoint discovery and opening a session."""
    return 2 * model.timeout_ns / 1e9 + 1


async def _connect(url: str, model: OpcUaLink, trust: ServerTrust, left: LeftSession) -> tuple[Client, bool]:
    """Return a client with an active session, and whether that is the reactivated session from `left`."""
    timeout_s = model.timeout_ns / 1e9
    client = new_client(url, timeout_s)
    if model.security != "none":
        identity, own_certificate, client.application_uri = await asyncio.to_thread(trust.open_identity)
        policy, server = await _negotiate_security(url, model, trust, timeout_s)
        client.security_policy = policy(server, own_certificate, identity.key, _MODES[model.security])
        client.uaclient.set_security(client.security_policy)
    password = certificate = None
    if model.password_file is not None:
        password = (await asyncio.to_thread(Path(model.password_file).read_text, "utf-8")).rstrip("\r\n")
    if model.cert is not None and model.key_file is not None:
        certificate, key = await asyncio.to_thread(
            load_user_certificate, Path(model.cert), Path(model.key_file)
        )
        client.user_private_key = key
    try:
        await client.connect_socket()
        await client.send_hello()
        await client.open_secure_channel()
        activate = partial(client.activate_session, model.username, password, certificate)
        is_reactivated = await left.recover(client, activate)
        if not is_reactivated:
            await client.create_session()
            await activate()
    except BaseException:
        client.disconnect_socket()
        raise
    return client, is_reactivated


async def _negotiate_security(
    url: str, model: OpcUaLink, trust: ServerTrust, timeout_s: float
) -> tuple[Any, x509.Certificate]:
    """Return the security policy to use and the validated server certificate.

    The endpoints' URLs are ignored.
    """
    offered = await new_client(url, timeout_s).connect_and_get_server_endpoints()
    endpoints_by_policy = {
        endpoint.SecurityPolicyUri: endpoint
        for endpoint in offered
        if endpoint.SecurityMode == _MODES[model.security]
    }
    for name, policy in _POLICIES.items():
        is_allowed = name == model.policy if model.policy else name not in DEPRECATED_POLICIES
        if is_allowed and policy.URI in endpoints_by_policy:
            certificate = endpoints_by_policy[policy.URI].ServerCertificate
            return policy, await asyncio.to_thread(trust.check, certificate, url, model)
    offers = sorted(
        {
            f"{_mode_name(endpoint.SecurityMode)} {_policy_name(endpoint.SecurityPolicyUri)}"
            for endpoint in offered
        }
    )
    requested = f"{model.security} {model.policy or ''}".strip()
    reason = f"the server does not offer {requested}; it offers {', '.join(offers) or 'nothing'}"
    deprecated = [name for name in DEPRECATED_POLICIES if _POLICIES[name].URI in endpoints_by_policy]
    if deprecated and model.policy is None:
        reason += f". A deprecated policy is used only if the link specifies it: policy: {deprecated[0]}"
    raise LinkError(reason)


def _mode_name(mode: ua.MessageSecurityMode) -> str:
    return next((name for name, candidate in _MODES.items() if candidate == mode), str(mode))


def _policy_name(policy_uri: str | None) -> str:
    return (policy_uri or "").rpartition("#")[2].replace("_", "-")


async def _close_session(client: Client, *, is_silent: bool) -> bool:
    """Close the session to free its slot on the server, and disconnect.

    Return whether the server confirmed.
    """
    connection, is_closed = client.uaclient, False
    try:
        if not is_silent and connection.protocol is not None and not connection.protocol.is_closed:
            with suppress(OSError, ua.UaError):
                async with asyncio.timeout(CLOSE_TIMEOUT_S):
                    await connection.close_session(True)
                    is_closed = True
                    await connection.close_secure_channel()
    finally:
        client.disconnect_socket()
    return is_closed
