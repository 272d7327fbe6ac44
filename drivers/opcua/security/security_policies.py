"""The OPC UA security policies (Part 7, 6.6.161 to 166), implemented with the `cryptography` package."""

from __future__ import annotations

import hmac
from typing import Final, NamedTuple

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

NONCE_SIZE: Final = 32  # the same for all supported policies
_SIGNING_KEY_SIZE: Final = 32
_SIGNATURE_SIZE: Final = 32
_BLOCK_SIZE: Final = 16
KEY_BITS: Final = range(2048, 4097)

_URI: Final = "http://opcfoundation.org/UA/SecurityPolicy#"
NONE_URI: Final = f"{_URI}None"


class Policy(NamedTuple):
    """A security policy and its algorithms, identified by the URIs used in signatures and tokens."""

    name: str
    encrypting_key_size: int
    signature_algorithm: str
    encryption_algorithm: str
    uses_pss: bool
    oaep_hash: hashes.HashAlgorithm

    @property
    def uri(self) -> str:
        """The policy's URI, as listed in endpoint descriptions."""
        return f"{_URI}{self.name}"

    def signature_padding(self, *, is_ours: bool) -> padding.AsymmetricPadding:
        """Return the padding for RSA signatures. A peer's PSS signature may use a salt of any length."""
        if self.uses_pss:
            salt = padding.PSS.DIGEST_LENGTH if is_ours else padding.PSS.AUTO
            return padding.PSS(padding.MGF1(hashes.SHA256()), salt_length=salt)
        return padding.PKCS1v15()

    @property
    def encryption_padding(self) -> padding.AsymmetricPadding:
        """The padding for RSA encryption."""
        return padding.OAEP(padding.MGF1(self.oaep_hash), self.oaep_hash, None)

    @property
    def encryption_overhead(self) -> int:
        """The number of bytes in an RSA block that are taken up by padding."""
        return 2 * self.oaep_hash.digest_size + 2


_RSA_SHA256: Final = "http://www.w3.org/2001/04/xmldsig-more#rsa-sha256"
_OAEP: Final = "http://www.w3.org/2001/04/xmlenc#rsa-oaep"
POLICIES: Final = {
    policy.uri: policy
    for policy in (
        Policy("Basic256Sha256", 32, _RSA_SHA256, _OAEP, False, hashes.SHA1()),  # noqa: S303 - per the policy
        # as above
        Policy("Aes128_Sha256_RsaOaep", 16, _RSA_SHA256, _OAEP, False, hashes.SHA1()),  # noqa: S303
        Policy(
            "Aes256_Sha256_RsaPss",
            32,
            "http://opcfoundation.org/UA/security/rsa-pss-sha2-256",
            "http://opcfoundation.org/UA/security/rsa-oaep-sha2-256",
            True,
            hashes.SHA256(),
        ),
    )
}


def sign(policy: Policy, key: rsa.RSAPrivateKey, data: bytes) -> bytes:
    """Return the RSA signature of `data` under `policy`."""
    return key.sign(data, policy.signature_padding(is_ours=True), hashes.SHA256())


def verify(policy: Policy, key: rsa.RSAPublicKey, data: bytes, signature: bytes) -> bool:
    """Return whether `signature` is a valid signature of `data` for the public key."""
    try:
        key.verify(signature, data, policy.signature_padding(is_ours=False), hashes.SHA256())
    except InvalidSignature:
        return False
    return True


def decrypt(policy: Policy, key: rsa.RSAPrivateKey, data: bytes) -> bytes:
    """Decrypt RSA-encrypted data block by block. Raises ValueError if it was not encrypted for this key."""
    size = key.key_size // 8
    if not data or len(data) % size:
        raise ValueError(f"{len(data)} bytes is not a positive multiple of the block size {size}")
    oaep = policy.encryption_padding
    return b"".join(key.decrypt(data[at : at + size], oaep) for at in range(0, len(data), size))


