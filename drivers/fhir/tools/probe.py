"""Probes a FHIR server: its capabilities, its resources, and whether it accepts a new resource."""

from __future__ import annotations

import uuid
from collections.abc import Iterator, Mapping
from contextlib import closing
from pathlib import Path
from typing import Any, Final
from urllib.parse import parse_qsl

import click
import msgspec

from drivers.fhir.definitions.resource import BYTES_MAX, ID, UnreadableResourceError, read_json, write_json
from drivers.fhir.documents import KIND
from drivers.fhir.resource_types import RESOURCE_TYPES
from drivers.fhir.rest.client import FhirClient
from drivers.fhir.rest.delivery import ResourceDelivery
from drivers.fhir.rest.outcomes import read_outcome
from drivers.fhir.rest.tokens import Credentials, TokenSource
from gateway.aio.clock import SystemClock
from gateway.aio.http.client_session import HttpResponse
from gateway.aio.tasks.detached_worker import DetachedWorker
from gateway.aio.tls import TlsFiles
from gateway.config.keys.web_address import WebAddress
from gateway.config.parsing.bounded_read import read_bounded
from gateway.core.errors import GatewayError
from gateway.terminal.document_audit import TerminalDocumentAudit
from gateway.terminal.json_output import emit, emit_encoded, is_json
from gateway.terminal.text import echo, table, write_out

CHANGES: Final = ("create", "update", "delete")


def check_login(
    *, client: str | None, secret_file: Path | None, signing_key: Path | None, **_others: object
) -> None:
    """Check that the authentication options are consistent. Raises `click.UsageError`."""
    if client is None and (secret_file or signing_key):
        raise click.UsageError(
            "found a secret or a key without --client, expected --client with the client ID"
        )
    if client is not None and (secret_file is None) is (signing_key is None):
        raise click.UsageError("--client requires exactly one of --secret-file and --signing-key")


class Prober:
    """Probe for one server. Each method returns an exit code and may raise `GatewayError`."""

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
        """Print the server's capabilities. This changes nothing on the server."""
        with closing(self._client):
            response = await self._client.request("GET", "metadata")
        statement = _resource(response)
        if response.status != 200 or statement.get("resourceType") != "CapabilityStatement":
            return _print_rejection(response)
        if is_json():
            _print_resource(statement)
            return 0
        software = _dict(statement.get("software"))
        name = " ".join(str(software[key]) for key in ("name", "version") if software.get(key))
        version = str(statement.get("fhirVersion", "?"))
        echo(f"{self._client.base}: {name or 'unnamed server'}, FHIR {version}")
        if not version.startswith("4.0"):
            echo("the gateway writes FHIR R4 (4.0) resources: this server may reject them")
        rows = [("TYPE", "INTERACTIONS", "SEARCH PARAMETERS"), *_types(statement)]
        for line in table(rows):
            echo(line)
        return 0

    async def show(self, target: str, audit: TerminalDocumentAudit, *, limit: int) -> int:
        """Print a resource (`Patient/1`) or the results of a search (`Patient?name=doe`) as JSON."""
        with closing(self._client):
            path, _, query = target.partition("?")
            if "/" in path or path == "metadata":
                response = await self._client.request("GET", target)
                if response.status != 200:
                    return _print_rejection(response)
                fetched = _resource(response)
                if path != "metadata":
                    audit.write("read", destination=str(self._client.base), resources=[_name(fetched)])
                _print_resource(fetched)
                return 0
            results: list[Mapping[str, Any]] = []
            async for resource in self._client.search(f"{path}?{query or f'_count={limit}'}"):
                if len(results) == limit:
                    echo(f"more results are available: raise --limit, which is {limit}", err=True)
                    break
                results.append(resource)
        search_fields = [name for name, _ in parse_qsl(query, keep_blank_values=True)]
        names = list(map(_name, results))
        audit.write(
            "search", destination=str(self._client.base), resources=names, places=search_fields or ["_type"]
        )
        for resource in results:
            _print_resource(resource)
        if not results:
            echo("no matching resources", err=True)
        return 0

    async def create(self, file: Path, audit: TerminalDocumentAudit) -> int:
        """Create the resource in a file, in the same way as a destination does."""
        try:
            data = read_bounded(file, BYTES_MAX)
        except OSError as error:
            raise GatewayError(f"{file}: {error.strerror}") from None
        delivery = ResourceDelivery(
            self._client, replaces=False, overwrites=False, clock=self._clock, thread=DetachedWorker("probe")
        )
        url = str(self._client.base)
        audit.write("send", destination=url, label=_resource_type(data))
        with closing(self._client):
            rejection = await delivery.deliver(data, mark=uuid.uuid4(), may_be_there=False)
        if rejection:
            audit.write("refused", destination=url, reason=rejection)
        record = {"is_stored": not rejection, "reason": rejection or ""}
        emit(record, f"rejected: {rejection}" if rejection else "the server stored the resource")
        return int(rejection is not None)


def _types(statement: Mapping[str, Any]) -> Iterator[tuple[str, str, str]]:
    rest = statement.get("rest")
    for resource in _dict(rest[0] if isinstance(rest, list) and rest else None).get("resource") or ():
        supported = [str(_dict(item).get("code")) for item in _dict(resource).get("interaction") or ()]
        interactions: list[str] = [
            interaction for interaction in ("read", "search-type", *CHANGES) if interaction in supported
        ]
        if resource.get("conditionalCreate"):
            interactions.append("conditional create")
        names = [str(_dict(item).get("name")) for item in resource.get("searchParam") or ()]
        parameters = ", ".join(names[:8]) + (f" and {len(names) - 8} more" if len(names) > 8 else "")
        yield str(resource.get("type")), ", ".join(interactions).replace("search-type", "search"), parameters


def _print_rejection(response: HttpResponse) -> int:
    """Print an error response and return exit code 1.

    Its texts are included because they go to the user, not to a log.
    """
    echo(f"the server responded with {response.status_text}", err=True)
    for issue in (read_outcome(response.body) or {}).get("issue") or ():
        text = issue.get("diagnostics") or _dict(issue.get("details")).get("text") or ""
        paths = ", ".join(map(str, issue.get("expression") or issue.get("location") or ()))
        echo(f"  {issue.get('severity')} {issue.get('code')}{paths and f' at {paths}'}: {text}", err=True)
    return 1


def _resource(response: HttpResponse) -> dict[str, Any]:
    try:
        return read_json(response.body)
    except UnreadableResourceError:
        return {}


def _resource_type(data: bytes) -> str:
    """Return the type of a JSON resource, or an empty string if the data is not a resource."""
    try:
        return KIND.title(KIND.look(data))
    except ValueError:
        return ""


def _name(resource: Mapping[str, Any]) -> str:
    """Return a resource's `Type/id`, such as `Patient/1`, omitting invalid values that could contain other
    data.
    """
    type_, id_ = resource.get("resourceType"), resource.get("id")
    if not isinstance(type_, str) or type_ not in RESOURCE_TYPES:
        return "not a FHIR R4 resource"
    return f"{type_}/{id_}" if isinstance(id_, str) and ID.fullmatch(id_) else type_


def _print_resource(resource: Mapping[str, Any]) -> None:
    """Print a resource as JSON, preserving all digits: indented, or on one line with `--json`."""
    if is_json():
        emit_encoded(msgspec.json.format(write_json(resource), indent=-1).decode())
    else:
        write_out(msgspec.json.format(write_json(resource), indent=2).decode())


def _dict(value: object) -> dict[str, Any]:
    return value if isinstance(value, dict) else {}
