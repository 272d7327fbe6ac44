"""Many spoiled messages, quickly: a status code of the standard, and never a fault of ours."""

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
from drivers.opcua.security_policies import NONE_URI, POLICIES
from drivers.opcua.wire.security import SecurityMode
from drivers.opcua.wire.values import (
    NodeId,
)
from gateway.core.alarms import AlarmState
from gateway.core.errors import RemoteProtocolError
from tests.drivers.opcua.alarm_list import AlarmList
from tests.drivers.opcua.attached import AttachedServer
from tests.drivers.opcua.channel_rig import opened, read
from tests.drivers.opcua.fuzz_messages import ALARM, SESSION_REQUESTS, filled, messages
from tests.drivers.opcua.served import SITE, ServedSite

SPOILED = 100_000
SPOILED_EACH = 10  # of one example: `script/torture --fuzz 100000 --only spoiled_octets` has a million
CHANNELS = 1_000
REQUESTS = 5_000


def spoiled(dice: random.Random, octets: bytes) -> bytes:
    """Some octets changed, lost or added."""
    data = bytearray(octets)
    for _ in range(dice.randint(1, 4)):
        place = dice.randrange(len(data))
        match dice.randrange(5):
            case 0:
                data[place] = dice.randrange(256)
            case 1:
                data[place] ^= 1 << dice.randrange(8)
            case 2:
                data[place : place + 4] = dice.choice((b"\xff\xff\xff\xff", b"\xff\xff\xff\x7f", b"\0\0\0\1"))
            case 3:
                del data[place : place + dice.randint(1, 8)]
            case 4:
                data[place:place] = dice.randbytes(dice.randint(1, 8))
        data = data or bytearray(1)
    return bytes(data)


@pytest.mark.long
def test_a_hundred_thousand_spoiled_messages_are_read_or_refused():
    dice = random.Random(1)
    taken = refused = 0
    for _ in range(SPOILED):
        octets = spoiled(dice, dice.choice(messages()))
        try:
            structures.decode(octets)
        except RemoteProtocolError:
            refused += 1
        else:
            taken += 1
    assert min(taken, refused) > SPOILED // 20


@given(st.binary(max_size=200))
def test_any_octets_are_read_or_refused(octets):
    for start in (b"", b"\1\0\x77\2", b"\1\0\xf1\2"):  # ReadRequest, CreateMonitoredItemsRequest
        try:
            message = structures.decode(start + octets)
        except RemoteProtocolError:
            continue
        assert structures.decode(structures.encode(message)) == message or "nan" in repr(message)


@given(st.integers(0, (1 << 63) - 1))
def test_spoiled_octets_are_requests_or_refused(seed):
    """Through a channel to the codec: spoiled as a message, or as the chunk that it is in."""
    dice = random.Random(seed)
    client, server = opened()
    for _ in range(SPOILED_EACH):
        body = dice.choice(messages())
        is_chunk_spoiled = dice.random() < 0.5
        said = client.ask_raw(body if is_chunk_spoiled else spoiled(dice, body))
        events = server.channel.receive(spoiled(dice, said) if is_chunk_spoiled else said, 0)
        assert server.channel.conversation._size <= server.channel.sizes.message_max
        for event in events:
            if isinstance(event, Request):
                with suppress(RemoteProtocolError):
                    structures.decode(event.body)
            else:
                assert isinstance(event, Failed | Closed)
                client, server = opened()


@pytest.mark.parametrize("way", [(NONE_URI, SecurityMode.NONE), (next(iter(POLICIES)), SecurityMode.SIGN)])
def test_spoiled_chunks_give_events_and_nothing_else(way):
    dice = random.Random(2)
    failures = 0
    for _ in range(CHANNELS if way[0] == NONE_URI else CHANNELS // 10):
        client, server = opened(*way)
        message = client.ask(read(dice.choice((3, 70_000))))
        said = dice.choice((client.hello(), client.open(renew=True), message))
        server.events += server.channel.receive(spoiled(dice, said), 0)
        server.events += server.channel.receive(dice.randbytes(40), 0)
        failures += hasattr(server.events[-1], "status") if server.events else 0
        assert server.channel.conversation._size <= server.channel.sizes.message_max
    assert failures


@cache
def requests() -> list[Any]:
    """For services that want a session."""
    dice = random.Random(5)
    return [filled(name, dice) for name in SESSION_REQUESTS for _ in range(10)]


def asked(dice: random.Random, token: NodeId, subscription_id: int) -> bytes:
    """A request of this session: whole, or not quite."""
    header = structures.RequestHeader(authentication_token=token, request_handle=7)
    request = dice.choice(requests())
    request.request_header = header
    if hasattr(request, "subscription_id"):
        request.subscription_id = subscription_id
    octets = structures.encode(request)
    start = len(structures.encode(header))  # both begin with four octets that name them
    if len(octets) == start or dice.random() < 0.5:
        return octets
    return octets[:start] + spoiled(dice, octets[start:])


def test_services_answer_whatever_is_asked(tmp_path, caplog):
    """The whole server with its points. A fault of ours would be a log line with its trace."""

    def make(folder: Path, *, launch: Any, clock: Any, **_: Any) -> Any:
        text = SITE.replace("driver: opcua", "driver: opcua, security: none, anonymous: operator")
        site = ServedSite(folder, text=text)
        site.put("press-1/temp", 21.5)
        server = site.parts.make_server(command_service=site.commands, launch=launch, clock=clock)
        server.bind(site.image.snapshot)
        server.store_in(folder)
        alarms = AlarmList(AlarmState(source="press-1/temp", condition="high"), now_ns=clock.wall_ns)
        alarms.change(ALARM, is_active=True)
        server.serve_alarms(alarms)
        return server

    server = AttachedServer(tmp_path, make=make)
    dice = random.Random(3)
    client = None
    for number in range(REQUESTS):
        if client is None or client.link.session.is_over or not len(server.server.sessions):
            client = server.connect()
            assert not isinstance(client.log_in(), int)
        if number % 10 == 0:
            subscription = client.ask(structures.CreateSubscriptionRequest(publishing_enabled=True))
        client.say(client.client.ask_raw(asked(dice, client.client.token, subscription.subscription_id)))
        if number % 50 == 0:
            server.finish()
            server.pass_time(dice.choice((0.1, 1, 5)))
            client.heard()
    server.finish()
    faults = [record for record in caplog.records if record.exc_info]
    assert not faults, f"{len(faults)}: {faults[0].getMessage()} {faults[0].exc_info}"
    assert len(server.server._refusals) > 5
