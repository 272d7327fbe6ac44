"""Builds the alarm list, counts and metrics, and executes requests to `/v1/alarms`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from gateway.aio.tasks.pacing import Pacer
from gateway.core.alarms import AlarmPriority, AlarmState
from gateway.core.health.metrics import MetricFamily, MetricSample
from gateway.core.matching.pattern import glob
from gateway.core.tasks import Launch
from gateway.features.alarms.evaluation.alarm import Alarm
from gateway.features.alarms.evaluation.register import AlarmRegister
from gateway.features.alarms.operating.actions import Request
from gateway.features.alarms.operating.operator_actions import OperatorActions
from gateway.features.alarms.payloads import (
    AlarmCounts,
    AlarmList,
    AlarmRequest,
    AlarmsDone,
    alarm_view,
)


class AlarmViews:
    """Lists alarms and executes operator requests. Implements `AlarmSource`."""

    def __init__(self, register: AlarmRegister, requests: OperatorActions, *, launch: Launch) -> None:
        self._register: Final = register
        self._requests: Final = requests
        self._launch: Final = launch

    def current(self) -> Sequence[AlarmState]:
        """Return the states of the listed alarms, by descending priority and then newest first."""
        states = [alarm.state for alarm in self._register.list_alarms()]
        return sorted(
            states, key=lambda state: (-state.priority, -(state.onset_ns or state.changed_ns), state.name)
        )

    def counts(self) -> AlarmCounts:
        """Return the alarm counts. Silenced alarms count only as shelved or out of service."""
        states = [alarm.state for alarm in self._register.list_alarms()]
        unsilenced = [state for state in states if not state.is_silenced_by_operator]
        return AlarmCounts(
            active=sum(state.is_active for state in unsilenced),
            unacknowledged=sum(not state.is_acknowledged for state in unsilenced),
            urgent=sum(state.priority is AlarmPriority.URGENT for state in unsilenced),
            shelved=sum(state.shelved_until_ns is not None for state in states),
            out_of_service=sum(state.is_out_of_service for state in states),
            flood=self._register.flood.is_flood,
        )

    def metrics(self) -> Iterable[MetricFamily]:
        """Yield the numbers of active and unacknowledged alarms by priority, excluding silenced alarms."""
        states = [alarm.state for alarm in self._register.list_alarms()]
        unsilenced = [state for state in states if not state.is_silenced_by_operator]
        active = Counter(state.priority for state in unsilenced if state.is_active)
        waiting = Counter(state.priority for state in unsilenced if not state.is_acknowledged)
        for name, text, counts in (
            ("gateway_alarms_active_alarms", "Active alarms, excluding shelved ones.", active),
            ("gateway_alarms_unacknowledged_alarms", "Unacknowledged alarms.", waiting),
        ):
            samples = [
                MetricSample(counts[priority], (("priority", priority.name.lower()),))
                for priority in AlarmPriority
            ]
            yield MetricFamily(name=name, help=text, kind="gauge", samples=tuple(samples))

    # Requests

    def list_page(self) -> AlarmList:
        """Return the current alarm list. Implements `AlarmSource.list_page`."""
        return AlarmList(alarms=tuple(map(alarm_view, self.current())), flood=self._register.flood.is_flood)

    def execute(
        self,
        request: AlarmRequest,
        *,
        done: Callable[[AlarmsDone], None],
        refused: Callable[[int, str], None],
    ) -> None:
        """Execute a request in the background and report the result through a callback.

        See `AlarmSource.execute`.
        """
        self._launch("alarms", self._execute(request, done, refused))

    async def _execute(
        self,
        request: AlarmRequest,
        done: Callable[[AlarmsDone], None],
        on_rejected: Callable[[int, str], None],
    ) -> None:
        action = Request(
            action=request.action,
            by=request.by,
            comment=request.why,
            for_ns=request.for_ns,
            sequence=request.sequence,
            if_match=request.if_match,
        )
        try:
            names, unknown = self._resolve_names(action, request.names)
            results = await self._requests.execute(action, names)
        except Exception:
            on_rejected(500, "internal error: see the gateway's log for details")
            raise
        changed = [self._register.find(name) for name, reason in results.items() if not reason]
        rejections = tuple(dict.fromkeys([*unknown, *filter(None, results.values())]))
        if not changed:
            on_rejected(409, "; ".join(rejections))
            return
        views, pacer = [], Pacer()
        for state in [alarm.state for alarm in changed if alarm is not None]:
            await pacer.pause()
            views.append(alarm_view(state))
        done(AlarmsDone(alarms=tuple(views), refused=rejections))

    def _resolve_names(self, request: Request, names: Iterable[str]) -> tuple[list[str], list[str]]:
        """Resolve names and patterns.

        Return the alarm names, and an error for each pattern that selects none.

        A tag or device name selects all its alarms to which the action applies, and `*` matches any text.
        """
        selected: dict[str, None] = {}
        unknown: list[str] = []
        for text in names:
            if self._register.find(text) is not None:
                selected[text] = None
                continue
            patterns = [glob(text)] if ":" in text else [glob(f"{text}:*"), glob(f"{text}/*")]
            matching = [
                alarm
                for alarm in self._register.all()
                if any(pattern.fullmatch(alarm.spec.name) for pattern in patterns)
            ]
            eligible = [
                alarm.spec.name for alarm in matching if not self._requests.rejection_reason(request, alarm)
            ]
            selected |= dict.fromkeys(eligible)
            if not eligible:
                unknown.append(self._no_match_reason(request, text, matching))
        return list(selected), unknown

    def _no_match_reason(self, request: Request, text: str, matching: Sequence[Alarm]) -> str:
        if not matching:
            return f"there is no alarm {text}"
        return "; ".join(
            dict.fromkeys(self._requests.rejection_reason(request, alarm) for alarm in matching[:3])
        )
