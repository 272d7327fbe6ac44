"""The secure channel without I/O: handshake, tokens, sequence numbers, signatures and protocol violations."""

from __future__ import annotations

import struct

import pytest

from drivers.opcua import structures
from drivers.opcua.channel import (
    CHUNK_SIZE_MAX,
    OPEN_TIMEOUT_NS,
    UNAUTHENTICATED_SIZE_MAX,
    Closed,
    Failed,
    Request,
)
from drivers.opcua.security.security_policies import NONE_URI, POLICIES
from drivers.opcua.wire.chunks import MESSAGE, Sizes
from drivers.opcua.wire.conversation import WRAP_AFTER
from drivers.opcua.wire.security import SecurityMode
from drivers.opcua.wire.status_codes import StatusCode
from tests.drivers.opcua.channel_rig import Server, client_of, open_channel_pair, read
from tests.drivers.opcua.scripted_client import (
    URL,
    ScriptedClient,
    certificate_of,
    talk,
)
from tests.support.declared_limits import reaches

pytestmark = pytest.mark.slow

SECOND = 1_000_000_000
SIGNED = (SecurityMode.SIGN, SecurityMode.SIGN_AND_ENCRYPT)
WAYS = [(NONE_URI, SecurityMode.NONE), *((uri, mode) for uri in POLICIES for mode in SIGNED)]
NAMES = [f"{uri.partition('#')[2]}-{mode.name}" for uri, mode in WAYS]


@pytest.mark.parametrize(("uri", "mode"), WAYS, ids=NAMES)
def test_messages_of_any_length_go_both_ways(uri, mode):
    client, server = open_channel_pair(uri, mode)
    for size in (0, 1, 15, 16, 17, 70_000, 200_000):
        request = read(size)
        talk(client, server, client.encode_request(request))
        event = server.events.pop()
        assert isinstance(event, Request)
        assert structures.decode(event.body) == request
        server.channel.send(event.id, event.body)
        sent = server.channel.to_send(0)
        assert max(map(len, sent)) <= CHUNK_SIZE_MAX
        assert client.receive(b"".join(sent)) == [request]


@pytest.mark.parametrize(("uri", "mode"), WAYS, ids=NAMES)
def test_messages_can_arrive_byte_by_byte(uri, mode):
    client, server = client_of(uri, mode), Server()
    responses = talk(client, server, *(bytes((byte,)) for byte in client.hello() + client.open()))
    assert len(responses) == 2
    talk(client, server, *(bytes((byte,)) for byte in client.encode_request(read())))
    assert len(server.events) == 1


@pytest.mark.integration
@pytest.mark.parametrize("bits", [(3072, 2048), (2048, 3072), (3072, 3072)])
@pytest.mark.parametrize("uri", POLICIES)
def test_long_keys_have_longer_padding(uri, bits):
    server_bits, client_bits = bits
    client = ScriptedClient(
        policy_uri=uri, mode=SecurityMode.SIGN, server=certificate_of("server", server_bits), bits=client_bits
    )
    server = Server(bits=server_bits)
    assert len(talk(client, server, client.hello(), client.open())) == 2


def test_buffers_are_the_smaller_of_both_sides():
    client, server = client_of(), Server()
    (response,) = talk(client, server, client.hello(Sizes(10_000, 9_000, 50_000, 3)))
    assert response.sizes[:2] == (9_000, 10_000)
    assert server.channel.endpoint_url == URL
    talk(client, server, client.open())
    server.channel.send(1, bytes(20_000))
    assert [len(chunk) <= 10_000 for chunk in server.channel.to_send(0)] == [True] * 3
    assert server.channel.response_size_max == 50_000
    for size in (50_001, 30_000):  # too long, too many chunks
        with pytest.raises(ValueError, match="exceeds the peer's limit"):
            server.channel.send(1, bytes(size))


# Tokens


def test_server_uses_renewed_token_after_client_does():
    client, server = open_channel_pair(*WAYS[2])
    old = client.conversation.token
    renewal = client.open(renew=True)
    late = client.encode_request(read())  # uses the old token, and is in flight when the new one is issued
    server.events += server.channel.receive(renewal + late, 0)
    before = server.channel.to_send(0)
    server.channel.send(5, structures.encode(read()))
    assert token_of(server.channel.to_send(0)[0]) == 1
    client.receive(b"".join(before))
    assert client.conversation.token != old
    talk(client, server, client.encode_request(read()))
    server.channel.send(6, structures.encode(read()))
    assert token_of(server.channel.to_send(0)[0]) == 2
    assert len(server.events) == 2


