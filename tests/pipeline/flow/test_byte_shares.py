"""Shares are measured in bytes, regardless of message size, and no sender starves."""

from __future__ import annotations

import random
from unittest.mock import Mock

import pytest

from gateway.pipeline.flow.outboxes.byte_shares import ByteShares
from gateway.pipeline.flow.outboxes.outbox import Outbox, Replay


class Sender:
    def __init__(self, size, *, waiting=10**9):
        self.size, self.waiting, self.sent_bytes = size, waiting, 0

    def take(self):
        if not self.waiting:
            return None
        self.waiting -= 1
        return self


def send(shares, size_bytes):
    while size_bytes > 0 and (sender := shares.take()) is not None:
        size = sender.size() if callable(sender.size) else sender.size
        sender.sent_bytes += size
        size_bytes -= size


@pytest.mark.parametrize(
    "share", [pytest.param(0.5, marks=pytest.mark.long), 0.8, pytest.param(0.99, marks=pytest.mark.long)]
)
@pytest.mark.parametrize("sizes", [(100, 100), (100, 60_000), (60_000, 100)])
def test_shares_are_kept_within_two_percent(share, sizes):
    first, other = Sender(sizes[0]), Sender(sizes[1])
    send(ByteShares([(first, share), (other, 1 - share)]), 8_000_000)
    assert first.sent_bytes / (first.sent_bytes + other.sent_bytes) == pytest.approx(share, abs=0.02)


def test_unused_share_goes_to_other_senders_and_is_not_saved_up():
    chance = random.Random(1)
    process, bulk = Sender(lambda: chance.randint(50, 500), waiting=0), Sender(5_000)
    shares = ByteShares([(process, 0.8), (bulk, 0.2)])
    send(shares, 1_000_000)
    assert bulk.sent_bytes >= 1_000_000
    process.waiting, before = 10**9, bulk.sent_bytes
    send(shares, 1_000_000)
    assert (bulk.sent_bytes - before) / 1_000_000 == pytest.approx(0.2, abs=0.02)


def test_senders_without_byte_counts_are_served_round_robin():
    senders = [Sender(0) for _ in range(3)]
    shares = ByteShares([(sender, 1.0) for sender in senders])
    served = [shares.take() for _ in range(9)]
    assert [served.count(sender) for sender in senders] == [3, 3, 3]
    assert served[:3] == served[3:6] == served[6:]


class CountingOutbox(Outbox):
    takes = 0

    def take(self):
        self.takes += 1
        return super().take()


def outbox():
    box = CountingOutbox(
        cursor=Mock(),
        open_reader=Mock(),
        committed=lambda: (1, 0),
        on_commit=Mock(),
        background=Mock(),
        holes=(),
        end=(1, 0),
        replay=Replay(live_first=False, share=0.5),
        wake=Mock(),
        fail=Mock(),
    )
    box.online()
    return box


def test_empty_outboxes_are_not_polled_until_they_have_a_record():
    busy, idle = outbox(), outbox()
    shares = ByteShares([(idle, 1.0), (busy, 1.0)])
    for seq in range(1, 10):
        busy.offer(Mock(epoch=1, seq=seq, values=(0,)), "busy")
        assert shares.take().outbox is busy
        assert shares.take() is None
    assert idle.takes == 1
    idle.offer(Mock(epoch=1, seq=10, values=(0,)), "idle")
    entry = shares.take()
    assert entry.outbox is idle
    assert shares.take() is None
    takes = idle.takes
    idle.requeue(entry)
    shares.take()
    assert idle.takes == takes + 1


def test_outbox_in_two_queues_wakes_both():
    shared = outbox()
    first, second = (ByteShares([(shared, 1.0), (outbox(), 1.0)]) for _ in range(2))
    assert first.take() is second.take() is None
    for seq, shares in enumerate((first, second), 1):
        shared.offer(Mock(epoch=1, seq=seq, values=(0,)), "shared")
        assert shares.take().outbox is shared
