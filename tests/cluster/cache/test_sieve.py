"""What goes first when a cache is full."""

import random

from gateway.cluster.cache.sieve import Sieve
from tests.declared_limits import reaches


def filled(sieve, *keys, size=1):
    gone = []
    for key in keys:
        sieve.put(key, size, 1)
        gone += sieve.make_room()
    return gone


def test_the_hand_passes_what_was_asked_for_and_goes_on_from_there():
    sieve = Sieve(7)
    assert filled(sieve, *"ABCDEFG") == []
    for key in "ABG":
        sieve.get(key).is_visited = True
    assert filled(sieve, "H") == ["C"]
    sieve.get("A").is_visited = True
    sieve.get("D").is_visited = True
    assert filled(sieve, "I") == ["E"]
    assert [entry.key for entry in sieve] == [*"ABDFGHI"]


@reaches("gateway.cluster.cache.config.CacheSection.max_bytes")
def test_it_never_holds_more_than_it_may_and_never_drops_what_is_held():
    dice, sieve = random.Random(6), Sieve(1000)
    for number in range(20):
        sieve.put(f"held {number}", 10, 1).is_held = True
    known = {}
    for number in range(20_000):
        key = f"{int(dice.paretovariate(0.5)) % 500}"
        if entry := sieve.get(key):
            entry.is_visited = True
            if dice.random() < 0.1:
                sieve.remove(key)
                known.pop(key)
            continue
        known[key] = dice.randrange(1, 60)
        sieve.put(key, known[key], number)
        for gone in sieve.make_room():
            known.pop(gone)
        assert sieve.size == sum(known.values()) + 200 <= 1000
        assert len(sieve) == len(known) + 20


def test_full_of_what_is_held_it_ends():
    sieve = Sieve(5)
    for number in range(10):
        sieve.put(number, 1, 1).is_held = True
    assert sieve.make_room() == []


def test_popular_keys_are_there_more_often_than_with_the_oldest_first():
    def misses(visits):
        dice, sieve, missed = random.Random(7), Sieve(100), 0
        for _ in range(30_000):
            key = int(dice.paretovariate(0.8))
            entry = sieve.get(key)
            if entry:
                entry.is_visited = visits
            else:
                missed += 1
                filled(sieve, key)
        return missed

    assert misses(visits=True) < 0.7 * misses(visits=False)
