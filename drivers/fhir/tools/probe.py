"""Tries a FHIR server: what it can, what it has, and whether it takes a resource."""

from __future__ import annotations

import uuid
from collections.abc import Iterator, Mapping
from contextlib import closing
from pathlib import Path
from typing import Any, Final
from urllib.parse import parse_qsl

import click
import msgspec

from drivers.fhir.definitions.resource import BYTES_MAX, ID, UnreadableResource, read_json, write_json
from drivers.fhir.documents import KIND
from drivers.fhir.resource_types import RESOURCE_TYPES
from drivers.fhir.rest.address import WebAddress
from drivers.fhir.rest.client import FhirClient
from drivers.fhir.rest.delivery import ResourceDelivery
from drivers.fhir.rest.outcomes import read_outcome
from drivers.fhir.rest.tokens import Credentials, TokenSource
from gateway.aio.clock import SystemClock
from gateway.aio.http.client_session import HttpResponse
from gateway.aio.patient_thread import PatientThread
from gateway.aio.tls import TlsFiles
from gateway.config.whole_file import read_whole
from gateway.core.errors import GatewayError
from gateway.terminal.document_audit import TerminalDocuments
from gateway.terminal.text import echo, table, write_out

CHANGES: Final = ("create", "update", "delete")


def check_login(
    *, client: str | None, secret_file: Path | None, signing_key: Path | None, **_others: object
) -> None:
    """Raises `click.UsageError`."""
    if client is None and (secret_file or signing_key):
        raise click.UsageError("found a secret or a key, expected also --client: the name that they are for")
    if client is not None and (secret_file is None) is (signing_key is None):
        raise click.UsageError("--client: expected --secret-file or --signing-key with it")


class Prober:
    """One server. Each method returns an exit code, and raises `GatewayError`."""

    def __init__(
        self,
        url: WebAddress,
        *,
        client: str | None,
        secret_file: Path | None,
        signing_key: Path | None,
        key_id: str,
        token_url: WebAddress | None,
        scopes: tuple[str, ...],
        ca: Path | None,
        cert: Path | None,
        key_file: Path | None,
        timeout_ns: int,
    ) -> None:
        tls, self._clock = TlsFiles(ca=ca, cert=cert, key_file=key_file), SystemClock()
        tokens = None
        if client is not None:
            credentials = Credentials(
                client=client,
                secret_file=secret_file,
                signing_key=signing_key,
                key_id=key_id,
                scopes=scopes,
                token_url=token_url,
            )
            tokens = TokenSource(url, credentials, tls=tls, clock=self._clock)
        self._client: Final = FhirClient(
            url, tls=tls, tokens=tokens, timeout_s=timeout_ns / 1e9, clock=self._clock
        )

    async def capabilities(self) -> int:
        """What the server says that it can. Nothing is changed."""
        with closing(self._client):
            answer = await self._client.ask("GET", "metadata")
        statement = _resource(answer)
        if answer.status != 200 or statement.get("resourceType") != "CapabilityStatement":
            return _tell_refusal(answer)
        software = _dict(statement.get("software"))
        name = " ".join(str(software[key]) for key in ("name", "version") if software.get(key))
        version = str(statement.get("fhirVersion", "?"))
        echo(f"{self._client.base}: {name or 'a server without a name'}, FHIR {version}")
        if not version.startswith("4.0"):
            echo("the gateway writes resources of FHIR R4 (4.0): this server may refuse them")
        rows = [("TYPE", "CAN", "SEARCH BY"), *_types(statement)]
        for line in table(rows):
            echo(line)
        return 0

    async def show(self, what: str, audit: TerminalDocuments, *, limit: int) -> int:
        """A resource (`Patient/1`), or those that a search finds (`Patient?name=doe`), as JSON."""
        with closing(self._client):
            path, _, query = what.partition("?")
            if "/" in path or path == "metadata":
                answer = await self._client.ask("GET", what)
                if answer.status != 200:
                    return _tell_refusal(answer)
                there = _resource(answer)
                if path != "metadata":
                    audit.write("read", destination=str(self._client.base), resources=[_name(there)])
                write_out(_shown(there))
                return 0
            found: list[Mapping[str, Any]] = []
            async for resource in self._client.search(f"{path}?{query or f'_count={limit}'}"):
                if len(found) == limit:
                    echo(f"and more: see --limit, which is {limit}", err=True)
                    break
                found.append(resource)
        places = [name for name, _ in parse_qsl(query, keep_blank_values=True)]
        names = list(map(_name, found))
        audit.write("search", destination=str(self._client.base), resources=names, places=places or ["_type"])
        for resource in found:
            write_out(_shown(resource))
        if not found:
            echo("nothing matches", err=True)
        return 0

    async def create(self, file: Path, audit: TerminalDocuments) -> int:
        """As a destination does it."""
        try:
            data = read_whole(file, BYTES_MAX)
        except OSError as error:
            raise GatewayError(f"{file}: {error.strerror}") from None
        delivery = ResourceDelivery(
            self._client, replaces=False, overwrites=False, clock=self._clock, thread=PatientThread("probe")
        )
        place = str(self._client.base)
        audit.write("send", destination=place, label=_type_in(data))
        with closing(self._client):
            refusal = await delivery.deliver(data, mark=uuid.uuid4(), may_be_there=False)
        if refusal:
            audit.write("refused", destination=place, reason=refusal)
        echo(f"refused: {refusal}" if refusal else "the server has it")
        return int(refusal is not None)


