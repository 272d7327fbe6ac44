"""The list of alarms for people and programs, and what they ask for over `/v1/alarms`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from gateway.core.alarms import AlarmPriority, AlarmState
from gateway.core.metrics import Family, Sample
from gateway.core.pattern import glob
from gateway.core.tasks import Launch
from gateway.features.alarms.actions import Request
from gateway.features.alarms.alarm import Alarm
from gateway.features.alarms.operator_actions import OperatorActions
from gateway.features.alarms.payloads import (
    AlarmCounts,
    AlarmList,
    AlarmRequest,
    AlarmsDone,
    alarm_view,
)
from gateway.features.alarms.register import AlarmRegister


class AlarmPages:
    """Implements `AlarmSource`."""

    def __init__(
        self,
        register: AlarmRegister,
        requests: OperatorActions,
        *,
        launch: Launch,
        done: Callable[[], None],
    ) -> None:
        """`done()`: something was changed."""
        self._register: Final = register
        self._requests: Final = requests
        self._launch: Final = launch
        self._done: Final = done

    def current(self) -> Sequence[AlarmState]:
        """As `Alarms.current`."""
        states = [alarm.state for alarm in self._register.listed()]
        return sorted(states, key=lambda one: (-one.priority, -(one.onset_ns or one.changed_ns), one.name))

    def counts(self) -> AlarmCounts:
        """Those that are silenced count by themselves."""
        states = [alarm.state for alarm in self._register.listed()]
        heard = [one for one in states if not one.is_silenced_by_people]
        return AlarmCounts(
            active=sum(one.is_active for one in heard),
            unacknowledged=sum(not one.is_acknowledged for one in heard),
            urgent=sum(one.priority is AlarmPriority.URGENT for one in heard),
            shelved=sum(one.shelved_until_ns is not None for one in states),
            out_of_service=sum(one.is_out_of_service for one in states),
            flood=self._register.flood.is_flood,
        )

    def metrics(self) -> Iterable[Family]:
        """By priority, without those that are silenced."""
        states = [alarm.state for alarm in self._register.listed()]
        heard = [one for one in states if not one.is_silenced_by_people]
        active = Counter(one.priority for one in heard if one.is_active)
        waiting = Counter(one.priority for one in heard if not one.is_acknowledged)
        for name, text, found in (
            ("gateway_alarms_active_alarms", "Active alarms, without shelved ones.", active),
            ("gateway_alarms_unacknowledged_alarms", "Alarms that nobody has acknowledged.", waiting),
        ):
            samples = [Sample(found[one], (("priority", one.name.lower()),)) for one in AlarmPriority]
            yield Family(name=name, help=text, kind="gauge", samples=tuple(samples))

    # Requests

    def listed(self) -> AlarmList:
        """As `AlarmSource.listed`."""
        return AlarmList(alarms=tuple(map(alarm_view, self.current())), flood=self._register.flood.is_flood)

    def execute(
        self,
        request: AlarmRequest,
        *,
        done: Callable[[AlarmsDone], None],
        refused: Callable[[int, str], None],
    ) -> None:
        """As `AlarmSource.execute`."""
        self._launch("alarms", self._execute(request, done, refused))

    async def _execute(
        self, request: AlarmRequest, done: Callable[[AlarmsDone], None], refused: Callable[[int, str], None]
    ) -> None:
        wanted = Request(
            action=request.action,
            by=request.by,
            comment=request.why,
            for_ns=request.for_ns,
            sequence=request.sequence,
        )
        try:
            names, unknown = self._chosen(wanted, request.names)
            results = await self._requests.execute(wanted, names)
        except Exception:
            refused(500, "it failed; the log of the gateway has the details")
            raise
        self._done()
        changed = [self._register.find(name) for name, why in results.items() if not why]
        why_not = tuple(dict.fromkeys([*unknown, *filter(None, results.values())]))
        if not changed:
            refused(409, "; ".join(why_not))
            return
        views = tuple(alarm_view(alarm.state) for alarm in changed if alarm is not None)
        done(AlarmsDone(alarms=views, refused=why_not))

    def _chosen(self, request: Request, names: Iterable[str]) -> tuple[list[str], list[str]]:
        """Names of alarms, and why some texts stand for none.

        A tag or a device stands for all its alarms with which it can be done, and `*` for any text.
        """
        found: dict[str, None] = {}
        unknown: list[str] = []
        for text in names:
            if self._register.find(text) is not None:
                found[text] = None
                continue
            patterns = [glob(text)] if ":" in text else [glob(f"{text}:*"), glob(f"{text}/*")]
            matching = [
                one
                for one in self._register.all()
                if any(pattern.fullmatch(one.spec.name) for pattern in patterns)
            ]
            able = [one.spec.name for one in matching if not self._requests.objection(request, one)]
            found |= dict.fromkeys(able)
            if not able:
                unknown.append(self._why_none(request, text, matching))
        return list(found), unknown

    def _why_none(self, request: Request, text: str, matching: Sequence[Alarm]) -> str:
        if not matching:
            return f"there is no alarm {text}: `gateway alarms` lists them"
        return "; ".join(dict.fromkeys(self._requests.objection(request, one) for one in matching[:3]))
