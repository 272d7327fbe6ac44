"""The sites that take part in one verification. A site whose request fails takes no further part."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping
from typing import Any, Final

from gateway.cluster.storage.api.verification import UnverifiedSite
from gateway.cluster.storage.sites.ports import Handler, SiteLines, SiteRequest, SiteUnreachableError
from gateway.cluster.storage.sites.verification.messages import InspectKeys, ResendKeys
from gateway.core.errors import GatewayError

REQUEST_TIMEOUT_S: Final = 30.0
# timeout for requests that read or send objects; a lost connection ends them earlier
CONTENT_TIMEOUT_S: Final = 3600.0


class Participants:
    """Sends requests to this site and to other sites through one interface."""

    def __init__(self, lines: SiteLines, local: Mapping[type[SiteRequest], Handler]) -> None:
        """Create the group. `local` holds the request handlers of this site."""
        self._lines: Final = lines
        self._local: Final = local
        self.failed: Final[dict[str, UnverifiedSite]] = {}

    async def request(self, site: str, request: SiteRequest) -> Any:
        """Return the response of one site. Raises `GatewayError`."""
        if site == self._lines.local_site:
            return await self._local[type(request)](site, request)
        if not self._lines.is_reachable(site):
            raise SiteUnreachableError("it does not respond", may_have_happened=False)
        timeout_s = CONTENT_TIMEOUT_S if isinstance(request, InspectKeys | ResendKeys) else REQUEST_TIMEOUT_S
        return await self._lines.request(site, request, within_s=timeout_s)

    async def broadcast(self, sites: Iterable[str], request: SiteRequest) -> dict[str, Any]:
        """Send one request to several sites. See `gather`."""
        return await self.gather(dict.fromkeys(sites, request))

    async def gather(self, requests: Mapping[str, SiteRequest]) -> dict[str, Any]:
        """Send requests concurrently, and return the responses by site. Failures are recorded in `failed`."""
        sites = sorted(requests.keys() - self.failed.keys())
        responses = await asyncio.gather(*[self._try(site, requests[site]) for site in sites])
        return {
            site: response for site, response in zip(sites, responses, strict=True) if response is not None
        }

    async def _try(self, site: str, request: SiteRequest) -> Any:
        try:
            return await self.request(site, request)
        except GatewayError as error:
            self.failed[site] = UnverifiedSite(site=site, reason=str(error))
            return None
