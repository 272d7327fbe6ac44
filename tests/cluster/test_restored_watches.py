"""A direct client's watch ends with an error if a restore has taken back what it has seen."""

import asyncio
import random
from contextlib import aclosing, asynccontextmanager
from functools import partial
from types import SimpleNamespace

import pytest

from gateway.aio.tasks.waiting import set_result_unless_done
from gateway.cluster.byzantine_client import ByzantineClient
from gateway.cluster.client import ClusterClient
from gateway.cluster.clients import execute
from gateway.cluster.keyvalue import store as store_module
from gateway.cluster.keyvalue.queries import history_marks
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.wire.commands import Delete, Put, Transaction
from gateway.cluster.wire.frames import Reply
from gateway.cluster.wire.watch import RewoundError
from gateway.core.errors import GatewayError
from tests.aio.memory import LoopClock
from tests.cluster.cache.simulated_line import SimulatedMember
from tests.cluster.storage.direct_store import DirectStore
from tests.simulation.liars import ToyKeys
from tests.support.virtual_time import now_ns, run

CLIENT = 9
each_client = pytest.mark.parametrize("is_pbft", [False, True], ids=["raft", "pbft"])


class Cluster:
    """Four members without consensus, and connections to them."""

    def __init__(self):
        self.members = {node: SimulatedMember() for node in (1, 2, 3, 4)}
        self.is_up = True
        for member in self.members.values():
            member.byzantine = SimpleNamespace()

    def put(self, *values):
        for member in self.members.values():
            for value in values:
                member.put(*value.split(b"="))

    def restart(self, image, nodes=(1, 2, 3, 4)):
        for node in nodes:
            self.members[node].watchers.fail_all("stopped")
            self.members[node].restart(Store.decode(image))

    def image(self):
        return self.members[1].store.encode()

    async def connect(self, node):
        member, loop = self.members[node], asyncio.get_running_loop()

        watchers = member.watchers

        async def ask(make_request):
            if member.watchers is not watchers:
                link.is_lost = True
                return Reply(1, None, "connection lost")
            response = loop.create_future()
            reply = partial(set_result_unless_done, response)
            execute(member, member.watchers, make_request(1), reply, now_ns(), keys=ToyKeys(node, {}))
            loop.call_later(2.001, member.notify)
            result = await response
            link.is_lost = result.outcome is None
            return result

        link = SimpleNamespace(ask=ask, is_lost=False, pump=SimpleNamespace(drop=lambda _: None))
        return link if self.is_up else "connection refused"

    @asynccontextmanager
    async def client(self, is_pbft):
        if not is_pbft:
            yield ClusterClient("plant", self.members, clock=LoopClock(), connect=self.connect)
            return
        client = ByzantineClient("plant", self.members, CLIENT, ToyKeys(CLIENT, {}), clock=LoopClock())
        client._open_link = self.connect
        async with client:
            yield client


async def read_until(updates, revision):
    async with asyncio.timeout(100):
        while (await anext(updates)).revision < revision:
            pass


@each_client
@pytest.mark.parametrize("outage", ["short", "long"])
@pytest.mark.parametrize(
    "since_backup",
    [(), (b"a=other", b"b=other", b"a=4"), (b"a=other", b"b=3", b"a=4"), (b"a=2", b"b=3", b"a=4")],
    ids=["behind", "ahead", "same last change", "nothing lost"],
)
def test_a_watch_ends_exactly_if_it_has_seen_a_lost_change(is_pbft, outage, since_backup):
    async def main():
        cluster = Cluster()
        cluster.put(b"a=1")
        backup = cluster.image()
        cluster.put(b"a=2", b"b=3")
        async with cluster.client(is_pbft) as client:
            updates = client.watch(b"a", b"c", from_revision=1)
            await read_until(updates, 3)
            cluster.is_up = outage == "short"
            cluster.restart(backup)
            cluster.put(*since_backup)
            if not cluster.is_up:
                with pytest.raises(GatewayError, match="connection refused"):
                    await read_until(updates, 4)
                cluster.is_up = True
                updates = client.watch(b"a", b"c", from_revision=4)
            async with aclosing(updates):
                if b"a=2" in since_backup:
                    await read_until(updates, 4)
                    return
                with pytest.raises(RewoundError):
                    await read_until(updates, 4)
            revision = cluster.members[1].store.revision  # the program reads its keys again
            cluster.put(b"a=5")
            async with aclosing(client.watch(b"a", b"c", from_revision=revision + 1)) as updates:
                await read_until(updates, revision + 1)

    run(main())


@each_client
def test_a_watch_from_a_saved_revision_that_the_store_lacks_ends(is_pbft):
    async def main():
        cluster = Cluster()
        cluster.put(b"a=1")
        async with cluster.client(is_pbft) as client:
            with pytest.raises(RewoundError, match="had reached revision 7, and is now at 1"):
                await read_until(client.watch(b"a", from_revision=8), 8)

    run(main())


@pytest.mark.parametrize("since_backup", [(), (b"a=lie", b"a=lie")])
def test_one_faulty_member_cannot_end_a_pbft_watch(since_backup):
    async def main():
        cluster = Cluster()
        backup = cluster.image()
        cluster.put(b"a=1")
        async with cluster.client(True) as client, aclosing(client.watch(b"a", from_revision=1)) as updates:
            await read_until(updates, 1)
            await asyncio.sleep(3)
            cluster.restart(backup, nodes=[2])
            for value in since_backup:
                cluster.members[2].put(*value.split(b"="))
            await asyncio.sleep(10)
            cluster.put(b"a=2")
            assert (await anext(updates)).changes[0].item.value == b"2"

    run(main())


@pytest.mark.parametrize("seed", range(10))
def test_marks_agree_exactly_if_the_keys_did(seed, monkeypatch):
    """Whatever a member has retained of the changes, and whether it has loaded a snapshot or not."""
    monkeypatch.setattr(store_module, "CHANGES_MAX", 4)
    chance, store, history = random.Random(seed), DirectStore(), {}
    for _ in range(40):
        keys = [chance.choice((b"a", b"b", b"c")) for _ in range(chance.randint(1, 3))]
        changes = [Put(key, chance.randbytes(1)) if chance.random() < 0.7 else Delete(key) for key in keys]
        store.write(Transaction((), tuple(changes)))
        history[store.revision] = store.encode()
        for revision in range(max(1, store.oldest - 1), store.revision + 1):
            [mark] = history_marks(store, revision, revision)
            assert not mark.contradicts(*history_marks(Store.decode(history[revision]), revision, revision))
            if revision - 1 in history:
                other = DirectStore.decode(history[revision - 1])
                other.write(Put(b"a", b"other"))
                assert mark.contradicts(*history_marks(Store.decode(other.encode()), revision, revision))
