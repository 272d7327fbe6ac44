"""Client security: trusting servers, logging in, and renewing channel tokens."""

from __future__ import annotations

import asyncio

import pytest
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from drivers.opcua.tools import simulate
from gateway.aio.clock import SystemClock
from gateway.api.users.store import Role, UserStore
from gateway.config.values import HostPort
from gateway.features.demo.ports import free_port
from tests.drivers import browse_rig
from tests.drivers.opcua.broken_cable import proxy_to
from tests.drivers.opcua.live_plant import PLANT, live_plant
from tests.drivers.opcua.node_server import node_server
from tests.drivers.opcua.reading_client import ReadingClient, reading
from tests.drivers.opcua.running_server import url_of
from tests.drivers.opcua.scripted_client import certificate_of, der, key_of
from tests.support.peers import require
from tests.support.timeouts import slowness

pytestmark = pytest.mark.interop
RAMP = 'ramp: {at: "ns=1;s=plant/Ramp"}'


def link_down_reason(client: ReadingClient) -> str:
    """Return the reason why the link is down."""
    return str(client.driver.report(0).reason)


def test_different_server_certificate_is_rejected_until_trusted(tmp_path):
    require("asyncua")

    async def scenario() -> None:
        async with live_plant(tmp_path) as server:
            client = ReadingClient(tmp_path, url_of(server), RAMP, "security: sign_encrypt")
            client.trusted_dir.mkdir(parents=True)
            (client.trusted_dir / "before.der").write_bytes(der(certificate_of("other")))
            async with asyncio.TaskGroup() as tasks:
                task = tasks.create_task(client.driver.run())
                await client.until(
                    lambda: "gateway opcua trust --link press Edge-Gateway-" in link_down_reason(client)
                )
                (rejected,) = (client.trusted_dir.parent / "rejected").iterdir()
                rejected.rename(client.trusted_dir / rejected.name)
                await client.until(lambda: "gateway opcua trust" not in link_down_reason(client))
                (client_file,) = (tmp_path / "pki" / "rejected").iterdir()  # now the server decides
                client_file.rename(tmp_path / "pki" / "trusted" / client_file.name)
                await client.until(lambda: client.driver.report(0).is_up)
                task.cancel()

    asyncio.run(scenario())


def test_the_password_is_read_again_for_each_connection(tmp_path):
    require("asyncua")
    secret = tmp_path / "password"
    secret.write_text("old\n")
    secret.chmod(0o600)
    more = f"security: sign_encrypt\n    username: anna\n    password_file: {secret}"

    async def scenario() -> None:
        async with (
            node_server(tmp_path, "anna", "öffne dich") as port,
            reading(tmp_path, f"127.0.0.1:{port}", "level: {at: /Press/Level}", more) as client,
        ):
            await client.until(lambda: "Bad" in link_down_reason(client))
            assert "BadUserAccessDenied" in link_down_reason(
                client
            ) or "BadIdentityToken" in link_down_reason(client)
            secret.write_text("öffne dich\n")
            await client.until(lambda: client.value("level") == (0.1, "good"))

    asyncio.run(scenario())


@pytest.mark.parametrize(
    ("token_s", "lasts_s"),
    [(4.0, 6.0), pytest.param(4.0, 60.0, marks=(pytest.mark.long, pytest.mark.timeout(200)))],
)
def test_channel_renews_tokens_without_losing_values(tmp_path, monkeypatch, token_s, lasts_s):
    """Without renewal, the server closes the channel soon after the token expires."""
    require("asyncua")
    from drivers.opcua.client.connection import session

    slower = min(slowness(), 3)  # a busy machine gets more time for each renewal
    monkeypatch.setattr(session, "TOKEN_LIFETIME_MS", round(1000 * token_s * slower))
    tag = 'ramp: {at: "ns=1;s=plant/Ramp", sampling: 0s}'

    async def scenario() -> None:
        async with live_plant(tmp_path) as server, reading(tmp_path, url_of(server), tag) as client:
            await client.until(lambda: client.driver.report(0).is_up)
            await asyncio.sleep(lasts_s * slower)
            count = len(client.shown.for_tag("ramp"))
            await client.until(lambda: len(client.shown.for_tag("ramp")) > count + 5)
            assert client.driver.report(0).connects == 1
            values = client.shown.for_tag("ramp")
            assert values == [(values[0][0] + step, "good") for step in range(len(values))]

    asyncio.run(scenario())


