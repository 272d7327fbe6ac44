"""Security warnings of `gateway check` about what a configuration exposes to the network."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Protocol, runtime_checkable

import msgspec

from gateway.config.document_models import DocumentsSpec
from gateway.config.keys.networks import is_local
from gateway.config.site import Site
from gateway.core.errors import Problem
from gateway.pipeline.plan.advice.open_listeners import open_listeners


@runtime_checkable
class WeakLink(Protocol):
    """The model of a link, source or destination that allows settings which work but are insecure."""

    def weaknesses(self) -> Iterable[Problem]:
        """Return the insecure settings, with paths relative to the model."""
        ...


def _insecure_link_settings(site: Site) -> Iterator[Problem]:
    for link in site.links.values():
        if isinstance(link.model, WeakLink):
            for problem in link.model.weaknesses():
                yield msgspec.structs.replace(problem, path=(*link.path, *problem.path))


def _insecure_document_settings(site: Site) -> Iterator[Problem]:
    documents = site.section(DocumentsSpec)
    if documents is None:
        return
    for key, specs in (("sources", documents.sources), ("destinations", documents.destinations)):
        for name, spec in specs.items():
            if isinstance(spec.model, WeakLink):
                for problem in spec.model.weaknesses():
                    yield msgspec.structs.replace(problem, path=("documents", key, name, *problem.path))


def security_warnings(site: Site) -> Iterator[Problem]:
    """Yield a warning for each setting that lets an unauthorised party read, write, join or eavesdrop."""
    if not is_local(site.http.host):
        actual = f"the HTTP service on {site.http}, where anyone can read values and status"
        yield Problem(("http", "listen"), actual, "127.0.0.1, or a firewall that restricts access")
        if site.callers:
            actual = f"commands over unencrypted HTTP on {site.http}: tokens can be intercepted"
            yield Problem(("http", "commands"), actual, "127.0.0.1, behind a TLS proxy")
    yield from _insecure_link_settings(site)
    yield from _insecure_document_settings(site)
    for listener in open_listeners(site):
        yield Problem(
            (*listener.path, "listen"), listener.text, "allow: with the addresses that may connect, or any"
        )
    for uplink in site.uplinks.values():
        for problem in uplink.model.listeners_problems(is_local):
            yield msgspec.structs.replace(problem, path=(*uplink.path, *problem.path))
    for section in site.feature_sections.values():
        yield from section.insecure_settings
