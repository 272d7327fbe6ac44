"""Assemble the components of the site agent. Each one is in its own module."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from gateway.cluster.settings.sites import SitesSection
from gateway.cluster.storage.objects.object_storage import ObjectStorage
from gateway.cluster.storage.sites.advisor import Analyst
from gateway.cluster.storage.sites.agent_store import AgentStore
from gateway.cluster.storage.sites.agreement.agreement import Agreement
from gateway.cluster.storage.sites.agreement.classification import ClassifierPorts
from gateway.cluster.storage.sites.changes.changes import Changes
from gateway.cluster.storage.sites.changes.files import FileStore
from gateway.cluster.storage.sites.pause_notices import PauseNotices
from gateway.cluster.storage.sites.policies import Policies
from gateway.cluster.storage.sites.ports import Part, SiteLines
from gateway.cluster.storage.sites.remote_classifier import RequestClasses
from gateway.cluster.storage.sites.retention import Retention
from gateway.core.clock import Clock
from gateway.core.clock_grace import ClockGrace
from gateway.core.probation import Probation


class AgentPorts(msgspec.Struct, frozen=True):
    """The dependencies from which the agent's components are built."""

    section: SitesSection
    lines: SiteLines
    store: AgentStore
    clock: Clock
    objects: ObjectStorage
    analyst: Analyst | None = None
    files: FileStore | None = None  # None where the store cannot hold files
    classifier: RequestClasses | None = None


def build_parts(
    ports: AgentPorts, probation: Probation | None = None, grace: ClockGrace | None = None
) -> Sequence[Part]:
    """Create the agent's components, in the order in which they start."""
    store, lines, rules, clock = ports.store, ports.lines, ports.section.rules, ports.clock
    policies = Policies(store, lines, ports.section, clock=clock, analyst=ports.analyst)
    changes = Changes(
        store,
        lines,
        rules,
        clock=clock,
        chunks=ports.objects.replicas,
        needs=ports.objects.needs,
        files=ports.files,
        send_policy=policies,
    )
    agreement = Agreement(
        store,
        lines,
        rules,
        clock=clock,
        stream=changes.stream,
        advised=policies.advisor.send_mode,
        classifier_ports=ClassifierPorts(ports.classifier, ports.objects.replicas, ports.files),
    )
    policies.backlogs = changes.backlogs
    policies.set_lead_port(agreement)
    return (
        changes,
        agreement,
        policies,
        Retention(store, lines, rules, clock=clock, probation=probation, grace=grace),
        PauseNotices(store, lines, rules, stream=changes.stream, policies=policies),
    )
