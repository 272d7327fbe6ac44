"""Wrong passwords cause increasing delays, and one client cannot lock out others."""

from __future__ import annotations

from gateway.api.management.auth.attempts import (
    EXPIRY_NS,
    FREE_ATTEMPTS,
    WAIT_S_MAX,
    Attempts,
    AttemptSource,
    rate_limit_key,
)

SECOND = 1_000_000_000


def guess(attempts: Attempts, source: AttemptSource, count: int, now_ns: int = 0) -> tuple[list[int], int]:
    """Make `count` attempts, each as early as allowed. Return the delays and the end time."""
    waits = []
    for _ in range(count):
        wait_s = attempts.register(source, now_ns)
        if wait_s:
            now_ns += wait_s * SECOND
            assert attempts.register(source, now_ns) == 0
        waits.append(wait_s)
    return waits, now_ns


def test_delay_doubles_with_each_failure_up_to_the_maximum() -> None:
    waits, _ = guess(Attempts(), AttemptSource(peer="10.0.0.9", account="user anna"), 14)
    assert waits == [0] * FREE_ATTEMPTS + [1, 2, 4, 8, 16, 32, WAIT_S_MAX, WAIT_S_MAX, WAIT_S_MAX]


def test_guessing_does_not_lock_out_the_account_owner() -> None:
    attempts = Attempts()
    _, now_ns = guess(attempts, AttemptSource(peer="10.0.0.9", account="user anna"), 20)
    assert attempts.register(AttemptSource(peer="10.0.0.9", account="user anna"), now_ns) > 0
    assert attempts.register(AttemptSource(peer="10.0.0.7", account="user anna"), now_ns) == 0
    # This also holds for the same address, as behind a proxy, if anna has used the browser before.
    known_browser = AttemptSource(peer="10.0.0.9", account="user anna", device="abc")
    assert attempts.register(known_browser, now_ns) == 0


def test_account_guessed_from_many_addresses_throttles_each_of_them() -> None:
    attempts = Attempts()
    sources = [AttemptSource(peer=f"10.0.0.{number}", account="user anna") for number in range(1, 20)]
    for source in sources:
        assert attempts.register(source, 0) == 0  # the first attempt is always allowed
    assert all(attempts.register(source, 0) > 0 for source in sources)


def test_guessing_many_names_from_one_address_is_throttled() -> None:
    attempts = Attempts()
    waits = [
        attempts.register(AttemptSource(peer="10.0.0.9", account=f"user {n}"), 0)
        for n in range(FREE_ATTEMPTS + 1)
    ]
    assert waits == [0] * FREE_ATTEMPTS + [1]


def test_success_is_not_counted_and_resets_a_known_browser() -> None:
    attempts = Attempts()
    source = AttemptSource(peer="10.0.0.9", account="user anna")
    for _ in range(100):  # like many users behind one proxy
        assert attempts.register(source, 0) == 0
        attempts.record_success(source)
    known_browser = AttemptSource(peer="10.0.0.9", account="user anna", device="abc")
    guess(attempts, known_browser, FREE_ATTEMPTS)
    assert attempts.register(known_browser, 0) == 1
    attempts.record_success(known_browser)
    assert guess(attempts, known_browser, FREE_ATTEMPTS)[0] == [0] * FREE_ATTEMPTS


def test_delay_is_capped_and_failures_expire() -> None:
    attempts = Attempts()
    source = AttemptSource(peer="10.0.0.9", account="user anna")
    _, now_ns = guess(attempts, source, 30)
    assert 0 < attempts.register(source, now_ns) <= WAIT_S_MAX
    assert guess(attempts, source, FREE_ATTEMPTS, now_ns + EXPIRY_NS + 1)[0] == [0] * FREE_ATTEMPTS


def test_addresses_of_one_host_map_to_one_network() -> None:
    assert rate_limit_key("2001:db8::1") == rate_limit_key("2001:db8::ffff:1") == "2001:db8::/64"
    assert rate_limit_key("::ffff:10.0.0.9") == rate_limit_key("10.0.0.9") == "10.0.0.9"
    assert rate_limit_key("fe80::1%eth0") == "fe80::/64"
    assert rate_limit_key("") == ""