def _types(statement: Mapping[str, Any]) -> Iterator[tuple[str, str, str]]:
    rest = statement.get("rest")
    for one in _dict(rest[0] if isinstance(rest, list) and rest else None).get("resource") or ():
        able = [str(_dict(each).get("code")) for each in _dict(one).get("interaction") or ()]
        words: list[str] = [word for word in ("read", "search-type", *CHANGES) if word in able]
        if one.get("conditionalCreate"):
            words.append("conditional create")
        names = [str(_dict(each).get("name")) for each in one.get("searchParam") or ()]
        shown = ", ".join(names[:8]) + (f" and {len(names) - 8} more" if len(names) > 8 else "")
        yield str(one.get("type")), ", ".join(words).replace("search-type", "search"), shown


def _tell_refusal(answer: HttpResponse) -> int:
    """Also its texts: whoever asked sees them, and no log."""
    echo(f"the server answers {answer.status_text}", err=True)
    for issue in (read_outcome(answer.body) or {}).get("issue") or ():
        text = issue.get("diagnostics") or _dict(issue.get("details")).get("text") or ""
        places = ", ".join(map(str, issue.get("expression") or issue.get("location") or ()))
        echo(f"  {issue.get('severity')} {issue.get('code')}{places and f' at {places}'}: {text}", err=True)
    return 1


def _resource(answer: HttpResponse) -> dict[str, Any]:
    try:
        return read_json(answer.body)
    except UnreadableResource:
        return {}


def _type_in(data: bytes) -> str:
    """Of a resource in JSON; empty for what is none."""
    try:
        return KIND.title(KIND.look(data))
    except ValueError:
        return ""


def _name(resource: Mapping[str, Any]) -> str:
    """`Patient/1`, without texts that could be something else."""
    type_, id_ = resource.get("resourceType"), resource.get("id")
    if not isinstance(type_, str) or type_ not in RESOURCE_TYPES:
        return "no resource of FHIR R4"
    return f"{type_}/{id_}" if isinstance(id_, str) and ID.fullmatch(id_) else type_


def _shown(resource: Mapping[str, Any]) -> str:
    """Over several lines, with all digits."""
    return msgspec.json.format(write_json(resource), indent=2).decode()


def _dict(value: object) -> dict[str, Any]:
    return value if isinstance(value, dict) else {}
