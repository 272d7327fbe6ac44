"""OPC UA Secure Conversation: splits messages into numbered, signed and encrypted chunks (Part 6, 6.7)."""

from __future__ import annotations

import struct
from typing import Final, NamedTuple

from drivers.opcua.wire import binary
from drivers.opcua.wire.chunks import (
    CHUNK_SIZE_MIN,
    CLOSE,
    HEADER,
    MESSAGE,
    OPEN,
    ChannelError,
    format_error,
)
from drivers.opcua.wire.security import Envelope, Keys, SecurityMode
from drivers.opcua.wire.status_codes import StatusCode

_UINT32: Final = struct.Struct("<I")
_SEQUENCE: Final = struct.Struct("<II")  # sequence number, request id
_SYMMETRIC: Final = struct.Struct("<3scIII")  # chunk header, channel id, token id
# a sequence number above WRAP_AFTER may wrap around to one below WRAP_BELOW
WRAP_AFTER: Final = 4_294_966_271
WRAP_BELOW: Final = 1024
TOKENS_MAX: Final = 3  # the current token, the previous one, and a new one not used yet
OPEN_SIZE_MAX: Final = 4096  # maximum encrypted size of an OPN chunk: each block takes 1 ms to decrypt
CERTIFICATE_SIZE_MAX: Final = 16_384


class Token(NamedTuple):
    """A security token: its id, security mode, symmetric keys and expiry time."""

    id: int
    mode: SecurityMode
    sending: Keys | None  # None: nothing is signed or encrypted
    receiving: Keys | None
    expires_ns: int  # messages that use the token are rejected after this time


class Message(NamedTuple):
    """A complete message, reassembled from its chunks."""

    type: bytes
    request_id: int
    body: bytes


class OpenHeader(NamedTuple):
    """The unverified security header of an OPN chunk, which identifies the peer that opens or renews a
    channel.
    """

    channel_id: int
    policy_uri: str
    certificate: bytes | None
    receiver_thumbprint: bytes | None
    size: int


def open_header(chunk: bytes) -> OpenHeader:
    """Parse the unencrypted header of an OPN chunk (6.7.2.3)."""
    try:
        (channel_id,) = _UINT32.unpack_from(chunk, HEADER.size)
        uri, at = binary.read_string(chunk, HEADER.size + 4, 0)
        certificate, at = binary.read_byte_string(chunk, at, 0)
        thumbprint, at = binary.read_byte_string(chunk, at, 0)
    except binary.CODEC_ERRORS as error:
        raise ChannelError(
            StatusCode.BadDecodingError, f"malformed OpenSecureChannel message: {error}"
        ) from error
    if len(certificate or b"") > CERTIFICATE_SIZE_MAX:
        raise ChannelError(
            StatusCode.BadCertificateInvalid, f"certificate too large: {len(certificate or b'')} bytes"
        )
    return OpenHeader(channel_id, uri or "", certificate, thumbprint, at)


