"""Searches for stored results and for the records of merged patients."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from itertools import count
from typing import Any, Final

from drivers.fhir.definitions.resource import ID, Resource
from drivers.fhir.rest.resources import token_query, value_query
from drivers.fhir.results.identity import (
    READING,
    UNIQUE,
    Token,
    identifier_tokens,
    legacy_token,
    objects,
    path_of,
    targets,
)
from drivers.fhir.results.numbers import value_tokens
from drivers.fhir.updates.instructions import BundleEntry, condition_of
from drivers.fhir.updates.server_state import ServerState

TOKENS_PER_SEARCH: Final = 20  # keeps a query below the 2,048 characters that some web servers allow
_MERGE_LINKS: Final = frozenset({"replaces", "replaced-by"})


class ResultLookup:
    """Cache of the resources read during one attempt at a transaction.

    Search results are verified locally.
    """

    def __init__(self, server: ServerState, entries: Sequence[BundleEntry]) -> None:
        self._server: Final = server
        self._entries: Final = {entry.get("fullUrl"): entry for entry in entries}
        self._by_token: Final[dict[tuple[str, Token], dict[str, Resource]]] = {}
        self._by_path: Final[dict[str, Resource | None]] = {}
        self._searched: Final[set[tuple[str, Token, str]]] = set()
        self._records: Final[dict[str, frozenset[str]]] = {}

    async def load(self, type_: str, tokens: Iterable[Token], *, subject: str = "") -> None:
        """Fetch the resources that have any of these identifiers, for `with_identifiers`.

        `subject` is the fullUrl of a Patient entry. It keeps the response small if a number is used often.
        A token without a system finds its value in any system.
        """
        new = [token for token in dict.fromkeys(tokens) if (type_, token, subject) not in self._searched]
        self._searched.update((type_, token, subject) for token in new)
        restriction = ""
        if subject and new:
            if not (records := await self.patient_records(subject)):
                return
            restriction = f"&subject={','.join(sorted(records))}"
        for start in range(0, len(new), TOKENS_PER_SEARCH):
            values = [
                (token_query("", *token) if token[0] else value_query("", token[1]))[1:]
                for token in new[start : start + TOKENS_PER_SEARCH]
            ]
            for resource in await self._server.search(type_, f"identifier={','.join(values)}{restriction}"):
                self._remember(resource)

    async def load_numbered(self, type_: str, resources: Iterable[tuple[str, Resource]]) -> None:
        """For each subject and resource, fetch what shares the value of its placer or filler number."""
        tokens: dict[str, list[Token]] = {}
        for subject, resource in resources:
            tokens.setdefault(subject, []).extend(value_tokens(resource))
        for subject, values in tokens.items():
            await self.load(type_, values, subject=subject)

    async def all_of_patient(
        self, type_: str, subject: str, *, visit: str = "", result: str = ""
    ) -> list[Resource]:
        """Return a patient's resources of one type, or only those that refer to a `visit` or `result`."""
        if not (records := await self.patient_records(subject)):
            return []
        query = f"subject={','.join(sorted(records))}" + (f"&encounter={visit}" if visit else "")
        query += f"&result={result}" if result else ""
        resources = {
            path_of(resource): resource
            for resource in await self._server.search(type_, query)
            if not records.isdisjoint(targets(resource, "subject"))
            and (not visit or visit in targets(resource, "encounter"))
            and (not result or result in targets(resource, "result"))
        }
        return list(resources.values())

    async def readings_at(self, times: Iterable[str], records: Iterable[str]) -> list[Resource]:
        """Return the readings that these patient records have at these times. The caller verifies them."""
        query = f"identifier={READING}|&subject={','.join(sorted(records))}"
        found: list[Resource] = []
        for time in sorted(set(times)):  # HAPI FHIR rejects a list of dates
            found += await self._server.search("Observation", f"{query}&{value_query('date', time)}")
        return found

    async def own_records(self, subject: str) -> list[str]:
        """Return the path of the record that has the number in a Patient entry, if the server has one."""
        query = self.patient_condition(subject)
        patients = await self._server.matching("Patient", query) if query else []
        for patient in patients:
            self._remember(patient)
        return list(map(path_of, patients))

    def patient_condition(self, subject: str) -> str:
        """Return the condition for a patient, given as an entry's fullUrl or as `Patient?condition`."""
        if subject.startswith("Patient?"):
            return subject.removeprefix("Patient?")
        return condition_of(self._entries.get(subject, {}), "Patient")

    def has_taken_number(self, subject: str) -> bool:
        """Return whether a patient's number may have been another patient's second number.

        That patient's resources can then have the identifiers that the maps derive for this one.
        """
        return self.patient_condition(subject).startswith(f"identifier={UNIQUE}|")

    def with_identifiers(self, type_: str, *tokens: Token) -> list[Resource]:
        """Return the loaded resources that have any of these identifiers."""
        matches: dict[str, Resource] = {}
        for token in tokens:
            matches |= self._by_token.get((type_, token), {})
        return list(matches.values())

    async def legacy_lines(self, type_: str, text: str) -> list[Resource]:
        """Return the resources of any patient whose legacy identifier derives from `text`, in line order."""
        await self.load(type_, [legacy_token(text)])
        lines = self.with_identifiers(type_, legacy_token(text))
        # A line loses its legacy identifier when it is replaced, so later lines can exist without the first.
        for start in count(2, TOKENS_PER_SEARCH):
            tokens = [legacy_token(text, line) for line in range(start, start + TOKENS_PER_SEARCH)]
            await self.load(type_, tokens)
            if not (more := self.with_identifiers(type_, *tokens)):
                break
            lines += more
        return lines

    async def read(self, path: str) -> Resource | None:
        """Return the resource `Type/id`, or None if the server does not have it."""
        if path not in self._by_path:
            type_, _, id_ = path.partition("/")
            self._by_path[path] = None
            if type_.isalpha() and ID.fullmatch(id_) and (resource := await self._server.read(type_, id_)):
                self._remember(resource)
        return self._by_path[path]

    async def filter_by_patient(self, subject: str, resources: Iterable[Resource]) -> list[Resource]:
        """Return the resources about the patient of the entry `subject`, or about a merged record.

        Without a `subject`, return those that have no patient either.
        """
        return [resource for resource in resources if await self._is_about(subject, resource)]

    async def _is_about(self, subject: str, resource: Mapping[str, Any]) -> bool:
        stored = next(iter(targets(resource, "subject")), "")
        if not subject or not stored:
            return subject == stored
        records = await self.patient_records(subject)
        if stored in records:
            return True
        # The surviving record may have lost its link, so the other direction is followed too.
        return bool(records) and not records.isdisjoint(await self._linked_records([stored]))

    async def patient_records(self, subject: str) -> frozenset[str]:
        """Return the paths of a patient's record and of all merged with it. `subject` may be such a path."""
        if subject not in self._records:
            self._records[subject] = await self._linked_records([subject, *await self.own_records(subject)])
        return self._records[subject]

    async def _linked_records(self, paths: Sequence[str]) -> frozenset[str]:
        records, pending = set[str](), list(paths)
        while pending:
            path = pending.pop()
            if path in records or not path.startswith("Patient/"):
                continue
            records.add(path)
            for link in objects((await self.read(path) or {}).get("link")):
                if link.get("type") in _MERGE_LINKS:
                    pending += targets(link, "other")
        return frozenset(records)

    def _remember(self, resource: Resource) -> None:
        path = path_of(resource)
        self._by_path[path] = resource
        for token in (*identifier_tokens(resource), *value_tokens(resource)):
            self._by_token.setdefault((str(resource.get("resourceType")), token), {})[path] = resource
