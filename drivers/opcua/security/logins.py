"""Validation of the user identity tokens with which clients log in (Part 4, 7.40)."""

from __future__ import annotations

import hmac
from collections.abc import Mapping
from typing import Final, NamedTuple, Protocol

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import rsa

from drivers.opcua import structures
from drivers.opcua.security.endpoints import TOKEN_POLICY, Endpoints
from drivers.opcua.security.security_policies import POLICIES, Policy, decrypt, verify
from drivers.opcua.services import ServiceError
from drivers.opcua.wire.chunks import ChannelError
from drivers.opcua.wire.security import SecurityMode
from drivers.opcua.wire.status_codes import StatusCode
from gateway.api.users.store import Account, Role, normalise_name

PASSWORD_SIZE_MAX: Final = 1024
# maximum bytes of an encrypted password; decrypting takes a millisecond per block
SECRET_SIZE_MAX: Final = 4096


class Users(Protocol):
    """The part of `gateway.api.users.store.UserStore` that is needed to authenticate users."""

    def accounts(self) -> Mapping[str, Account]: ...

    def log_in(self, name: str, password: str) -> Account | None: ...

    def user_by_certificate(self, der: bytes) -> tuple[str, Role] | None: ...


class Password(NamedTuple):
    """A user name and password that have not yet been checked against the user store."""

    user: str
    text: str


class Login(NamedTuple):
    """An authenticated user and their role. The name is empty for an anonymous user."""

    user: str
    role: Role
    key: str | None = None  # for a login with a password: the account's key, which changes with the password
    certificate: bytes | None = None  # for a login with a certificate

    def is_still_valid(self, account: Account, users: Users) -> bool:
        """Return whether the password or certificate still belongs to the user. Raises UsersError."""
        if self.certificate is None:
            return self.key == account.key
        owner = users.user_by_certificate(self.certificate)
        return owner is not None and owner[0] == self.user


class TokenContext(NamedTuple):
    """The context in which a token is validated: the channel's security and the server's latest nonce."""

    policy_uri: str
    mode: SecurityMode
    nonce: bytes


def read_token(
    request: structures.ActivateSessionRequest, proof: TokenContext, endpoints: Endpoints, users: Users
) -> Login | Password:
    """Return the login, or the password still to be checked, from a request's identity token.

    Raises ServiceError if the token is not allowed or is invalid.
    """
    token, offer = request.user_identity_token, endpoints.settings
    if token is None or isinstance(token, structures.AnonymousIdentityToken):
        if offer.anonymous is None:
            raise ServiceError(StatusCode.BadIdentityTokenRejected, "anonymous access is not allowed")
        return Login("", offer.anonymous)
    if isinstance(token, structures.UserNameIdentityToken) and offer.allows_user_names:
        return Password(normalise_name(token.user_name or ""), _password(token, proof, endpoints))
    if isinstance(token, structures.X509IdentityToken) and offer.allows_certificates:
        return _login_by_certificate(token, request.user_token_signature, proof, endpoints, users)
    raise ServiceError(StatusCode.BadIdentityTokenRejected, "unsupported type of user identity token")


def _policy(proof: TokenContext) -> Policy:
    """Return the channel's security policy, or the endpoint's token policy if the channel has no security."""
    return POLICIES.get(proof.policy_uri, TOKEN_POLICY)


def _password(token: structures.UserNameIdentityToken, proof: TokenContext, endpoints: Endpoints) -> str:
    """Return the password in a token.

    Plain text is accepted only on an encrypted channel (Part 4, 7.40.4).
    """
    secret = token.password or b""
    if not token.encryption_algorithm:
        if proof.mode is not SecurityMode.SIGN_AND_ENCRYPT:
            raise ServiceError(StatusCode.BadIdentityTokenInvalid, "the password is not encrypted")
        return _decode_password(secret)
    policy = next(
        (
            candidate
            for candidate in POLICIES.values()
            if candidate.encryption_algorithm == token.encryption_algorithm
        ),
        None,
    )
    if policy is None or policy.encryption_algorithm != _policy(proof).encryption_algorithm:
        reason = f"unexpected password encryption algorithm {token.encryption_algorithm[:100]!r}"
        raise ServiceError(StatusCode.BadIdentityTokenInvalid, reason)
    if len(secret) > SECRET_SIZE_MAX:
        raise ServiceError(
            StatusCode.BadIdentityTokenInvalid, f"the encrypted password is too long: {len(secret)} bytes"
        )
    try:
        decrypted = decrypt(policy, endpoints.identity.key, secret)
    except ValueError:
        raise ServiceError(
            StatusCode.BadIdentityTokenInvalid, "cannot decrypt the password with the server's key"
        ) from None
    size = int.from_bytes(decrypted[:4], "little")
    end = 4 + size - len(proof.nonce)
    if (
        end < 4
        or size > len(decrypted) - 4
        or not hmac.compare_digest(decrypted[end : 4 + size], proof.nonce)
    ):
        raise ServiceError(
            StatusCode.BadIdentityTokenInvalid, "the password was encrypted for a different session"
        )
    return _decode_password(decrypted[4:end])


def _decode_password(secret: bytes) -> str:
    if len(secret) > PASSWORD_SIZE_MAX:
        raise ServiceError(
            StatusCode.BadIdentityTokenInvalid, f"the password is too long: {len(secret)} bytes"
        )
    return secret.decode(errors="replace")


def _login_by_certificate(
    token: structures.X509IdentityToken,
    signature: structures.SignatureData,
    proof: TokenContext,
    endpoints: Endpoints,
    users: Users,
) -> Login:
    try:
        certificate = x509.load_der_x509_certificate(token.certificate_data or b"")
    except ValueError as error:
        raise ServiceError(
            StatusCode.BadIdentityTokenInvalid, f"invalid user certificate: {error}"
        ) from error
    key = certificate.public_key()
    data = endpoints.identity.certificate + proof.nonce
    if not isinstance(key, rsa.RSAPublicKey) or not verify(
        _policy(proof), key, data, signature.signature or b""
    ):
        raise ServiceError(
            StatusCode.BadUserSignatureInvalid, "the signature does not match the user's certificate"
        )
    user = users.user_by_certificate(token.certificate_data or b"")
    if user is None:
        raise ServiceError(StatusCode.BadIdentityTokenRejected, "the certificate does not belong to any user")
    endpoints.check_time(certificate)
    return Login(*user, certificate=token.certificate_data)


def check_client(certificate: bytes | None, application_uri: str | None, endpoints: Endpoints) -> None:
    """Raise ServiceError unless the channel's certificate matches the client's application URI (Part 4,
    6.1.3).
    """
    if certificate is None:
        return
    try:
        uris = endpoints.validated_application_uris(certificate)
    except ChannelError as error:
        raise ServiceError(error.status, error.reason) from error
    if application_uri not in uris:
        reason = (
            f"the client's application URI is {(application_uri or '')[:100]!r}, but its certificate "
            f"has {uris[:1]}"
        )
        raise ServiceError(StatusCode.BadCertificateUriInvalid, reason)
