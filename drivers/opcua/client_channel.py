"""The client side of a connection, without I/O: handshake, secure channel, requests and responses."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, NamedTuple

from cryptography import x509

from drivers.opcua import structures
from drivers.opcua.security.certificates import Identity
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
from gateway.core.errors import RemoteProtocolError

CHUNK_SIZE: Final = 65_535
MESSAGE_SIZE_MAX: Final = 16 << 20
CHUNKS_MAX: Final = 4096
LIFETIME_MS: Final = 3_600_000


class Security(NamedTuple):
    """The security settings for a connection to a server."""

    policy_uri: str = NONE_URI
    mode: SecurityMode = SecurityMode.NONE
    server_certificate: bytes = b""
    identity: Identity | None = None  # our certificate and key; None only without security


class ClientChannel:
    """The client side of a secure channel. Call `hello`, then `open`, and then send requests."""

    def __init__(self, url: str, security: Security, random: Callable[[int], bytes]) -> None:
        self.security: Final = security
        self.token = NULL_NODE_ID  # the session's authentication token, sent in each request header
        self._url: Final = url
        self._conversation: Final = Conversation(message_size_max=MESSAGE_SIZE_MAX, chunks_max=CHUNKS_MAX)
        self._reader: Final = ChunkReader(CHUNK_SIZE)
        self._nonce: Final = random(NONCE_SIZE)
        self._count = 0
        self._envelope: RsaEnvelope | None = None
        if security.identity is not None and security.policy_uri != NONE_URI:
            self._envelope = RsaEnvelope(
                POLICIES[security.policy_uri],
                own_certificate=security.identity.certificate,
                own_key=security.identity.key,
                peer=x509.load_der_x509_certificate(security.server_certificate),
            )

    def hello(self) -> bytes:
        """Return the encoded Hello message, which is sent first."""
        return Hello(Sizes(CHUNK_SIZE, CHUNK_SIZE, MESSAGE_SIZE_MAX, CHUNKS_MAX), self._url).encode()

    def open(self) -> bytes:
        """Return an encoded OpenSecureChannel request."""
        request = structures.OpenSecureChannelRequest(
            security_mode=self.security.mode,
            client_nonce=self._nonce if self._envelope else None,
            requested_lifetime=LIFETIME_MS,
        )
        self._count += 1
        body = structures.encode(request)
        return self._conversation.send_open(self._count, body, self.security.policy_uri, self._envelope)

    def encode_request(self, request: Any) -> tuple[int, bytes]:
        """Encode a request.

        Return its request handle, which identifies the response, and the bytes to send.
        """
        self._count += 1
        header = request.request_header
        header.request_handle, header.authentication_token = self._count, self.token
        chunks = self._conversation.send(MESSAGE, self._count, structures.encode(request))
        return self._count, b"".join(chunks)

    def prove(self, data: bytes) -> structures.SignatureData:
        """Sign `data` to prove that we hold the private key of our certificate."""
        identity, envelope = self.security.identity, self._envelope
        if identity is None or envelope is None:
            return structures.SignatureData()
        policy = envelope.policy
        return structures.SignatureData(
            algorithm=policy.signature_algorithm, signature=sign(policy, identity.key, data)
        )

    def receive(self, data: bytes, now_ns: int) -> list[Structure | Acknowledge]:
        """Process received bytes and return the complete responses in order.

        Raises RemoteProtocolError, which includes the server's reason if the server sent an error.
        """
        responses: list[Structure | Acknowledge] = []
        for chunk in self._reader.feed(data):
            kind = chunk[:3]
            if kind == ERROR:
                raise RemoteProtocolError(f"the server sent an error: {format_error(chunk)}")
            if kind == ACKNOWLEDGE:
                acknowledge = Acknowledge.decode(chunk)
                self._conversation.send_chunk_size = min(CHUNK_SIZE, acknowledge.sizes.receive_buffer)
                responses.append(acknowledge)
            elif kind == OPEN:
                responses.append(self._handle_open_response(chunk, now_ns))
            else:
                message = self._conversation.receive(chunk, now_ns)
                if message is not None:
                    responses.append(structures.decode(message.body))
                elif self._conversation.abort_reason:
                    reason = self._conversation.abort_reason
                    raise RemoteProtocolError(f"the server aborted its response: {reason}")
        return responses

    def _handle_open_response(self, chunk: bytes, now_ns: int) -> Structure:
        message = self._conversation.receive_open(chunk, open_header(chunk), self._envelope)
        response = structures.decode(message.body)
        if not isinstance(response, structures.OpenSecureChannelResponse):
            raise RemoteProtocolError(f"{type(response).__name__} instead of OpenSecureChannelResponse")
        security_token, server_nonce = response.security_token, response.server_nonce or b""
        sending = receiving = None
        if self._envelope is not None:
            policy = self._envelope.policy
            sending = DerivedKeys(policy, secret=server_nonce, seed=self._nonce)
            receiving = DerivedKeys(policy, secret=self._nonce, seed=server_nonce)
        self._conversation.channel_id = security_token.channel_id
        expires_ns = now_ns + security_token.revised_lifetime * 1_250_000
        token = Token(security_token.token_id, self.security.mode, sending, receiving, expires_ns)
        self._conversation.add_token(token, use_now=True, now_ns=now_ns)
        return response
