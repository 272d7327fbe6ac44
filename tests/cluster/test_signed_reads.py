"""PBFT clients at a site whose copy is paused or evicted, with real consensus in the simulation."""

import msgspec
import pytest

from gateway.cluster.clients import execute
from gateway.cluster.consensus.pbft.keys import sign_message
from gateway.cluster.consensus.pbft.messages import ENCODER, Reply, Request
from gateway.cluster.keyvalue.evicted_copies import EVICTED, PREFIXES, WANTED
from gateway.cluster.keyvalue.paused_rules import PAUSED, READS, PausedRules
from gateway.cluster.keyvalue.watchers import Watchers
from gateway.cluster.server.byzantine_member import CommandResult
from gateway.cluster.wire.changes import Follow
from gateway.cluster.wire.commands import Delete, Put
from gateway.cluster.wire.frames import ClientRequest, RangeRequest, Signed, Vouch
from tests.cluster.consensus.pbft.pbft_group import CLIENT
from tests.simulation.liars import ToyKeys
from tests.simulation.machine import MS
from tests.simulation.member_clients import doubting, member_of
from tests.simulation.schedules import leading, send_request

PAUSE = Put(PAUSED, msgspec.msgpack.encode(PausedRules({"north": (("a/*", True),)})))
EVICTION = Put(PREFIXES + b"a/", EVICTED)
incomplete = pytest.mark.parametrize(
    ("mark", "request_key"),
    [(PAUSE, READS + b"1/a/*"), (EVICTION, WANTED + b"a/")],
    ids=["paused", "evicted"],
)


def signed_read(world, key, timestamp):
    request = Request(CLIENT, timestamp, (ENCODER.encode(RangeRequest(key)),))
    return Signed(ENCODER.encode(sign_message(request, ToyKeys(CLIENT, world.algorithm.made))))


def ask_all(world, body):
    replies = []
    for machine in world.machines.values():
        keys, request = ToyKeys(machine.number, world.algorithm.made), ClientRequest(1, body)
        execute(member_of(machine), Watchers(), request, replies.append, machine.now_ns(), keys=keys)
        machine.wake()
    world.run(500 * MS)
    assert len(replies) == len(world.machines)
    return replies


def values(replies):
    results = [msgspec.msgpack.decode(reply.signed, type=Reply).result for reply in replies if reply.signed]
    found = [msgspec.msgpack.decode(result, type=CommandResult).found for result in results]
    return [entries[0].value if entries else None for entries in found]


def cluster_with(mark):
    world = doubting("")
    for operation in (Put(b"a/1", b"old"), Put(b"b", b"1"), mark):
        send_request(world, operation)
    world.run(500 * MS)
    return world


def resume(world, mark):
    send_request(world, Delete(mark.key))
    send_request(world, Put(b"a/1", b"new"))
    world.run(500 * MS)


@incomplete
def test_a_signed_read_is_retried_until_the_copy_is_complete(mark, request_key):
    world = cluster_with(mark)
    read = signed_read(world, b"a/1", 2)
    assert values(ask_all(world, signed_read(world, b"b", 1))) == [b"1"] * 4
    assert all("a/*" in reply.reason and not reply.signed for reply in ask_all(world, read))
    assert member_of(leading(world)).store.get(request_key) is not None
    resume(world, mark)
    assert values(ask_all(world, read)) == [b"new"] * 4


@incomplete
def test_a_result_from_the_incomplete_copy_is_never_returned(mark, request_key):
    """A member that lags, lies or has an older release can have the read executed anyway."""
    world = cluster_with(mark)
    read, machine = signed_read(world, b"a/1", 1), leading(world)
    member_of(machine).byzantine.submit(read.request, [].append, machine.now_ns())
    machine.wake()
    world.run(500 * MS)
    resume(world, mark)
    assert values(ask_all(world, read)) == []
    assert values(ask_all(world, signed_read(world, b"a/1", 2))) == [b"new"] * 4


@incomplete
def test_a_watch_gets_an_error_until_the_copy_is_complete(mark, request_key):
    world, watch = cluster_with(mark), Vouch(Follow(b"a/", b"a0", 0), CLIENT, 1)
    assert all("a/*" in reply.reason and not reply.outcome for reply in ask_all(world, watch))
    resume(world, mark)
    assert all(reply.changes for reply in ask_all(world, watch))
