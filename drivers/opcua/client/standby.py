"""Tests the addresses that a link is not using, so that a failover does not fail unexpectedly."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from gateway.core.backoff import PlainBackoff

FIRST_RETRY_S: Final = 60.0  # after a failure; it doubles, because failed logins can lock an account
INTERVAL_S: Final = 3600.0
_log = logging.getLogger("gateway.link")


class StandbyCheck:
    """The results for the addresses of one link."""

    def __init__(self, link: str, urls: Sequence[str], try_address: Callable[[str], Awaitable[str]]) -> None:
        """`try_address(url)` returns why no session can be opened there, or an empty string."""
        self._link: Final = link
        self._urls: Final = tuple(urls)
        self._try_address: Final = try_address
        self._errors: Final[dict[str, str]] = {}  # by URL

    @property
    def warning(self) -> str:
        """The addresses that failed, with the reasons."""
        return "; ".join(f"{url} could not take over: {error}" for url, error in self._errors.items())

    async def run(self, active_url: str) -> None:
        """Test all other addresses now and then periodically, until cancelled."""
        self._errors.pop(active_url, None)
        others = [url for url in self._urls if url != active_url]
        backoff = PlainBackoff(first_s=FIRST_RETRY_S, limit_s=INTERVAL_S)
        while others and len(self._urls) > 1:
            for url in others:
                self._record(url, await self._try_address(url))
            await asyncio.sleep(backoff.wait_s() if self._errors else INTERVAL_S)
            if not self._errors:
                backoff.reset()

    def _record(self, url: str, error: str) -> None:
        facts = {"link": self._link, "url": url}
        if error and error != self._errors.get(url):
            self._errors[url] = error
            _log.warning("stand-by server could not take over", extra=facts | {"reason": error})
        elif not error and url in self._errors:
            del self._errors[url]
            _log.info("stand-by server is ready", extra=facts)
