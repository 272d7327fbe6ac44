"""The time after a takeover in which the former active gateway's kernel can still resend a write."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from gateway.core.clock import Clock

if TYPE_CHECKING:
    from gateway.config.site import Site


class PartnerWrites:
    """Tells how long a new write must wait, so that an older one of the partner cannot overtake it.

    Both gateways have the same links, so this one knows after which time the partner's attempts expire.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock: Final = clock
        self._stopped_ns: int | None = None  # the partner has started no write since this monotonic time
        self._site: Site | None = None
        self._timeouts_ns: dict[str, int] | None = None  # by link

    def set_site(self, site: Site) -> None:
        """Apply a configuration."""
        self._site, self._timeouts_ns = site, None

    def expect(self) -> None:
        """Record that the partner has lost the role, and may have left writes unfinished."""
        self._stopped_ns = self._clock.monotonic_ns()

    def wait_ns(self, device: str) -> int:
        """Return the time until those on the device's link have expired; on any link, if it is unknown."""
        if self._stopped_ns is None or self._site is None:
            return 0
        if self._timeouts_ns is None:
            self._timeouts_ns = _write_timeouts_ns(self._site)
        if (spec := self._site.devices.get(device)) is None:
            timeout_ns = max(self._timeouts_ns.values(), default=0)
        else:
            timeout_ns = self._timeouts_ns.get(spec.link, 0)
        return max(0, self._stopped_ns + timeout_ns - self._clock.monotonic_ns())


def _write_timeouts_ns(site: Site) -> dict[str, int]:
    timeouts_ns: dict[str, int] = {}
    for device in site.devices.values():
        if (link := site.links.get(device.link)) is not None:
            for tag in device.tags.values():
                if tag.model.write is not None:
                    timeout_ns = link.model.write_timeout_ns(device.model, tag.model)
                    timeouts_ns[link.name] = max(timeouts_ns.get(link.name, 0), timeout_ns)
    return timeouts_ns
