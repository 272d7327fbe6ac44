"""Operates controls in the four models of IEC 61850-7-2 §20. Nothing is ever sent twice."""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Callable, Iterable, Sequence
from typing import Final, NamedTuple

from drivers.iec61850.client.relay import Relay
from drivers.iec61850.client.requests import Client, MalformedError, ServiceError, UnsentError
from drivers.iec61850.references import Reference
from drivers.iec61850.wire import control, data, mms
from drivers.iec61850.wire.data import DataType
from drivers.iec61850.wire.mms import Name
from gateway.kit import driver as kit
from gateway.kit.driver import Command, CommandResult, LinkError, Outcome, RejectionCause, Value, ber

COMMANDS, SELECTIONS = kit.command_limits("iec61850", "relays")
_STATES: Final = {"double": "1 (off) or 2 (on)", "step": "1 (lower) or 2 (higher)"}


class Target:
    """A writable tag, and what the relay says about its control."""

    def __init__(self, relay: Relay, name: str) -> None:
        self.relay: Final = relay
        self.tag: Final = relay.tags[name]
        self.channel: Final = relay.channels[name]
        assert self.tag.write is not None
        self.write: Final = self.tag.write
        self.reference: Final = Reference.parse(self.tag.field_output(), relay.model.ied)
        self.control: Final = self.reference.variable("CO")  # the same for all tags of one control
        self.model = 0  # ctlModel; 0 while the control cannot be operated
        self.types = DataType(data.STRUCTURE)  # the object's members under CO
        self.problem = ""

    def variable(self, service: str) -> Name:
        """Return the variable of a service, such as Oper."""
        domain, item = self.reference.variable("CO")
        return domain, f"{item}${service}"

    async def resolve(self, client: Client) -> None:
        """Read the control's types and model. Raises `LinkError`."""
        self.model, self.problem = 0, ""
        domain, item = self.reference.variable("CF")
        try:
            types = await client.type_of(self.reference.variable("CO"))
            if types is None or types.find(("Oper", "ctlVal")) is None:
                raise ServiceError("the relay has no such control")
            ((tag, content),) = await client.read([(domain, f"{item}$ctlModel")])
            if tag == data.FAILURE:
                raise ServiceError(f"cannot read ctlModel: {mms.access_error(content)}")
            if int.from_bytes(content) not in control.MODELS:
                raise ServiceError("its control model is status-only")
            self.model, self.types = int.from_bytes(content), types
        except ServiceError as error:
            self.problem = f"{self.reference}: {error}"


class _Pending(NamedTuple):
    target: Target
    number: int
    causes: list[str]
    end: asyncio.Future[str]  # why the termination was negative, or ""


