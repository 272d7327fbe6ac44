"""Wrong passwords wait longer and longer, and nobody can have others wait."""

from __future__ import annotations

from gateway.api.management.attempts import FORGOTTEN_NS, FREE, WAIT_S_MAX, Attempts, Source, network_of

SECOND = 1_000_000_000


def guess(attempts: Attempts, source: Source, count: int, now_ns: int = 0) -> tuple[list[int], int]:
    """Guess as soon as it is allowed; the waits, and when it ended."""
    waits = []
    for _ in range(count):
        wait_s = attempts.begin(source, now_ns)
        if wait_s:
            now_ns += wait_s * SECOND
            assert attempts.begin(source, now_ns) == 0
        waits.append(wait_s)
    return waits, now_ns


def test_each_wrong_one_waits_longer_than_the_one_before() -> None:
    waits, _ = guess(Attempts(), Source(peer="10.0.0.9", account="user anna"), 14)
    assert waits == [0] * FREE + [1, 2, 4, 8, 16, 32, WAIT_S_MAX, WAIT_S_MAX, WAIT_S_MAX]


def test_who_guesses_at_an_account_does_not_lock_its_user_out() -> None:
    attempts = Attempts()
    _, now_ns = guess(attempts, Source(peer="10.0.0.9", account="user anna"), 20)
    assert attempts.begin(Source(peer="10.0.0.9", account="user anna"), now_ns) > 0
    assert attempts.begin(Source(peer="10.0.0.7", account="user anna"), now_ns) == 0
    # From the same address too, as behind a proxy: by a browser that anna has used before.
    known = Source(peer="10.0.0.9", account="user anna", device="abc")
    assert attempts.begin(known, now_ns) == 0


def test_an_account_that_many_addresses_guess_at_is_slow_for_each_of_them() -> None:
    attempts = Attempts()
    sources = [Source(peer=f"10.0.0.{number}", account="user anna") for number in range(1, 20)]
    for source in sources:
        assert attempts.begin(source, 0) == 0  # anybody may mistype once
    assert all(attempts.begin(source, 0) > 0 for source in sources)


def test_guesses_at_many_names_from_one_address_are_slow_too() -> None:
    attempts = Attempts()
    waits = [attempts.begin(Source(peer="10.0.0.9", account=f"user {n}"), 0) for n in range(FREE + 1)]
    assert waits == [0] * FREE + [1]


def test_a_right_one_takes_back_its_own_count_and_a_known_browser_begins_anew() -> None:
    attempts = Attempts()
    source = Source(peer="10.0.0.9", account="user anna")
    for _ in range(100):  # as many people behind one proxy
        assert attempts.begin(source, 0) == 0
        attempts.was_right(source)
    known = Source(peer="10.0.0.9", account="user anna", device="abc")
    guess(attempts, known, FREE)
    assert attempts.begin(known, 0) == 1
    attempts.was_right(known)
    assert guess(attempts, known, FREE)[0] == [0] * FREE


def test_nobody_waits_for_ever() -> None:
    attempts = Attempts()
    source = Source(peer="10.0.0.9", account="user anna")
    _, now_ns = guess(attempts, source, 30)
    assert 0 < attempts.begin(source, now_ns) <= WAIT_S_MAX
    assert guess(attempts, source, FREE, now_ns + FORGOTTEN_NS + 1)[0] == [0] * FREE


def test_one_machine_is_one_address_however_many_it_has() -> None:
    assert network_of("2001:db8::1") == network_of("2001:db8::ffff:1") == "2001:db8::/64"
    assert network_of("::ffff:10.0.0.9") == network_of("10.0.0.9") == "10.0.0.9"
    assert network_of("fe80::1%eth0") == "fe80::/64"
    assert network_of("") == ""
