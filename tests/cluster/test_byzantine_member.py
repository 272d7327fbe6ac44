"""What a member does with what others asked for, whom it does not trust."""

from __future__ import annotations

from pathlib import Path
from typing import Any, cast

import msgspec
import pytest

from gateway.cluster import byzantine_member as doubts_module
from gateway.cluster.algorithms.pbft import PbftAlgorithm
from gateway.cluster.byzantine_member import REPLY_NS, ByzantineMember, Told, replay
from gateway.cluster.consensus.pbft import messages as pbft
from gateway.cluster.consensus.pbft.settings import Settings
from gateway.cluster.consensus.strategy import Kind, Members, NodeId, Record, Replied
from gateway.cluster.log import GroupId
from gateway.cluster.member_io import MemberIO
from gateway.cluster.node import GroupSpec, Node
from gateway.cluster.parts import GotPart
from gateway.cluster.store import Store
from gateway.cluster.wire.commands import (
    Delete,
    Grant,
    Outcome,
    Put,
    Renew,
    Request,
    Revoke,
    encode_request,
)
from gateway.cluster.wire.frames import Held, Look
from gateway.core.errors import StorageError
from gateway.disk.filesystem import RealFileSystem
from tests.cluster.consensus.council import CLIENT, Council
from tests.simulation.doubting import DoubtingWorld
from tests.simulation.liars import ToyKeys
from tests.simulation.machine import MS
from tests.simulation.schedules import ask, leading
from tests.simulation.world import GROUP


class Setup:
    """Member 2 of four, applying what it is told that was decided."""

    def __init__(self) -> None:
        self.store = Store()
        self.finished: dict[int, Outcome] = {}
        self.core = Council().cores[2]
        self.doubts = ByzantineMember(2, self.core, self.finished.__setitem__)
        self.index = 0

    def apply(self, client: int, command: bytes, *, time_ms: int = 0) -> None:
        self.index += 1
        batch = pbft.Batch(time_ms, (pbft.Request(client, self.index, (command,)),))
        self.doubts.apply(Record(Kind.BATCH, self.index, 0, pbft.ENCODER.encode(batch)), self.store)

    def told(self) -> Told:
        """What the client hears of the last one."""
        found = self.core._reached.clients.answer_to(CLIENT, self.index)
        assert found is not None
        return msgspec.msgpack.decode(found, type=Told)


@pytest.mark.parametrize(
    "command",
    [
        b"\xc1",
        b"\x93\x00\x91\x09\x00",
        encode_request(Request(70, Put(b"", b"no key"))),
        pbft.ENCODER.encode(Put(b"", b"no key")),
    ],
)
def test_what_is_no_operation_changes_nothing_whoever_asks(command: bytes) -> None:
    setup = Setup()
    setup.apply(3, command)
    setup.apply(CLIENT, command)
    assert (setup.store.applied, setup.store.revision, len(setup.store)) == (2, 0, 0)
    assert setup.told().outcome.error


def test_a_store_off_a_disk_is_the_one_that_members_had() -> None:
    """Whoever reads the log later leaves out what they left out."""
    setup, store = Setup(), Store()
    entries: list[Record] = []
    apply = setup.doubts.apply
    setup.doubts.apply = lambda entry, of: (entries.append(entry), apply(entry, of))
    wrong, right = Request(0, Put(b"", b"no key")), Request(0, Put(b"k", b"1"))
    for client in (3, CLIENT):
        for command in (
            b"\xc1",
            encode_request(wrong),
            encode_request(right),
            pbft.ENCODER.encode(Put(b"c", b"2")),
            b"\xc1",
        ):
            setup.apply(client, command)
    for entry in entries:
        replay(entry, store, (1, 2, 3, 4))
    assert store.encode() == setup.store.encode()
    assert len(store) == 2


def test_an_answer_is_for_whoever_asked_though_another_member_uses_his_number() -> None:
    setup = Setup()
    setup.apply(3, encode_request(Request(7, Put(b"k", b"lie"))))
    assert not setup.finished
    setup.apply(2, encode_request(Request(7, Delete(b"k"))))
    assert setup.finished == {7: Outcome(2, count=1)}


def test_a_lease_runs_out_by_the_time_that_members_agree_on() -> None:
    setup = Setup()
    setup.apply(3, encode_request(Request(0, Grant(1000))), time_ms=5000)
    setup.apply(3, encode_request(Request(0, Put(b"k", b"1", lease=1))), time_ms=5000)
    setup.apply(4, encode_request(Request(0, Revoke(1, 0))), time_ms=5999)
    assert setup.store.get(b"k") is not None, "a member is in a hurry"
    setup.apply(4, encode_request(Request(0, Revoke(1, 0))), time_ms=6000)
    assert setup.store.get(b"k") is None


