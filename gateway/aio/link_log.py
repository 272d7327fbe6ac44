"""Logs a link's state changes: once when it comes up, once when it is lost, and once when it is restored.

A new failure reason is also logged if it persists, for example when a server shuts down and then returns with
a different certificate.
"""

from __future__ import annotations

import logging
from typing import Final

# consecutive failures before a new reason is logged; a peer that restarts quickly causes fewer
ATTEMPTS: Final = 10
REASONS_MAX: Final = 5  # maximum number of reasons logged per outage
_log = logging.getLogger("gateway.link")


class LinkLog:
    """Logs the state changes of one link without repetition."""

    def __init__(self, name: str, address: str) -> None:
        self._log_fields: Final = {"link": name, "address": address}
        self._was_up = False  # whether the link has ever been up
        self._logged_reasons: Final[set[str]] = set()  # reasons logged during the current outage
        self._reason, self._attempts = "", 0  # the last reason, and its number of consecutive failures

    def up(self) -> None:
        """Log that the link is up, if this is the first time or an outage was logged."""
        if self._was_up and not self._logged_reasons:
            return  # no outage was logged
        self._was_up = True
        _log.info("link is up again" if self._logged_reasons else "link is up", extra=self._log_fields)
        self._logged_reasons.clear()

    def down(self, reason: str) -> None:
        """Record a failed attempt. Log it if it starts an outage or has a new, persistent reason."""
        self._attempts = self._attempts + 1 if reason == self._reason else 1
        self._reason = reason
        if not self._logged_reasons:
            message = "link is down, reconnecting"
        elif (
            self._attempts == ATTEMPTS
            and reason not in self._logged_reasons
            and len(self._logged_reasons) < REASONS_MAX
        ):
            message = "link is still down, for a different reason"
        else:
            return
        self._logged_reasons.add(reason)
        _log.warning(message, extra={**self._log_fields, "reason": reason})
