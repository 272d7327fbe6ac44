"""The alarm `DEVICE:connection lost`, for a device that does not respond although its link works."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from typing import Final

import msgspec

from gateway.config.site import Site
from gateway.core.alarms import AlarmPriority, Fault
from gateway.core.clock import NS_PER_S
from gateway.core.health.components import Component, ComponentKind, ComponentState, DeviceOutage
from gateway.features.alarms.system.system_faults import HOLD_NS
from gateway.pipeline.status.model import HealthReport

CODE: Final = "lost"
IDLE_WAIT_NS: Final = 2 * HOLD_NS  # time for the other devices of a dead link to fail too
# The longest delay: for a device that is not retried, or several that fail together on an idle link.
EVIDENCE_WAIT_NS: Final = 900 * NS_PER_S


class _Suspect(msgspec.Struct):
    """An unresponsive device without an alarm.

    Devices fail one by one when their link dies, and return one by one when it recovers. A device is
    therefore blamed only if it has failed while the link was up, and the link has worked since. On an idle
    link it is enough that no other device has failed since the last response.
    """

    since_ns: int
    progress: int | None  # the link's counter at `since_ns`
    excused_failures: int | None  # the device's counter when the link was last down

    def is_to_blame(self, outage: DeviceOutage, link: Component, now_ns: int, *, is_alone: bool) -> bool:
        is_link_trusted = link.progress != self.progress or (
            is_alone and now_ns - self.since_ns >= IDLE_WAIT_NS
        )
        has_evidence = outage.failures != self.excused_failures and is_link_trusted
        return now_ns - self.since_ns >= (
            HOLD_NS if has_evidence or not outage.failures else EVIDENCE_WAIT_NS
        )


class ConnectionAlarms:
    """Decides when to raise and clear connection alarms. The engine keeps them over restarts and renames."""

    def __init__(self) -> None:
        self._suspects: dict[str, _Suspect] = {}
        self._responding_ns: dict[str, int] = {}  # since when each device with an alarm has been responding

    def update(
        self, site: Site, report: HealthReport, active: Collection[str], now_ns: int
    ) -> dict[str, list[Fault]]:
        """Return the faults to report, by device. `active` names the devices that have the alarm."""
        links = {
            verdict.facts.name: verdict.facts
            for verdict in report.verdicts
            if verdict.facts.kind is ComponentKind.LINK
        }
        changes: dict[str, list[Fault]] = {}
        previous, self._suspects = self._suspects, {}
        for link in links.values():
            failed_at = Counter(previous[name].progress for name in link.outages if name in previous)
            for name, outage in link.outages.items():
                if outage is None or name not in site.devices:
                    continue
                if link.state is not ComponentState.OK:
                    self._suspects[name] = _Suspect(now_ns, link.progress, outage.failures)
                    continue
                suspect = self._suspects[name] = previous.get(name) or _Suspect(now_ns, link.progress, None)
                is_alone = failed_at[suspect.progress] == 1
                if name in active or suspect.is_to_blame(outage, link, now_ns, is_alone=is_alone):
                    text = f"device {name} on link {link.name} is not responding"
                    text += f": {outage.reason}" if outage.reason else ""
                    changes[name] = [Fault(code=CODE, text=text, priority=AlarmPriority.HIGH)]
        self._responding_ns = {
            name: self._responding_ns.get(name, now_ns)
            for name in active
            if _is_responding(name, site, links)
        }
        return changes | {
            name: [] for name, at_ns in self._responding_ns.items() if now_ns - at_ns >= HOLD_NS
        }


def _is_responding(name: str, site: Site, links: Mapping[str, Component]) -> bool:
    device = site.devices.get(name)
    if device is None or device.link not in site.links or not device.is_enabled:
        return True  # it has no connection any more
    link = links.get(device.link)
    return link is not None and link.state is ComponentState.OK and name not in link.outages
