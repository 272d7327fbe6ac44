"""Commands from any source: read, judged, carried out by a driver, answered."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Final

import msgspec

from gateway.aio.eager import begun
from gateway.config.site import CommandRule, Site
from gateway.core.abilities import implements
from gateway.core.bounded import Bound, Level
from gateway.core.clock import Clock
from gateway.core.command import AgeProof, Arrival, Command, CommandResult, Outcome, Policy
from gateway.core.errors import Problem
from gateway.core.metrics import Family, Sample
from gateway.core.point import Layout, Value
from gateway.core.poison import PoisonInput, isolated
from gateway.core.ports import CommandTarget, RoundingTarget
from gateway.core.role import Role
from gateway.core.service import Part
from gateway.core.tasks import Launch
from gateway.pipeline.commands.callers import Callers
from gateway.pipeline.commands.gatekeeper import Gatekeeper
from gateway.pipeline.commands.judgement import Writable
from gateway.pipeline.flow.uplink import CommandMessage
from gateway.pipeline.translate.command import (
    PAYLOAD_BYTES_MAX,
    CommandSpec,
    ParsedCommand,
    Refusal,
    build_reply,
)
from gateway.pipeline.translate.faults import RuleError
from gateway.pipeline.translate.payload import Format
from gateway.pipeline.translate.translator import TranslationMap, Translator, compile_map
from gateway.pipeline.views.source import CommandCounts

AT_ONCE_MAX: Final = 256  # commands being judged or carried out; beyond it they are refused
REFUSED_AT_ONCE_MAX: Final = (
    1024  # with those whose refusal is being written down; beyond it they are counted only
)
_LIVE: Final = Arrival()
_FREE: Final = Policy()

UNDER_WAY: Final = Bound(
    noun="command_under_way",
    unit="commands",
    what="commands that are being checked, carried out or written to the audit file",
    beyond="further ones are refused",
    lost="refused",
)


class _Rule(msgspec.Struct, frozen=True):
    rule: CommandRule
    translator: Translator
    policy: Policy


class CommandDispatcher(Part):
    """The command service: every command passes here on its way to the gatekeeper.

    Implements `CommandService`, for servers and bridges, and `UplinkCommands`, for what comes as messages.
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
        """`target_of(device)`: the driver that writes to it. Between `hold` and `release` it is urgent.

        `leads()`: whether this gateway leads its cluster, for rules that say so.
        """
        self._leads: Final = leads
        self._hold = hold
        self._release = release
        self._gatekeeper = gatekeeper
        self._clock = clock
        self._launch = launch
        self._target_of = target_of
        self._rules: dict[str, list[_Rule]] = {}
        self.callers = Callers({}, ())  # who may send commands over HTTP
        self.under_way = 0  # commands being judged or carried out
        self.last = ""  # one line for people
        self.crowded_out = 0  # refused because too many were under way
        self.unaudited = 0  # refused in a flood without a line in the audit file

    def set_rules(self, site: Site, layouts: Sequence[Layout], writables: Mapping[str, Writable]) -> None:
        """Use the rules of `site` from now on. `writables`: of the same site."""
        self._rules = {}
        for rule in site.commands:
            if not rule.model.topic:  # of an uplink that has no topics for users to name
                continue
            wanted = TranslationMap(gateway=site.name, site=site.site, commands=command_spec(rule))
            compiled = compile_map(wanted, layouts)
            self._rules.setdefault(rule.uplink, []).append(_Rule(rule, compiled, policy_of(rule)))
        self.callers = Callers(site.callers, layouts)
        self._gatekeeper.use_points(writables)

    def status(self) -> CommandCounts:
        """What became of commands."""
        outcomes = self._gatekeeper.outcomes
        return CommandCounts(
            accepted_total=outcomes[Outcome.ACCEPTED],
            sent_total=outcomes[Outcome.SENT],
            verified_total=outcomes[Outcome.VERIFIED],
            rejected_total=outcomes[Outcome.REJECTED],
            expired_total=outcomes[Outcome.EXPIRED],
            unknown_total=outcomes[Outcome.UNKNOWN],
            last=self.last,
        )

    def levels(self) -> tuple[Level, ...]:
        """What is bounded here."""
        return (UNDER_WAY.at(self.under_way, AT_ONCE_MAX, self.crowded_out), *self._gatekeeper.levels())

    def metrics(self) -> Iterable[Family]:
        """What the audit file does not have."""
        yield Family(
            name="gateway_command_unaudited_commands_total",
            help="Commands refused in a flood, answered and not in the audit file.",
            kind="counter",
            samples=(Sample(self.unaudited),),
        )

    def filters(self, uplink: str) -> tuple[tuple[str, int], ...]:
        """Topics that an uplink is to subscribe to, with their QoS."""
        return tuple(
            (topic_filter, one.rule.model.qos)
            for one in self._rules.get(uplink, ())
            for topic_filter in one.translator.filters
        )

    def topics_of(self, point: str) -> list[str]:
        """Where `device/tag` can be commanded."""
        rules = [one for own in self._rules.values() for one in own]
        pairs = [pair for one in rules for pair in one.translator.command_topics()]
        return [topic.decode() for topic, name in pairs if name == point]

    def on_message(self, message: CommandMessage) -> None:
        """A message came in on a command topic."""
        rule, said = self.understood(message.uplink, message.topic, message.payload)
        if message.skipped_bytes and said is not None:
            said = _too_long(said, message.skipped_bytes)
        if rule is None or said is None:
            message.acknowledge()
            return
        if self.under_way >= AT_ONCE_MAX:
            self.crowded_out += 1
            said = _too_many(said)
        if self.under_way >= REFUSED_AT_ONCE_MAX:
            self._answer(
                message,
                rule,
                said.reply_topic,
                CommandResult(id=said.id or "", outcome=Outcome.REJECTED, reason="a flood of commands"),
            )
            self.flooded()
            message.acknowledge()
            return
        self.under_way += 1
        self._hold()
        work = self._handle(message, rule, said)
        # Each turn of the loop that a command waits for is milliseconds while much is read.
        self._launch("command", work if rule.rule.model.when == "leading" else begun(work))

    def flooded(self) -> None:
        """As `UplinkCommands.flooded`."""
        self.unaudited += 1

    def objection(self, said: ParsedCommand, *, issuer: str) -> str:
        """Why a command would be refused now; empty where it would not."""
        return self._gatekeeper.objection(said, issuer=issuer)

    def written_value(self, device: str, tag: str, value: Value) -> Value:
        """Return `value` as the driver would round it; None if that is unknown or it cannot be written."""
        target = self._target_of(device)
        if not implements(target, RoundingTarget):
            return None
        try:
            return target.written_value(device, tag, value)
        except (ArithmeticError, ValueError):  # the command itself is refused with the reason
            return None

    def offline_reason(self, device: str) -> str:
        """Why a device cannot be written to now; empty while it can."""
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
        policy: Policy = _FREE,
        role: Role | None = None,
    ) -> CommandResult:
        """What a client of one of our servers wants written: it waits for the answer."""
        said = _asked(device, tag, value, issued_ns)
        return await self.execute(
            said, issuer=issuer, arrival=arrival, policy=policy, selection=selection, role=role
        )

    async def execute(
        self,
        said: ParsedCommand | Refusal,
        *,
        issuer: str,
        arrival: Arrival = _LIVE,
        policy: Policy = _FREE,
        selection: str = "",
        on_progress: Callable[[CommandResult], None] = lambda _result: None,
        role: Role | None = None,
    ) -> CommandResult:
        """What somebody wants written who waits for the answer, or why it is no command.

        `on_progress`: as for `Gatekeeper.execute`. `role`: as for `CommandService.command`.
        """
        if role is not None and isinstance(said, ParsedCommand):
            target = f"{said.device}/{said.tag}"
            # What was carried out once is answered as it was then, whatever the person may do now.
            is_known = said.id is not None and self.known(said.id, issuer=issuer) is not None
            objection = None if is_known else self._gatekeeper.objection_to_role(target, role)
            if objection is not None:
                refusal = Refusal(
                    reason=objection.reason, target=target, reply_topic=said.reply_topic, id=said.id
                )
                refused = await self._gatekeeper.refuse(refusal, issuer=issuer)
                self._note(refusal, refused)
                return msgspec.structs.replace(refused, cause=objection.cause)
        if isinstance(said, Refusal):
            result = await self._gatekeeper.refuse(said, issuer=issuer)
            self._note(said, result)
            return result
        with self._at_work() as go_on:
            if go_on is None:
                return await self._gatekeeper.refuse(_too_many(said), issuer=issuer)

            def progress(result: CommandResult) -> None:
                go_on()
                on_progress(result)

            result = await self._gatekeeper.execute_parsed(
                said,
                self._target_of(said.device) or _Nobody(),
                progress,
                issuer=issuer,
                arrival=arrival,
                policy=policy,
                selection=selection,
            )
        self._note(said, result)
        return result

    async def refuse(self, refusal: Refusal, *, issuer: str) -> None:
        """Write down what is no command, or may not be one."""
        await self.execute(refusal, issuer=issuer)

    def known(self, identity: str, *, issuer: str) -> CommandResult | None:
        """What became of a command, by its id; None where nobody remembers it."""
        return self._gatekeeper.known(identity, issuer=issuer)

    async def select(self, device: str, tag: str, value: Value, *, issuer: str) -> CommandResult:
        """What a client of one of our servers selects before it operates."""
        said = _asked(device, tag, value)
        with self._at_work() as go_on:
            if go_on is None:
                return await self._gatekeeper.refuse(_too_many(said), issuer=issuer)
            route = self._target_of(device) or _Nobody()
            result = await self._gatekeeper.select(said, route, issuer=issuer)
        if result.outcome is Outcome.ACCEPTED:
            self._launch("selection", self._gatekeeper.watch_selection(result.id))
        return result

    async def command_automatically(
        self, device: str, tag: str, value: Value, *, issuer: str
    ) -> CommandResult:
        """What a bridge wants written. Each of its targets has one at a time, beside those of people."""
        route = self._target_of(device) or _Nobody()
        return await self._gatekeeper.execute_automatic(_asked(device, tag, value), route, issuer=issuer)

    async def cancel(self, selection: str) -> None:
        """What was selected is not wanted any more."""
        await self._gatekeeper.cancel(selection)

    @contextmanager
    def _at_work(self) -> Iterator[Callable[[], None] | None]:
        """While a command is judged and carried out; None where too many are already.

        What it gives is called once the command is accepted: from then on no reader is held back for it, for
        it may wait for a slow device.
        """
        if self.under_way >= AT_ONCE_MAX:
            yield None
            return
        is_held = True

        def go_on() -> None:
            nonlocal is_held
            if is_held:
                is_held = False
                self._release()

        self.under_way += 1
        self._hold()
        try:
            yield go_on
        finally:
            self.under_way -= 1
            go_on()

    def understood(
        self, uplink: str, topic: str, payload: bytes
    ) -> tuple[_Rule | None, ParsedCommand | Refusal | None]:
        """The rule whose topic it is, else the one that can say best what is wrong; and what it says."""
        name = topic.encode()
        found: tuple[_Rule | None, ParsedCommand | Refusal | None] = (None, None)
        for rule in self._rules.get(uplink, ()):
            try:
                with isolated():
                    said = rule.translator.backward(name, payload)
            except PoisonInput as error:
                said = Refusal(reason=f"{topic}: {error}", target=topic)
            if isinstance(said, ParsedCommand):
                return rule, said
            if found[1] is None or (said.reply_topic is not None and found[1].reply_topic is None):
                found = (rule, said)
        return found

    async def _handle(self, message: CommandMessage, rule: _Rule, said: ParsedCommand | Refusal) -> None:
        is_open = True

        def close() -> None:
            """The id is on disk, or nothing will be done: the broker need not send it again."""
            nonlocal is_open
            if is_open:
                is_open = False
                self._release()
                message.acknowledge()

        def progress(result: CommandResult) -> None:
            if result.outcome is Outcome.ACCEPTED:
                close()
            self._answer(message, rule, said.reply_topic, result)

        try:
            if rule.rule.model.when == "leading" and not (self._leads and await self._leads()):
                return  # to whoever leads: that one answers
            issuer = f"uplink:{message.uplink}"
            if isinstance(said, Refusal):
                result = await self._gatekeeper.refuse(said, issuer=issuer)
            else:
                result = await self._gatekeeper.execute_parsed(
                    said if rule.rule.model.rule.dedupe == "id" else msgspec.structs.replace(said, id=None),
                    self._target_of(said.device) or _Nobody(),
                    progress,
                    issuer=issuer,
                    arrival=message.arrival,
                    policy=rule.policy,
                )
                if said.id is not None:
                    result = msgspec.structs.replace(result, id=said.id)
            self._note(said, result)
            self._answer(message, rule, said.reply_topic, result)
        finally:
            self.under_way -= 1
            close()

    def _note(self, said: ParsedCommand | Refusal, result: CommandResult) -> None:
        target = f"{said.device}/{said.tag}" if isinstance(said, ParsedCommand) else said.target
        asked = f" = {said.value!r}" if isinstance(said, ParsedCommand) else ""
        reason = f": {result.reason}" if result.reason else ""
        self.last = f"{target}{asked} {result.outcome.value}{reason}"

    def _answer(
        self, message: CommandMessage, rule: _Rule, topic: bytes | None, result: CommandResult
    ) -> None:
        if topic is not None:
            payload = build_reply(result, now_ns=self._clock.wall_ns())
            message.reply(topic, payload, rule.rule.model.qos)


