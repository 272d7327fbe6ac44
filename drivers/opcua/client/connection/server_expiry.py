"""Warn in the log, in the status and with an alarm before a server's certificate expires."""

from __future__ import annotations

import datetime
import logging
from collections.abc import Mapping
from typing import Final

from drivers.opcua.security.certificate_alarm import CODE, EXPIRY_WARNING_NS
from gateway.core.alarms import Fault, ReportedAlarms, link_source

PART: Final = "server certificate"
_log = logging.getLogger("gateway.link")


class ServerExpiry:
    """The certificate expiry warning for the servers of one link."""

    def __init__(self, link: str, *, accepts_expired: bool) -> None:
        self.alarms: ReportedAlarms | None = None
        self.warning = ""
        self._link: Final = link
        self._accepts_expired: Final = accepts_expired

    def check(self, ends_ns: Mapping[str, int], now_ns: int) -> None:
        """Update the warning. `ends_ns` maps each server's URL to the expiry time of its certificate."""
        if not ends_ns:  # no server has responded yet, so keep any alarm from the previous run
            return
        texts = [
            _describe(url, end_ns, now_ns)
            for url, end_ns in ends_ns.items()
            if end_ns - now_ns < EXPIRY_WARNING_NS
        ]
        advice = f"renew it on the server, then run gateway opcua trust --link {self._link}"
        if not self._accepts_expired:
            advice += "; or set expired_certificate: accept"
        warning = f"{', '.join(texts)}: {advice}" if texts else ""
        if warning and warning != self.warning:
            _log.warning(
                "server certificate has expired or expires soon",
                extra={"link": self._link, "reason": warning},
            )
        self.warning = warning
        if self.alarms is not None:
            faults = [Fault(code=CODE, text=warning)] if warning and not self._accepts_expired else []
            self.alarms.report(link_source(self._link), faults, part=PART)


def _describe(url: str, end_ns: int, now_ns: int) -> str:
    day = datetime.datetime.fromtimestamp(end_ns // 1_000_000_000, datetime.UTC).date()
    return f"the certificate of {url} {'expired' if end_ns <= now_ns else 'expires'} on {day}"
