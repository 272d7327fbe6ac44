"""The eviction order of the SIEVE cache."""

import random

from gateway.cluster.cache.sieve import Sieve
from tests.support.declared_limits import reaches


def fill(sieve, *keys, size=1):
    evicted = []
    for key in keys:
        sieve.put(key, size, 1)
        evicted += sieve.evict()
    return evicted


def test_hand_skips_visited_entries_and_resumes_from_there():
    sieve = Sieve(7)
    assert fill(sieve, *"ABCDEFG") == []
    for key in "ABG":
        sieve.get(key).is_visited = True
    assert fill(sieve, "H") == ["C"]
    sieve.get("A").is_visited = True
    sieve.get("D").is_visited = True
    assert fill(sieve, "I") == ["E"]
    assert [entry.key for entry in sieve] == [*"ABDFGHI"]


@reaches("gateway.cluster.settings.cache.CacheSection.max_bytes")
def test_size_is_bounded_and_held_entries_are_never_evicted():
    dice, sieve = random.Random(6), Sieve(1000)
    for number in range(20):
        sieve.put(f"held {number}", 10, 1).is_held = True
    sizes = {}
    for number in range(20_000):
        key = f"{int(dice.paretovariate(0.5)) % 500}"
        if entry := sieve.get(key):
            entry.is_visited = True
            if dice.random() < 0.1:
                sieve.remove(key)
                sizes.pop(key)
            continue
        sizes[key] = dice.randrange(1, 60)
        sieve.put(key, sizes[key], number)
        for evicted in sieve.evict():
            sizes.pop(evicted)
        assert sieve.size == sum(sizes.values()) + 200 <= 1000
        assert len(sieve) == len(sizes) + 20


def test_eviction_terminates_if_all_entries_are_held():
    sieve = Sieve(5)
    for number in range(10):
        sieve.put(number, 1, 1).is_held = True
    assert sieve.evict() == []


def test_popular_keys_miss_less_often_than_with_fifo():
    def misses(visits):
        dice, sieve, missed = random.Random(7), Sieve(100), 0
        for _ in range(30_000):
            key = int(dice.paretovariate(0.8))
            entry = sieve.get(key)
            if entry:
                entry.is_visited = visits
            else:
                missed += 1
                fill(sieve, key)
        return missed

    assert misses(visits=True) < 0.7 * misses(visits=False)
