"""The Python SDK for a site's key-value store, its objects and the tags of its gateways.

Start with `Client`, or `AsyncClient` for asyncio.
"""

from edge_gateway.client import AsyncClient
from edge_gateway.entries import Change, Entry, Listing, Write
from edge_gateway.errors import (
    Changed,
    Compacted,
    Denied,
    EdgeGatewayError,
    Full,
    Invalid,
    NotFound,
    Unavailable,
    Unknown,
)
from edge_gateway.filters import Filter, label
from edge_gateway.plain import Client
from edge_gateway.tags import CommandResult, Reading, Tag, TagUpdate
from edge_gateway.transactions import Condition

__all__ = [
    "AsyncClient",
    "Change",
    "Changed",
    "Client",
    "CommandResult",
    "Compacted",
    "Condition",
    "Denied",
    "EdgeGatewayError",
    "Entry",
    "Filter",
    "Full",
    "Invalid",
    "Listing",
    "NotFound",
    "Reading",
    "Tag",
    "TagUpdate",
    "Unavailable",
    "Unknown",
    "Write",
    "label",
]
