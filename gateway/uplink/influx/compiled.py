"""Builds a runnable InfluxDB uplink from its configuration."""

from __future__ import annotations

from collections.abc import Iterable

from gateway.config.site import Site, UplinkSpec
from gateway.core.errors import Problem
from gateway.core.point import Layout
from gateway.pipeline.flow.uplink import UplinkPorts
from gateway.uplink.batching.compiled import CompiledBatching
from gateway.uplink.http.posting import load_credentials
from gateway.uplink.influx.config import InfluxUplink
from gateway.uplink.influx.layout_limits import limit_warnings
from gateway.uplink.influx.sink import InfluxSink
from gateway.uplink.influx.times_file import TimesFile


class CompiledInflux(CompiledBatching):
    """Also implements `UplinkWithLayoutLimits`."""

    def layout_warnings(self, site: Site, layouts: Iterable[Layout]) -> Iterable[Problem]:
        """Return warnings about the limits of InfluxDB 3, unless the settings are those of another server."""
        assert isinstance(self._model, InfluxUplink)
        return limit_warnings(site, self._name, layouts) if self._model.may_be_version_3 else ()


def compile_uplink(site: Site, spec: UplinkSpec) -> CompiledInflux:
    """Compile an uplink, reading its credentials so that errors are found before anything is stopped."""
    model, gateway, credentials = spec.model, site.public_name, load_credentials(site, spec)
    assert isinstance(model, InfluxUplink)

    def make_sink(ports: UplinkPorts) -> InfluxSink:
        return InfluxSink(
            model,
            credentials,
            gateway=gateway,
            clock=ports.clock,
            run_in_thread=ports.run_in_thread,
            times_file=TimesFile(spec.name, ports),
        )

    return CompiledInflux(
        site, spec, make_sink, made_from=(credentials.digest,), problems=credentials.problems
    )
