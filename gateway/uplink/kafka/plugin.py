"""Kafka uplink plug-in: publishes values and alarms to Kafka topics."""

from gateway.config.plugins.packages import lazy_part
from gateway.pipeline.flow.uplink import UplinkPlugin


class KafkaPlugin(UplinkPlugin):
    """The `UplinkPlugin` for Kafka."""

    contract = 1

    model = lazy_part("gateway.uplink.kafka.config:KafkaUplink")
    uplink = lazy_part("gateway.uplink.kafka.compiled:compile_uplink")
    connection_tester = lazy_part("gateway.uplink.kafka.connection_test:TESTER")


PLUGIN = KafkaPlugin()
