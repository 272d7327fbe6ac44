"""The console and the storage platform stop offering a certificate that was replaced."""

from __future__ import annotations

import asyncio
import datetime
import ssl

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import rsa

from gateway.aio.tls import verifying_context
from gateway.api.web.server_tls import ServerTls


@pytest.mark.integration
def test_rsa_certificate_replaces_a_generated_one_with_another_key_type(tmp_path):
    key = rsa.generate_private_key(65537, 2048)
    name, now = x509.Name.from_rfc4514_string("CN=localhost"), datetime.datetime.now(datetime.UTC)
    day, pem = datetime.timedelta(days=1), serialization.Encoding.PEM
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, now - day, now + day)
    builder = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName("localhost")]), critical=False)
    certificate = builder.sign(key, hashes.SHA256()).public_bytes(pem)
    secret = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())

    async def served() -> bytes:
        tls = ServerTls(tmp_path)
        await tls.prepare(["localhost"])
        server = await asyncio.start_server(lambda _, out: out.close(), "127.0.0.1", 0, ssl=tls.context)
        async with server:
            await tls.install(certificate, secret)
            _, writer = await asyncio.open_connection(
                *server.sockets[0].getsockname(),
                ssl=verifying_context(pem=certificate),
                server_hostname="localhost",
            )
            offered = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
            writer.close()
            await writer.wait_closed()
            return ssl.DER_cert_to_PEM_cert(offered).encode()

    assert asyncio.run(served()) == certificate