def token_of(chunk: bytes) -> int:
    return int(struct.unpack_from("<I", chunk, 12)[0])


def test_repeated_renewal_keeps_few_tokens():
    client, server = open_channel_pair(*WAYS[2])
    for count in range(50):
        now_ns = count * SECOND
        talk(client, server, client.open(renew=True, lifetime_ms=3_000), now_ns=now_ns)
        talk(client, server, client.encode_request(read()), now_ns=now_ns)
        assert len(server.channel.conversation._tokens) <= 3
    assert len(server.events) == 50
    assert client.errors == []


def test_a_token_that_is_not_renewed_ends_the_channel():
    client, server = open_channel_pair(*WAYS[2])
    assert client.lifetime_ms == 60_000
    deadline_ns = server.channel.deadline_ns()
    assert deadline_ns == 75 * SECOND
    assert server.channel.on_deadline(deadline_ns - 1) == []
    (failed,) = server.channel.on_deadline(deadline_ns)
    assert failed.status == StatusCode.BadSecureChannelTokenUnknown


def test_expired_token_is_rejected():
    client, server = open_channel_pair(*WAYS[2])
    talk(client, server, client.encode_request(read()), now_ns=76 * SECOND)
    assert client.errors == ["BadSecureChannelTokenUnknown: security token 1 has expired"]


def test_client_that_opens_no_channel_times_out():
    server = Server()
    assert server.channel.to_send(5) == []
    assert server.channel.deadline_ns() == OPEN_TIMEOUT_NS + 5
    (failed,) = server.channel.on_deadline(OPEN_TIMEOUT_NS + 5)
    assert failed.status == StatusCode.BadTimeout


# Sequence numbers


def test_sequence_numbers_wrap():
    client, server = open_channel_pair(*WAYS[2])
    for conversation in (client.conversation, server.channel.conversation):
        conversation._sent = conversation._received = WRAP_AFTER - 1
    for _ in range(4):
        talk(client, server, client.encode_request(read()))
        server.channel.send(5, structures.encode(read()))
        assert len(talk(client, server)) == 1
    assert client.conversation._sent == 2


def test_a_repeated_message_ends_the_channel():
    client, server = open_channel_pair(*WAYS[2])
    message = client.encode_request(read())
    talk(client, server, message, message)
    assert isinstance(server.events[0], Request)
    assert server.events[1].status == StatusCode.BadSequenceNumberInvalid
    assert len(client.errors) == 1
    assert server.channel.receive(client.encode_request(read()), 0) == []


# Protocol violations


