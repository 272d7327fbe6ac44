"""InfluxDB uplink plug-in: writes values and alarms to InfluxDB or VictoriaMetrics."""

from gateway.config.plugins.packages import lazy_part
from gateway.pipeline.flow.uplink import UplinkPlugin


class InfluxPlugin(UplinkPlugin):
    """The `UplinkPlugin` for InfluxDB."""

    contract = 1

    model = lazy_part("gateway.uplink.influx.config:InfluxUplink")
    uplink = lazy_part("gateway.uplink.influx.compiled:compile_uplink")
    connection_tester = lazy_part("gateway.uplink.influx.connection_test:TESTER")


PLUGIN = InfluxPlugin()
