"""Finds keys and certificates that were replaced by readable but unusable ones."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple, TypeAlias

from gateway.aio.tls_check import TlsReference, tls_references
from gateway.config.referenced_files import Connection
from gateway.config.resolve.links import named_files
from gateway.core.clock import NS_PER_S
from gateway.pipeline.plan.compiled import CompiledSite, current_problems
from gateway.pipeline.plan.stopped_connections import file_digests

SETTLE_NS: Final = 20 * NS_PER_S  # a renewal writes the certificate and its key one after the other


class Renewal(NamedTuple):
    """The result of loading some files."""

    digests: tuple[str, ...]
    warning: str | None  # None if the files are usable
    since_ns: int  # monotonic; when they were first found unusable

    def due_warning(self, now_ns: int) -> str | None:
        """Return the warning, unless the renewal may still be in progress."""
        return self.warning if now_ns - self.since_ns >= SETTLE_NS else None


Renewals: TypeAlias = dict[Connection | TlsReference, Renewal]


def check_renewals(compiled: CompiledSite, before: Renewals, now_ns: int) -> Renewals:
    """Check the connections whose files have changed, and then all other certificates and keys.

    Load only files that differ from `before`. Blocks.
    """
    renewals: Renewals = {}
    reported = [set(stopped.files) for stopped in compiled.stopped.values()]
    for connection, paths in _files_by_connection(compiled):
        digests = file_digests(paths)
        # Stopped connections and unreadable files have warnings of their own.
        if connection in compiled.stopped or not all(digests):
            continue
        if digests == tuple([compiled.credentials[path] for path in paths]):
            continue
        check = partial(_warning, compiled, connection, paths)
        renewals[connection] = _renewal(before.get(connection), digests, check, now_ns)
        if renewals[connection].warning:
            reported.append(set(paths))
    for reference in tls_references(compiled.site.files):
        if not any(files.issuperset(reference.paths) for files in reported):
            digests, check = file_digests(reference.paths), partial(_file_warning, reference)
            renewals[reference] = _renewal(before.get(reference), digests, check, now_ns)
    return renewals


def _renewal(
    last: Renewal | None, digests: tuple[str, ...], check: Callable[[], str | None], now_ns: int
) -> Renewal:
    if last is not None and last.digests == digests:
        return last
    return Renewal(digests, check(), last.since_ns if last is not None and last.warning else now_ns)


def _file_warning(reference: TlsReference) -> str | None:
    fault = reference.fault()
    return fault and f"the next start cannot use a file named at {reference.place}: {fault}"


def _files_by_connection(compiled: CompiledSite) -> Iterator[tuple[Connection, list[Path]]]:
    site = compiled.site
    links = [(Connection("link", name), spec.model) for name, spec in site.links.items()]
    uplinks = [(Connection("uplink", name), spec.model) for name, spec in site.uplinks.items()]
    for connection, model in (*links, *uplinks):
        named = (site.directory / name for name, _reference in named_files(model))
        if paths := [path for path in named if path in compiled.credentials]:
            yield connection, paths


def _warning(compiled: CompiledSite, connection: Connection, paths: list[Path]) -> str | None:
    site = compiled.site
    keys = {file.key for file in site.files if file.path in paths}
    is_server = connection.kind == "link" and site.links[connection.name].is_server
    for problem in current_problems(compiled, connection):
        if problem.path and problem.path[-1] in keys:
            return (
                f"the next start cannot use the files of {connection}, and "
                f"{'the gateway' if is_server else 'it'} would not run: "
                f"found {problem.found}, expected {problem.expected}"
            )
    return None
