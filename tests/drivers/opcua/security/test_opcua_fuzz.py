"""Fuzzing: corrupted messages produce a standard status code and never an internal error."""

from __future__ import annotations

import random
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.opcua import structures
from drivers.opcua.channel import Closed, Failed, Request
from drivers.opcua.security.security_policies import NONE_URI, POLICIES
from drivers.opcua.wire.security import SecurityMode
from drivers.opcua.wire.values import (
    NodeId,
)
from gateway.core.alarms import AlarmState
from gateway.core.errors import RemoteProtocolError
from tests.drivers.opcua.alarm_list import AlarmList
from tests.drivers.opcua.attached import AttachedServer
from tests.drivers.opcua.channel_rig import open_channel_pair, read
from tests.drivers.opcua.fuzz_messages import ALARM, SESSION_REQUESTS, messages, random_structure
from tests.drivers.opcua.served import SITE, ServedSite

SPOILED = 100_000
SPOILED_EACH = 10  # per example: `script/torture --fuzz 100000 --only corrupted_bytes` runs a million
CHANNELS = 1_000
REQUESTS = 5_000


def corrupt(dice: random.Random, octets: bytes) -> bytes:
    """Return `octets` with some bytes changed, removed or inserted."""
    data = bytearray(octets)
    for _ in range(dice.randint(1, 4)):
        offset = dice.randrange(len(data))
        match dice.randrange(5):
            case 0:
                data[offset] = dice.randrange(256)
            case 1:
                data[offset] ^= 1 << dice.randrange(8)
            case 2:
                data[offset : offset + 4] = dice.choice(
                    (b"\xff\xff\xff\xff", b"\xff\xff\xff\x7f", b"\0\0\0\1")
                )
            case 3:
                del data[offset : offset + dice.randint(1, 8)]
            case 4:
                data[offset:offset] = dice.randbytes(dice.randint(1, 8))
        data = data or bytearray(1)
    return bytes(data)


@pytest.mark.long
def test_many_corrupted_messages_are_decoded_or_rejected():
    dice = random.Random(1)
    decoded = rejected = 0
    for _ in range(SPOILED):
        octets = corrupt(dice, dice.choice(messages()))
        try:
            structures.decode(octets)
        except RemoteProtocolError:
            rejected += 1
        else:
            decoded += 1
    assert min(decoded, rejected) > SPOILED // 20


@given(st.binary(max_size=200))
def test_arbitrary_bytes_are_decoded_or_rejected(octets):
    for start in (b"", b"\1\0\x77\2", b"\1\0\xf1\2"):  # ReadRequest, CreateMonitoredItemsRequest
        try:
            message = structures.decode(start + octets)
        except RemoteProtocolError:
            continue
        assert structures.decode(structures.encode(message)) == message or "nan" in repr(message)


@given(st.integers(0, (1 << 63) - 1))
def test_corrupted_bytes_are_decoded_as_requests_or_rejected(seed):
    """Corrupt either the message or its chunk, and pass it through a channel to the decoder."""
    dice = random.Random(seed)
    client, server = open_channel_pair()
    for _ in range(SPOILED_EACH):
        body = dice.choice(messages())
        is_chunk_spoiled = dice.random() < 0.5
        data = client.encode_raw_request(body if is_chunk_spoiled else corrupt(dice, body))
        events = server.channel.receive(corrupt(dice, data) if is_chunk_spoiled else data, 0)
        assert server.channel.conversation._size <= server.channel.sizes.message_max
        for event in events:
            if isinstance(event, Request):
                with suppress(RemoteProtocolError):
                    structures.decode(event.body)
            else:
                assert isinstance(event, Failed | Closed)
                client, server = open_channel_pair()


@pytest.mark.integration
@pytest.mark.parametrize("way", [(NONE_URI, SecurityMode.NONE), (next(iter(POLICIES)), SecurityMode.SIGN)])
@pytest.mark.parametrize("channels", [250, pytest.param(CHANNELS, marks=pytest.mark.long)])
def test_corrupted_chunks_produce_only_events(way, channels):
    dice = random.Random(2)
    failures = 0
    for _ in range(channels if way[0] == NONE_URI else channels // 10):
        client, server = open_channel_pair(*way)
        message = client.encode_request(read(dice.choice((3, 70_000))))
        data = dice.choice((client.hello(), client.open(renew=True), message))
        server.events += server.channel.receive(corrupt(dice, data), 0)
        server.events += server.channel.receive(dice.randbytes(40), 0)
        failures += hasattr(server.events[-1], "status") if server.events else 0
        assert server.channel.conversation._size <= server.channel.sizes.message_max
    assert failures


@cache
def requests() -> list[Any]:
    """Return requests for the services that require a session."""
    dice = random.Random(5)
    return [random_structure(name, dice) for name in SESSION_REQUESTS for _ in range(10)]


def random_request(dice: random.Random, token: NodeId, subscription_id: int) -> bytes:
    """Return an encoded request for this session, either intact or corrupted."""
    header = structures.RequestHeader(authentication_token=token, request_handle=7)
    request = dice.choice(requests())
    request.request_header = header
    if hasattr(request, "subscription_id"):
        request.subscription_id = subscription_id
    octets = structures.encode(request)
    start = len(structures.encode(header))  # both start with a four-byte type ID
    if len(octets) == start or dice.random() < 0.5:
        return octets
    return octets[:start] + corrupt(dice, octets[start:])


@pytest.mark.integration
@pytest.mark.parametrize("requests", [1500, pytest.param(REQUESTS, marks=pytest.mark.long)])
def test_services_handle_arbitrary_requests(tmp_path, caplog, requests):
    """Fuzz a complete server with points. An internal error would be logged with a traceback."""

    def make(folder: Path, *, launch: Any, clock: Any, **_: Any) -> Any:
        text = SITE.replace("driver: opcua", "driver: opcua, security: none, anonymous: operator")
        site = ServedSite(folder, text=text)
        site.put("press-1/temp", 21.5)
        server = site.parts.make_server(command_service=site.commands, launch=launch, clock=clock)
        server.bind(site.image.snapshot)
        server.set_state_dir(folder)
        alarms = AlarmList(AlarmState(source="press-1/temp", condition="high"), now_ns=clock.wall_ns)
        alarms.change(ALARM, is_active=True)
        server.serve_alarms(alarms)
        return server

    server = AttachedServer(tmp_path, make=make)
    dice = random.Random(3)
    client = None
    for number in range(requests):
        if client is None or client.link.session.is_over or not len(server.server.sessions):
            client = server.connect()
            assert not isinstance(client.log_in(), int)
        if number % 10 == 0:
            subscription = client.send_request(structures.CreateSubscriptionRequest(publishing_enabled=True))
        client.exchange(
            client.client.encode_raw_request(
                random_request(dice, client.client.token, subscription.subscription_id)
            )
        )
        if number % 50 == 0:
            server.finish()
            server.pass_time(dice.choice((0.1, 1, 5)))
            client.receive_messages()
    server.finish()
    errors = [record for record in caplog.records if record.exc_info]
    assert not errors, f"{len(errors)}: {errors[0].getMessage()} {errors[0].exc_info}"
    assert len(server.server._rejections) > 5