@pytest.mark.parametrize(("uri", "mode"), WAYS[1:], ids=NAMES[1:])
def test_modified_byte_is_detected_at_any_offset(uri, mode):
    length = len(open_channel_pair(uri, mode)[0].encode_request(read()))
    for offset in {16, 24, length // 2, length - 33, length - 1}:
        client, server = open_channel_pair(uri, mode)
        message = bytearray(client.encode_request(read()))
        message[offset] ^= 1
        talk(client, server, bytes(message))
        assert [event.status for event in server.events] == [StatusCode.BadSecurityChecksFailed]


def test_untrusted_client_receives_error():
    client, server = client_of(*WAYS[1], name="stranger"), Server()
    talk(client, server, client.hello(), client.open())
    assert client.errors == ["BadCertificateUntrusted: a stranger"]


def _second_hello(client: ScriptedClient) -> bytes:
    return client.hello()


def _second_open(client: ScriptedClient) -> bytes:
    return client.open()


def _other_mode(client: ScriptedClient) -> bytes:
    return client.open(renew=True, security_mode=SecurityMode.SIGN)


def _short_nonce(client: ScriptedClient) -> bytes:
    return client.open(renew=True, client_nonce=b"short")


def _unknown_mode(client: ScriptedClient) -> bytes:
    return client.open(renew=True, security_mode=9)


def _other_channel(client: ScriptedClient) -> bytes:
    client.conversation.channel_id += 1
    return client.encode_request(read())


def _unknown_token(client: ScriptedClient) -> bytes:
    assert client.conversation.token is not None
    client.conversation.token = client.conversation.token._replace(id=99)
    return client.encode_request(read())


def _other_request_within(client: ScriptedClient) -> bytes:
    first = client.conversation.send(MESSAGE, 5, bytes(70_000))[0]
    client.conversation._sent -= 1
    return first + client.encode_request(read())


@pytest.mark.parametrize(
    ("say", "status"),
    [
        (_second_hello, StatusCode.BadTcpMessageTypeInvalid),
        (_second_open, StatusCode.BadRequestTypeInvalid),
        (_other_mode, StatusCode.BadSecurityModeRejected),
        (_short_nonce, StatusCode.BadNonceInvalid),
        (_unknown_mode, StatusCode.BadSecurityModeRejected),
        (_other_channel, StatusCode.BadTcpSecureChannelUnknown),
        (_unknown_token, StatusCode.BadSecureChannelTokenUnknown),
        (_other_request_within, StatusCode.BadSecurityChecksFailed),
        (lambda _client: b"GET / HTTP/1.1\r\n\r\n", StatusCode.BadTcpMessageTypeInvalid),
        (lambda _client: b"MSGF\xff\xff\xff\x7f", StatusCode.BadTcpMessageTooLarge),
        (lambda _client: b"MSGF\x01\0\0\0", StatusCode.BadDecodingError),
        (lambda _client: b"MSGF\x0a\0\0\0\0\0", StatusCode.BadDecodingError),
        (lambda _client: b"ACKF\x08\0\0\0", StatusCode.BadTcpMessageTypeInvalid),
    ],
)
def test_protocol_violation_returns_status(say, status):
    client, server = open_channel_pair(*WAYS[2])
    talk(client, server, say(client))
    assert [event.status for event in server.events] == [status]
    assert client.errors[0].startswith(status.name)


@pytest.mark.parametrize("first", ["open", "ask"])
def test_hello_must_be_first_message(first):
    client, server = client_of(), Server()
    other = open_channel_pair()[0]
    talk(client, server, client.open() if first == "open" else other.encode_request(read()))
    assert client.errors[0].startswith("BadTcpMessageTypeInvalid")


@reaches("drivers.opcua.channel.UNAUTHENTICATED_SIZE_MAX")
def test_message_size_is_limited_for_unauthenticated_clients():
    client, server = client_of(), Server()
    talk(client, server, client.hello(), client.open())
    talk(client, server, client.encode_request(read(UNAUTHENTICATED_SIZE_MAX)))
    assert client.errors[0].startswith("BadTcpMessageTooLarge")


def test_oversized_open_secure_channel_message_is_rejected():
    client, server = client_of(*WAYS[2]), Server()
    long = structures.RequestHeader(audit_entry_id="x" * 40_000)
    talk(client, server, client.hello(), client.open(request_header=long))
    assert client.errors[0].startswith("BadTcpMessageTooLarge: OpenSecureChannel message too large: 48")


@reaches("drivers.opcua.server.MESSAGE_SIZE_MAX")
def test_endless_chunks_are_rejected():
    client, server = open_channel_pair(message_size_max=100_000)
    endless = client.conversation.send(MESSAGE, 5, bytes(3_000_000))[:-1]
    talk(client, server, b"".join(endless))
    assert client.errors[0].startswith("BadTcpMessageTooLarge")
    conversation = server.channel.conversation
    assert (conversation._parts, conversation._size) == ([], 0)


def test_number_of_empty_chunks_is_limited():
    client, server = open_channel_pair(message_size_max=100_000)
    conversation = client.conversation
    assert conversation.token is not None
    for _ in range(server.channel.sizes.chunks_max + 1):
        assert client.errors == []
        talk(client, server, conversation._seal(conversation.token, MESSAGE, b"C", 5, b""))
    assert client.errors[0].startswith("BadTcpMessageTooLarge")
    assert server.channel.conversation._parts == []


def test_aborted_message_is_discarded():
    client, server = open_channel_pair()
    first, *_ = client.conversation.send(MESSAGE, 5, bytes(200_000))
    client.conversation._sent = 2
    abort = bytearray(client.encode_raw_request(b"gave up"))
    abort[3:4] = b"A"
    talk(client, server, first, bytes(abort), client.encode_request(read()))
    assert [type(event) for event in server.events] == [Request]


def test_closing_channel_emits_event():
    client, server = open_channel_pair(*WAYS[2])
    talk(client, server, client.close())
    assert server.events == [Closed()]
    assert server.channel.deadline_ns() is None


def test_failure_is_sent_once():
    server = Server()
    assert server.channel.fail(StatusCode.BadShutdown, "bye") == Failed(StatusCode.BadShutdown, "bye")
    server.channel.fail(StatusCode.BadShutdown, "bye")
    assert len(server.channel.to_send(0)) == 1
