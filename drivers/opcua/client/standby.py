"""Test the URLs that a link is not using, so that a failover does not fail unexpectedly."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from gateway.core.timing.backoff import BasicBackoff

# first delay after a failure; it doubles, because failed logins can lock an account
FIRST_RETRY_S: Final = 60.0
INTERVAL_S: Final = 3600.0
_log = logging.getLogger("gateway.link")


class StandbyCheck:
    """Periodically tests the standby URLs of one link and keeps the results."""

    def __init__(self, link: str, urls: Sequence[str], try_address: Callable[[str], Awaitable[str]]) -> None:
        """`try_address(url)` returns why no session can be opened there, or an empty string."""
        self._link: Final = link
        self._urls: Final = tuple(urls)
        self._try_address: Final = try_address
        self._errors: Final[dict[str, str]] = {}  # by URL

    @property
    def warning(self) -> str:
        """A status warning that lists the URLs that failed and the reasons."""
        return "; ".join(
            f"{url} is not available for failover: {error}" for url, error in self._errors.items()
        )

    async def run(self, active_url: str) -> None:
        """Test all URLs except `active_url` now and then periodically, until cancelled."""
        self._errors.pop(active_url, None)
        others = [url for url in self._urls if url != active_url]
        backoff = BasicBackoff(first_s=FIRST_RETRY_S, limit_s=INTERVAL_S)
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
            _log.warning("standby server is not available for failover", extra=facts | {"reason": error})
        elif not error and url in self._errors:
            del self._errors[url]
            _log.info("standby server is ready", extra=facts)
