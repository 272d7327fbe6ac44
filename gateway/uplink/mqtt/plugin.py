"""MQTT: values to topics of a broker, commands from topics."""

from __future__ import annotations

from gateway.config.models import Uplink
from gateway.pipeline.flow.uplink import CompileUplink, UplinkPlugin


class MqttPlugin(UplinkPlugin):
    """See `UplinkPlugin`."""

    contract = 1

    def model(self) -> type[Uplink]:
        """As `UplinkPlugin.model`."""
        from gateway.uplink.mqtt.config import MqttUplink

        return MqttUplink

    def uplink(self) -> CompileUplink:
        """As `UplinkPlugin.uplink`."""
        from gateway.uplink.mqtt.compiled import compile_uplink

        return compile_uplink


PLUGIN = MqttPlugin()
