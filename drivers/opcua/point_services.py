"""The address space that exposes the gateway's points, and the OPC UA services that operate on it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, Protocol, runtime_checkable

from drivers.opcua import browsing, reading, writing
from drivers.opcua.alarms.condition_methods import ConditionMethods
from drivers.opcua.alarms.condition_nodes import ConditionNodes
from drivers.opcua.alarms.conditions import Conditions
from drivers.opcua.browsing import Browsing
from drivers.opcua.diagnostics import Diagnostics
from drivers.opcua.events import event_items, where_clause
from drivers.opcua.events.event_hub import EventHub
from drivers.opcua.events.event_monitoring import EventMonitoring
from drivers.opcua.history import continuation, history_reading, raw_values
from drivers.opcua.history.aggregates import AGGREGATES
from drivers.opcua.history.history_reading import HistoryReading
from drivers.opcua.history.past_events import EventRecorder
from drivers.opcua.methods import calling
from drivers.opcua.methods.built_in import BuiltInMethods
from drivers.opcua.methods.calling import CallService
from drivers.opcua.methods.method_nodes import MethodNodes
from drivers.opcua.methods.server_methods import server_methods
from drivers.opcua.nodes.address_space import AddressSpace, MachineNodes
from drivers.opcua.nodes.point_nodes import PointNodes
from drivers.opcua.nodes.server_object import PRODUCT_NAME, OperationLimits, Product, ServerObject
from drivers.opcua.nodes.standard import StandardNodes
from drivers.opcua.reading import ReadService
from drivers.opcua.services import ServiceSet
from drivers.opcua.sessions import SESSIONS_MAX
from drivers.opcua.subscriptions import monitoring
from drivers.opcua.subscriptions.limits import Limits
from drivers.opcua.subscriptions.sources import Sources
from drivers.opcua.subscriptions.subscribing import SubscriptionServices
from drivers.opcua.wire.standard_ids import SERVER
from drivers.opcua.writing import RejectionCallback, WriteService
from gateway.aio.environment import current_environment
from gateway.aio.host.software_version import software_version
from gateway.core.alarms import Alarms
from gateway.core.bounded import QueueLevel
from gateway.core.clock import Clock
from gateway.core.driver import CompiledServer, PastValues
from gateway.core.ports import CommandService
from gateway.core.tasks import Launch
from gateway.pipeline.flow.values.point_in_time import SnapshotGetter

SUBSCRIPTION_IDS: Final = 1 << 31
"""The modulus for the first subscription ID, which is derived from the clock so that a client does not
mistake a new subscription for one from before a restart.
"""


@runtime_checkable
class HasNodes(Protocol):
    """The part of the result of `compile_server` that `PointServices.adapt` needs."""

    @property
    def nodes(self) -> PointNodes:
        """The nodes for the gateway's points."""
        ...


