"""Who is told that there is something new: MQTT and gRPC by way of `News`, and webhooks."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from gateway.aio.supervisor import Supervisor
from gateway.core.clock import Clock
from gateway.fleet.news import News
from gateway.fleet.server.views import RolloutEvent
from gateway.fleet.settings import ServerSettings, WebhookSettings

if TYPE_CHECKING:
    from gateway.fleet.server.webhooks import Webhook


class Announcements:
    """Lives as long as the process: a message to a webhook outlasts new settings and a lost store."""

    def __init__(self, clock: Clock, supervisor: Supervisor) -> None:
        self._clock: Final = clock
        self._supervisor: Final = supervisor
        self._webhooks: Final[dict[WebhookSettings, Webhook]] = {}
        self._server = ""
        self._publication = 0
        self.marks: Final = News()

    async def use(self, settings: ServerSettings) -> None:
        """The webhooks of these settings, from now on."""
        self._server = settings.gateway
        for gone in self._webhooks.keys() - set(settings.webhooks):
            await self._supervisor.stop(self._webhooks.pop(gone).name)
        for new in set(settings.webhooks) - self._webhooks.keys():
            from gateway.fleet.server.webhooks import Webhook

            webhook = self._webhooks[new] = Webhook(new, self._clock)
            self._supervisor.spawn(webhook.name, webhook.run)

    def publication(self, number: int) -> None:
        """It is news if it is another one than before, and at a start."""
        if number != self._publication:
            self._publication = number
            self.news()

    def news(self) -> None:
        """Gateways should ask soon."""
        self.marks.announce()
        for webhook in self._webhooks.values():
            webhook.send(self._server, self._publication)

    def rollout(self, event: RolloutEvent) -> None:
        """A roll-out has stopped or ended."""
        for webhook in self._webhooks.values():
            webhook.send(self._server, self._publication, event)

    def troubles(self) -> list[str]:
        """Of the webhooks."""
        return [webhook.trouble for webhook in self._webhooks.values() if webhook.trouble]
