"""An idle pair commits nothing, and its lease is as safe as with committed renewals."""

import asyncio

import pytest

from gateway.cluster.embedded.service import EmbeddedMember
from gateway.cluster.wire.commands import Revoke
from gateway.core.errors import RemoteProtocolError
from gateway.features.redundancy.role.lease import ROLE_KEY
from tests.features.redundancy.rig import SITE, PairRig
from tests.support.seeds import sample
from tests.support.virtual_time import run

pytestmark = [pytest.mark.slow, pytest.mark.simulation]

QUIET = SITE | {"publish": [{"uplink": "cloud", "match": "plc/setpoint", "topic": "value"}]}


def cluster(rig, member):
    return rig.ports(member).service(EmbeddedMember)


async def commits_in(rig, seconds):
    before = cluster(rig, 3).view().committed
    await asyncio.sleep(seconds)
    return cluster(rig, 3).view().committed - before


@pytest.mark.parametrize("algorithm", sample(["raft", "paxos", "zab"], every=3))
def test_an_idle_pair_commits_nothing_and_a_later_change_is_sent_once(tmp_path, algorithm):
    async def main():
        async with PairRig(tmp_path, QUIET | {"cluster": {"algorithm": algorithm}}) as rig:
            await asyncio.sleep(25)
            assert await commits_in(rig, 15) == 0
            rig.messages.clear()
            rig.registers[1] = 4321
            await asyncio.sleep(6)
            backfilled = rig.service(2).status().parts["backlog"].backfilled
            assert [message.member for message in rig.messages if message.topic == "value"] == [1]
            await rig[1].kill()
            assert await rig.until_active(2) < 6.5
            await asyncio.sleep(2)
            assert rig.service(2).status().parts["backlog"].backfilled == backfilled

    run(main())


@pytest.mark.parametrize("deaf", [2, 3])
def test_the_lease_is_renewed_in_the_log_unless_every_member_extends_it(tmp_path, deaf):
    async def main():
        async with PairRig(tmp_path, {"gateway": {}}) as rig:
            extensions, gate = cluster(rig, deaf).running_member.extensions, rig.service(1).pair.gate
            with pytest.raises(RemoteProtocolError):
                extensions.receive(1, b"short")
            extensions.receive = lambda _sender, _data: None
            term = gate.term
            await rig.lead(deaf)
            await asyncio.sleep(15)
            assert (rig.active(), gate.term) == (1, term)

    run(main())


def test_a_lease_that_has_run_out_is_renewed_so_that_a_delayed_revocation_fails(tmp_path):
    async def main():
        async with PairRig(tmp_path, {"gateway": {}}) as rig:
            await rig.lead(3)
            await asyncio.sleep(12)
            store, state = rig.service(2).pair.store, rig.service(1).pair.role.state
            lease = store.get(ROLE_KEY).lease
            delayed = Revoke(lease, store.lease(lease).renewals)
            state.until_ns = rig.ports(1).clock.monotonic_ns()
            await asyncio.sleep(2)
            assert not (await rig[2].call(lambda: store.change_lease(delayed))).is_done
            assert rig.active() == 1

    run(main())
