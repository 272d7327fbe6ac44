"""The console's test of a connection to an MQTT broker: CONNECT without a will, then DISCONNECT.

Nothing is published or subscribed. A link is tested with a temporary client id and a clean session, so its
stored session and the messages that are queued for it are not touched.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Iterable
from typing import Final

from gateway.aio.connection_steps import RawConnection, describe_opened, raw_connection
from gateway.aio.tls import TlsFiles
from gateway.config.site import Site
from gateway.core.contracts.connection_test import WAIT_S, Claim, ConnectionTest, Tester
from gateway.core.errors import LinkError
from gateway.kit.mqtt.advice import explain
from gateway.kit.mqtt.connection import link_credentials, link_session
from gateway.kit.mqtt.keys import BrokerKeys
from gateway.kit.mqtt.link import BrokerLink
from gateway.kit.mqtt.opener import broker_opener
from gateway.kit.mqtt.url import BrokerUrl
from gateway.kit.mqtt.wire.events import Connected, ConnectRejected
from gateway.kit.mqtt.wire.reasons import ReasonCode
from gateway.kit.mqtt.wire.session import ClientSession
from gateway.kit.mqtt.wire.terms import Version


def temporary_client_id() -> str:
    """Return a client id that no other connection uses."""
    return f"gwtest{secrets.token_hex(6)}"


async def step_log_in(
    test: ConnectionTest,
    connection: RawConnection,
    session: ClientSession,
    *,
    url: BrokerUrl,
    password: bytes | None,
    instead_of: str,
) -> None:
    """Log in and out. Raises `LinkError`. If `session.is_falling_back` afterwards, call it again.

    `instead_of` is "uplink" or "link" if the session has a temporary client id, and otherwise empty.
    """
    model, now_ns = test.model, test.clock.monotonic_ns
    session.connect(now_ns(), password=password)
    connection.send(b"".join(session.to_send(now_ns())))
    response = None
    try:
        async with asyncio.timeout(WAIT_S):
            while response is None:
                events = session.receive(await connection.read(), now_ns())
                response = next(
                    (event for event in events if isinstance(event, Connected | ConnectRejected)), None
                )
    except TimeoutError:
        raise LinkError(f"timeout: no MQTT response within {WAIT_S:g} s: is this a broker's port?") from None
    except LinkError as error:
        hint = "" if url.is_tls else f"; it may require {url.tls_scheme}://"
        raise LinkError(f"{error}, before the broker responded{hint}") from error
    if session.is_falling_back:
        session.lost(now_ns())
        test.steps.passed("the broker rejects MQTT 5, so the uplink tries 3.1.1")
        return
    if isinstance(response, ConnectRejected):
        reason = explain(response.reason, "", client_id=session.client_id)  # without the broker's own text
        if instead_of and response.reason in {
            ReasonCode.CLIENT_IDENTIFIER_NOT_VALID,
            ReasonCode.NOT_AUTHORIZED,
        }:
            reason += f". The test uses this temporary client id instead of the {instead_of}'s"
        raise LinkError(f"the broker rejected the login: {reason}")
    session.disconnect()
    connection.send(b"".join(session.to_send(now_ns())))
    user = f"the user {model.username}" if model.username else "the connection"
    version = "5" if session.version is Version.V5 else "3.1.1"
    test.steps.passed(f"the broker accepted {user} with MQTT {version}; nothing was published")


def login_claims(
    model: BrokerKeys, site: Site, urls: Iterable[BrokerUrl], *, client_id: str = ""
) -> list[Claim]:
    """Claim each identity that a broker may turn into the client id, as Mosquitto can with the user name."""
    identities = {"client id": client_id} if client_id else {}
    if model.username is not None:
        identities["user"] = model.username
    if model.cert is not None:
        identities["certificate"] = f"{TlsFiles(cert=site.directory / model.cert).digest()}"
    # without the port, because a broker's listeners share their client ids
    return [
        Claim(
            f"mqtt {kind} {identity}",
            url.address.host,
            reason=f"logs in to the same host with the same {kind}. A second login could disconnect it, "
            "even on another port of that broker",
            is_login=kind != "client id",
        )
        for url in urls
        for kind, identity in identities.items()
    ]


async def _test(test: ConnectionTest) -> None:
    model: BrokerLink = test.model
    steps, url = test.steps, model.url
    steps.begin("Credentials")
    access = link_credentials(model, test.name)
    steps.begin("Connect")
    async with raw_connection(test, broker_opener(url, access, proxy=model.proxy)) as connection:
        steps.passed(describe_opened(connection.address, "tls" if url.is_tls else "tcp", model.proxy))
        steps.begin("Login")
        session = link_session(model.model_copy(update={"session_expiry_ns": 0}), temporary_client_id())
        await step_log_in(test, connection, session, url=url, password=access.password, instead_of="link")


TESTER: Final = Tester(
    run=_test,
    claims=lambda model, site: login_claims(model, site, [model.url]),
    peer_keys=("url", "ca", "cert", "proxy"),
)