def _asked(device: str, tag: str, value: Value, issued_ns: int | None = None) -> ParsedCommand:
    return ParsedCommand(
        device=device, tag=tag, value=value, id=None, issued_ns=issued_ns, ttl_ns=None, reply_topic=None
    )


def _too_long(said: ParsedCommand | Refusal, size_bytes: int) -> Refusal:
    target = f"{said.device}/{said.tag}" if isinstance(said, ParsedCommand) else said.target
    reason = f"{target}: found {size_bytes} bytes, expected at most {PAYLOAD_BYTES_MAX}"
    return Refusal(reason=reason, target=target, reply_topic=said.reply_topic)


def _too_many(said: ParsedCommand | Refusal) -> Refusal:
    return Refusal(
        reason=f"{AT_ONCE_MAX} commands are under way already",
        target=f"{said.device}/{said.tag}" if isinstance(said, ParsedCommand) else said.target,
        reply_topic=said.reply_topic,
        id=said.id,
    )


class _Nobody:
    """Stands in for a driver that is not there (any more)."""

    async def execute(self, command: Command, on_sent: Callable[[], None]) -> CommandResult:  # noqa: ARG002
        reason = f"no driver for {command.device}"
        return command.result(Outcome.REJECTED, reason)


def command_spec(rule: CommandRule) -> CommandSpec:
    """The rule in translate's words."""
    model = rule.model
    return CommandSpec(
        match=tuple(model.match),
        topic=model.topic,
        reply=model.reply or "",
        format=Format(model.format),
        binary=model.binary or "",
        where=tuple(model.where.items()),
        rename=tuple((name, tuple(table.items())) for name, table in model.rename.items()),
    )


def check_commands(site: Site, layouts: Iterable[Layout]) -> list[Problem]:
    """What is wrong with the names in rules that rename: others cannot clash once their topics do not."""
    problems: list[Problem] = []
    for rule in site.commands:
        if not rule.model.rename:
            continue
        try:
            compile_map(
                TranslationMap(gateway=site.name, site=site.site, commands=command_spec(rule)), layouts
            )
        except RuleError as error:
            problems += [Problem((*rule.path, *one.path), one.found, one.expected) for one in error.problems]
    return problems


def policy_of(rule: CommandRule) -> Policy:
    """What a rule demands of the age of its commands."""
    asked = rule.model.rule
    return Policy(ttl_ns=asked.ttl_ns, age_proof=AgeProof(asked.age_proof))
