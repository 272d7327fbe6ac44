"""A client that floods the console is rate-limited without affecting other clients."""

from __future__ import annotations

from pathlib import Path

from gateway.console.middleware import ADDRESSES_MAX, BURST, PER_S, RequestRate
from tests.console.console_in_memory import Gateway, console, send_request
from tests.support.virtual_time import run


def test_burst_then_sustained_rate_per_address() -> None:
    rate = RequestRate()
    assert sum(rate.allow("10.0.0.7", 100.0) for _ in range(5000)) == BURST
    assert rate.allow("10.0.0.8", 100.0)
    assert sum(rate.allow("10.0.0.7", 101.0) for _ in range(5000)) == PER_S
    for number in range(ADDRESSES_MAX + 10):
        rate.allow(f"10.1.{number // 250}.{number % 250}", 102.0)
    assert len(rate._buckets) == ADDRESSES_MAX


def test_rate_limited_client_gets_retry_after(tmp_path: Path) -> None:
    async def main() -> None:
        app = console(tmp_path)
        Gateway().connect_console(app)
        codes = {(await send_request(app, "GET", "/authority.pem")).code for _ in range(int(BURST))}
        assert codes == {404}
        while (response := await send_request(app, "GET", "/api/v1/status")).code != 429:
            pass
        assert response.headers["content-type"] == "application/problem+json"
        assert int(response.headers["retry-after"]) > 0
        assert b"10.0.0.9" in response.body
        assert (await send_request(app, "GET", "/authority.pem", client="10.0.0.10")).code == 404

    run(main())
