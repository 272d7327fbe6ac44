"""Sends update notifications: over MQTT and gRPC through `Announcer`, and to webhooks."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Final

from gateway.aio.tasks.supervisor import Supervisor
from gateway.core.clock import Clock
from gateway.fleet.announcer import Announcer
from gateway.fleet.server.views import RolloutEvent
from gateway.fleet.settings import ServerSettings, WebhookSettings

if TYPE_CHECKING:
    from gateway.fleet.server.webhooks import Webhook


class Announcements:
    """Sends the fleet server's notifications.

    It lives as long as the process, so webhook messages are still delivered after the loss of the store.
    """

    def __init__(self, clock: Clock, supervisor: Supervisor, directory: Path) -> None:
        """`directory` holds the waiting messages of the webhooks."""
        self._directory: Final = directory
        self._clock: Final = clock
        self._supervisor: Final = supervisor
        self._webhooks: Final[dict[WebhookSettings, Webhook]] = {}
        self._server = ""
        self._publication = 0
        self.marks: Final = Announcer()

    async def apply_settings(self, settings: ServerSettings) -> None:
        """Start and stop webhooks to match `settings`."""
        self._server = settings.gateway
        for removed in self._webhooks.keys() - set(settings.webhooks):
            await self._supervisor.stop(self._webhooks.pop(removed).name)
        for new in set(settings.webhooks) - self._webhooks.keys():
            from gateway.fleet.server.webhooks import Webhook

            webhook = self._webhooks[new] = Webhook(new, self._clock, self._directory)
            await webhook.load()
            self._supervisor.spawn(webhook.name, webhook.run)

    def publication(self, number: int) -> None:
        """Send a notification if the publication number has changed, or is the first since startup."""
        if number != self._publication:
            self._publication = number
            self.notify_update()

    def notify_update(self) -> None:
        """Notify gateways and webhooks that gateways should poll soon."""
        self.marks.announce()
        for webhook in self._webhooks.values():
            webhook.send(self._server, self._publication)

    def rollout(self, event: RolloutEvent) -> None:
        """Notify the webhooks that a roll-out has stopped or ended."""
        for webhook in self._webhooks.values():
            webhook.send(self._server, self._publication, event)

    def errors(self) -> list[str]:
        """Return the current errors of the webhooks."""
        return [
            text for hook in self._webhooks.values() for text in (hook.last_error, hook.file.error) if text
        ]
