"""The agent's status, as shown to the gateway, the console and the command line."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Final

import msgspec

from gateway.core.formatting import duration
from gateway.fleet.identity import Identity, StickRule
from gateway.fleet.manifest import Kind
from gateway.fleet.report import FAILURES, Report, Stop, Update

UNREACHED_S_MIN: Final = 6 * 3600  # warn after this long, or after four times `ask` if that is longer
EXPIRY_WARNING_S: Final = 14 * 86_400


class OfferView(msgspec.Struct, frozen=True, kw_only=True):
    """A roll-out in the verified plan of this gateway's group."""

    rollout: int
    kind: Kind
    name: str
    version: str
    notes: str = ""
    stop: Stop | None = None  # if the roll-out was stopped at the last contact with the server

    @property
    def title(self) -> str:
        """A human-readable title, such as `maps meters 1.4`."""
        return f"{self.kind} {self.name} {self.version}"


class StickView(msgspec.Struct, frozen=True, kw_only=True):
    """A connected USB stick with updates."""

    folder: str  # the argument of `import`
    is_imported: bool = False
    trouble: str = ""  # why the stick was rejected


class AgentView(msgspec.Struct, frozen=True, kw_only=True):
    """The agent's status. Times are Unix time in milliseconds by the gateway's clock; 0 means never."""

    is_running: bool = True  # False: the status was read from the agent's files
    identity: Identity | None = None  # None: the gateway has not joined a fleet
    report: Report | None = None
    offers: tuple[OfferView, ...] = ()  # describes the roll-out numbers in `report.updates`
    publication: int = 0  # the repository's last verified publication
    contact_ms: int = 0  # when the server last responded
    contact_trouble: str = ""  # why the last poll failed; empty if it succeeded
    unreached_s: float = 0.0  # how long polls have been failing
    ask_s: float = 0.0  # the normal polling interval
    next_question_s: float | None = None  # time until the next poll; None if there is no server
    protocol: str = ""  # protocol of the last transfer, such as HTTP/2
    repository_expires_ms: int = 0
    certificate_expires_ms: int = 0
    server_certificate_warning: str = ""  # it has expired, but is still accepted after an upgrade
    line_bytes_total: int = 0  # downloaded from the server since the agent started
    neighbour_bytes_total: int = 0  # downloaded from neighbours
    shared_bytes_total: int = 0  # sent to neighbours
    neighbours: tuple[str, ...] = ()
    stick_rule: StickRule = "ask"
    sticks: tuple[StickView, ...] = ()

    def title_of(self, rollout: int) -> str:
        """Return a roll-out's human-readable title, such as `maps meters 1.4`."""
        return next((offer.title for offer in self.offers if offer.rollout == rollout), f"roll-out {rollout}")

    def stop_of(self, rollout: int) -> Stop | None:
        """Return why and when a roll-out was stopped, or None."""
        return next((offer.stop for offer in self.offers if offer.rollout == rollout), None)

    def rolled_back_to(self, update: Update) -> str:
        """Return what runs after a failed update, or an empty string; see `Report.rolled_back_to`."""
        offer = next((offer for offer in self.offers if offer.rollout == update.rollout), None)
        if offer is None or self.report is None:
            return ""
        return self.report.rolled_back_to(update, offer.kind, offer.name)

    def _describe_failure(self, update: Update) -> str:
        title = self.title_of(update.rollout)
        if update.since_ms and (version := self.rolled_back_to(update)):
            time = f"{datetime.fromtimestamp(update.since_ms / 1000, UTC):%Y-%m-%d %H:%M} UTC"
            rollback = f"was rolled back to {version} at {time}"
            return f"{title} has failed, and {rollback}; the cause then: {update.reason}"
        return f"{title} {'has failed' if update.phase == 'failed' else 'was rejected'}: {update.reason}"

    def warnings(self, now_ms: int) -> list[str]:
        """Return one line for each problem that needs an operator's attention."""
        if self.report is None:
            return []
        warnings = [
            self._describe_failure(update) for update in self.report.updates if update.phase in FAILURES
        ]
        warnings += [
            f"{self.title_of(update.rollout)} is still waiting: {update.reason}"
            for update in self.report.updates
            if update.is_wait_overdue(now_ms)
        ]
        warnings += [
            f"{saved.text}; review it, then run `gateway fleet acknowledge-local`"
            for saved in self.report.saved_copies
            if not saved.is_original
        ]
        warnings += [
            f"a board no longer runs firmware {item.name} {item.version}"
            for item in self.report.installed
            if item.is_drifted and item.kind == "firmware"
        ]
        if self.report.trouble:
            warnings.append(self.report.trouble)
        if self.unreached_s >= max(UNREACHED_S_MIN, 4 * self.ask_s):
            warnings.append(
                f"the server has been unreachable for {duration(self.unreached_s)}: {self.contact_trouble}"
            )
        advice = "run `gateway fleet renew` on it"
        warnings += _expiry_warnings("the repository", self.repository_expires_ms, now_ms, advice)
        return [*warnings, *self.certificate_warnings(now_ms)]

    def certificate_warnings(self, now_ms: int) -> tuple[str, ...]:
        """Return those of `warnings` that are about the expiry of a certificate."""
        expires_ms = 0 if self.report is None else self.certificate_expires_ms
        advice = "the fleet server has not renewed it"
        warnings = _expiry_warnings("the gateway's certificate", expires_ms, now_ms, advice)
        return (*warnings, self.server_certificate_warning) if self.server_certificate_warning else warnings


def _expiry_warnings(subject: str, expires_ms: int, now_ms: int, advice: str) -> tuple[str, ...]:
    left_s = (expires_ms - now_ms) / 1000
    if not expires_ms or left_s >= EXPIRY_WARNING_S:
        return ()
    expiry = f"expires in {duration(left_s)}" if left_s > 0 else f"expired {duration(-left_s)} ago"
    return (f"{subject} {expiry}: {advice}",)
