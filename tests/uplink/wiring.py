"""Arguments for an MQTT or Sparkplug uplink that runs without a gateway."""

import msgspec

from gateway.pipeline.flow.uplink import UplinkPorts
from gateway.uplink.mqtt.broker import BrokerConnection
from gateway.uplink.mqtt.message_sender import StatusSettings
from gateway.uplink.mqtt.uplink import MqttUplink, status_only

STATUS_EVERY_NS = 60_000_000_000


def broker_connection(*, endpoint, session, clock, password=lambda: None):
    return BrokerConnection(name="u", endpoint=endpoint, session=session, clock=clock, password=password)


def uplink_ports(refused=None, **ports):
    """Return the ports that the uplink itself calls. The others are None."""
    unused = {field.name: None for field in msgspec.structs.fields(UplinkPorts) if field.required}
    used = {"caught_up": lambda: True, "tell_again": lambda: None, "refused": refused}
    return UplinkPorts(**unused | used | ports)


def mqtt_uplink(
    connection, *, status_topic=b"status", status_every_ns=STATUS_EVERY_NS, refused=None, **settings
):
    """Create an uplink. `settings` are fields of `MqttSettings`."""
    status = StatusSettings(topic=status_topic, fields=dict, every_ns=status_every_ns)
    defaults = status_only((), lambda _uplink, _message: None)
    return MqttUplink(
        connection, status, msgspec.structs.replace(defaults, **settings), uplink_ports(refused)
    )
