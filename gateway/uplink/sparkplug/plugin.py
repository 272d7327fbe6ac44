"""Sparkplug uplink plug-in: publishes tags as the metrics of an edge node."""

from gateway.config.plugins.packages import lazy_part
from gateway.pipeline.flow.uplink import UplinkPlugin


class SparkplugPlugin(UplinkPlugin):
    """The `UplinkPlugin` for Sparkplug B."""

    contract = 1

    model = lazy_part("gateway.uplink.sparkplug.config:SparkplugUplink")
    uplink = lazy_part("gateway.uplink.sparkplug.compiled:compile_uplink")
    connection_tester = lazy_part("gateway.uplink.mqtt.connection_test:TESTER")


PLUGIN = SparkplugPlugin()
