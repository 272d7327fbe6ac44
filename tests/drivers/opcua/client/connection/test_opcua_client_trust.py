"""Standby servers, expiring server certificates, deprecated policies and resumed sessions, on real ports."""

from __future__ import annotations

import asyncio
import logging
from contextlib import AsyncExitStack, asynccontextmanager

import pytest
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from gateway.aio.clock import SystemClock
from gateway.config.load import load
from gateway.pipeline.plan.advice.security_warnings import security_warnings
from tests.config.kinds import kinds
from tests.drivers.opcua.broken_cable import proxy_to
from tests.drivers.opcua.event_rig import DAY, Alarms
from tests.drivers.opcua.live_plant import live_plant
from tests.drivers.opcua.reading_client import ReadingClient, reading
from tests.drivers.opcua.running_server import url_of
from tests.drivers.opcua.scripted_client import certificate_of, der, key_of
from tests.support.peers import require

pytestmark = pytest.mark.interop
RAMP = 'ramp: {at: "ns=1;s=plant/Ramp", sampling: 0s}'
SECURE = "security: sign_encrypt"


async def trust_rejected(client: ReadingClient, folder) -> None:
    """Do what `gateway opcua trust` does, once a certificate has been rejected."""
    await client.until(lambda: any(file.stat().st_size for file in (folder / "rejected").glob("*.der")))
    for file in (folder / "rejected").iterdir():
        file.rename(folder / "trusted" / file.name)


def test_standby_unavailable_for_failover_is_reported_in_advance(tmp_path, monkeypatch, caplog):
    require("asyncua")
    monkeypatch.setattr("drivers.opcua.client.connection.standby.FIRST_RETRY_S", 0.05)

    async def scenario() -> None:
        async with AsyncExitStack() as stack, live_plant(tmp_path / "second") as second:
            first = await stack.enter_async_context(live_plant(tmp_path / "first"))
            cable = await stack.enter_async_context(proxy_to(first.listener.bound[1]))
            keys = f'{SECURE}\n    standby: ["{url_of(second)}"]'
            async with reading(tmp_path, cable.url, RAMP, keys) as client:
                await client.until(
                    lambda: (
                        "server certificate trusted on first use; other certificates will be rejected"
                        in caplog.messages
                    )
                )
                await trust_rejected(client, tmp_path / "first" / "pki")
                await client.until(lambda: "is not available for failover" in client.driver.report(0).warning)
                await client.until(lambda: "opcua trust --link press" in client.driver.report(0).warning)
                assert "standby server is not available for failover" in caplog.messages
                await trust_rejected(client, client.trusted_dir.parent)
                await trust_rejected(client, tmp_path / "second" / "pki")
                await client.until(lambda: "standby server is ready" in caplog.messages, 30)
                assert "failover" not in client.driver.report(0).warning
                cable.swallows = True
                cable.cut()
                await client.until(lambda: len(second.sessions) == 1 and client.driver.report(0).is_up, 30)

    caplog.set_level(logging.INFO)
    asyncio.run(scenario())


def test_the_session_ends_when_its_server_is_no_longer_trusted(tmp_path, monkeypatch):
    require("asyncua")
    monkeypatch.setattr("drivers.opcua.client.driver.TRUST_CHECK_S", 0.02)

    async def scenario() -> None:
        async with live_plant(tmp_path) as server, reading(tmp_path, url_of(server), RAMP, SECURE) as client:
            await trust_rejected(client, tmp_path / "pki")
            await client.until(lambda: client.driver.report(0).is_up)
            (client.trusted_dir / "other.der").write_bytes(der(certificate_of("other")))
            (client.trusted_dir / "server.der").unlink()
            await client.until(lambda: client.value("ramp") == (None, "bad/comm-lost"))
            await client.until(lambda: "opcua trust --link press" in client.driver.report(0).reason)
            await trust_rejected(client, client.trusted_dir.parent)
            await client.until(lambda: client.driver.report(0).is_up)

    asyncio.run(scenario())


class ShiftedClock(SystemClock):
    shift_ns = 0

    def wall_ns(self) -> int:
        return super().wall_ns() + self.shift_ns


