"""Who a client says it is: user identity tokens, checked (Part 4, 7.40)."""

from __future__ import annotations

import hmac
from collections.abc import Mapping
from typing import Final, NamedTuple, Protocol

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import rsa

from drivers.opcua import structures
from drivers.opcua.endpoints import TOKEN_POLICY, Endpoints
from drivers.opcua.security_policies import POLICIES, Policy, decrypt, verify
from drivers.opcua.services import ServiceError
from drivers.opcua.wire.chunks import ChannelError
from drivers.opcua.wire.security import SecurityMode
from drivers.opcua.wire.status_codes import StatusCode
from gateway.api.users.store import Role, plain_name

PASSWORD_SIZE_MAX: Final = 1024
SECRET_SIZE_MAX: Final = 4096  # encrypted octets of it: each block costs a millisecond


class Users(Protocol):
    """Who may log in: as `gateway.api.users.store.UserStore` has it."""

    def roles(self) -> Mapping[str, Role]: ...

    def role_by_password(self, name: str, password: str) -> Role | None: ...

    def user_by_certificate(self, der: bytes) -> tuple[str, Role] | None: ...


class Password(NamedTuple):
    """Still to be compared with the store."""

    user: str
    text: str


class Login(NamedTuple):
    """Who it is."""

    user: str
    role: Role


class Proof(NamedTuple):
    """What a token is checked against: the channel, and the nonce that we gave last."""

    policy_uri: str
    mode: SecurityMode
    nonce: bytes


def read_token(
    request: structures.ActivateSessionRequest, proof: Proof, endpoints: Endpoints, users: Users
) -> Login | Password:
    """What the client shows. Raises ServiceError for what is not allowed or cannot be read."""
    token, offer = request.user_identity_token, endpoints.offer
    if token is None or isinstance(token, structures.AnonymousIdentityToken):
        if offer.anonymous is None:
            raise ServiceError(StatusCode.BadIdentityTokenRejected, "a user is needed")
        return Login("", offer.anonymous)
    if isinstance(token, structures.UserNameIdentityToken) and offer.allows_user_names:
        return Password(plain_name(token.user_name or ""), _password(token, proof, endpoints))
    if isinstance(token, structures.X509IdentityToken) and offer.allows_certificates:
        return _by_certificate(token, request.user_token_signature, proof, endpoints, users)
    raise ServiceError(StatusCode.BadIdentityTokenRejected, "a way to log in that is not offered")


def _policy(proof: Proof) -> Policy:
    """Of the channel; as the endpoint says where it has none."""
    return POLICIES.get(proof.policy_uri, TOKEN_POLICY)


def _password(token: structures.UserNameIdentityToken, proof: Proof, endpoints: Endpoints) -> str:
    """In clear only where the channel encrypts (Part 4, 7.40.4)."""
    secret = token.password or b""
    if not token.encryption_algorithm:
        if proof.mode is not SecurityMode.SIGN_AND_ENCRYPT:
            raise ServiceError(StatusCode.BadIdentityTokenInvalid, "a password that is not encrypted")
        return _text(secret)
    policy = next(
        (one for one in POLICIES.values() if one.encryption_algorithm == token.encryption_algorithm), None
    )
    if policy is None or policy.encryption_algorithm != _policy(proof).encryption_algorithm:
        reason = f"a password encrypted with {token.encryption_algorithm[:100]!r}"
        raise ServiceError(StatusCode.BadIdentityTokenInvalid, reason)
    if len(secret) > SECRET_SIZE_MAX:
        raise ServiceError(
            StatusCode.BadIdentityTokenInvalid, f"an encrypted password of {len(secret)} octets"
        )
    try:
        plain = decrypt(policy, endpoints.identity.key, secret)
    except ValueError:
        raise ServiceError(StatusCode.BadIdentityTokenInvalid, "a password not encrypted for us") from None
    size = int.from_bytes(plain[:4], "little")
    end = 4 + size - len(proof.nonce)
    if end < 4 or size > len(plain) - 4 or not hmac.compare_digest(plain[end : 4 + size], proof.nonce):
        raise ServiceError(StatusCode.BadIdentityTokenInvalid, "a password encrypted for another session")
    return _text(plain[4:end])


def _text(secret: bytes) -> str:
    if len(secret) > PASSWORD_SIZE_MAX:
        raise ServiceError(StatusCode.BadIdentityTokenInvalid, f"a password of {len(secret)} octets")
    return secret.decode(errors="replace")


def _by_certificate(
    token: structures.X509IdentityToken,
    signature: structures.SignatureData,
    proof: Proof,
    endpoints: Endpoints,
    users: Users,
) -> Login:
    try:
        certificate = x509.load_der_x509_certificate(token.certificate_data or b"")
    except ValueError as error:
        raise ServiceError(StatusCode.BadIdentityTokenInvalid, f"no certificate: {error}") from error
    key = certificate.public_key()
    data = endpoints.identity.certificate + proof.nonce
    if not isinstance(key, rsa.RSAPublicKey) or not verify(
        _policy(proof), key, data, signature.signature or b""
    ):
        raise ServiceError(StatusCode.BadUserSignatureInvalid, "not signed with the user's key")
    endpoints.check_time(certificate)
    found = users.user_by_certificate(token.certificate_data or b"")
    if found is None:
        raise ServiceError(StatusCode.BadIdentityTokenRejected, "nobody has this certificate")
    return Login(*found)


def check_client(certificate: bytes | None, application_uri: str | None, endpoints: Endpoints) -> None:
    """Whether the certificate of a channel is of the application that opens a session (Part 4, 6.1.3)."""
    if certificate is None:
        return
    try:
        uris = endpoints.uris_of(certificate)
    except ChannelError as error:
        raise ServiceError(error.status, error.reason) from error
    if application_uri not in uris:
        reason = f"the client calls itself {(application_uri or '')[:100]!r}, its certificate {uris[:1]}"
        raise ServiceError(StatusCode.BadCertificateUriInvalid, reason)
