"""Describes a compiled configuration for the change plan."""

from __future__ import annotations

import logging
from collections.abc import Iterator

import msgspec

from gateway.change.packed import pack
from gateway.config.plugins.features import InstalledFeature, features
from gateway.config.resolve.outlines import encoded_tags, outline_without_tags
from gateway.config.resolve.served_tables import served_table
from gateway.core.changes.change_plan import Description, encode_facts, unchecked
from gateway.pipeline.plan.advice.open_listeners import ListenerFacts, open_listeners
from gateway.pipeline.plan.changes.bridge_changes import bridge_facts
from gateway.pipeline.plan.changes.calculation_changes import calculation_facts
from gateway.pipeline.plan.changes.changed_names import other_names
from gateway.pipeline.plan.changes.client_id_changes import client_ids
from gateway.pipeline.plan.changes.device_changes import device_facts
from gateway.pipeline.plan.changes.history_facts import history_facts
from gateway.pipeline.plan.changes.limit_changes import limit_facts
from gateway.pipeline.plan.changes.load_changes import load_facts
from gateway.pipeline.plan.changes.ratio_changes import ratio_facts
from gateway.pipeline.plan.changes.retained_changes import retaining_rules
from gateway.pipeline.plan.changes.returning_writes import write_facts
from gateway.pipeline.plan.changes.reused_names import without_uid
from gateway.pipeline.plan.changes.served_facts import named_addresses, server_sessions
from gateway.pipeline.plan.changes.topic_facts import topic_facts
from gateway.pipeline.plan.changes.unit_flow import flow_facts
from gateway.pipeline.plan.compiled import CompiledSite
from gateway.pipeline.plan.consumers import delivery_facts

_log = logging.getLogger("gateway.config")


def describe(compiled: CompiledSite) -> bytes:
    """Return one side of a change as a packed `Description`. It runs in a thread or in another process."""
    outline = outline_without_tags(compiled.site)
    facts, failures = encode_facts([other_names(compiled)]), []
    of_features = [(feature.name, _feature_facts(feature, compiled)) for feature in features().usable]
    built_in = ("stored state", _facts(compiled)), ("other systems", _external_facts(compiled))
    for owner, source in (*built_in, *of_features):
        try:
            facts |= encode_facts(source)
        except Exception as error:  # noqa: BLE001 - a failing owner must not prevent every change
            _log.exception("cannot describe the configuration", extra={"feature": owner})
            failures.append(unchecked(owner, error))
    description = Description(outline=outline, facts=facts, failures=tuple(failures))
    return pack(description, encoded_tags(compiled.site))


def _feature_facts(feature: InstalledFeature, compiled: CompiledSite) -> Iterator[msgspec.Struct | None]:
    declared, sections = feature.declared, feature.declared.sections.keys()
    if declared.change_facts and (
        declared.compile_always or not sections or compiled.site.sections & sections
    ):
        yield feature.load(declared.change_facts)(compiled)


def _external_facts(compiled: CompiledSite) -> Iterator[msgspec.Struct]:
    """Yield the facts about what receivers, brokers and devices see of a configuration."""
    yield topic_facts(compiled)
    yield client_ids(compiled.site)
    yield load_facts(compiled)
    yield ListenerFacts(open_listeners(compiled.site))


def _facts(compiled: CompiledSite) -> Iterator[msgspec.Struct | None]:
    """Yield what each owner of state needs besides the outline. Facts are stored, so they hold no secret."""
    yield write_facts(compiled.site)
    yield served_table(compiled.site)
    yield named_addresses(compiled.site)
    yield server_sessions(compiled.site)
    yield delivery_facts(compiled.site)
    yield history_facts(compiled.site)
    yield retaining_rules(compiled.site)
    yield calculation_facts(compiled)
    yield limit_facts(compiled)
    yield bridge_facts(compiled.site)
    yield device_facts(compiled)
    yield ratio_facts(compiled.site)
    yield flow_facts(compiled)
    yield without_uid(compiled.site)