class Conversation:
    """Sends and receives the messages of one secure channel.

    Raises ChannelError for a chunk that fails verification.
    """

    def __init__(self, *, message_size_max: int, chunks_max: int) -> None:
        """Initialise the channel with the limits for incoming messages."""
        self.channel_id = 0
        self.message_size_max = message_size_max
        self.chunks_max = chunks_max
        # The peer's limits
        self.send_chunk_size = CHUNK_SIZE_MIN
        self.send_message_size_max = 0
        self.send_chunks_max = 0

        self.token: Token | None = None  # used for sending
        self._tokens: dict[int, Token] = {}  # at most TOKENS_MAX
        self._sent = 0  # last sequence numbers sent and received
        self._received: int | None = None
        self._request_id = 0  # request id of the message being received
        self.abort_reason = ""  # the peer's reason for aborting its last message, if any
        self._parts: list[bytes] = []
        self._size = 0

    # Tokens

    @property
    def has_partial_message(self) -> bool:
        """Whether a message has been only partly received."""
        return bool(self._parts)

    def add_token(self, token: Token, *, use_now: bool, now_ns: int) -> None:
        """Accept `token` for incoming messages.

        It is used for sending at once if `use_now`, otherwise once the peer has used it.
        """
        tokens = self._tokens
        for existing in list(tokens.values()):
            if existing is not self.token and (existing.expires_ns < now_ns or len(tokens) >= TOKENS_MAX):
                del tokens[existing.id]
        tokens[token.id] = token
        if use_now or self.token is None:
            self.token = token

    # Sending

    def send(self, kind: bytes, request_id: int, body: bytes) -> list[bytes]:
        """Encode a message as chunks. Raises ValueError if it exceeds the peer's limits."""
        token = self.token
        assert token is not None  # callers send only on an open channel
        capacity = self._body_capacity(token)
        count = -(-len(body) // capacity)
        if 0 < self.send_message_size_max < len(body) or 0 < self.send_chunks_max < count:
            raise ValueError(f"message of {len(body)} bytes exceeds the peer's limit")
        if count <= 1:
            return [self._seal(token, kind, b"F", request_id, body)]
        last = (count - 1) * capacity
        chunks = [
            self._seal(token, kind, b"C", request_id, body[at : at + capacity])
            for at in range(0, last, capacity)
        ]
        chunks.append(self._seal(token, kind, b"F", request_id, body[last:]))
        return chunks

    def _body_capacity(self, token: Token) -> int:
        """Return the number of body bytes that fit into one chunk (6.7.2.5)."""
        size, keys = self.send_chunk_size - _SYMMETRIC.size, token.sending
        if keys is None:
            return size - _SEQUENCE.size
        if token.mode is SecurityMode.SIGN:
            return size - _SEQUENCE.size - keys.signature_size
        return size // keys.block_size * keys.block_size - _SEQUENCE.size - keys.signature_size - 1

    def _seal(self, token: Token, kind: bytes, final: bytes, request_id: int, body: bytes) -> bytes:
        keys = token.sending
        plaintext = _SEQUENCE.pack(self._next_number(), request_id) + body
        if keys is None:
            header = _SYMMETRIC.pack(kind, final, 16 + len(plaintext), self.channel_id, token.id)
            return header + plaintext
        is_encrypted = token.mode is SecurityMode.SIGN_AND_ENCRYPT
        if is_encrypted:
            padding = -(len(plaintext) + 1 + keys.signature_size) % keys.block_size
            plaintext += bytes((padding,)) * (padding + 1)
        size = 16 + len(plaintext) + keys.signature_size
        header = _SYMMETRIC.pack(kind, final, size, self.channel_id, token.id)
        plaintext += keys.sign(header + plaintext)
        return header + (keys.encrypt(plaintext) if is_encrypted else plaintext)

    def _next_number(self) -> int:
        self._sent = 1 if self._sent > WRAP_AFTER else self._sent + 1
        return self._sent

    def send_open(self, request_id: int, body: bytes, policy_uri: str, envelope: Envelope | None) -> bytes:
        """Encode an OPN message, which is always a single chunk."""
        plaintext = _SEQUENCE.pack(self._next_number(), request_id) + body
        parts: list[bytes] = [_UINT32.pack(self.channel_id)]
        binary.write_string(policy_uri, parts.append)
        binary.write_byte_string(envelope.own_certificate if envelope else None, parts.append)
        binary.write_byte_string(envelope.peer_thumbprint if envelope else None, parts.append)
        header = b"".join(parts)
        if envelope is None:
            return HEADER.pack(OPEN, b"F", HEADER.size + len(header) + len(plaintext)) + header + plaintext
        block = envelope.plain_block_size
        extra = int(envelope.has_extra_padding)
        padding = -(len(plaintext) + 1 + extra + envelope.signature_size) % block
        plaintext += bytes((padding & 0xFF,)) * (padding + 1) + bytes((padding >> 8,)) * extra
        blocks = (len(plaintext) + envelope.signature_size) // block
        size = HEADER.size + len(header) + blocks * envelope.cipher_block_size
        header = HEADER.pack(OPEN, b"F", size) + header
        return header + envelope.encrypt(plaintext + envelope.sign(header + plaintext))

    # Receiving

    def receive(self, chunk: bytes, now_ns: int) -> Message | None:
        """Process a chunk. Return the message if this chunk completes it, otherwise None."""
        kind = chunk[:3]
        if kind not in {MESSAGE, CLOSE}:
            raise ChannelError(StatusCode.BadTcpMessageTypeInvalid, f"unexpected {kind.decode()} message")
        try:
            _, final, _, channel_id, token_id = _SYMMETRIC.unpack_from(chunk)
        except struct.error:
            raise ChannelError(StatusCode.BadDecodingError, f"chunk too short: {len(chunk)} bytes") from None
        if channel_id != self.channel_id:
            raise ChannelError(
                StatusCode.BadTcpSecureChannelUnknown, f"chunk for unknown channel {channel_id}"
            )
        token = self._tokens.get(token_id)
        if token is None or token.expires_ns < now_ns:
            raise ChannelError(
                StatusCode.BadSecureChannelTokenUnknown,
                f"security token {token_id} {'is unknown' if token is None else 'has expired'}",
            )
        body = _unseal(token, chunk)
        number, request_id = _SEQUENCE.unpack_from(body)
        self._check_number(number)
        if self.token is None or token_id > self.token.id:
            self.token = token  # the peer has switched to the new token, so send with it too
        return self._assemble(kind, final, request_id, body[_SEQUENCE.size :])

    def receive_open(self, chunk: bytes, header: OpenHeader, envelope: Envelope | None) -> Message:
        """Decrypt and verify an OPN chunk, and return its message."""
        plaintext = chunk[header.size :]
        if len(plaintext) > OPEN_SIZE_MAX:
            reason = f"OpenSecureChannel message too large: {len(plaintext)} bytes"
            raise ChannelError(StatusCode.BadTcpMessageTooLarge, reason)
        if envelope is not None:
            try:
                plaintext = envelope.decrypt(plaintext)
            except ValueError as error:
                raise ChannelError(
                    StatusCode.BadSecurityChecksFailed, f"decryption failed: {error}"
                ) from error
            end = len(plaintext) - envelope.peer_signature_size
            if end < _SEQUENCE.size + 1 or not envelope.verify(
                chunk[: header.size] + plaintext[:end], plaintext[end:]
            ):
                raise ChannelError(StatusCode.BadSecurityChecksFailed, "invalid signature")
            plaintext = _without_padding(plaintext[:end], has_extra=envelope.peer_has_extra_padding)
        if len(plaintext) < _SEQUENCE.size:
            raise ChannelError(StatusCode.BadDecodingError, "OpenSecureChannel message has no body")
        number, request_id = _SEQUENCE.unpack_from(plaintext)
        self._check_number(number)
        return Message(OPEN, request_id, plaintext[_SEQUENCE.size :])

    def _check_number(self, number: int) -> None:
        last, self._received = self._received, number
        if last is None or number == last + 1 or (last > WRAP_AFTER and number < WRAP_BELOW):
            return
        raise ChannelError(
            StatusCode.BadSequenceNumberInvalid,
            f"sequence number {number} after {last}: chunk lost or repeated",
        )

    def _assemble(self, kind: bytes, final: bytes, request_id: int, body: bytes) -> Message | None:
        if final == b"A":
            self.abort_reason = format_error(body, 0)
            self._discard_parts()
            return None
        if self._parts and request_id != self._request_id:
            raise ChannelError(
                StatusCode.BadSecurityChecksFailed,
                f"chunk of request {request_id} inside the message of request {self._request_id}",
            )
        if final == b"F" and not self._parts and len(body) <= self.message_size_max:
            return Message(kind, request_id, body)
        self._request_id = request_id
        self._parts.append(body)
        self._size += len(body)
        if self._size > self.message_size_max or len(self._parts) > self.chunks_max:
            size, count = self._size, len(self._parts)
            self._discard_parts()
            raise ChannelError(
                StatusCode.BadTcpMessageTooLarge,
                f"message too large: at least {size} bytes in {count} chunks",
            )
        if final != b"F":
            return None
        assembled = b"".join(self._parts)
        self._discard_parts()
        return Message(kind, request_id, assembled)

    def _discard_parts(self) -> None:
        self._parts = []
        self._size = 0


def _unseal(token: Token, chunk: bytes) -> bytes:
    """Decrypt and verify a chunk, and return its sequence header and body."""
    keys = token.receiving
    plaintext = chunk[_SYMMETRIC.size :]
    if keys is not None:
        is_encrypted = token.mode is SecurityMode.SIGN_AND_ENCRYPT
        if is_encrypted:
            if len(plaintext) % keys.block_size:
                raise ChannelError(
                    StatusCode.BadSecurityChecksFailed,
                    "chunk size is not a multiple of the cipher block size",
                )
            plaintext = keys.decrypt(plaintext)
        end = len(plaintext) - keys.signature_size
        if end < _SEQUENCE.size or not keys.verify(
            chunk[: _SYMMETRIC.size] + plaintext[:end], plaintext[end:]
        ):
            raise ChannelError(StatusCode.BadSecurityChecksFailed, "invalid signature")
        plaintext = _without_padding(plaintext[:end], has_extra=False) if is_encrypted else plaintext[:end]
    if len(plaintext) < _SEQUENCE.size:
        raise ChannelError(StatusCode.BadDecodingError, f"chunk too short: {len(chunk)} bytes")
    return plaintext


def _without_padding(plaintext: bytes, *, has_extra: bool) -> bytes:
    """Strip the padding that precedes the signature, including its size byte and the extra size byte used
    with long keys.
    """
    if has_extra:
        size = (plaintext[-1] << 8 | plaintext[-2]) + 2
    else:
        size = plaintext[-1] + 1
    if size > len(plaintext) - _SEQUENCE.size:
        raise ChannelError(StatusCode.BadSecurityChecksFailed, "padding is longer than the message")
    return plaintext[:-size]
