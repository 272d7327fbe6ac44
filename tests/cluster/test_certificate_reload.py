"""A reload makes members and caches use renewed certificates for new connections."""

from __future__ import annotations

import asyncio
import shutil
import socket
import ssl

import pytest

from gateway.aio.clock import SystemClock
from gateway.aio.tls import TlsFiles
from gateway.cluster.client import ClusterClient
from gateway.cluster.incoming import client_name_of, contexts, member_dns_name
from gateway.cluster.remote.link import open_link
from gateway.core.errors import GatewayError
from tests.cluster.members import NAME, Members
from tests.support.certificates import Authority
from tests.support.timeouts import scaled_timeout
from tests.system.process import Gateway, no_tracebacks
from tests.system.waiting import LOOPBACK, until

pytestmark = pytest.mark.kills


def install(gateway, authority, name):
    """Replace the gateway's files, and return its new certificate."""
    cert, key = authority.issue(name, dns=name)
    for source, target in ((authority.file, "ca.pem"), (cert, "own.pem"), (key, "own.key")):
        shutil.copy(source, gateway.config_dir / target)
    return cert.read_text()


def client_tls(trusted, issuer):
    cert, key = issuer.issue("probe", dns=client_name_of(NAME))
    return contexts(TlsFiles(ca=trusted.file, cert=cert, key_file=key))[0]


def served_certificate(members, authority):
    """Return the certificate that member 1 presents."""
    with (
        socket.create_connection((LOOPBACK, members.addresses[1].port), scaled_timeout(5)) as raw,
        client_tls(authority, authority).wrap_socket(
            raw, server_hostname=member_dns_name(NAME, 1)
        ) as connection,
    ):
        return ssl.DER_cert_to_PEM_cert(connection.getpeercert(binary_form=True))


async def read(members, tls, timeout_s):
    async with ClusterClient(
        NAME, members.addresses, clock=SystemClock(), tls=tls, patience_s=timeout_s
    ) as client:
        return (await client.get(b"key")).value


@pytest.fixture
def start(tmp_path):
    started = []

    def start(count):
        started.append(Members(tmp_path, count))
        started[0].start_all()
        return started[0]

    yield start
    for members in started:
        members.stop()
        no_tracebacks(members.gateways.values())


def test_a_member_listens_and_connects_with_renewed_files(start, tmp_path):
    members = start(2)
    first, second = members.gateways.values()
    authority = Authority(tmp_path, "renewed")
    certificate = install(first, authority, member_dns_name(NAME, 1))
    assert "at_next_start=nothing" in first.reload()
    assert served_certificate(members, authority) == certificate

    second.kill()
    install(second, authority, member_dns_name(NAME, 2))
    second.start()

    def is_written():
        members.cluster(1, "put", "key", "42")
        return members.cluster(1, "get", "key").startswith("42")

    until(is_written, "a write, which needs both members")
    assert asyncio.run(read(members, client_tls(authority, authority), scaled_timeout(20))) == b"42"
    with pytest.raises(GatewayError):  # the removed CA is no longer trusted
        asyncio.run(read(members, client_tls(authority, members.authority), 1))


def test_unusable_files_are_reported_and_the_old_certificate_stays(start):
    members = start(1)
    gateway = members.gateways[1]
    old = served_certificate(members, members.authority)
    cert, key = members.authority.issue("renewed", dns=member_dns_name(NAME, 1))
    shutil.copy(cert, gateway.config_dir / "own.pem")
    gateway.reload()
    assert "are not a valid pair" in str(gateway.status())
    assert served_certificate(members, members.authority) == old

    shutil.copy(key, gateway.config_dir / "own.key")
    members.configure(1, heartbeat="50ms")  # a pending restart does not delay the renewal
    assert "at_next_start=cluster" in gateway.reload()
    assert served_certificate(members, members.authority) == cert.read_text()


def test_a_cache_connects_with_renewed_files(start, tmp_path):
    members = start(1)
    outside = Gateway(tmp_path / "outside")
    install(outside, Authority(tmp_path, "unknown"), client_name_of(NAME))
    (outside.config_dir / "gateway.yaml").write_text(
        "version: 1\ngateway: {name: outside, site: plant}\nhttp: {listen: '127.0.0.1:0'}\n"
        f"cache: {{cluster: {NAME}, members: {{1: '{LOOPBACK}:{members.addresses[1].port}'}},"
        " ca: ca.pem, cert: own.pem, key_file: own.key}\n"
    )
    try:
        outside.start()
        assert not outside.status()["services"]["cache"]["is_reached"]
        install(outside, members.authority, client_name_of(NAME))
        outside.reload()
        until(lambda: outside.status()["services"]["cache"]["is_reached"], "a connection to the member")
    finally:
        outside.kill()


@pytest.mark.parametrize("withdrawn", ["the CA", "the member"])
def test_a_reload_that_withdraws_trust_closes_open_connections(start, tmp_path, withdrawn):
    members = start(2)
    gateway, other = members.gateways[1], Authority(tmp_path, "other")
    cert, key = members.authority.issue("second", dns=member_dns_name(NAME, 2))
    tls, _ = contexts(TlsFiles(ca=members.authority.file, cert=cert, key_file=key))

    async def main():
        link = await open_link(
            NAME, 1, scaled_timeout(20), places=members.addresses, clock=SystemClock(), tls=tls
        )
        try:
            (gateway.config_dir / "ca.pem").write_text(
                members.authority.file.read_text() + other.file.read_text()
            )
            await asyncio.to_thread(gateway.reload)
            assert not link.is_lost
            if withdrawn == "the CA":
                install(gateway, other, member_dns_name(NAME, 1))
            else:
                del members.addresses[2]
                members.configure(1)
            await asyncio.to_thread(gateway.reload)
            await asyncio.wait([link.pump.lost], timeout=scaled_timeout(2))
            assert link.is_lost
        finally:
            await link.pump.close("done", timeout_s=1)

    asyncio.run(main())
