"""A scripted client without I/O, which can also send invalid messages."""

from __future__ import annotations

import datetime
from functools import cache
from typing import Any, Final

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa

from drivers.opcua import structures
from drivers.opcua.security.application_certificate import make_certificate
from drivers.opcua.security.security_policies import (
    NONCE_SIZE,
    NONE_URI,
    POLICIES,
    DerivedKeys,
    RsaEnvelope,
    sign,
)
from drivers.opcua.structures import Structure
from drivers.opcua.wire.chunks import (
    ACKNOWLEDGE,
    CLOSE,
    ERROR,
    MESSAGE,
    OPEN,
    Acknowledge,
    ChunkReader,
    Hello,
    Sizes,
    format_error,
)
from drivers.opcua.wire.conversation import Conversation, Token, open_header
from drivers.opcua.wire.security import SecurityMode
from drivers.opcua.wire.values import NULL_NODE_ID

CLIENT_URI: Final = "urn:test:client"
URL: Final = "opc.tcp://gateway.test:4840/"
SIZES: Final = Sizes(65_535, 65_535, 0, 0)
WALL_NS: Final = int(datetime.datetime(2026, 5, 1, tzinfo=datetime.UTC).timestamp()) * 1_000_000_000


def key_of(name: str, bits: int = 2048) -> rsa.RSAPrivateKey:
    """Return the private key for a name, cached for all tests."""
    return _key_of(name, bits)


@cache
def _key_of(_name: str, bits: int) -> rsa.RSAPrivateKey:
    return rsa.generate_private_key(public_exponent=65537, key_size=bits)


def certificate_of(name: str, bits: int = 2048, uri: str = CLIENT_URI) -> x509.Certificate:
    """Return the certificate for the key with this name."""
    return _certificate_of(name, bits, uri)


@cache
def _certificate_of(name: str, bits: int, uri: str) -> x509.Certificate:
    return make_certificate(key_of(name, bits), uri, [f"{name}.test"], WALL_NS)


def der(certificate: x509.Certificate) -> bytes:
    """Return the certificate in DER encoding."""
    return certificate.public_bytes(serialization.Encoding.DER)


