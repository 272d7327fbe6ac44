"""The data budgets of all uplinks.

Usage is counted every second, saved every minute, and alarmed before it runs out.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterable, Sequence
from pathlib import Path
from typing import Final

from gateway.config.keys.zones import load_zone
from gateway.config.site import Site
from gateway.core.alarms import AlarmPriority, Fault, ReportedAlarms, uplink_source
from gateway.core.clock import Clock
from gateway.core.errors import StorageError
from gateway.core.formatting import rfc3339, size
from gateway.core.tasks import Launch, RunInThread
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import FileSystem
from gateway.disk.state_file import StateFile, as_json
from gateway.pipeline.delivery.budget import ALARM_AT, BudgetMeter, BudgetUse
from gateway.pipeline.delivery.throttling import ThrottlingLevel
from gateway.pipeline.flow.outboxes.outbox import Outbox
from gateway.pipeline.flow.reporting.downsampling import Downsampler
from gateway.pipeline.flow.uplink import UplinkReport
from gateway.pipeline.views.source import BudgetStatus

_log = logging.getLogger("gateway.uplink")

SAVE_EVERY_NS: Final = 60_000_000_000  # at most this much usage history is lost in a power cut
MESSAGE_BYTES: Final = 500.0  # assumed message size of a rule that has sent nothing since startup

FILE: Final = "budgets"


class Budgets:
    """The budget meters by uplink name. An uplink without a budget has no overhead."""

    def __init__(
        self,
        *,
        clock: Clock,
        filesystem: FileSystem,
        state: Path,
        run_in_thread: RunInThread,
        launch: Launch,
        alarms: Callable[[], ReportedAlarms | None],
    ) -> None:
        """`alarms()` returns None for a site without alarms."""
        self._clock: Final = clock
        self._file: Final = StateFile(
            AtomicFile(filesystem, state / FILE),
            as_json(dict[str, BudgetUse]),
            consequence="an uplink may exceed its data budget after a restart",
        )
        self._run_in_thread: Final = run_in_thread
        self._launch: Final = launch
        self._alarms: Final = alarms
        self._meters: dict[str, BudgetMeter] = {}
        self._keys: dict[str, str] = {}
        self._counted: dict[str, int] = {}  # each uplink's byte counter at the last check
        self._saved: dict[str, BudgetUse] | None = None  # saved usage; None until the file is read
        self._nearly_used: set[str] = set()
        self._next_ns = 0  # next time to save and to report the alarms again

    async def set_site(self, site: Site, key: Callable[[str], str] = lambda name: name) -> None:
        """Apply the site's budgets, keeping the usage so far, which is stored under `key(uplink)`."""
        budgets = {name: uplink.model.data_budget for name, uplink in site.uplinks.items()}
        if self._saved is None and any(budgets.values()):
            await self._run_in_thread(self._read)
        uses = self._uses()
        if self._saved is not None:
            self._saved = uses  # keep the usage of removed budgets too, as they may be restored
        keys = {name: key(name) for name in budgets}
        self._counted = {
            name: size for name, size in self._counted.items() if keys.get(name) == self._keys[name]
        }
        self._keys = keys
        self._meters = {
            name: BudgetMeter(budget, load_zone(site.time_zone), uses.get(keys[name]))
            for name, budget in budgets.items()
            if budget is not None
        }
        self._next_ns = 0

    def _read(self) -> None:
        try:
            self._saved = self._file.load() or {}
        except StorageError as error:
            self._saved = {}
            _log.error(
                "cannot read the uplinks' budget usage: counting restarts from zero",
                extra={"reason": str(error)},
            )

    def _uses(self) -> dict[str, BudgetUse]:
        return {
            **(self._saved or {}),
            **{self._keys[name]: meter.use for name, meter in self._meters.items()},
        }

    def has(self, name: str) -> bool:
        """Return whether an uplink has a data budget or sending hours."""
        return name in self._meters

    def update(
        self, name: str, report: UplinkReport, outboxes: Sequence[Outbox]
    ) -> tuple[ThrottlingLevel, Collection[str]]:
        """Update an uplink's usage. Return its throttling level and the traffic classes outside their hours.

        Called every second. `outboxes` excludes the alarm outboxes.
        """
        meter = self._meters.get(name)
        if meter is None:
            return ThrottlingLevel.NOTHING, ()
        now_ns, moved = self._clock.wall_ns(), report.ip_bytes or report.bytes_sent + report.bytes_received
        before, self._counted[name] = self._counted.get(name, 0), moved
        was_held_back = meter.use.is_held_back
        size_bytes, is_sure = moved - before if moved >= before else moved, self._clock.is_synchronised()
        if meter.add(size_bytes, now_ns, is_sure=is_sure) and was_held_back:
            meter.set_downsampling(sum(map(_waiting_bytes, outboxes)))
        self._downsample(meter.use, outboxes)
        sparing = meter.throttling_level(now_ns)
        meter.use.is_held_back |= sparing is not ThrottlingLevel.NOTHING
        if meter.is_nearly_used is not (name in self._nearly_used):
            self._report_alarm(name, meter)
        return sparing, meter.classes_outside_hours(now_ns)

    @staticmethod
    def _downsample(use: BudgetUse, outboxes: Iterable[Outbox]) -> None:
        """Downsample the held-back backlog until it has been sent."""
        if use.keep_one_of == 1:
            return
        for box in outboxes:
            if not box.has_backlog:
                box.thinning = None
            elif box.thinning is None:
                box.thinning = Downsampler(use.keep_one_of)
        if not any(box.has_backlog for box in outboxes):
            use.keep_one_of = 1

    def each_second(self) -> None:
        """Once a minute, save the usage and report the alarms again, as a reload may have replaced the
        alarms.
        """
        now_ns = self._clock.monotonic_ns()
        if not self._meters or now_ns < self._next_ns:
            return
        self._next_ns = now_ns + SAVE_EVERY_NS
        for name, meter in self._meters.items():
            self._report_alarm(name, meter)
        self._launch("save budgets", self.save())

    async def save(self) -> None:
        """Save the usage of all budgets. Also called at shutdown."""
        if self._meters:
            self._file.stage(self._uses())
            await self._run_in_thread(self._file.flush)

    # Reporting

    def _report_alarm(self, name: str, meter: BudgetMeter) -> None:
        if meter.is_nearly_used and name not in self._nearly_used:
            self._nearly_used.add(name)
            _log.warning(
                "uplink data budget is nearly used up", extra={"uplink": name, "used": _describe_usage(meter)}
            )
        elif not meter.is_nearly_used:
            self._nearly_used.discard(name)
        alarms = self._alarms()
        if alarms is not None:
            text = f"more than {ALARM_AT:.0%} of the data budget is used"
            alarm = Fault(code="budget", text=text, priority=AlarmPriority.HIGH)
            alarms.report(uplink_source(name), [alarm] if meter.is_nearly_used else [])

    def warnings(self) -> dict[str, str]:
        """Return the usage of each budget that is nearly used up, by uplink."""
        names = [name for name in self._meters if name in self._nearly_used]
        return {name: f"has used {_describe_usage(self._meters[name])}" for name in names}

    def status(self, name: str) -> BudgetStatus | None:
        """Return an uplink's budget status, or None if it has no budget."""
        meter = self._meters.get(name)
        if meter is None:
            return None
        return BudgetStatus(
            used_bytes=meter.use.used, limit_bytes=meter.limit, ends=rfc3339(meter.use.end_ns)
        )


def _waiting_bytes(box: Outbox) -> float:
    """Estimate the size of an outbox's backlog, in message bytes."""
    records = min(box.backlog, box.offered - box.sent) if box.offered > box.sent else box.backlog
    return records * (box.sent_bytes / box.sent if box.sent_bytes else MESSAGE_BYTES)


def _describe_usage(meter: BudgetMeter) -> str:
    share = meter.use.used / meter.limit
    return f"{share:.0%} of its budget of {size(meter.limit)}, until {rfc3339(meter.use.end_ns)[:10]}"
