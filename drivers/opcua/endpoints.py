"""Endpoints with their policies, and which channels may open (Part 4, 5.5)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from cryptography import x509

from drivers.opcua import structures
from drivers.opcua.certificates import CertificateFolder, Identity, application_uris, check_time
from drivers.opcua.security_policies import NONE_URI, POLICIES, RsaEnvelope
from drivers.opcua.wire.chunks import ChannelError
from drivers.opcua.wire.security import SecurityMode
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import LocalizedText
from gateway.core.clock import Clock
from gateway.core.role import Role

TRANSPORT: Final = "http://opcfoundation.org/UA-Profile/Transport/uatcp-uasc-uabinary"
ANONYMOUS: Final = "anonymous"  # ids of the ways to log in
USER_NAME: Final = "username"
CERTIFICATE: Final = "certificate"
TOKEN_POLICY: Final = next(iter(POLICIES.values()))  # how passwords are encrypted where the channel does not
_LEVELS: Final = {NONE_URI: 0} | {uri: 10 * place for place, uri in enumerate(POLICIES, 1)}


class EndpointSettings(NamedTuple):
    """What an operator decided."""

    application_uri: str
    product_uri: str
    name: str
    modes: Sequence[SecurityMode]  # NONE only where it is configured
    policies: Sequence[str]  # by URI, without None
    anonymous: Role | None  # what clients without a user may do; None: there are none
    allows_user_names: bool
    allows_certificates: bool


class Endpoints:
    """A `ChannelSecurity`, and what GetEndpoints and FindServers answer."""

    def __init__(
        self, offer: EndpointSettings, identity: Identity, certificates: CertificateFolder, clock: Clock
    ) -> None:
        self.offer: Final = offer
        self.identity: Final = identity
        self._certificates: Final = certificates
        self._clock: Final = clock

    # Channels

    def envelope(self, policy_uri: str, certificate: bytes, thumbprint: bytes) -> RsaEnvelope:
        """As `ChannelSecurity`."""
        if policy_uri not in self.offer.policies:
            raise ChannelError(StatusCode.BadSecurityPolicyRejected, f"the policy {policy_uri[:100]!r}")
        if thumbprint != self.identity.thumbprint:
            reason = "encrypted for another certificate than ours: the client has an old one"
            raise ChannelError(StatusCode.BadCertificateInvalid, reason)
        return RsaEnvelope(
            POLICIES[policy_uri],
            own_certificate=self.identity.certificate,
            own_key=self.identity.key,
            peer=self.check(certificate),
        )

    def check(self, certificate: bytes) -> x509.Certificate:
        """One of a client. Raises ChannelError."""
        return self._certificates.check(certificate, self._judging_ns())

    def check_time(self, certificate: x509.Certificate) -> None:
        """One of a user. Raises ChannelError."""
        check_time(certificate, self._judging_ns(), StatusCode.BadIdentityTokenRejected)

    def _judging_ns(self) -> int | None:
        """The time to judge certificates by; None while ours may be wrong: nobody is cut off by that."""
        return self._clock.wall_ns() if self._clock.is_synchronised() else None

    def uris_of(self, certificate: bytes) -> list[str]:
        """Which application it is for. Raises ChannelError."""
        return application_uris(self.check(certificate))

    def check_mode(self, policy_uri: str, mode: SecurityMode) -> None:
        """As `ChannelSecurity`. Without security anybody may ask what there is."""
        if policy_uri != NONE_URI and mode not in self.offer.modes:
            raise ChannelError(StatusCode.BadSecurityModeRejected, f"the security mode {mode.name}")

    def allows_sessions(self, mode: SecurityMode) -> bool:
        """Whether a channel like this is for more than questions about endpoints."""
        return mode in self.offer.modes

    # Discovery

    def describe(self, url: str) -> structures.ApplicationDescription:
        """Us, at the address by which the client reached us."""
        offer = self.offer
        return structures.ApplicationDescription(
            application_uri=offer.application_uri,
            product_uri=offer.product_uri,
            application_name=LocalizedText(offer.name),
            application_type=structures.ApplicationType.SERVER,
            discovery_urls=[url],
        )

    def descriptions(self, url: str) -> list[structures.EndpointDescription]:
        """The best first: simple clients take it."""
        offer = self.offer
        pairs = [
            (uri, mode)
            for mode in sorted(offer.modes, reverse=True)
            for uri in (offer.policies if mode is not SecurityMode.NONE else [NONE_URI])
        ]
        application = self.describe(url)
        return [
            structures.EndpointDescription(
                endpoint_url=url,
                server=application,
                server_certificate=self.identity.certificate,
                security_mode=mode,
                security_policy_uri=uri,
                user_identity_tokens=self._tokens(uri),
                transport_profile_uri=TRANSPORT,
                security_level=_LEVELS[uri] + mode,
            )
            for uri, mode in pairs
        ]

    def _tokens(self, policy_uri: str) -> list[structures.UserTokenPolicy]:
        """Ways to log in. Without security on the channel they say how a password is encrypted."""
        offer, kind = self.offer, structures.UserTokenType
        uri = TOKEN_POLICY.uri if policy_uri == NONE_URI else None
        ways = (
            (offer.anonymous is not None, ANONYMOUS, kind.ANONYMOUS, None),
            (offer.allows_user_names, USER_NAME, kind.USER_NAME, uri),
            (offer.allows_certificates, CERTIFICATE, kind.CERTIFICATE, uri),
        )
        return [
            structures.UserTokenPolicy(policy_id=name, token_type=token_type, security_policy_uri=policy)
            for is_allowed, name, token_type, policy in ways
            if is_allowed
        ]
