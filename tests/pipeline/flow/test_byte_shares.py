"""Shares are measured in bytes, regardless of message size, and no sender starves."""

from __future__ import annotations

import random

import pytest

from gateway.pipeline.flow.byte_shares import ByteShares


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


@pytest.mark.parametrize("share", [0.5, 0.8, 0.99])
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
