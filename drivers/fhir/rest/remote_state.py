"""Reads the current state of a remote FHIR server."""

from __future__ import annotations

import re
from typing import Final
from urllib.parse import parse_qs, quote, unquote

from drivers.fhir.definitions.resource import ID, Resource, UnreadableResourceError, read_json
from drivers.fhir.rest.client import NO_CACHE, FhirClient
from drivers.fhir.rest.recent_writes import RecentWrites, search_tokens
from drivers.fhir.rest.resources import matches_query, version_of
from drivers.fhir.rest.responses import rejection_reason
from drivers.fhir.rest.search_batches import Searches, is_full
from gateway.core.clock import Clock
from gateway.core.errors import LinkError

_ONE_IDENTIFIER: Final = re.compile(r"identifier=([^&,|]+\|[^&,|]+)")
_ALTERNATIVE: Final = re.compile(r"(?:\\.|[^\\,])+")  # text between unescaped commas


class RemoteState:
    """Implements `ServerState`. Searches are cached, so each attempt needs a new instance.

    Methods raise what `FhirClient` raises.
    """

    def __init__(
        self,
        client: FhirClient,
        clock: Clock,
        recent: RecentWrites | None = None,
        *,
        rereads: bool = False,
        searches: Searches | None = None,
    ) -> None:
        """Create a reader.

        Searches also find what is in `recent`. With `rereads`, each search result is read by its id.
        """
        self._recent: Final = recent or RecentWrites()
        self._rereads: Final = rereads
        self._current: Final[dict[str, Resource | None]] = {}
        self._client: Final = client
        self._searches: Final = searches or Searches(client)
        self._clock: Final = clock
        self._results: Final[dict[str, list[Resource]]] = {}

    @property
    def found(self) -> list[Resource]:
        """What the searches have returned so far."""
        return [resource for results in self._results.values() for resource in results]

    async def search(self, type_: str, query: str) -> list[Resource]:
        """Return the results of a search, corrected for index lag. See `ServerState.search`."""
        path = f"{type_}?{quote(query, safe='%=&+,')}"
        if path not in self._results:
            hits = await self._searches.hits(path)
            self._results[path] = await self._apply_recent_writes(type_, query, hits)
        return self._results[path]

    async def _apply_recent_writes(self, type_: str, query: str, hits: list[Resource]) -> list[Resource]:
        """Return search results with outdated ones replaced, and with those that are not indexed yet."""
        parameters = parse_qs(query)
        tokens = _ALTERNATIVE.findall(parameters.get("identifier", [""])[0])
        subjects = _ALTERNATIVE.findall(parameters.get("subject", parameters.get("patient", [""]))[0])
        recent, keys = self._recent, tokens
        if "date" in parameters:  # its identifier names only a system
            keys, tokens = parameters["date"], []
        missing = dict.fromkeys(
            recent.find_paths(type_, keys, subjects) if keys else recent.paths_about(type_, subjects)
        )
        results = []
        for hit in hits:
            path = f"{type_}/{hit.get('id')}"
            missing.pop(path, None)
            write = self._recent.get(path)
            is_current = write is None or (bool(write.version) and write.version == version_of(hit))
            if (is_current and not self._rereads) or not ID.fullmatch(str(hit.get("id", ""))):
                results.append(hit)
            elif (current := await self._read_once(path)) is not None:
                results.append(current)
                if current == hit:  # the index has caught up
                    self._recent.discard(path)
        for path in () if is_full(query, hits) else missing:
            current = await self._read_once(path)
            if current is not None and not (tokens and search_tokens(current).isdisjoint(tokens)):
                results.append(current)
        return results

    async def _read_once(self, path: str) -> Resource | None:
        if path not in self._current:
            self._current[path] = current = await self.read(*path.split("/"))
            if current is None:
                self._recent.discard(path)
            else:
                self._recent.record_read(path, current, version_of(current))
        return self._current[path]

    async def matching(self, type_: str, condition: str) -> list[Resource]:
        """Return the resources that match a condition. See `ServerState.matching`.

        Results are checked, so that a server that ignores the identifier cannot yield another patient.
        """
        if condition.startswith("_id=") and ID.fullmatch(id_ := condition.removeprefix("_id=")):
            return [stored] if (stored := await self._read_once(f"{type_}/{id_}")) else []
        hits = await self.search(type_, condition)
        token = _ONE_IDENTIFIER.fullmatch(condition)
        if token is None:
            return hits
        query = f"identifier={quote(unquote(token[1]), safe='')}"
        return [hit for hit in hits if matches_query(hit, query)]

    async def read(self, type_: str, id_: str) -> Resource | None:
        """Read a resource by its id. Return None if it does not exist."""
        response = await self._client.request("GET", f"{type_}/{id_}", NO_CACHE)
        if response.status in {404, 410}:
            return None
        rejection = rejection_reason(response, now_s=self._clock.wall_ns() / 1e9)
        if rejection is not None:
            raise LinkError(rejection)
        try:
            return read_json(response.body)
        except UnreadableResourceError as error:
            raise LinkError(f"the server's response is not a resource: {error}") from None
