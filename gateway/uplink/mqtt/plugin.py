"""MQTT uplink plug-in: publishes values to a broker and receives commands from it."""

from gateway.config.plugins.packages import lazy_part
from gateway.pipeline.flow.uplink import UplinkPlugin


class MqttPlugin(UplinkPlugin):
    """The `UplinkPlugin` for MQTT."""

    contract = 1

    model = lazy_part("gateway.uplink.mqtt.config:MqttUplink")
    uplink = lazy_part("gateway.uplink.mqtt.compiled:compile_uplink")
    connection_tester = lazy_part("gateway.uplink.mqtt.connection_test:TESTER")


PLUGIN = MqttPlugin()
