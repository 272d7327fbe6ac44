"""A gateway reduced to its trust state, and helpers shared by the trust tests."""

from __future__ import annotations

from datetime import UTC, datetime
from pathlib import Path

from gateway.fleet.source import Source
from gateway.fleet.trust.verified import Verified
from gateway.fleet.trust.verify import reset_trust, verify

DAY_MS = 86_400_000
METER = {"meter.yaml": "tags: {}\n"}


def date_ms(year: int, month: int = 1, day: int = 1) -> int:
    return int(datetime(year, month, day, tzinfo=UTC).timestamp()) * 1000


TODAY_MS = date_ms(2027, 3, 1)


class TrustingGateway:
    def __init__(self, trust: Path, root: bytes, *, group: str = "plants", now_ms: int = TODAY_MS) -> None:
        self.trust, self.group, self.now_ms = trust, group, now_ms
        self.machine, self.python = "x86_64", "3.11"
        reset_trust(trust, root)

    def verify(self, source: Source, mirror: Path | None = None) -> Verified:
        return verify(
            source,
            self.trust,
            group=self.group,
            machine=self.machine,
            python=self.python,
            now_ms=self.now_ms,
            mirror=mirror,
        )

    def offered_titles(self, source: Source) -> list[str]:
        """Return the titles of the updates that the gateway would install."""
        return [offer.rollout.title for offer in self.verify(source).offers if offer.manifest is not None]


def files_in(folder: Path) -> dict[str, bytes]:
    return {
        file.relative_to(folder).as_posix(): file.read_bytes() for file in folder.rglob("*") if file.is_file()
    }
