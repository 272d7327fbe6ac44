"""How a member handles requests from members and clients that it does not trust."""

from __future__ import annotations

from pathlib import Path
from typing import Any, cast

import msgspec
import pytest

from gateway.cluster.algorithms.pbft import PbftAlgorithm
from gateway.cluster.consensus.pbft import messages as pbft
from gateway.cluster.consensus.pbft.settings import Settings
from gateway.cluster.consensus.strategy import Kind, Members, NodeId, Record, Replied
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.server import byzantine_member as doubts_module
from gateway.cluster.server.byzantine_member import REPLY_TIMEOUT_NS, ByzantineMember, CommandResult, replay
from gateway.cluster.server.log import GroupId
from gateway.cluster.server.member_io import MemberIO
from gateway.cluster.server.node import GroupSpec, Node
from gateway.cluster.server.parts import GotPart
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
from gateway.cluster.wire.frames import KeyValue, RangeRequest
from gateway.core.errors import StorageError
from gateway.disk.filesystem import RealFileSystem
from tests.cluster.consensus.pbft.pbft_group import CLIENT, PbftGroup
from tests.simulation.doubting import DoubtingWorld
from tests.simulation.liars import ToyKeys
from tests.simulation.machine import MS
from tests.simulation.schedules import leading, send_request
from tests.simulation.world import GROUP


class Setup:
    """Member 2 of four, which applies the entries that the test declares committed."""

    def __init__(self) -> None:
        self.store = Store()
        self.finished: dict[int, Outcome] = {}
        self.core = PbftGroup().cores[2]
        self.doubts = ByzantineMember(2, self.core, self.finished.__setitem__)
        self.index = 0

    def apply(self, client: int, command: bytes, *, time_ms: int = 0) -> None:
        self.index += 1
        batch = pbft.Batch(time_ms, (pbft.Request(client, self.index, (command,)),))
        self.doubts.apply(Record(Kind.BATCH, self.index, 0, pbft.ENCODER.encode(batch)), self.store)

    def last_response(self) -> CommandResult:
        """Return the client's response to the last entry."""
        response = self.core._progress.clients.cached_reply(CLIENT, self.index)
        assert response is not None
        return msgspec.msgpack.decode(response, type=CommandResult)


@pytest.mark.parametrize(
    "command",
    [
        b"\xc1",
        b"\x93\x00\x91\x09\x00",
        encode_request(Request(70, Put(b"", b"no key"))),
        pbft.ENCODER.encode(Put(b"", b"no key")),
    ],
)
def test_invalid_operation_changes_nothing_whatever_its_sender(command: bytes) -> None:
    setup = Setup()
    setup.apply(3, command)
    setup.apply(CLIENT, command)
    assert (setup.store.applied_index, setup.store.revision, len(setup.store)) == (2, 0, 0)
    assert setup.last_response().outcome.error


def test_store_replayed_from_disk_matches_the_members_store() -> None:
    """Replaying the log skips the same invalid entries that the members skipped."""
    setup, store = Setup(), Store()
    entries: list[Record] = []
    apply = setup.doubts.apply
    setup.doubts.apply = lambda entry, of: (entries.append(entry), apply(entry, of))
    invalid, right = Request(0, Put(b"", b"no key")), Request(0, Put(b"k", b"1"))
    for client in (3, CLIENT):
        for command in (
            b"\xc1",
            encode_request(invalid),
            encode_request(right),
            pbft.ENCODER.encode(Put(b"c", b"2")),
            b"\xc1",
        ):
            setup.apply(client, command)
    for entry in entries:
        replay(entry, store, (1, 2, 3, 4))
    assert store.encode() == setup.store.encode()
    assert len(store) == 2


def test_request_number_reused_by_another_member_does_not_complete_a_request() -> None:
    setup = Setup()
    setup.apply(3, encode_request(Request(7, Put(b"k", b"lie"))))
    assert not setup.finished
    setup.apply(2, encode_request(Request(7, Delete(b"k"))))
    assert setup.finished == {7: Outcome(2, count=1)}


