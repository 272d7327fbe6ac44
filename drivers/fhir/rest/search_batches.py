"""Sends the searches for a message with results in one request, instead of one after another.

Each search depends on the results of earlier ones. But most results are new, and their patient is unchanged.
So the transaction is first completed with these guesses, and one batch then makes all of its searches. If any
result differs from its guess, the transaction is completed again. Nothing is written on an unconfirmed guess.
"""

from __future__ import annotations

import logging
from contextlib import aclosing
from typing import Final

from drivers.fhir.definitions.resource import (
    Resource,
    UnreadableResourceError,
    objects_in,
    read_json,
    write_json,
)
from drivers.fhir.rest.client import NO_CACHE, FhirClient, resources_in_page
from drivers.fhir.rest.responses import RETRY_STATUSES
from drivers.fhir.results.identity import objects
from gateway.core.errors import LinkError, RemoteProtocolError

_log: Final = logging.getLogger("gateway.documents")

REMEMBERED_MAX: Final = 1000  # searches for a patient or visit
GUESSES_MAX: Final = 50  # servers limit the size of a batch
_USUALLY_NEW: Final = frozenset({"Observation", "DiagnosticReport", "ServiceRequest", "Specimen"})
_USUALLY_UNCHANGED: Final = frozenset({"Patient", "Encounter"})


class BatchSupport:
    """What all connections of a destination know about the server's batches, and their guesses."""

    def __init__(self) -> None:
        self.has_delivered = False  # results have been delivered, so the server is there
        self.is_usable: bool | None = None  # None until the server has been asked
        self.latest: Final[dict[str, list[Resource]]] = {}  # by the path of a search

    async def is_ready(self, client: FhirClient) -> bool:
        """Return whether to use batches. The first call after a delivery reads the server's capabilities."""
        if self.is_usable is None and self.has_delivered:
            self.is_usable = False
            try:
                response = await client.request("GET", "metadata")
                self.is_usable = response.status == 200 and _offers_batches(read_json(response.body))
            except (LinkError, RemoteProtocolError, TimeoutError, UnreadableResourceError) as error:
                self.disable(str(error))
        return bool(self.is_usable)

    def disable(self, reason: str) -> None:
        """Send single searches from now on."""
        self.is_usable = False
        _log.info("searches are sent to the FHIR server one by one", extra={"reason": reason})

    def remember(self, path: str, hits: list[Resource]) -> None:
        """Keep the result of a search as the next guess, if it is one patient or visit."""
        self.latest.pop(path, None)
        if len(hits) == 1 and path.partition("?")[0] in _USUALLY_UNCHANGED:
            self.latest[path] = hits
            if len(self.latest) > REMEMBERED_MAX:
                del self.latest[next(iter(self.latest))]


class Searches:
    """The searches of one attempt at a transaction. Methods raise what `FhirClient` raises."""

    def __init__(self, client: FhirClient, batches: BatchSupport | None = None) -> None:
        """With `batches`, results are guessed until `confirm` is called."""
        self._client: Final = client
        self._batches: Final = batches
        self._is_guessing = batches is not None
        self._known: Final[dict[str, list[Resource]]] = {}
        self._guessed: Final[dict[str, list[Resource]]] = {}

    async def hits(self, path: str) -> list[Resource]:
        """Return the resources that a search such as `Patient?name=x` finds."""
        if path in self._known:
            return self._known[path]
        type_ = path.partition("?")[0]
        if self._batches is not None and self._is_guessing and len(self._guessed) < GUESSES_MAX:
            guess = [] if type_ in _USUALLY_NEW else self._batches.latest.get(path)
            if guess is not None:
                return self._guessed.setdefault(path, guess)
        hits: list[Resource] = []
        async with aclosing(self._client.search(path)) as results:
            async for hit in results:
                hits.append(dict(hit))
                if is_full(path, hits):
                    break
        self._record(path, hits)
        return self._known[path]

    async def confirm(self) -> bool:
        """Make the searches whose results were guessed, and return whether all guesses were right."""
        guessed, self._is_guessing = self._guessed.copy(), False
        self._guessed.clear()
        if guessed:
            for path, entry in zip(guessed, await self._send_batch(list(guessed)), strict=False):
                if (hits := _complete_result(entry)) is not None:
                    self._record(path, hits)
        return all(self._known.get(path) == guess for path, guess in guessed.items())

    def _record(self, path: str, hits: list[Resource]) -> None:
        type_ = path.partition("?")[0]
        self._known[path] = [hit for hit in hits if hit.get("resourceType") == type_]
        if self._batches is not None:
            self._batches.remember(path, self._known[path])

    async def _send_batch(self, paths: list[str]) -> list[Resource]:
        """Return one entry for each search. After a failure return none: single searches then report it."""
        assert self._batches is not None
        requests = [{"request": {"method": "GET", "url": path}} for path in paths]
        body = write_json({"resourceType": "Bundle", "type": "batch", "entry": requests})
        try:
            response = await self._client.request("POST", "", NO_CACHE, body)
            if response.status in RETRY_STATUSES or response.status == 401:
                return []
            entries = objects_in(read_json(response.body), "entry") if response.status == 200 else []
        except UnreadableResourceError:
            entries = []
        except (LinkError, RemoteProtocolError):
            return []
        if len(entries) != len(paths) or not any(map(_search_page, entries)):
            self._batches.disable(
                f"it responded to a batch with {response.status_text} and no search results"
            )
            return []
        return entries


def is_full(query: str, hits: list[Resource]) -> bool:
    """Return whether a search has as many results as the `_count` at its end asks for."""
    return query.endswith(f"&_count={len(hits)}")


def _offers_batches(statement: Resource) -> bool:
    """Return whether a server processes Bundles. HAPI FHIR accepts batches, but lists only `transaction`."""
    codes = (
        item.get("code") for rest in objects_in(statement, "rest") for item in objects_in(rest, "interaction")
    )
    return any(code in ("batch", "transaction") for code in codes)


def _search_page(entry: Resource) -> Resource | None:
    is_success = any(
        str(response.get("status")).startswith("200") for response in objects(entry.get("response"))
    )
    pages = (page for page in objects(entry.get("resource")) if page.get("type") == "searchset")
    return next(pages, None) if is_success else None


def _complete_result(entry: Resource) -> list[Resource] | None:
    """Return what one search of a batch has found, or None if it has failed or has further pages."""
    page = _search_page(entry)
    if page is None or any(link.get("relation") == "next" for link in objects_in(page, "link")):
        return None
    return list(resources_in_page(page))
