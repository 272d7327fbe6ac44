"""The models of the configuration sections, which are defined in `gateway.config.section_models`.

Their field descriptions are used in the manual and the schema.
"""

from gateway.config.section_models.commands import CommandPolicy, Commands
from gateway.config.section_models.general import (
    GatewaySection,
    HttpCaller,
    HttpSection,
    ScanSection,
    TimeZone,
)
from gateway.config.section_models.links import Demote, Device, Link
from gateway.config.section_models.servers import EventServerLink, Exposed, Exposure, ServerLink
from gateway.config.section_models.uplinks import UplinkModel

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
    "UplinkModel",
]
