"""The health model: every component of the gateway with its derived state.

`/healthz`, `/livez`, `/v1/status`, the metrics and the system alarms all read a `HealthReport`. The model has
no timer. It samples the parts whenever it is read, and `Status` reads it at least every few seconds.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from typing import Final

import msgspec

from gateway.aio.tasks.crashes import TaskProblem
from gateway.core.clock import Clock
from gateway.core.health.client_log import HOSTS_REMEMBERED
from gateway.core.health.components import Component, ComponentKind, ComponentState
from gateway.core.service import MonitoredPart
from gateway.pipeline.status.verdicts import Tracker, Verdict, describe

_log = logging.getLogger("gateway.health")

_HEALTHY: Final = frozenset({ComponentState.OK, ComponentState.STANDBY})
_KIND_ORDER: Final = {kind: index for index, kind in enumerate(ComponentKind)}


class HealthReport(msgspec.Struct, frozen=True, kw_only=True):
    """The state of the gateway at one moment."""

    verdicts: tuple[Verdict, ...]  # by kind, then in the order of the configuration
    reasons: tuple[str, ...]  # findings that make `/healthz` return 503
    warnings: tuple[str, ...]  # all other findings, without duplicates
    warnings_by_source: dict[str, tuple[str, ...]] = {}  # the warnings that each part reports itself
    notices: tuple[str, ...] = ()
    expiring_certificates: tuple[str, ...] = ()  # the parts' warnings about them
    only_expiring: tuple[str, ...] = ()  # ids of the services that report no other problem

    @property
    def unhealthy(self) -> list[Verdict]:
        """The components that are degraded, down or starting: the causes of attention and of alarms."""
        return [verdict for verdict in self.verdicts if verdict.state not in _HEALTHY]

    @property
    def links(self) -> dict[str, Verdict]:
        """The verdicts on the links, by name."""
        return {item.facts.name: item for item in self.verdicts if item.facts.kind is ComponentKind.LINK}


class HealthModel:
    """Collects the components of all parts and derives their states."""

    def __init__(
        self,
        *,
        parts: Callable[[], Iterable[tuple[str, MonitoredPart]]],
        crashes: Callable[[], Sequence[TaskProblem]],
        clock: Clock,
    ) -> None:
        self._parts: Final = parts
        self._crashes: Final = crashes
        self._clock: Final = clock
        self._trackers: dict[str, Tracker] = {}
        self._served: Final[dict[str, tuple[str, ...]]] = {}  # by the id of the component
        self._last: HealthReport | None = None
        self.sampled_ns = clock.monotonic_ns()

    def last_report(self) -> HealthReport:
        """Return the latest sample, which may be a few seconds old."""
        return self._last or self.report()

    def served_hosts(self, component: str) -> tuple[str, ...]:
        """Return the hosts that a listener had served by the latest sample. It takes no new sample."""
        return tuple(sorted(self._served.get(component, ())))

    def _remember_hosts(self, components: Iterable[Component]) -> None:
        """Keep the served hosts here, because a listener forgets them when an edit restarts it."""
        for facts in components:
            if facts.listener and facts.listener.entrance and (hosts := facts.listener.entrance.served):
                known = dict.fromkeys((*hosts, *self._served.get(facts.id, ())))
                self._served[facts.id] = tuple(known)[:HOSTS_REMEMBERED]

    def report(self) -> HealthReport:
        """Sample all parts now."""
        now_ns = self.sampled_ns = self._clock.monotonic_ns()
        samples: list[_PartSample] = []
        components: dict[str, Component] = {}
        for name, part in self._parts():
            samples.append(_PartSample(name, part, taken=components))
            components |= {facts.id: facts for facts in samples[-1].components}
        self._remember_hosts(components.values())
        crashes = self._attribute_crashes(components)
        verdicts = self._evaluate(components, crashes, now_ns)
        reasons = dict.fromkeys(text for sample in samples for text in sample.reasons)
        warnings = dict.fromkeys(text for sample in samples for text in sample.warnings)
        described = {key for sample in samples for key in sample.described}
        for key, verdict in verdicts.items():
            warnings |= dict.fromkeys(_new_findings(verdict, is_described=key in described))
        self._last = HealthReport(
            verdicts=tuple(sorted(verdicts.values(), key=lambda verdict: _KIND_ORDER[verdict.facts.kind])),
            reasons=tuple(reasons),
            warnings=tuple([text for text in warnings if text not in reasons]),
            warnings_by_source={sample.name: tuple(sample.warnings) for sample in samples if sample.warnings},
            notices=tuple([text for sample in samples for text in sample.notices]),
            expiring_certificates=tuple([text for sample in samples for text in sample.expiring]),
            only_expiring=tuple([sample.only_expiring for sample in samples if sample.only_expiring]),
        )
        return self._last

    def _attribute_crashes(self, components: dict[str, Component]) -> dict[str, list[TaskProblem]]:
        """Return the task problems by component. A task that has no owner is added to `components`."""
        crashes: dict[str, list[TaskProblem]] = {}
        if loops := self._crashes():
            owners = {task: key for key, facts in components.items() for task in facts.tasks}
            for loop in loops:
                owner = owners.get(loop.task) or owners.get(loop.parent)
                if owner is None:
                    orphan = Component(kind=ComponentKind.TASK, name=loop.task)
                    owner = orphan.id
                    components[owner] = orphan
                crashes.setdefault(owner, []).append(loop)
        return crashes

    def _evaluate(
        self, components: dict[str, Component], crashes: dict[str, list[TaskProblem]], now_ns: int
    ) -> dict[str, Verdict]:
        previous = self._trackers
        self._trackers = {
            key: previous.get(key) or Tracker(facts, now_ns) for key, facts in components.items()
        }
        verdicts: dict[str, Verdict] = {}
        visited: set[str] = set()

        def is_failing(key: str) -> bool:
            """Evaluate a component after its dependencies.

            Return whether it is failing or waiting for a failed one.
            """
            if key in components and key not in visited:
                visited.add(key)
                facts, tracker = components[key], self._trackers[key]
                cause = next(filter(is_failing, facts.depends_on), "") if facts.depends_on else ""
                tracker.observe(facts, now_ns)
                verdict = tracker.evaluate(facts, now_ns, crashes=crashes.get(key, ()), waiting_for=cause)
                _log_stall(tracker.verdict, verdict)
                verdicts[key] = tracker.verdict = verdict
            return key in verdicts and (verdicts[key].state.is_problem or bool(verdicts[key].waiting_for))

        for key in components:
            is_failing(key)
        return {key: verdicts[key] for key in components}


class _PartSample:
    """The components of one part, with the texts of its `health()` attributed to them."""

    def __init__(self, name: str, part: MonitoredPart, *, taken: Container[str]) -> None:
        """`taken` holds the IDs of other parts' components, since names can clash (a
        server named "console").
        """
        self.name = name
        self.components = [
            msgspec.structs.replace(facts, name=f"{facts.name} ({name})") if facts.id in taken else facts
            for facts in part.components()
        ]
        self.described: set[str] = set()  # components whose state a message already describes
        health = part.health()
        self.expiring = health.expiring_certificates
        self.only_expiring = ""  # the id of the service, if it reports no other problem
        self._prefix = "" if health.names_itself else f"{name}: "
        self.reasons = [self._prefix + text for text in health.reasons]
        self.warnings = [self._prefix + text for text in health.warnings]
        self.notices = [self._prefix + text for text in health.notices]
        fatal = [text for text in health.reasons if not self._attribute(text)]
        others = [text for text in health.warnings if not self._attribute(text)]
        if fatal or others:
            self._attribute_to_service(name, [*fatal, *others], is_down=bool(fatal))
        elif not self.components:
            self.components.append(Component(kind=ComponentKind.SERVICE, name=name))

    def _attribute(self, text: str) -> bool:
        """Attribute a text to the components that it is about, and return whether there are any."""
        owners = [facts.id for facts in self.components if self._is_about(text, facts)]
        self.described.update(owners)
        return bool(owners)

    def _is_about(self, text: str, facts: Component) -> bool:
        if facts.state is ComponentState.OK and not facts.is_blocked:
            return False
        return text in facts.findings or (facts.message or facts.reason) in {text, self._prefix + text}

    def _attribute_to_service(self, name: str, texts: list[str], *, is_down: bool) -> None:
        service = Component(kind=ComponentKind.SERVICE, name=name)
        for facts in self.components:
            if facts.id == service.id:
                self.components.remove(service := facts)
                break
        if not service.state.is_problem:
            self.described.add(service.id)
            if set(texts) <= set(self.expiring):
                self.only_expiring = service.id
        elif service.reason:
            texts = [service.reason, *texts]
            if service.id not in self.described:
                self.warnings.append(service.message or f"{name}: {service.reason}")
                self.described.add(service.id)
        is_down = is_down or service.state is ComponentState.DOWN
        state = ComponentState.DOWN if is_down else ComponentState.DEGRADED
        self.components.append(msgspec.structs.replace(service, state=state, reason="; ".join(texts)))


def _new_findings(verdict: Verdict, *, is_described: bool) -> Iterator[str]:
    """Yield the `/healthz` messages about a component that its part has not already reported."""
    facts = verdict.facts
    if verdict.base_state.is_problem and not is_described:
        message = facts.message if facts.state.is_problem else ""
        yield message or describe(facts, verdict.base_state, verdict.base_reason)
    for problem in verdict.problems:
        yield _describe_problem(facts, problem)


def state_warnings(verdict: Verdict) -> Iterator[str]:
    """Yield the `/healthz` messages that only report that a component is down, or that its devices fail."""
    facts = verdict.facts
    if verdict.base_state is ComponentState.DOWN and not facts.message:
        yield describe(facts, verdict.base_state, verdict.base_reason)
    if facts.device_warning:
        yield _describe_problem(facts, facts.device_warning)


def _describe_problem(facts: Component, problem: str) -> str:
    return f"{facts.kind.value} {facts.name}: {problem}"


def _log_stall(before: Verdict | None, verdict: Verdict) -> None:
    """Log stalls, which only the model notices. The parts log every other failure themselves."""
    was_stalled = before is not None and before.is_stalled
    if verdict.is_stalled and not was_stalled:
        _log.warning("component has stalled", extra={"component": verdict.facts.id, "reason": verdict.reason})
    elif was_stalled and not verdict.state.is_problem:
        _log.info("component is no longer stalled", extra={"component": verdict.facts.id})
