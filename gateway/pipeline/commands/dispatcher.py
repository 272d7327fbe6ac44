"""Parses commands from any source, has them validated and executed by a driver, and replies."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Final

from gateway.config.site import Site
from gateway.core.bounded import QueueLevel
from gateway.core.clock import Clock
from gateway.core.command import (
    SET,
    Action,
    Arrival,
    Assignment,
    CommandResult,
    Outcome,
    Policy,
    RejectionCause,
)
from gateway.core.contracts.abilities import implements
from gateway.core.health.components import Component
from gateway.core.health.metrics import MetricFamily, MetricSample
from gateway.core.pair.duty import Duty
from gateway.core.point import Layout, Point, Value
from gateway.core.ports import CommandTarget, RoundingTarget
from gateway.core.role import Role
from gateway.core.service import MonitoredPart, ServiceHealth
from gateway.core.tasks import Launch
from gateway.core.values.point_kind import PointKind
from gateway.pipeline.commands.authority import DRAINING, write_timeouts_ns
from gateway.pipeline.commands.callers import Callers
from gateway.pipeline.commands.checks import Writable
from gateway.pipeline.commands.gatekeeper import Gatekeeper
from gateway.pipeline.commands.message_handler import MessageHandler
from gateway.pipeline.commands.point_queue import IN_FLIGHT_MAX
from gateway.pipeline.commands.rules import CommandRules
from gateway.pipeline.commands.sharing import MessageSharing
from gateway.pipeline.commands.submissions import (
    IN_FLIGHT,
    Submissions,
    too_many,
)
from gateway.pipeline.flow.uplink import CommandMessage
from gateway.pipeline.translate.command_value import kind_of_type
from gateway.pipeline.translate.commands.command import (
    ParsedCommand,
    RejectedCommand,
)
from gateway.pipeline.translate.commands.command_group import (
    ParsedGroup,
    ParsedMessage,
    target_of_message,
)
from gateway.pipeline.views.source import CommandCounts

_LIVE: Final = Arrival()
_NO_AGE_LIMIT: Final = Policy()


class CommandDispatcher(MonitoredPart):
    """The command service, which passes every command on to the gatekeeper.

    Implements `CommandService` for servers and bridges, and `UplinkCommands` for uplink messages.
    """

    def __init__(
        self,
        *,
        gatekeeper: Gatekeeper,
        clock: Clock,
        launch: Launch,
        target_of: Callable[[str], CommandTarget | None],
        hold: Callable[[], None],
        release: Callable[[], None],
        leads: Callable[[], Awaitable[bool]] | None = None,
    ) -> None:
        """`target_of(device)` returns the device's driver. `hold` and `release` bracket urgent command work.

        `leads()` returns whether this gateway is the cluster leader, for rules with `when: leading`.
        """
        self._is_single: Final = gatekeeper.gate.duty is Duty.SINGLE
        self.sharing: MessageSharing | None = None
        self.share_ids: Final = gatekeeper.share_ids
        self.busy_devices: Final = gatekeeper.busy_devices
        self._gatekeeper = gatekeeper
        self._launch = launch
        self._target_of = target_of
        self._writables: Mapping[str, Writable] = {}
        self._rules: Final = CommandRules(self.kind_of)
        self.filters: Final = self._rules.filters
        self.topics_of: Final = self._rules.topics_of
        self.leader_only_tags: Final = self._rules.leader_only_tags
        self.parse: Final = self._rules.parse
        self.callers = Callers({}, ())  # programs that may send commands over HTTP
        self._submissions: Final = Submissions(gatekeeper, target_of, hold=hold, release=release)
        self._messages: Final = MessageHandler(
            gatekeeper, self._submissions, clock=clock, launch=launch, leads=leads
        )

    @property
    def in_flight(self) -> int:
        """The number of commands that are being validated or executed."""
        return self._submissions.in_flight

    @property
    def unaudited(self) -> int:
        """The number of commands that were rejected during a flood without an audit record."""
        return self._submissions.unaudited

    def set_rules(self, site: Site, layouts: Sequence[Layout], writables: Mapping[str, Writable]) -> None:
        """Apply the command rules of `site`. `writables` must come from the same site."""
        self._writables = writables
        self._rules.apply(site, layouts)
        self.callers = Callers(site.callers, layouts, self.kind_of)
        self._gatekeeper.use_points(writables)
        self._gatekeeper.pacing.links = {name: device.link for name, device in site.devices.items()}
        self._gatekeeper.gate.partner_writes.use_timeouts(lambda: write_timeouts_ns(site))

    def kind_of(self, point: Point) -> PointKind:
        """Return the meaning of a point's commands."""
        writable = self._writables.get(point.name)
        return kind_of_type(point) if writable is None else writable.command_kind

    def status(self) -> CommandCounts:
        """Return the command counts by outcome."""
        outcomes = self._gatekeeper.outcomes
        return CommandCounts(
            accepted_total=outcomes[Outcome.ACCEPTED],
            sent_total=outcomes[Outcome.SENT],
            verified_total=outcomes[Outcome.VERIFIED],
            rejected_total=outcomes[Outcome.REJECTED],
            expired_total=outcomes[Outcome.EXPIRED],
            unknown_total=outcomes[Outcome.UNKNOWN],
            last=self._submissions.last,
            failures=self._gatekeeper.failures.recent(),
        )

    def health(self) -> ServiceHealth:
        """Warn of rejected heartbeats, and of commands lost to a stalled connection or to an overload."""
        warnings = (*self._gatekeeper.heartbeats.warnings(), *self._gatekeeper.failures.warnings())
        return ServiceHealth(warnings=warnings, names_itself=True)

    def components(self) -> Iterable[Component]:
        """Return a component while a command has recently failed halfway."""
        return self._gatekeeper.unfinished.components()

    def report_partner_recipe(self, device: str, *, member: int, identity: str) -> None:
        """As `UnfinishedCommands.report_partner_recipe`."""
        self._gatekeeper.unfinished.report_partner_recipe(device, member=member, identity=identity)

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the current sizes and limits of the command queues."""
        return (
            IN_FLIGHT.at(self._submissions.in_flight, IN_FLIGHT_MAX, self._submissions.overload_rejections),
            *self._gatekeeper.levels(self._submissions.overload_rejections),
        )

    def metrics(self) -> Iterable[MetricFamily]:
        """Yield the counts of failed commands, and of those that are missing from the audit file."""
        yield self._gatekeeper.failures.metric()
        yield MetricFamily(
            name="gateway_command_unaudited_commands_total",
            help="Commands rejected during a flood, with a response but without an audit record.",
            kind="counter",
            samples=(MetricSample(self.unaudited),),
        )

    def on_message(self, message: CommandMessage) -> None:
        """Handle a message received on a command topic, unless the partner of this gateway does."""
        if self._is_single:
            self.handle_message(message)
        elif self.sharing is not None:
            self.sharing.offer(message)
        else:  # this member of a pair is never active
            message.acknowledge()

    def handle_message(self, message: CommandMessage) -> None:
        """Execute the command in a message, and reply."""
        self._messages.handle(message, *self.parse(message.uplink, message.topic, message.payload))

    def flooded(self) -> None:
        """Count a command that was rejected during a flood without an audit record."""
        self._submissions.unaudited += 1

    def rejection_reason(self, parsed: ParsedCommand, *, issuer: str) -> str:
        """Return why a command would be rejected now, or "" if it would be accepted."""
        return self._gatekeeper.rejection_reason(parsed, issuer=issuer, route=self._target_of(parsed.device))

    def written_value(self, device: str, tag: str, value: Value) -> Value:
        """Return `value` as the driver would round it; None if that is unknown or it cannot be written."""
        target = self._target_of(device)
        if not implements(target, RoundingTarget):
            return None
        try:
            return target.written_value(device, tag, value)
        except (ArithmeticError, ValueError):  # the command itself is rejected with the reason
            return None

    def offline_reason(self, device: str) -> str:
        """Return why a device cannot be written to now, or "" if it can."""
        return self._gatekeeper.offline_reason(device)

    async def command(
        self,
        device: str,
        tag: str,
        value: Value,
        *,
        issuer: str,
        selection: str = "",
        issued_ns: int | None = None,
        arrival: Arrival = _LIVE,
        policy: Policy = _NO_AGE_LIMIT,
        role: Role | None = None,
        action: Action = SET,
        on_accepted: Callable[[], None] | None = None,
    ) -> CommandResult:
        """Execute a write from a client of one of the gateway's servers, and return the result."""
        parsed = _parsed_command(device, tag, value, issued_ns, action)
        return await self.execute(
            parsed,
            issuer=issuer,
            arrival=arrival,
            policy=policy,
            selection=selection,
            role=role,
            on_accepted=on_accepted,
        )

    async def command_all(
        self, assignments: Sequence[Assignment], *, issuer: str, role: Role | None = None
    ) -> CommandResult:
        """Execute a command with several values, as in `CommandService.command_all`."""
        if not assignments:
            return CommandResult(
                id="", outcome=Outcome.REJECTED, reason="found no values, expected at least one"
            )
        parts = [
            _parsed_command(part.device, part.tag, part.value, action=part.action) for part in assignments
        ]
        return await self.execute(ParsedGroup(parts=tuple(parts)), issuer=issuer, role=role)

    async def execute(
        self,
        parsed: ParsedMessage,
        *,
        issuer: str,
        arrival: Arrival = _LIVE,
        policy: Policy = _NO_AGE_LIMIT,
        selection: str = "",
        on_progress: Callable[[CommandResult], None] = lambda _result: None,
        role: Role | None = None,
        on_accepted: Callable[[], None] | None = None,
    ) -> CommandResult:
        """Execute a parsed command, or audit a rejected request, and return the result.

        See `Gatekeeper.execute` for `on_progress` and `CommandService.command` for `role` and `on_accepted`.
        """
        if role is not None and isinstance(parsed, ParsedCommand):
            target = f"{parsed.device}/{parsed.tag}"
            # A repeated command gets its original result, regardless of the user's current role.
            is_known = parsed.id is not None and self.result_of(parsed.id, issuer=issuer) is not None
            denial = None if is_known else self._gatekeeper.check_role(target, role)
            if denial is not None:
                parsed = RejectedCommand(
                    reason=denial.reason, target=target, id=parsed.id, cause=denial.cause
                )
        is_draining = self.sharing is not None and self.sharing.is_draining
        if is_draining and (parsed.id is None or self.result_of(parsed.id, issuer=issuer) is None):
            parsed = RejectedCommand(
                reason=DRAINING.reason, target=target_of_message(parsed), id=parsed.id, cause=DRAINING.cause
            )
        if isinstance(parsed, RejectedCommand):
            result = await self._gatekeeper.reject(parsed, issuer=issuer)
            self._submissions.record_last(parsed, result)
            return result
        with self._submissions.track_in_flight() as resume_readers:
            if resume_readers is None:
                return await self._gatekeeper.reject(too_many(parsed), issuer=issuer)

            def progress(result: CommandResult) -> None:
                resume_readers()
                on_progress(result)

            result = await self._submissions.submit(
                parsed,
                progress,
                issuer=issuer,
                arrival=arrival,
                policy=policy,
                selection=selection,
                role=role,
                on_accepted=on_accepted,
            )
        self._submissions.record_last(parsed, result)
        return result

    async def reject(
        self,
        device: str,
        tag: str,
        value: Value,
        *,
        issuer: str,
        reason: str,
        cause: RejectionCause = RejectionCause.VALUE,
        action: Action = SET,
    ) -> CommandResult:
        """Audit and report a command that a server has rejected, as in `CommandService.reject`."""
        target = f"{device}/{tag}"
        rejection = RejectedCommand(
            reason=f"{target}: {reason}", target=target, value=value, action=action, cause=cause
        )
        return await self.execute(rejection, issuer=issuer)

    async def refuse(self, rejection: RejectedCommand, *, issuer: str) -> None:
        """Audit a request that is invalid or not permitted."""
        await self.execute(rejection, issuer=issuer)

    def result_of(self, identity: str, *, issuer: str) -> CommandResult | None:
        """Return the result of the command with this id, or None if it is not remembered."""
        return self._gatekeeper.result_of(identity, issuer=issuer)

    async def select(
        self, device: str, tag: str, value: Value, *, issuer: str, action: Action = SET
    ) -> CommandResult:
        """Select a point for a client of one of the gateway's servers (select-before-operate)."""
        parsed = _parsed_command(device, tag, value, action=action)
        with self._submissions.track_in_flight() as resume_readers:
            if resume_readers is None:
                return await self._gatekeeper.reject(too_many(parsed), issuer=issuer)
            route = self._submissions.route_of(device)
            result = await self._gatekeeper.select(parsed, route, issuer=issuer)
        if result.outcome is Outcome.ACCEPTED:
            self._launch("selection", self._gatekeeper.watch_selection(result.id))
        return result

    async def command_automatically(
        self, device: str, tag: str, value: Value, *, issuer: str
    ) -> CommandResult:
        """Execute a bridge's write.

        Each target has one at a time, not counted against the limit for users.
        """
        route = self._submissions.route_of(device)
        return await self._gatekeeper.execute_automatic(
            _parsed_command(device, tag, value), route, issuer=issuer
        )

    async def cancel(self, selection: str) -> None:
        """Cancel a selection."""
        await self._gatekeeper.cancel(selection)


def _parsed_command(
    device: str, tag: str, value: Value, issued_ns: int | None = None, action: Action = SET
) -> ParsedCommand:
    return ParsedCommand(
        device=device,
        tag=tag,
        value=value,
        id=None,
        issued_ns=issued_ns,
        ttl_ns=None,
        reply_topic=None,
        action=action,
    )
