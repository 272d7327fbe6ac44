"""The console's test of an uplink to an MQTT broker: CONNECT without a will, then DISCONNECT.

Nothing is published or subscribed. The client identifier is a temporary one, so that the broker closes no
other connection, unless it is a cloud broker that accepts only the configured one.
"""

from __future__ import annotations

from typing import Final

from gateway.aio.connection_steps import describe_opened, raw_connection
from gateway.config.site import Site
from gateway.core.contracts.connection_test import Claim, ConnectionTest, Tester
from gateway.core.errors import ConfigError, LinkError
from gateway.kit.mqtt import sas
from gateway.kit.mqtt.connection_test import login_claims, step_log_in, temporary_client_id
from gateway.kit.mqtt.credentials import Credentials
from gateway.uplink.mqtt.broker import create_opener, create_session
from gateway.uplink.mqtt.config import BrokerUplink, BrokerUrl
from gateway.uplink.mqtt.credentials import load_credentials
from gateway.uplink.mqtt.presets import FIXED_CLIENT_ID, PRESETS

_AZURE: Final = PRESETS["azure-iot-hub"]


async def _test(test: ConnectionTest) -> None:
    model: BrokerUplink = test.model
    steps, urls = test.steps, model.brokers()
    steps.begin("Credentials")
    access, problems = load_credentials(test.site, test.site.uplinks[test.name])
    if access is None:
        raise ConfigError(
            f"{problems[0].path[-1]}: found {problems[0].found}, expected {problems[0].expected}"
        )
    for url in urls:
        suffix = f" ({url.address})" if len(urls) > 1 else ""
        try:
            await _test_broker(test, url, access, suffix)
        except LinkError as error:
            steps.failed(str(error))


async def _test_broker(test: ConnectionTest, url: BrokerUrl, access: Credentials, suffix: str) -> None:
    model: BrokerUplink = test.model
    steps, host = test.steps, url.address.host
    is_fixed = model.cloud in FIXED_CLIENT_ID
    client_id = (
        model.own_client_id(test.site.public_name, test.site.site) if is_fixed else temporary_client_id()
    )
    session = create_session(
        model.model_copy(update={"client_id": client_id}),
        access,
        client_id=client_id,
        username=sas.user_name(host, client_id) if model.cloud is _AZURE else None,
    )
    password = access.password
    if access.sas_key is not None:
        password = sas.token(
            access.sas_key, host=host, client_id=client_id, now_s=test.clock.wall_ns() // 10**9
        )
    instead_of = "" if is_fixed else "uplink"
    for attempt in (suffix, f" with MQTT 3.1.1{suffix}"):
        steps.begin(f"Connect{attempt}")
        async with raw_connection(test, create_opener(model, url, access)) as connection:
            steps.passed(describe_opened(connection.address, "tls" if url.is_tls else "tcp", model.proxy))
            steps.begin(f"Login{attempt}")
            await step_log_in(test, connection, session, url=url, password=password, instead_of=instead_of)
        if not session.is_falling_back:
            return


def _claims(model: BrokerUplink, site: Site) -> list[Claim]:
    client_id = model.own_client_id(site.public_name, site.site) if model.cloud in FIXED_CLIENT_ID else ""
    return login_claims(model, site, model.brokers(), client_id=client_id)


TESTER: Final = Tester(run=_test, claims=_claims, peer_keys=("url", "more_brokers", "ca", "cert", "proxy"))
