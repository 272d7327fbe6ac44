"""Login of `gateway probe opcua` and `gateway import opcua`: passwords, trust and timestamps."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding

from drivers.opcua import structures
from drivers.opcua.client_channel import Security
from drivers.opcua.one_shot_client import Login, _identity_token
from drivers.opcua.security.security_policies import NONE_URI
from drivers.opcua.tools.import_nodes import read_server
from drivers.opcua.wire.security import SecurityMode
from gateway.core.errors import ConfigError, GatewayError
from tests.drivers.opcua.live_plant import live_plant
from tests.drivers.opcua.running_server import url_of
from tests.drivers.opcua.scripted_client import certificate_of, der, key_of

NONCE = bytes(range(32))
OAEP = padding.OAEP(padding.MGF1(hashes.SHA1()), hashes.SHA1(), None)


def token_for(*policies: str, certificate: bytes | None = None):
    """Return the token for an endpoint without security that offers these policies for passwords."""
    offered = [
        structures.UserTokenPolicy(
            policy_id=name,
            token_type=structures.UserTokenType.USER_NAME,
            security_policy_uri=NONE_URI.replace("None", name),
        )
        for name in policies
    ]
    endpoint = structures.EndpointDescription(
        security_mode=SecurityMode.NONE,
        security_policy_uri=NONE_URI,
        user_identity_tokens=offered,
        server_certificate=der(certificate_of("client")) if certificate is None else certificate,
    )
    created = structures.CreateSessionResponse(server_nonce=NONCE, server_endpoints=[endpoint])
    client = SimpleNamespace(channel=SimpleNamespace(security=Security()))
    return _identity_token(client, created, Login("anna", "secret"))


@pytest.mark.parametrize(
    ("policies", "scheme", "algorithm"),
    [
        (["None", "Basic128Rsa15", "Basic256"], OAEP, "#rsa-oaep"),
        (["Basic128Rsa15"], padding.PKCS1v15(), "#rsa-1_5"),
    ],
)
def test_the_password_is_encrypted_with_the_strongest_policy_offered(policies, scheme, algorithm):
    token = token_for(*policies)
    assert token.policy_id == policies[-1]
    assert token.encryption_algorithm.endswith(algorithm)
    assert key_of("client").decrypt(token.password, scheme) == b"\x26\0\0\0secret" + NONCE


@pytest.mark.parametrize(
    ("policy", "certificate", "message"),
    [
        ("None", None, "only accepts unencrypted passwords"),
        ("ECC_nistP256", None, "encrypted with ECC_nistP256"),
        ("Basic256", b"", "cannot encrypt the password with the server's certificate"),
    ],
)
def test_a_password_that_cannot_be_encrypted_is_not_sent(policy, certificate, message):
    with pytest.raises(GatewayError, match=message):
        token_for(policy, certificate=certificate)


def test_import_names_certificate_to_trust_and_works_without_security(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    file = tmp_path / "opcua-probe" / "own" / "certificate.der"

    async def scenario():
        async with live_plant(tmp_path) as server:
            with pytest.raises(
                ConfigError, match=r"--security none.*`gateway run` uses a different"
            ) as raised:
                await asyncio.to_thread(read_server, b"", url_of(server))
            assert str(file) in str(raised.value)
            draft = await asyncio.to_thread(read_server, b"", url_of(server), security="none")
            assert draft.links["server"]["security"] == "none"
            (tmp_path / "pki" / "trusted" / "probe.der").write_bytes(file.read_bytes())
            draft = await asyncio.to_thread(read_server, b"", url_of(server))
            assert draft.links["server"]["security"] == "sign_encrypt"

    asyncio.run(scenario())
