"""The Server object (Part 5, 6.3): the server's current status, limits and namespaces."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

import msgspec

from drivers.opcua import structures
from drivers.opcua.subscriptions.limits import Limits
from drivers.opcua.wire.values import BuiltInType, LocalizedText, Variant
from gateway.core.pair.duty import Duty, OutputGate

STANDARD_URI: Final = "http://opcfoundation.org/UA/"
PRODUCT_URI: Final = "urn:edge-gateway"
PRODUCT_NAME: Final = "Edge Gateway"
PROFILES: Final = tuple(
    f"http://opcfoundation.org/UA-Profile/Server/{name}"
    for name in (
        "EmbeddedUA2017",
        "StandardDataChangeSubscription2017",
        "EnhancedDataChangeSubscription2017",
        "StandardEventSubscription",
        "AggregateSubscription",
        "DataAccess",
        "Methods",
    )
)
SERVICE_LEVELS: Final = {
    Duty.SINGLE: 255,
    Duty.ACTIVE: 255,
    Duty.ISOLATED_LAST_ACTIVE: 150,
    Duty.STANDBY: 100,
    Duty.ISOLATED: 50,
}
"""Clients stay with a server from 200 up, so one that rejects commands is lower (Part 4, 6.6.2.4.2)."""

_UNREADABLE: Final = (2289, 3708)
"""Unreadable diagnostics: sampling intervals, which belong to individual items, and session security, which
would reveal how other clients log in.
"""

_HISTORY: Final = (
    *range(11196, 11201),
    11275,
    *range(11281, 11284),
    11502,
    19091,
)


class Product(msgspec.Struct, frozen=True, kw_only=True):
    """The product name and version that the server reports."""

    name: str
    version: str


class OperationLimits(msgspec.Struct, frozen=True, kw_only=True):
    """The limits that the server advertises to clients. 0 means that the service is unsupported or has no
    specific limit.
    """

    read: int
    write: int
    browse: int
    register: int
    translate: int
    call: int = 0
    monitored_items: int = 0
    history: int = 0
    history_values: int = 0
    history_continuation_points: int = 0
    select_clauses: int = 0
    where_elements: int = 0
    sessions: int = 0
    subscriptions: Limits
    browse_continuation_points: int = 0
    array_size: int = 0
    string_size: int = 0


class ServerObject:
    """Provides the values of the Server object's variables, by numeric identifier."""

    def __init__(
        self,
        *,
        uri: str,
        product: Product,
        limits: OperationLimits,
        started_ns: int,
        wall_ns: Callable[[], int],
        diagnostics: Mapping[int, Callable[[], Variant]],
        keeps_events: Callable[[], bool],
        more_namespaces: Sequence[str] = (),
    ) -> None:
        """Initialise the variables.

        `started_ns` is the server's start time (wall clock). `diagnostics` holds a getter for each diagnostic
        variable. `keeps_events()` returns whether event history can be read.
        """
        self.gate: OutputGate | None = None  # in a redundant pair
        self._uri: Final = uri
        self._namespaces: Final = [STANDARD_URI, uri, *more_namespaces]
        self._product: Final = product
        self._limits: Final = limits
        self._started_ns: Final = started_ns
        self._wall_ns: Final = wall_ns
        self._diagnostics: Final = dict(diagnostics)
        self._keeps_events: Final = keeps_events
        self.variables: Final = self._make_getters()

    def _make_getters(self) -> Mapping[int, Callable[[], Variant | None]]:
        kind, product, limits = BuiltInType, self._product, self._limits
        empty = Variant(kind.EXTENSION_OBJECT, [])
        fixed = {
            2254: Variant(kind.STRING, [self._uri]),
            2255: Variant(kind.STRING, self._namespaces),
            2994: Variant(kind.BOOLEAN, False),
            2257: Variant(kind.DATE_TIME, self._started_ns),
            2259: Variant(kind.INT32, int(structures.ServerState.RUNNING)),
            2260: Variant(kind.EXTENSION_OBJECT, self._build_info()),
            2261: Variant(kind.STRING, product.name),
            2262: Variant(kind.STRING, PRODUCT_URI),
            2263: Variant(kind.STRING, product.name),
            2264: Variant(kind.STRING, product.version),
            2265: Variant(kind.STRING, product.version),
            2266: Variant(kind.DATE_TIME, None),
            2992: Variant(kind.UINT32, 0),
            2993: Variant(kind.LOCALIZED_TEXT, LocalizedText(None)),
            2269: Variant(kind.STRING, list(PROFILES)),
            2271: Variant(kind.STRING, ["en"]),
            2272: Variant(kind.DOUBLE, 0.0),
            2735: Variant(kind.UINT16, limits.browse_continuation_points),
            2736: Variant(kind.UINT16, 0),
            2737: Variant(kind.UINT16, limits.history_continuation_points),
            3704: empty,
            11702: Variant(kind.UINT32, limits.array_size),
            11703: Variant(kind.UINT32, limits.string_size),
            12911: Variant(kind.UINT32, limits.string_size),
            24095: Variant(kind.UINT32, limits.sessions),
            2294: Variant(kind.BOOLEAN, bool(self._diagnostics)),
            3709: Variant(kind.INT32, int(structures.RedundancySupport.NONE)),
        }
        fixed |= {number: Variant(kind.BOOLEAN, False) for number in _HISTORY}
        fixed[11193] = Variant(kind.BOOLEAN, limits.history > 0)
        counts = {
            11705: limits.read,
            11707: limits.write,
            11709: limits.call,
            11710: limits.browse,
            11711: limits.register,
            11712: limits.translate,
            11713: 0,
            11714: limits.monitored_items,
            12165: limits.history,
            12166: 0,
            12167: 0,
            12168: 0,
            11273: limits.history_values,
            11274: limits.history_values,
            24096: limits.subscriptions.subscriptions_max,
            24097: limits.subscriptions.items_max,
            24098: limits.subscriptions.session_subscriptions_max,
            24099: limits.select_clauses,
            24100: limits.where_elements,
            24104: limits.subscriptions.subscription_items_max,
            31916: limits.subscriptions.queue_max,
        }
        fixed |= {number: Variant(kind.UINT32, count) for number, count in counts.items()}
        getters: dict[int, Callable[[], Variant | None]] = {
            number: _always(value) for number, value in fixed.items()
        }
        getters |= dict.fromkeys(_UNREADABLE, _always(None)) | self._diagnostics
        getters[2267] = lambda: Variant(
            kind.BYTE, SERVICE_LEVELS[self.gate.duty if self.gate else Duty.SINGLE]
        )
        getters[2256] = lambda: Variant(kind.EXTENSION_OBJECT, self._status())
        getters[11242] = lambda: Variant(kind.BOOLEAN, self._keeps_events())
        getters[2258] = lambda: Variant(kind.DATE_TIME, self._wall_ns())
        return getters

    def _build_info(self) -> structures.BuildInfo:
        product = self._product
        return structures.BuildInfo(
            product_uri=PRODUCT_URI,
            manufacturer_name=product.name,
            product_name=product.name,
            software_version=product.version,
            build_number=product.version,
        )

    def _status(self) -> structures.ServerStatusDataType:
        return structures.ServerStatusDataType(
            start_time=self._started_ns,
            current_time=self._wall_ns(),
            state=structures.ServerState.RUNNING,
            build_info=self._build_info(),
        )


def _always(value: Any) -> Callable[[], Any]:
    return lambda: value
