"""The models of the configuration sections, which are defined in `gateway.config.keys`.

Their field descriptions are used in the manual and the schema.
"""

from gateway.config.keys.commands import CommandPolicy, Commands
from gateway.config.keys.general import GatewaySection, HttpCaller, HttpSection, ScanSection, TimeZone
from gateway.config.keys.links import Demote, Device, Link
from gateway.config.keys.servers import EventServerLink, Exposed, Exposure, ServerLink
from gateway.config.keys.uplinks import Uplink

__all__ = [
    "CommandPolicy",
    "Commands",
    "Demote",
    "Device",
    "EventServerLink",
    "Exposed",
    "Exposure",
    "GatewaySection",
    "HttpCaller",
    "HttpSection",
    "Link",
    "ScanSection",
    "ServerLink",
    "TimeZone",
    "Uplink",
]
