"""Builds a runnable Kafka uplink from its configuration."""

from __future__ import annotations

from typing import Any

from gateway.config.plugins.installing import missing_library
from gateway.config.site import Site, UplinkSpec
from gateway.core.errors import Problem
from gateway.pipeline.flow.uplink import UplinkPorts
from gateway.uplink.batching.compiled import CompiledBatching
from gateway.uplink.batching.credentials import Credentials
from gateway.uplink.batching.sink import Sink
from gateway.uplink.kafka.config import KafkaUplink


def load_credentials(site: Site, spec: UplinkSpec) -> Credentials:
    """Read the uplink's password and TLS files."""
    assert isinstance(spec.model, KafkaUplink)
    return Credentials(site.directory, spec, secrets=("password_file",), is_tls=spec.model.tls)


def library_problems(spec: UplinkSpec) -> list[Problem]:
    """Return a problem if aiokafka is not installed."""
    missing = missing_library("aiokafka", package="aiokafka", extra="kafka")
    return [] if missing is None else [Problem((*spec.path, "kind"), *missing)]


def compile_uplink(site: Site, spec: UplinkSpec) -> CompiledBatching:
    """Compile an uplink, reading its credentials so that errors are found before anything is stopped."""
    model, gateway, credentials = spec.model, site.public_name, load_credentials(site, spec)
    assert isinstance(model, KafkaUplink)
    site_name = site.site
    if site.pair is not None:
        client_id = site.pair.client_id(model.client_id or f"gateway-{gateway}")
        model = model.model_copy(update={"client_id": client_id})

    def make_sink(ports: UplinkPorts) -> Sink[Any]:
        from gateway.uplink.kafka.sink import KafkaSink  # imports aiokafka

        return KafkaSink(
            model,
            credentials,
            gateway=gateway,
            site=site_name,
            clock=ports.clock,
            run_in_thread=ports.run_in_thread,
        )

    problems = [*library_problems(spec), *credentials.problems]
    return CompiledBatching(site, spec, make_sink, made_from=(credentials.digest,), problems=problems)