def encrypt(policy: Policy, key: rsa.RSAPublicKey, data: bytes) -> bytes:
    """Encrypt data with RSA, block by block."""
    size = key.key_size // 8 - policy.encryption_overhead
    oaep = policy.encryption_padding
    return b"".join(key.encrypt(data[at : at + size], oaep) for at in range(0, len(data), size))


def encrypt_secret(policy: Policy, certificate: bytes, secret: bytes, nonce: bytes) -> bytes:
    """Encrypt a password for the owner of `certificate`.

    The nonce makes it valid for one login (Part 4, 7.40.2.2).
    """
    key = x509.load_der_x509_certificate(certificate).public_key()
    if not isinstance(key, rsa.RSAPublicKey):
        raise ValueError("the server's key is not an RSA key")
    return encrypt(policy, key, (len(secret) + len(nonce)).to_bytes(4, "little") + secret + nonce)


class DerivedKeys:
    """The symmetric keys for one direction of a secure channel: HMAC-SHA256 and AES in CBC mode."""

    signature_size: Final = _SIGNATURE_SIZE
    block_size: Final = _BLOCK_SIZE

    def __init__(self, policy: Policy, *, secret: bytes, seed: bytes) -> None:
        """`secret` and `seed` are the nonces of the receiver and the sender (Part 6, table 66)."""
        size = policy.encrypting_key_size
        stream = _p_sha256(secret, seed, _SIGNING_KEY_SIZE + size + _BLOCK_SIZE)
        self._signing = stream[:_SIGNING_KEY_SIZE]
        self._cipher = Cipher(
            algorithms.AES(stream[_SIGNING_KEY_SIZE : _SIGNING_KEY_SIZE + size]),
            modes.CBC(stream[_SIGNING_KEY_SIZE + size :]),
        )

    def sign(self, data: bytes) -> bytes:
        return hmac.digest(self._signing, data, "sha256")

    def verify(self, data: bytes, signature: bytes) -> bool:
        return hmac.compare_digest(hmac.digest(self._signing, data, "sha256"), signature)

    def encrypt(self, data: bytes) -> bytes:
        return self._cipher.encryptor().update(data)

    def decrypt(self, data: bytes) -> bytes:
        return self._cipher.decryptor().update(data)


def _p_sha256(secret: bytes, seed: bytes, size: int) -> bytes:
    """Derive `size` bytes of key material with P_SHA256 (RFC 5246, 5)."""
    link, out = seed, b""
    while len(out) < size:
        link = hmac.digest(secret, link, "sha256")
        out += hmac.digest(secret, link + seed, "sha256")
    return out[:size]


class RsaEnvelope:
    """The asymmetric cryptography that opens a secure channel, using our key and the peer's certificate."""

    def __init__(
        self, policy: Policy, *, own_certificate: bytes, own_key: rsa.RSAPrivateKey, peer: x509.Certificate
    ) -> None:
        peer_key = peer.public_key()
        assert isinstance(peer_key, rsa.RSAPublicKey)  # certificate validation rejects other key types
        self.policy: Final = policy
        self.policy_uri = policy.uri
        self.own_certificate = own_certificate
        self.peer_thumbprint = peer.fingerprint(hashes.SHA1())  # noqa: S303 - Part 6: only an identifier
        self._own_key: Final = own_key
        self._peer_key: Final = peer_key
        self.signature_size = own_key.key_size // 8
        self.peer_signature_size = self.cipher_block_size = peer_key.key_size // 8
        self.plain_block_size = self.cipher_block_size - policy.encryption_overhead
        self.has_extra_padding = peer_key.key_size > 2048
        self.peer_has_extra_padding = own_key.key_size > 2048

    def sign(self, data: bytes) -> bytes:
        return sign(self.policy, self._own_key, data)

    def verify(self, data: bytes, signature: bytes) -> bool:
        return verify(self.policy, self._peer_key, data, signature)

    def encrypt(self, data: bytes) -> bytes:
        return encrypt(self.policy, self._peer_key, data)

    def decrypt(self, data: bytes) -> bytes:
        return decrypt(self.policy, self._own_key, data)