def test_lease_expires_by_the_agreed_time() -> None:
    setup = Setup()
    setup.apply(3, encode_request(Request(0, Grant(1000))), time_ms=5000)
    setup.apply(3, encode_request(Request(0, Put(b"k", b"1", lease=1))), time_ms=5000)
    setup.apply(4, encode_request(Request(0, Revoke(1, 0))), time_ms=5999)
    assert setup.store.get(b"k") is not None, "a member is in a hurry"
    setup.apply(4, encode_request(Request(0, Revoke(1, 0))), time_ms=6000)
    assert setup.store.get(b"k") is None


def test_renewed_lease_lasts_longer_and_can_be_revoked_immediately() -> None:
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


def test_only_a_renewal_extends_a_lease() -> None:
    setup = Setup()
    for operation, time_ms in ((Grant(1000), 5000), (Delete(b"nothing"), 5900), (Revoke(1, 0), 6000)):
        setup.apply(3, encode_request(Request(0, operation)), time_ms=time_ms)
    assert not setup.store.leases()


def test_client_can_read_a_key() -> None:
    setup = Setup()
    setup.apply(CLIENT, pbft.ENCODER.encode(Put(b"k", b"1")))
    assert setup.last_response() == CommandResult(Outcome(1, count=1))
    setup.apply(CLIENT, pbft.ENCODER.encode(RangeRequest(b"k")))
    assert setup.last_response() == CommandResult(Outcome(1, count=1), (KeyValue(b"k", b"1", 1),))


def test_signed_request_gets_exactly_one_response_or_error(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(doubts_module, "WAITING_MAX", 2)
    setup, responses = Setup(), []
    council = PbftGroup()

    def submit(timestamp: int, *, now_ns: int = 0) -> None:
        request = pbft.ENCODER.encode(council.request(b"x", timestamp=timestamp))
        setup.doubts.submit(request, responses.append, now_ns)

    setup.doubts.submit(b"garbage", responses.append, 0)
    submit(1)
    submit(1)
    assert responses == ["invalid request", "superseded by a retry"]
    unsigned = pbft.ENCODER.encode(pbft.Request(CLIENT, 7, (b"x",)))
    setup.doubts.submit(unsigned, responses.append, 0)
    assert responses[2:] == [f"client {CLIENT} is unknown or did not sign this request"]
    submit(2, now_ns=10)
    submit(3)
    assert responses[3:] == ["too many waiting clients: the limit is 2"]
    reply = pbft.Reply(0, CLIENT, 1, 2, b"done")
    for _ in range(2):
        setup.doubts.on_reply(Replied(reply))
    assert responses[4:] == [pbft.ENCODER.encode(reply)]
    for late_ns, count in ((9, 0), (10, 1), (10, 1)):
        setup.doubts.expire(REPLY_TIMEOUT_NS + late_ns)
        assert responses[5:] == ["request timed out"] * count


def test_member_with_a_corrupt_log_reports_what_to_do(tmp_path: Path) -> None:
    """It may have made promises that it no longer remembers."""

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


class FaultySnapshotWorld(DoubtingWorld):
    """A world in which the first member to send a snapshot part sends only false parts, or none."""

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
def test_member_that_gets_a_false_snapshot_immediately_asks_another(*, is_mute: bool, within_ms: int) -> None:
    """If it gets nothing, it asks another member after a short timeout."""
    world = FaultySnapshotWorld(1, nodes=4, liars=0)
    world.is_mute = is_mute
    world.run(5000 * MS, until=world.leader)
    machine = next(candidate for candidate in world.machines.values() if candidate is not leading(world))
    machine.crash()
    for number in range(40):
        send_request(world, Put(b"%d" % number, b"x" * 100))
    machine.start()
    node = machine.node
    assert node is not None
    world.run(8000 * MS, until=lambda: len(node.members[GROUP].store) > 30)
    assert world.liar
    assert world.now_ns - world.lied_ns < within_ms * MS
