"""What the agent tells of itself: to the gateway, the console and the command line."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.core.figures import duration
from gateway.fleet.identity import Identity, StickRule
from gateway.fleet.manifest import Kind
from gateway.fleet.report import FAILURES, Report

UNREACHED_S_MIN: Final = 6 * 3600  # or four times `ask`, if that is longer
EXPIRY_WARNING_S: Final = 14 * 86_400


class OfferView(msgspec.Struct, frozen=True, kw_only=True):
    """A roll-out in the verified plan of this gateway's group."""

    rollout: int
    kind: Kind
    name: str
    version: str
    notes: str = ""

    @property
    def title(self) -> str:
        """As `Rollout.title`."""
        return f"{self.kind} {self.name} {self.version}"


class StickView(msgspec.Struct, frozen=True, kw_only=True):
    """A stick with updates that is plugged in."""

    folder: str  # the argument of `import`
    is_imported: bool = False
    trouble: str = ""  # why it was refused


class AgentView(msgspec.Struct, frozen=True, kw_only=True):
    """The answer to `status`. Times are milliseconds since 1970 by the gateway's clock; 0 is never."""

    is_running: bool = True  # False: read from its files
    identity: Identity | None = None  # None: the gateway has joined no fleet
    report: Report | None = None
    offers: tuple[OfferView, ...] = ()  # what the numbers in `report.updates` stand for
    publication: int = 0  # of the repository, as verified last
    contact_ms: int = 0  # when the server last answered
    contact_trouble: str = ""  # why the last attempt failed; empty where it did not
    unreached_s: float = 0.0  # for how long attempts have failed
    ask_s: float = 0.0  # the usual time between two questions
    next_question_s: float | None = None  # None: there is no server to ask
    protocol: str = ""  # of the last transfer: HTTP/2
    repository_expires_ms: int = 0
    certificate_expires_ms: int = 0
    line_bytes_total: int = 0  # fetched from the server since the agent started
    neighbour_bytes_total: int = 0  # fetched from neighbours
    shared_bytes_total: int = 0  # sent to neighbours
    neighbours: tuple[str, ...] = ()
    stick_rule: StickRule = "ask"
    sticks: tuple[StickView, ...] = ()

    def title_of(self, rollout: int) -> str:
        """For people: `maps meters 1.4`."""
        return next((one.title for one in self.offers if one.rollout == rollout), f"roll-out {rollout}")

    def warnings(self, now_ms: int) -> list[str]:
        """What a person should see to, a line each."""
        if self.report is None:
            return []
        found = [
            f"{self.title_of(one.rollout)} {'has failed' if one.phase == 'failed' else 'is refused'}: "
            f"{one.reason}"
            for one in self.report.updates
            if one.phase in FAILURES
        ]
        if self.report.trouble:
            found.append(self.report.trouble)
        if self.unreached_s >= max(UNREACHED_S_MIN, 4 * self.ask_s):
            found.append(
                f"the server is not reached for {duration(self.unreached_s)}: {self.contact_trouble}"
            )
        for what, expires_ms, advice in (
            ("the repository", self.repository_expires_ms, "run `gateway fleet renew` on it"),
            ("its certificate", self.certificate_expires_ms, "the fleet server has not renewed it"),
        ):
            left_s = (expires_ms - now_ms) / 1000
            if expires_ms and left_s < EXPIRY_WARNING_S:
                when = f"expires in {duration(left_s)}" if left_s > 0 else f"expired {duration(-left_s)} ago"
                found.append(f"{what} {when}: {advice}")
        return found