class ScriptedClient:
    """A client whose methods return the bytes to send. `receive` decodes the bytes from the server."""

    def __init__(
        self,
        *,
        policy_uri: str = NONE_URI,
        mode: SecurityMode = SecurityMode.NONE,
        server: x509.Certificate | None = None,
        name: str = "client",
        bits: int = 2048,
        chain: tuple[x509.Certificate, ...] = (),
    ) -> None:
        self.policy_uri = policy_uri
        self.mode = mode
        self.server = server
        self.key = key_of(name, bits)
        self.certificate, *self.issuers = chain or [certificate_of(name, bits)]
        self.conversation = Conversation(message_size_max=16 << 20, chunks_max=10_000)
        self.errors: list[str] = []  # texts of received ERR messages
        self.token = NULL_NODE_ID  # the session's authentication token
        self.server_nonce = b""
        self.lifetime_ms = 0  # as revised by the server
        self._reader = ChunkReader(65_535)
        self._nonce = b""
        self._count = 0

    @property
    def envelope(self) -> RsaEnvelope | None:
        if self.policy_uri == NONE_URI:
            return None
        assert self.server is not None
        return RsaEnvelope(
            POLICIES[self.policy_uri],
            own_certificate=b"".join(map(der, [self.certificate, *self.issuers])),
            own_key=self.key,
            peer=self.server,
        )

    def hello(self, sizes: Sizes = SIZES, url: str = URL) -> bytes:
        return Hello(sizes, url).encode()

    def open(self, *, renew: bool = False, lifetime_ms: int = 60_000, **changes: Any) -> bytes:
        """Encode an OpenSecureChannel request. `changes` overrides its fields."""
        self._count += 1
        self._nonce = bytes((self._count,)) * NONCE_SIZE
        fields = {
            "request_type": int(renew),
            "security_mode": self.mode,
            "client_nonce": self._nonce if self.envelope else None,
            "requested_lifetime": lifetime_ms,
        }
        request = structures.OpenSecureChannelRequest(**(fields | changes))
        body = structures.encode(request)
        return self.conversation.send_open(self._count, body, self.policy_uri, self.envelope)

    def encode_request(self, request: Any) -> bytes:
        """Encode a request for any service, with the session's token."""
        self._count += 1
        request.request_header.request_handle = self._count
        if request.request_header.authentication_token == NULL_NODE_ID:
            request.request_header.authentication_token = self.token
        return self.encode_raw_request(structures.encode(request))

    def encode_raw_request(self, body: bytes) -> bytes:
        """Encode arbitrary bytes as a message."""
        self._count += 1
        return b"".join(self.conversation.send(MESSAGE, self._count, body))

    def close(self) -> bytes:
        return b"".join(
            self.conversation.send(CLOSE, 0, structures.encode(structures.CloseSecureChannelRequest()))
        )

    def receive(self, data: bytes, now_ns: int = 0) -> list[Any]:
        """Decode the server's bytes and return the responses and any Acknowledge message."""
        messages: list[Any] = []
        for chunk in self._reader.feed(data):
            if chunk[:3] == ERROR:
                self.errors.append(format_error(chunk))
            elif chunk[:3] == ACKNOWLEDGE:
                messages.append(Acknowledge.decode(chunk))
                self.conversation.send_chunk_size = messages[-1].sizes.receive_buffer
            elif chunk[:3] == OPEN:
                messages.append(self._on_channel_opened(chunk, now_ns))
            else:
                message = self.conversation.receive(chunk, now_ns)
                if message is not None:
                    messages.append(structures.decode(message.body))
        return messages

    def _on_channel_opened(self, chunk: bytes, now_ns: int) -> Structure:
        message = self.conversation.receive_open(chunk, open_header(chunk), self.envelope)
        response = structures.decode(message.body)
        assert isinstance(response, structures.OpenSecureChannelResponse)
        security_token, envelope = response.security_token, self.envelope
        sending = receiving = None
        if envelope is not None:
            server_nonce = response.server_nonce or b""
            sending = DerivedKeys(envelope.policy, secret=server_nonce, seed=self._nonce)
            receiving = DerivedKeys(envelope.policy, secret=self._nonce, seed=server_nonce)
        self.conversation.channel_id = security_token.channel_id
        self.lifetime_ms = security_token.revised_lifetime
        token = Token(security_token.token_id, self.mode, sending, receiving, 1 << 62)
        self.conversation.add_token(token, use_now=True, now_ns=now_ns)
        return response

    # Sessions

    def create_session(self, **changes: Any) -> structures.CreateSessionRequest:
        fields: dict[str, Any] = {
            "client_description": structures.ApplicationDescription(application_uri=CLIENT_URI),
            "endpoint_url": URL,
            "session_name": "test",
            "client_nonce": bytes(NONCE_SIZE),
            "client_certificate": der(self.certificate) if self.envelope else None,
            "requested_session_timeout": 30_000.0,
        }
        return structures.CreateSessionRequest(**(fields | changes))

    def on_session_created(self, response: structures.CreateSessionResponse) -> None:
        """Use the response's token and nonce from now on."""
        self.token = response.authentication_token
        self.server_nonce = response.server_nonce or b""

    def activate_session(self, token: Structure | None = None) -> structures.ActivateSessionRequest:
        signature = structures.SignatureData()
        if self.server is not None and self.envelope is not None:
            policy = self.envelope.policy
            signature.algorithm = policy.signature_algorithm
            signature.signature = sign(policy, self.key, der(self.server) + self.server_nonce)
        return structures.ActivateSessionRequest(client_signature=signature, user_identity_token=token)


def talk(client: ScriptedClient, server: Any, *messages: bytes, now_ns: int = 0) -> list[Any]:
    """Send messages to a `ServerChannel` and return its decoded responses.

    Its events go to `server.events`.
    """
    for message in messages:
        server.events += server.channel.receive(message, now_ns)
    return client.receive(b"".join(server.channel.to_send(now_ns)), now_ns)