def test_an_expiring_server_certificate_is_announced_and_can_be_accepted(tmp_path, caplog):
    require("asyncua")
    from drivers.opcua.client.connection.server_expiry import ServerExpiry
    from drivers.opcua.client.connection.trust import ServerTrust
    from gateway.core.errors import LinkError

    def link(keys: str):
        return ReadingClient(tmp_path, "127.0.0.1", "", keys).parts.link.model

    certificate, clock, alarms = certificate_of("server"), ShiftedClock(), Alarms()
    end_ns = int(certificate.not_valid_after_utc.timestamp()) * 10**9
    trust, expiry = ServerTrust(tmp_path / "press", clock), ServerExpiry("press", accepts_expired=False)
    expiry.alarms = alarms
    for days_left, text in ((91, ""), (89, "the certificate of opc.tcp://a expires on")):
        clock.shift_ns += end_ns - days_left * DAY - clock.wall_ns()
        trust.check(der(certificate), "opc.tcp://a", link(SECURE))
        expiry.check(trust.server_ends_ns, clock.wall_ns())
        assert expiry.warning.partition(" 20")[0] == text
        assert alarms.sets["link press", "server certificate"] == ([expiry.warning] if text else [])
    assert caplog.messages.count("server certificate has expired or expires soon") == 1
    clock.shift_ns += 90 * DAY
    with pytest.raises(
        LinkError,
        match=r"only valid from \S+ to \S+: renew it on the server, or set expired_certificate: accept",
    ):
        trust.check(der(certificate), "opc.tcp://a", link(SECURE))
    accepting = link("expired_certificate: accept")
    assert trust.check(der(certificate), "opc.tcp://a", accepting) == certificate
    with pytest.raises(LinkError, match="the server's certificate differs from the trusted one"):
        trust.check(der(certificate_of("other")), "opc.tcp://a", accepting)


@pytest.mark.parametrize(("policy", "count"), [("Basic256", 1), ("Basic128Rsa15", 1), ("Basic256Sha256", 0)])
def test_check_warns_about_a_deprecated_policy(tmp_path, policy, count):
    require("asyncua")
    site = load(ReadingClient(tmp_path, "127.0.0.1", "", f"policy: {policy}").folder, kinds())
    warnings = site.located(security_warnings(site))
    assert [f"found the deprecated policy {policy}" in line for line in warnings] == [True] * count


@asynccontextmanager
async def old_server(folder, policy: str, bits: int):
    """asyncua's server with one deprecated policy. Yields its URL."""
    from asyncua import Server, ua

    server = Server()
    await server.init()
    await server.set_application_uri("urn:old")
    server.set_endpoint("opc.tcp://127.0.0.1:0/")
    server.set_security_policy([ua.SecurityPolicyType[f"{policy}_SignAndEncrypt"]])
    certificate, key = folder / "old.der", folder / "old.pem"
    certificate.write_bytes(der(certificate_of("old", bits, "urn:old")))
    key.write_bytes(key_of("old", bits).private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
    await server.load_certificate(certificate)
    await server.load_private_key(key)
    await server.nodes.objects.add_variable_with_id(
        ua.NodeId("Temp", 1), ua.QualifiedName("Temp"), ua.Variant.double(20.5)
    )
    async with server:
        yield f"opc.tcp://127.0.0.1:{server.bserver.port}"


@pytest.mark.parametrize(("policy", "bits"), [("Basic256", 2048), ("Basic128Rsa15", 1024)])
def test_a_deprecated_policy_is_used_only_if_it_is_named(tmp_path, policy, bits):
    require("asyncua")
    tag = 'temp: {at: "ns=1;s=Temp"}'

    async def scenario() -> None:
        async with old_server(tmp_path, policy, bits) as url:
            async with reading(tmp_path, url, tag, SECURE) as client:
                await client.until(lambda: client.driver.report(0).reason.endswith(f"policy: {policy}"))
            async with reading(tmp_path, url, tag, f"policy: {policy}") as client:
                await client.until(lambda: client.value("temp") == (20.5, "good"))

    asyncio.run(scenario())


@pytest.mark.parametrize("keeps_session", [True, False], ids=["same session", "transfer"])
def test_no_value_is_lost_in_a_short_outage_of_a_server_without_history(tmp_path, keeps_session):
    """An anonymous client needs a certificate to transfer subscriptions (Part 4, 5.13.7.1)."""
    require("asyncua")
    tags = RAMP + ', name: {at: "ns=1;s=plant/Name", type: string}'

    async def scenario() -> None:
        async with (
            live_plant(tmp_path) as server,
            proxy_to(server.listener.bound[1]) as cable,
            reading(tmp_path, cable.url, tags, "security: none" if keeps_session else SECURE) as client,
        ):

            def ramp() -> list[float]:
                return [value for value, quality in client.shown.for_tag("ramp") if quality == "good"]

            if not keeps_session:
                await trust_rejected(client, tmp_path / "pki")
                client.driver._left_session.recover = lambda *_: asyncio.sleep(0, False)
            await client.until(lambda: len(ramp()) > 10)
            cable.swallows = True
            await asyncio.sleep(0.3)  # messages are lost in transit
            cable.cut()
            await client.until(lambda: client.value("name") == (None, "bad/comm-lost"))
            count, cable.swallows = len(ramp()), False
            cable.cut()
            await client.until(lambda: len(ramp()) > count + 30 and client.value("name") == ("pump", "good"))
            assert ramp() == [ramp()[0] + step for step in range(len(ramp()))]

    asyncio.run(scenario())
