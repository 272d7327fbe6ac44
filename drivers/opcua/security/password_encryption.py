"""Encrypt a password as required by one of a server's user token policies (Part 4, 7.40.2.2)."""

from __future__ import annotations

from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import padding, rsa

from drivers.opcua.security.certificates import leaf_certificate
from drivers.opcua.security.security_policies import POLICIES, encrypt_secret

_URI: Final = "http://opcfoundation.org/UA/SecurityPolicy#"
_BASIC_256: Final = f"{_URI}Basic256"
_BASIC_128: Final = f"{_URI}Basic128Rsa15"
_PKCS1_OVERHEAD: Final = 11

PASSWORD_POLICIES: Final = (_BASIC_128, _BASIC_256, *POLICIES)
"""The supported policies, weakest first. Many servers still use the two deprecated ones for passwords."""


def encrypt_password(policy_uri: str, certificate: bytes, password: bytes, nonce: bytes) -> tuple[bytes, str]:
    """Return the encrypted password and the URI of the algorithm. Raises ValueError for a bad certificate."""
    certificate = leaf_certificate(certificate)
    if policy_uri != _BASIC_128:
        policy = POLICIES[
            f"{_URI}Basic256Sha256" if policy_uri == _BASIC_256 else policy_uri
        ]  # both policies use the same RSA-OAEP
        return encrypt_secret(policy, certificate, password, nonce), policy.encryption_algorithm
    key = x509.load_der_x509_certificate(certificate).public_key()
    if not isinstance(key, rsa.RSAPublicKey):
        raise ValueError("the server's key is not an RSA key")
    data = (len(password) + len(nonce)).to_bytes(4, "little") + password + nonce
    size = key.key_size // 8 - _PKCS1_OVERHEAD
    blocks = [
        key.encrypt(data[start : start + size], padding.PKCS1v15()) for start in range(0, len(data), size)
    ]
    return b"".join(blocks), "http://www.w3.org/2001/04/xmlenc#rsa-1_5"
