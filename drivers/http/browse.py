"""Lists the fields of a device's body for the console's page "Find tags"."""

from __future__ import annotations

from typing import Final, cast

from drivers.http.credentials import Credentials
from drivers.http.fetching import Fetcher
from drivers.http.models import HttpDevice, HttpLink, HttpTag
from drivers.http.webhook import Webhook
from gateway.aio.transport.error_text import explain
from gateway.core.contracts.browse import BrowsePage, BrowseQuery, BrowseTarget
from gateway.core.errors import LinkError
from gateway.kit.browsing import raise_first, select_page
from gateway.kit.messages.listing import leaf_nodes
from gateway.kit.messages.paths import format_path
from gateway.kit.messages.payloads import decode_payload
from gateway.kit.messages.selection import Selector

_REFRESH_NS: Final = 5 * 10**9  # the page asks every second, but many servers have a quota


class HttpBrowser:
    """A `Browser`. It polls the device, or shows the last request that its running webhook received."""

    parameters: Final = ()
    can_filter: Final = True

    def __init__(self, target: BrowseTarget) -> None:
        link, device = cast("HttpLink", target.link.model), target.device
        self._target: Final = target
        self._path: Final = link.target_of(device.name, cast("HttpDevice", device.model))
        self._selector: Final = Selector(device)
        self._configured: Final = {
            format_path(cast("HttpTag", tag.model).steps): name for name, tag in device.tags.items()
        }
        self._fetcher: Fetcher | None = None
        self._last: tuple[bytes, int] | None = None  # the device's last body and its monotonic time
        if link.listen is None:
            credentials = Credentials(link)
            raise_first(credentials.problems)
            self._fetcher = Fetcher(link, credentials, clock=target.clock)

    async def page(self, query: BrowseQuery) -> BrowsePage:
        """Return the fields of the device's last record."""
        await self._refresh()
        if self._last is None:
            notice = f"Waiting for a request to {self._path} with a record for this device."
            return BrowsePage(nodes=(), total=0, is_loading=True, notice=notice)
        body, time_ns = self._last
        records, notice = self._selector.select(body), ""
        if not records:
            return BrowsePage(nodes=(), total=0, notice="No record fits the device's `records` and `where`.")
        record = records[-1]
        if len(records) > 1 and self._fetcher is not None:
            if self._selector.conditions or self._selector.splitter.steps:
                notice = f"{len(records)} records fit this device. Set its `where` to select one."
                return BrowsePage(nodes=(), total=0, notice=notice)
            record = decode_payload(body, self._selector.format)  # tags then address the list by index
        age_ns = self._target.clock.monotonic_ns() - time_ns
        nodes = leaf_nodes(record, configured=self._configured, age_ns=age_ns)
        shown, total = await select_page(nodes, query, lambda node: node.label)
        return BrowsePage(nodes=shown, total=total)

    async def _refresh(self) -> None:
        clock, live = self._target.clock, self._target.live
        if self._fetcher is None:
            if not isinstance(live, Webhook):
                raise LinkError("the webhook is not running: apply the link and the device first")
            last = live.bodies.get(self._path)
            if last is not None and last is not self._last and self._selector.select(last[0]):
                self._last = last
        elif self._last is None or clock.monotonic_ns() - self._last[1] >= _REFRESH_NS:
            try:
                self._last = await self._fetcher.get(self._path, self._selector.decoder), clock.monotonic_ns()
            except TimeoutError as error:
                raise LinkError(explain(error)) from None

    async def close(self) -> None:
        """Close the connection, if there is one."""
        if self._fetcher is not None:
            await self._fetcher.close()