def test_a_lost_session_is_closed_before_the_next_one(tmp_path):
    """Otherwise it occupies a slot on the server until it times out.

    Only the client that opened it can close it.
    """
    require("asyncua")

    async def scenario() -> None:
        async with (
            live_plant(tmp_path) as server,
            proxy_to(server.listener.bound[1]) as cable,
            reading(tmp_path, cable.url, RAMP, "security: sign_encrypt") as client,
        ):
            rejected = tmp_path / "pki" / "rejected"
            await client.until(lambda: rejected.is_dir() and [*rejected.iterdir()])
            for file in rejected.iterdir():
                file.rename(tmp_path / "pki" / "trusted" / file.name)
            for connects in (1, 2, 3):
                await client.until(lambda count=connects: client.driver.report(0).connects == count)
                await client.until(lambda: client.driver.report(0).is_up)
                await client.until(lambda: len(server.sessions) == 1)  # sessions time out after a minute
                cable.cut()

    asyncio.run(scenario())


def test_a_user_logs_in_with_a_certificate(tmp_path):
    require("asyncua")
    users = UserStore(tmp_path)
    users.add("anna", Role.VIEWER)
    users.add_certificate("anna", der(certificate_of("user")))
    cert, key = tmp_path / "anna.pem", tmp_path / "anna.key"
    cert.write_bytes(certificate_of("user").public_bytes(Encoding.PEM))
    key.write_bytes(key_of("other").private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
    key.chmod(0o600)
    more = f"security: sign_encrypt\n    cert: {cert}\n    key_file: {key}"

    async def scenario() -> None:
        plant = PLANT.replace("anonymous: operator", "anonymous: refuse")
        async with (
            live_plant(tmp_path, plant) as server,
            reading(tmp_path, url_of(server), RAMP, more) as client,
        ):
            await client.until(
                lambda: "found a different key, expected the RSA key of" in link_down_reason(client)
            )
            key.write_bytes(key_of("user").private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption()))
            rejected = tmp_path / "pki" / "rejected"
            await client.until(lambda: rejected.is_dir() and [*rejected.iterdir()])
            for file in rejected.iterdir():
                file.rename(tmp_path / "pki" / "trusted" / file.name)
            await client.until(lambda: client.driver.report(0).is_up)

    asyncio.run(scenario())


def test_the_simulator_accepts_any_user_certificate(tmp_path):
    require("asyncua")
    cert, key, text = tmp_path / "anna.pem", tmp_path / "anna.key", b"Bag Attributes\n    localKeyID: 01\n"
    cert.write_bytes(text + certificate_of("user").public_bytes(Encoding.PEM))
    key.write_bytes(text + key_of("user").private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
    key.chmod(0o600)
    address = HostPort("127.0.0.1", free_port())
    link = {"driver": "opcua", "url": f"opc.tcp://{address}", "cert": str(cert), "key_file": str(key)}
    site = browse_rig.site_of(tmp_path, link, {"root": "/Oven"}, {"heat": {"at": "/Heat"}})

    async def scenario() -> None:
        server, values, _ = simulate.make(
            site,
            site.links["line"],
            listen=address,
            seed=0,
            every_ns=10**9,
            clock=SystemClock(),
            folder=tmp_path,
        )
        async with asyncio.TaskGroup() as tasks:
            task = tasks.create_task(values.run(server, lambda: None))
            async with browse_rig.browsing(site) as browser:
                page = await browse_rig.page_when(browser, lambda page: page.nodes)
            assert isinstance(browse_rig.by_label(page)["Heat"].value, float)
            task.cancel()

    asyncio.run(scenario())
