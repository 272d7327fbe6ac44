"""An alarm that warns before a link's own certificate expires.

The certificate is never replaced automatically, because peers would have to trust the new one.
"""

from __future__ import annotations

import datetime
from typing import Final

from gateway.core.alarms import Fault, ReportedAlarms, link_source

EXPIRY_WARNING_NS: Final = 90 * 86_400_000_000_000  # how long before expiry the alarm is raised
CHECK_INTERVAL_NS: Final = 86_400_000_000_000
PART: Final = "certificate"
CODE: Final = "ends"


class CertificateAlarm:
    """The certificate expiry alarm of one link. It clears when the link gets a new certificate."""

    def __init__(self, link: str, peers: str) -> None:
        """`peers` describes, for the alarm text, who must trust the renewed certificate."""
        self.alarms: ReportedAlarms | None = None  # set when the gateway starts
        self._link: Final = link
        self._peers: Final = peers

    def check_expiry(self, ends_ns: int | None, now_ns: int) -> bool:
        """Update the alarm and return whether the certificate has expired or expires soon.

        `ends_ns` is the expiry time, or None if there is no certificate. `now_ns` is wall-clock time.
        """
        faults: list[Fault] = []
        if ends_ns is not None and ends_ns - now_ns < EXPIRY_WARNING_NS:
            faults.append(Fault(code=CODE, text=self._text(ends_ns, has_ended=ends_ns <= now_ns)))
        if self.alarms is not None:
            self.alarms.report(link_source(self._link), faults, part=PART)
        return bool(faults)

    def _text(self, ends_ns: int, *, has_ended: bool) -> str:
        day = datetime.datetime.fromtimestamp(ends_ns // 1_000_000_000, datetime.UTC).date()
        advice = (
            f"run gateway opcua renew --link {self._link}, then have {self._peers} trust the new certificate"
        )
        return f"certificate validity of {self._link} {'ended' if has_ended else 'ends'} on {day}: {advice}"