class Controls(kit.DeviceCommands[Target, int]):
    """The commands of one link. A selection is its ctlNum, which the operation repeats."""

    def __init__(
        self,
        client: Client,
        clock: kit.Clock,
        request_read: Callable[[Target], None],
        targets: Iterable[Target],
    ) -> None:
        self._client: Final = client
        self._clock: Final = clock
        self._request_read: Final = request_read
        self._number = 0
        self._pending: Final[dict[Name, _Pending]] = {}  # by the control's variable
        # What one tag says about its control holds for all tags of that control.
        self._switches: Final[set[Name]] = set()
        self._unchecked: Final[set[Name]] = set()
        for target in targets:
            if target.tag.is_switch:
                self._switches.add(target.control)
            if not target.write.interlock:
                self._unchecked.add(target.control)

    def conflict(self, target: Target, running: Target) -> str | None:
        """Return why `target` cannot be operated during a command to `running`, or None.

        Two controls may move at once only if the relay checks the interlocking of both.
        """
        if target.control == running.control:
            return f"a command for the same control, {running.reference}, is in progress"
        unchecked = next((one for one in (target, running) if one.control in self._unchecked), None)
        if unchecked is None or target.relay is not running.relay:
            return None
        return (
            f"a command for {running.reference} is in progress, and {unchecked.reference} has "
            "`interlock: false`"
        )

    def on_information(self, names: Sequence[Name | None], values: bytes) -> None:
        """Handle a LastApplError or a command termination. Raises ValueError."""
        failure = ""
        for name, (_, content) in zip(names, ber.split(values), strict=True):
            if name is not None and name[1] == "LastApplError":
                variable, number, failure = control.parse_error(content)
                if (pending := self._pending.get(variable)) is not None:
                    pending.causes.append(failure)
                    if number == pending.number and not pending.end.done():
                        pending.end.set_result(failure)
            elif name is not None and name[1].endswith("$Oper"):
                pending = self._pending.get((name[0], name[1].removesuffix("$Oper")))
                if pending is None or pending.end.done():
                    continue
                if control.number_of(pending.target.types, content) in {None, pending.number}:
                    pending.end.set_result(failure)

    def on_lost(self) -> None:
        """End the waits for terminations."""
        for pending in self._pending.values():
            if not pending.end.done():
                pending.end.set_result("the connection was lost before the termination")

    def check_value(self, target: Target, value: Value) -> str:
        """Return why the value cannot be sent, or ""."""
        kind = target.tag.type
        if kind == "bool":
            return "" if value in (0, 1) else f"found {value!r}, expected true or false"
        if isinstance(value, bool) or not isinstance(value, int | float) or not math.isfinite(value):
            return f"found {value!r}, expected {_STATES.get(kind, 'a number')}"
        if kind in _STATES:
            return "" if value in (1, 2) else f"found {value!r}, expected {_STATES[kind]}"
        low, high = (None, None) if target.tag.is_calculated else (target.write.min, target.write.max)
        if low is not None and value < low:
            return f"found {value!r}, expected at least {low:g}"
        if high is not None and value > high:
            return f"found {value!r}, expected at most {high:g}"
        try:
            if target.model:
                self._encode(target, "Oper", value, 0)
        except ValueError as error:
            return str(error)
        return ""

    def rounded(self, target: Target, value: Value) -> Value:
        """Return the value as a 32-bit set-point stores it."""
        if isinstance(value, float) and target.channel.is_single:
            return kit.shortest_singles(kit.as_singles([value]))[0]
        return value

    def waits(self, target: Target) -> bool:
        """Return whether a command waits for its turn. Switchgear must not move late."""
        return target.control not in self._switches and super().waits(target)

    def needs_selection(self, target: Target) -> bool:
        """Return whether the relay's control model has a selection."""
        return target.model in {control.SELECT, control.SELECT_ENHANCED}

    async def select(self, command: Command, target: Target) -> int | CommandResult | None:
        """Select the control, if its model has a selection."""
        if not target.model:
            return command.result(Outcome.REJECTED, target.problem, cause=RejectionCause.DEVICE)
        if not self.needs_selection(target):
            return None
        number = self._next_number()
        return (
            await self._send(command, target, "SBO" if target.model == control.SELECT else "SBOw", number)
            or number
        )

    async def operate(self, command: Command, target: Target, selection: int | None) -> CommandResult | None:
        """Operate the control, and wait for the termination if its model has one."""
        result = await self._send(command, target, "Oper", selection or self._next_number())
        if selection and result is not None and result.outcome is Outcome.EXPIRED:
            await self.cancel(target, command.value, selection)
        return result

    async def cancel(self, target: Target, value: Value, selection: int) -> None:
        """Cancel a selection. If that fails, the relay's own timeout ends it."""
        # During another tag's command to this control, a Cancel could stop the switch halfway.
        if not kit.has_lost_role() and target.control not in self._pending:
            with contextlib.suppress(ServiceError, LinkError, ValueError):
                await self._client.write(
                    target.variable("Cancel"), self._encode(target, "Cancel", value, selection)
                )

    def read_back(self, target: Target, value: Value) -> kit.ReadBack | None:
        """Return how to verify a command, if the tag asks for that."""
        if target.write.verify != "readback":
            return None
        return kit.ReadBack(
            watches=target.relay.intake.batcher.watches,
            column=target.channel.column,
            expected=value,
            within_ns=target.write.within_ns,
            ask=lambda: self._request_read(target),
        )

    def _next_number(self) -> int:
        self._number = self._number % 255 + 1
        return self._number

    def _encode(self, target: Target, service: str, value: Value, number: int) -> bytes:
        kind = target.types.find((service,))
        if kind is None:
            raise ValueError(f"the control has no {service}")
        assert isinstance(value, int | float)
        return control.encode(
            kind,
            control.encode_value(kind.find(("ctlVal",)), target.tag.type, value),
            origin=target.relay.model.origin,
            number=number,
            time=data.encode_time(self._clock.wall_ns(), 0x0A if self._clock.is_synchronised() else 0x2A),
            checks=target.write.synchrocheck | target.write.interlock << 1,
        )

    async def _send(
        self, command: Command, target: Target, service: str, number: int
    ) -> CommandResult | None:
        variable = target.control
        if not target.model:
            return command.result(Outcome.REJECTED, target.problem, cause=RejectionCause.DEVICE)
        if variable in self._pending:
            reason = "a command for the same control is in progress"
            return command.result(Outcome.REJECTED, reason, cause=RejectionCause.BUSY)
        try:  # before any selection, too
            value = self._encode(target, "Oper" if service == "SBO" else service, command.value, number)
        except ValueError as error:
            return command.result(
                Outcome.REJECTED, f"{target.reference}: {error}", cause=RejectionCause.VALUE
            )
        is_inhibited = kit.inhibition_check(command)

        def is_withdrawn() -> bool:
            return is_inhibited() or self._clock.monotonic_ns() > command.deadline_monotonic_ns

        has_end = service == "Oper" and target.model in {control.DIRECT_ENHANCED, control.SELECT_ENHANCED}
        pending = _Pending(target, number, [], asyncio.get_running_loop().create_future())
        self._pending[variable] = pending
        try:
            if service == "SBO":
                await self._client.request(mms.read([target.variable("SBO")]), _check_selected, is_withdrawn)
            else:
                await self._client.write(target.variable(service), value, is_withdrawn)
            if has_end or (service == "Oper" and target.write.verify == "readback"):
                self.report_acceptance()
            return await self._await_end(command, pending) if has_end else None
        except UnsentError as error:
            if is_withdrawn():
                return command.result(Outcome.EXPIRED, "the command expired before it was sent")
            return command.result(
                Outcome.REJECTED, str(error), cause=RejectionCause.OFFLINE, is_transient=True
            )
        except (LinkError, MalformedError) as error:
            return command.result(Outcome.UNKNOWN, f"sent, but then: {error}")
        except ServiceError as error:
            reason = f"the relay rejected it: {pending.causes[-1] if pending.causes else error}"
            return command.result(Outcome.REJECTED, reason, cause=RejectionCause.DEVICE)
        finally:
            del self._pending[variable]

    async def _await_end(self, command: Command, pending: _Pending) -> CommandResult | None:
        timeout_s = pending.target.relay.model.command_timeout_ns / 1e9
        done, _ = await asyncio.wait([pending.end], timeout=timeout_s)
        failure = pending.end.result() if done else f"no termination within {timeout_s:g} s"
        if failure == control.NO_CAUSE:
            failure = "the relay reported a failure without a cause"
        return command.result(Outcome.UNKNOWN, f"confirmed, but then: {failure}") if failure else None


def _check_selected(content: bytes) -> None:
    ((tag, reference),) = ber.split(dict(ber.split(content)).get(0xA1, b""))
    if tag != data.VISIBLE or not reference:
        raise ServiceError("the control is selected by another client, or blocked")
