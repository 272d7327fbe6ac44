"""The service, which runs while the configuration has the section."""

from gateway.api.ports import Ports
from gateway.core.quality import describe
from gateway.core.service import Service, ServiceHealth
from watchlist.config import WatchlistSpec
from watchlist.payloads import WatchedTag


class Watchlist(Service[WatchlistSpec]):
    """Reads the last values of the watched tags."""

    def __init__(self, ports: Ports) -> None:
        self._read = ports.read
        self._spec = WatchlistSpec(())

    async def start(self, section: WatchlistSpec) -> None:
        self._spec = section

    async def reload(self, section: WatchlistSpec) -> bool:
        self._spec = section
        return True

    async def stop(self) -> None:
        """There is no task to end."""

    def tags(self) -> list[WatchedTag]:
        """Return each watched tag with its last value."""
        readings = {f"{device}/{tag}": self._read(device, tag) for device, tag in self._spec.tags}
        return [
            WatchedTag(name, None, "bad")
            if reading is None
            else WatchedTag(name, reading.value, describe(reading.quality))
            for name, reading in readings.items()
        ]

    def health(self) -> ServiceHealth:
        """Warn about the tags that have no good value."""
        return ServiceHealth(
            warnings=tuple(
                f"{tag.name} is {tag.quality}" for tag in self.tags() if not tag.quality.startswith("good")
            )
        )


def create(ports: Ports) -> Watchlist:
    """Create the service."""
    return Watchlist(ports)