class PointServices:
    """The browse, read, write, call and subscription services of a server.

    `bind` connects them to the last values, and `adapt` applies a new set of points.
    """

    def __init__(
        self,
        *,
        name: str,
        nodes: PointNodes,
        application_uri: str,
        command_service: CommandService,
        launch: Launch,
        clock: Clock,
        machine: MachineNodes | None = None,
        more_namespaces: Sequence[str] = (),
    ) -> None:
        """`machine`, if given, is exposed instead of `nodes`.

        `more_namespaces` are listed after the server's URI.
        """
        subscription_limits = Limits()
        self.diagnostics: Final = Diagnostics(lambda: self.subscribing.subscriptions, clock)
        server_object = self.server_object = ServerObject(
            uri=application_uri,
            product=Product(name=PRODUCT_NAME, version=software_version()),
            limits=OperationLimits(
                read=reading.NODES_MAX,
                write=writing.NODES_MAX,
                browse=browsing.NODES_MAX,
                register=browsing.NODES_MAX,
                translate=browsing.NODES_MAX,
                browse_continuation_points=browsing.CONTINUATION_POINTS_MAX,
                call=calling.METHODS_MAX,
                monitored_items=monitoring.ITEMS_MAX,
                history=history_reading.NODES_MAX,
                history_values=raw_values.VALUES_MAX,
                history_continuation_points=continuation.POINTS_MAX,
                select_clauses=event_items.FIELDS_MAX,
                where_elements=where_clause.ELEMENTS_MAX,
                sessions=SESSIONS_MAX,
                subscriptions=subscription_limits,
            ),
            started_ns=clock.wall_ns(),
            wall_ns=clock.wall_ns,
            diagnostics=self.diagnostics.variables(),
            keeps_events=lambda: self.recorder.is_on,
            more_namespaces=more_namespaces,
        )
        standard = StandardNodes(server_object.variables, AGGREGATES.keys())
        self.space: Final = AddressSpace(standard, nodes, machine)
        self.reading: Final = ReadService(self.space, monotonic_ns=clock.monotonic_ns, launch=launch)
        self.writing: Final = WriteService(
            self.space, server=name, command_service=command_service, launch=launch
        )
        ready = BuiltInMethods(self.reading, server=name, command_service=command_service)
        self.recorder: Final = EventRecorder(clock)
        self.recorder.set_layout(nodes.event_log)
        self.history_reading: Final = HistoryReading(
            self.space, launch=launch, flush_events=self.recorder.flush
        )
        self.events: Final = EventHub(
            clock, server=application_uri, random=current_environment().random_bytes, recorder=self.recorder
        )
        self.subscribing: Final = SubscriptionServices(
            Sources(self.reading, clock),
            EventMonitoring(self.events, self.space),
            clock,
            subscription_limits,
            launch=launch,
            first_id=clock.wall_ns() // 1_000_000_000 % SUBSCRIPTION_IDS,
        )
        self.conditions: Final = Conditions(self.space, clock)
        self.space.conditions = condition_nodes = ConditionNodes(self.conditions, standard)
        condition_methods = ConditionMethods(
            self.conditions, condition_nodes, events=self.events, subscribing=self.subscribing, server=name
        )
        self.space.methods = methods = MethodNodes(
            lambda device: (
                *[method.bind(command_service, name) for method in self.space.points.methods.get(device, ())],
                *ready.of_device(device),
                *condition_methods.of_device(device),
            )
        )
        standard_methods = server_methods(self.subscribing)
        self.calling: Final = CallService(
            self.space,
            methods,
            lambda object_id, number: (
                standard_methods.get(number)
                if object_id == SERVER
                else condition_methods.method(object_id, number)
            ),
            server=name,
            launch=launch,
        )
        self.sets: Final[tuple[ServiceSet, ...]] = (
            Browsing(self.space, launch),
            self.reading,
            self.writing,
            self.calling,
            self.history_reading,
            self.subscribing,
            self.recorder,
        )

    @property
    def points(self) -> int:
        """The number of points that clients can read."""
        return self.space.points.points.count

    def recall_from(self, history: PastValues) -> None:
        """Set the source of historical values."""
        self.history_reading.recall_from(history)

    def bind(self, look: SnapshotGetter) -> None:
        """Set the function that returns the last values of a layout."""
        self.reading.bind(look)
        self.subscribing.bind(look)
        self.events.watch([look(layout) for layout in self.space.points.points.layouts])

    def serve_alarms(self, alarms: Alarms) -> None:
        """Expose the gateway's alarms as conditions."""
        self.conditions.serve(alarms)
        self.events.set_conditions(self.conditions)

    def adapt(self, parts: CompiledServer) -> None:
        """Apply a new set of points. Clients keep their subscriptions to the points that remain."""
        assert isinstance(parts, HasNodes)  # always the result of this driver's `compile_server`
        self.space.set_points(parts.nodes)
        self.conditions.adapt()
        self.recorder.set_layout(parts.nodes.event_log)
        self.events.report_model_change()

    def warn(self, text: str) -> None:
        """Send clients a warning event about a server problem that needs the operator's attention."""
        self.events.warn(text)

    def close(self) -> None:
        """Flush the pending events when the server stops."""
        self.recorder.flush()

    def set_timer_callback(self, callback: Callable[[], None]) -> None:
        """Set the callback to call when a timer becomes due earlier than it was scheduled."""
        self.recorder.wake = callback

    def set_rejection_callback(self, callback: RejectionCallback) -> None:
        """Set the callback to call when a write is rejected."""
        self.writing.on_rejected = callback

    def subscribers(self) -> set[object]:
        """Return the sessions that have a subscription."""
        return {
            session for session, _ in self.subscribing.subscriptions.with_sessions() if session is not None
        }

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the load and limit of each service's bounded queues and tables."""
        return (
            self.writing.level(),
            self.calling.level(),
            self.history_reading.level(),
            *self.subscribing.levels(),
        )
