"""Shares are of bytes, whatever the size of messages, and nobody starves."""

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
    one, other = Sender(sizes[0]), Sender(sizes[1])
    send(ByteShares([(one, share), (other, 1 - share)]), 8_000_000)
    assert one.sent_bytes / (one.sent_bytes + other.sent_bytes) == pytest.approx(share, abs=0.02)


def test_what_one_does_not_use_goes_to_the_others_and_is_no_claim_later():
    chance = random.Random(1)
    process, bulk = Sender(lambda: chance.randint(50, 500), waiting=0), Sender(5_000)
    shares = ByteShares([(process, 0.8), (bulk, 0.2)])
    send(shares, 1_000_000)
    assert bulk.sent_bytes >= 1_000_000
    process.waiting, before = 10**9, bulk.sent_bytes
    send(shares, 1_000_000)
    assert (bulk.sent_bytes - before) / 1_000_000 == pytest.approx(0.2, abs=0.02)


def test_where_nobody_counts_bytes_they_take_turns():
    senders = [Sender(0) for _ in range(3)]
    shares = ByteShares([(one, 1.0) for one in senders])
    taken = [shares.take() for _ in range(9)]
    assert [taken.count(one) for one in senders] == [3, 3, 3]
    assert taken[:3] == taken[3:6] == taken[6:]
