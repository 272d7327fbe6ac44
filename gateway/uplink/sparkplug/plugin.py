"""Sparkplug: tags as metrics of an edge node."""

from __future__ import annotations

from gateway.config.models import Uplink
from gateway.pipeline.flow.uplink import CompileUplink, UplinkPlugin


class SparkplugPlugin(UplinkPlugin):
    """See `UplinkPlugin`."""

    contract = 1

    def model(self) -> type[Uplink]:
        """As `UplinkPlugin.model`."""
        from gateway.uplink.sparkplug.config import SparkplugUplink

        return SparkplugUplink

    def uplink(self) -> CompileUplink:
        """As `UplinkPlugin.uplink`."""
        from gateway.uplink.sparkplug.compiled import compile_uplink

        return compile_uplink


PLUGIN = SparkplugPlugin()