def test_a_lease_that_is_renewed_lasts_longer_and_can_be_ended_at_once() -> None:
    setup = Setup()
    setup.apply(3, encode_request(Request(0, Grant(1000))), time_ms=5000)
    setup.apply(3, encode_request(Request(0, Put(b"k", b"1"))), time_ms=5000)
    setup.apply(3, encode_request(Request(0, Renew(1))), time_ms=5500)
    setup.apply(4, encode_request(Request(0, Revoke(1, 1))), time_ms=6499)
    assert setup.store.leases()
    for unknown in (Revoke(99, 0), Renew(99)):
        setup.apply(4, encode_request(Request(0, unknown)), time_ms=6499)
    setup.apply(3, encode_request(Request(0, Revoke(1))), time_ms=6499)
    assert not setup.store.leases()


def test_only_whoever_renews_a_lease_makes_it_last_longer() -> None:
    setup = Setup()
    for operation, time_ms in ((Grant(1000), 5000), (Delete(b"nothing"), 5900), (Revoke(1, 0), 6000)):
        setup.apply(3, encode_request(Request(0, operation)), time_ms=time_ms)
    assert not setup.store.leases()


def test_a_client_hears_what_a_key_holds() -> None:
    setup = Setup()
    setup.apply(CLIENT, pbft.ENCODER.encode(Put(b"k", b"1")))
    assert setup.told() == Told(Outcome(1, count=1))
    setup.apply(CLIENT, pbft.ENCODER.encode(Look(b"k")))
    assert setup.told() == Told(Outcome(1, count=1), (Held(b"k", b"1", 1),))


def test_a_client_that_signs_gets_one_answer_or_why_there_is_none(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(doubts_module, "WAITING_MAX", 2)
    setup, answers = Setup(), []
    council = Council()

    def submit(timestamp: int, *, now_ns: int = 0) -> None:
        request = pbft.ENCODER.encode(council.request(b"x", timestamp=timestamp))
        setup.doubts.submit(request, answers.append, now_ns)

    setup.doubts.submit(b"garbage", answers.append, 0)
    submit(1)
    submit(1)
    assert answers == ["that is no request", "asked again"]
    unsigned = pbft.ENCODER.encode(pbft.Request(CLIENT, 7, (b"x",)))
    setup.doubts.submit(unsigned, answers.append, 0)
    assert answers[2:] == [f"client {CLIENT} is not known here, or did not sign this request"]
    submit(2, now_ns=10)
    submit(3)
    assert answers[3:] == ["2 clients wait already"]
    reply = pbft.Reply(0, CLIENT, 1, 2, b"done")
    for _ in range(2):
        setup.doubts.replied(Replied(reply))
    assert answers[4:] == [pbft.ENCODER.encode(reply)]
    for late_ns, count in ((9, 0), (10, 1), (10, 1)):
        setup.doubts.expire(REPLY_NS + late_ns)
        assert answers[5:] == ["no answer in time"] * count


def test_a_member_that_lost_its_promises_says_what_to_do(tmp_path: Path) -> None:
    """It may have promised what it does not remember."""

    def node() -> Node:
        settings = Settings()
        algorithm = PbftAlgorithm(settings, ToyKeys(1, {}), wall_ms=lambda: 0)
        return Node(
            1, tmp_path, {1: GroupSpec(Members((1, 2, 3, 4)), algorithm)},
            filesystem=RealFileSystem(), member_io=cast("MemberIO", None), notify=lambda _: None,
            wall_ns=lambda: 0, seed=1,
        )  # fmt: skip

    first = node()
    first.open(0)
    for _ in range(3):
        ready = first.members[1].strategy.ready(0)
        first.log.append(1, ready.records if ready else first.members[1].strategy.carry())
        first.log.writer.step()
    first.close()
    (path,) = (tmp_path / "log").glob("*.log")
    data = bytearray(path.read_bytes())
    data[len(data) // 3] ^= 1
    path.write_bytes(data)
    with pytest.raises(StorageError, match="remove it from the cluster and add it as a new member"):
        node().open(0)


class OneLies(DoubtingWorld):
    """Whoever gives the first part of a state gives false ones only, or none."""

    liar: NodeId = 0
    lied_ns = 0
    is_mute = False

    def post(self, sender: NodeId, to: NodeId, group: GroupId, message: Any) -> None:
        if isinstance(message, GotPart):
            if not self.liar:
                self.liar, self.lied_ns = sender, self.now_ns
            if sender == self.liar and self.is_mute:
                return
            if sender == self.liar:
                message = GotPart(message.index, message.number, b"lie")
        super().post(sender, to, group, message)


@pytest.mark.parametrize(("is_mute", "within_ms"), [(False, 100), (True, 2500)])
def test_a_member_that_gets_a_false_state_asks_another_one_at_once(*, is_mute: bool, within_ms: int) -> None:
    """And soon where nothing comes."""
    world = OneLies(1, nodes=4, liars=0)
    world.is_mute = is_mute
    world.run(5000 * MS, until=world.leader)
    machine = next(one for one in world.machines.values() if one is not leading(world))
    machine.crash()
    for number in range(40):
        ask(world, Put(b"%d" % number, b"x" * 100))
    machine.start()
    node = machine.node
    assert node is not None
    world.run(8000 * MS, until=lambda: len(node.members[GROUP].store) > 30)
    assert world.liar
    assert world.now_ns - world.lied_ns < within_ms * MS
