"""Compares the optional protocols that a plug-in declares with those that the gateway detects by name."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final, Protocol

from driver_conformance.adapter import Adapter
from driver_conformance.expectations import require
from driver_conformance.site import running_site
from gateway.config.resolve.loops import TopicLink
from gateway.core.alarms import AlarmServer, FaultReportingDriver, FaultReportingLink
from gateway.core.contracts.address_doubts import AddressCheckingDriver
from gateway.core.contracts.document_transport import (
    AcknowledgedAtSource,
    CommittingDestination,
    CountingTransport,
    DocumentDestination,
    DocumentSource,
    ListeningDestination,
    OrderedDestination,
    ParsingDestination,
    RejectingSource,
    RejectionStoringDestination,
)
from gateway.core.contracts.firmware import (
    FirmwareDriver,
    FirmwareLink,
    HashedFirmwareLink,
    OrderedFirmwareDriver,
)
from gateway.core.contracts.gated_driver import TakingOverDriver, UsesGate
from gateway.core.contracts.precheck import PrecheckingTarget
from gateway.core.contracts.pulses import BusyTarget, PulsingDriver
from gateway.core.contracts.resume import ResumingDriver
from gateway.core.contracts.shared_writes import BatchingTarget, CombiningTarget, NeighbourWritingDriver
from gateway.core.discovery import DeviceDiscoveryDriver, TagDiscoveryDriver, ValueHoldingDriver
from gateway.core.documents.document import (
    AttachingKind,
    BinaryKind,
    BodyKind,
    ConvertingKind,
    DocumentKind,
    HeadedKind,
    IndexedKind,
    NodeKind,
    ReadableKind,
    SparseKind,
    StreamingKind,
)
from gateway.core.documents.document_editing import (
    ConditionCheckingKind,
    CopyCheckingKind,
    EditableKind,
    EscapingKind,
    RepeatingKind,
    SegmentedKind,
    TimeFormatKind,
    TypedKind,
)
from gateway.core.documents.document_head import FieldSubjectKind
from gateway.core.documents.document_outline import OutlinedKind
from gateway.core.documents.document_paths import WildcardKind
from gateway.core.documents.document_subjects import MergingKind, SubjectKind
from gateway.core.documents.document_values import ListingKind, SegmentListingKind
from gateway.core.documents.orders import OrderKind, PatientChangeKind
from gateway.core.documents.patients import AdmissionKind
from gateway.core.driver import (
    AdaptingDriver,
    AdaptingLink,
    CompiledLink,
    ConcurrentLink,
    ConditionalDriver,
    CurrentValueLink,
    DrainingDriver,
    HandingOverDriver,
    IgnoringLink,
    InheritingDriver,
    KeepingLink,
    KeepsFiles,
    LinkDriver,
    LinkWithWarnings,
    MessageLink,
    NamedReader,
    OnDemandDriver,
    PolledLink,
    ReadsHistory,
    RelocatingDriver,
    ReportingLink,
    ScanningLink,
    ScanRepeater,
    ScheduledLink,
    SourceFilteringLink,
    TagReader,
)
from gateway.core.health.line_load import SharedLineLink
from gateway.core.outputs import MemberResolvingLink, OutputFollowingLink, OutputResolvingLink
from gateway.core.pair.shared_state import SharingDriver
from gateway.core.plugin import DriverPlugin
from gateway.core.ports import LogsEvents, RoundingTarget, SelectTarget, ValidatingTarget, is_select_target
from gateway.core.probation import ObservesProbation
from gateway.core.server import AdaptingServer, CompiledServer, PointServer, ReadsDevices
from gateway.core.values.written_values import UsesWrittenValues
from gateway.features.documents.components import ConnectingSource, HasComponents, HasLoad, HasWarnings
from gateway.pipeline.flow.uplink import HasRemark
from gateway.pipeline.plan.advice.dead_ends import LinkWithUnreadTags, ServerWithAmbiguousWrites
from gateway.pipeline.plan.plugins import driver_plugin
from gateway.pipeline.status.write_only import LinkWithWriteOnlyTags
from gateway.pipeline.translate.documents.document_zone import ZonedKind

OPTIONAL_PROTOCOLS: Final[Mapping[type, tuple[type, ...]]] = {
    CompiledLink: (
        AdaptingLink,
        ConcurrentLink,
        CurrentValueLink,
        FaultReportingLink,
        FirmwareLink,
        HasRemark,
        HashedFirmwareLink,
        IgnoringLink,
        KeepingLink,
        LinkWithUnreadTags,
        LinkWithWarnings,
        LinkWithWriteOnlyTags,
        MessageLink,
        MemberResolvingLink,
        OutputFollowingLink,
        OutputResolvingLink,
        PolledLink,
        ReportingLink,
        ScanningLink,
        ScheduledLink,
        SharedLineLink,
        SourceFilteringLink,
        TopicLink,
    ),
    LinkDriver: (
        AdaptingDriver,
        AddressCheckingDriver,
        BatchingTarget,
        BusyTarget,
        CombiningTarget,
        ConditionalDriver,
        DeviceDiscoveryDriver,
        DrainingDriver,
        FaultReportingDriver,
        FirmwareDriver,
        HandingOverDriver,
        InheritingDriver,
        KeepsFiles,
        NamedReader,
        NeighbourWritingDriver,
        OnDemandDriver,
        OrderedFirmwareDriver,
        PrecheckingTarget,
        PulsingDriver,
        ReadsHistory,
        RelocatingDriver,
        ResumingDriver,
        RoundingTarget,
        ScanRepeater,
        SelectTarget,
        SharingDriver,
        TagDiscoveryDriver,
        TagReader,
        TakingOverDriver,
        UsesGate,
        ValidatingTarget,
        ValueHoldingDriver,
    ),
    CompiledServer: (FaultReportingLink, ServerWithAmbiguousWrites),
    PointServer: (
        AdaptingServer,
        AlarmServer,
        FaultReportingDriver,
        KeepsFiles,
        LogsEvents,
        ReadsDevices,
        ReadsHistory,
        UsesGate,
        UsesWrittenValues,
    ),
    DocumentKind: (
        AdmissionKind,
        AttachingKind,
        BinaryKind,
        BodyKind,
        ConditionCheckingKind,
        ConvertingKind,
        CopyCheckingKind,
        EditableKind,
        EscapingKind,
        FieldSubjectKind,
        HeadedKind,
        IndexedKind,
        ListingKind,
        MergingKind,
        NodeKind,
        OrderKind,
        OutlinedKind,
        PatientChangeKind,
        ReadableKind,
        RepeatingKind,
        SegmentListingKind,
        SegmentedKind,
        SparseKind,
        StreamingKind,
        SubjectKind,
        TimeFormatKind,
        TypedKind,
        WildcardKind,
        ZonedKind,
    ),
    DocumentSource: (
        ConnectingSource,
        CountingTransport,
        HasComponents,
        HasLoad,
        HasWarnings,
        KeepsFiles,
        ObservesProbation,
        RejectingSource,
    ),
    DocumentDestination: (
        AcknowledgedAtSource,
        CommittingDestination,
        CountingTransport,
        KeepsFiles,
        ListeningDestination,
        ObservesProbation,
        OrderedDestination,
        ParsingDestination,
        RejectionStoringDestination,
    ),
}
"""The protocols that the gateway looks for in each part of a driver, by the part's required protocol."""


def members_of(protocol: type) -> list[str]:
    """Return the names of a protocol's methods and attributes."""
    return sorted(name for name in {*dir(protocol), *protocol.__annotations__} if not name.startswith("_"))


def class_reference(part: object) -> str:
    """Return the key of a part in `DriverPlugin.optional_protocols`."""
    return f"{type(part).__module__}:{type(part).__qualname__}"


def declaration_errors(plugin: DriverPlugin, part: object, role: type) -> Iterator[str]:
    """Yield each difference between a part's hooks and the plug-in's `optional_protocols`, if it has any.

    `role` is the part's required protocol, such as `LinkDriver`, `PointServer` or `DocumentSource`.
    """
    if plugin.optional_protocols is None:
        return
    reference = class_reference(part)
    declared = plugin.optional_protocols.get(reference)
    if declared is None:
        yield f"{reference}: found no entry in `optional_protocols`, expected one, even if it is empty"
        return
    protocols = {protocol.__name__: protocol for protocol in OPTIONAL_PROTOCOLS[role]}
    for name in declared:
        if name not in protocols:
            yield f"{reference}: found {name!r}, expected one of {', '.join(protocols)}"
    for name, protocol in protocols.items():
        members = members_of(protocol)
        if name == "SelectTarget" and isinstance(part, SelectTarget) and not is_select_target(part):
            if name in declared:
                yield f"{reference}: found the `select` of DeviceCommands, expected that of {name}"
        elif name in declared:
            for member in members:
                if not _has_member(part, member) or _is_placeholder(part, member):
                    yield f"{reference}: found no implementation of `{member}`, expected one for {name}"
        elif all(_has_member(part, member) for member in members):
            yield f"{reference}: found `{'`, `'.join(members)}`, expected {name} in `optional_protocols`"


def _has_member(part: object, name: str) -> bool:
    """Return whether the member exists. As for `isinstance`, a method that is set to None does not."""
    return isinstance(getattr(type(part), name, None), property) or getattr(part, name, None) is not None


def _is_placeholder(part: object, name: str) -> bool:
    """Return whether the member is the empty one that a class inherits from a protocol."""
    owner = next((base for base in type(part).__mro__ if name in vars(base)), object)
    bases: tuple[object, ...] = owner.__bases__
    return Protocol in bases and name not in getattr(part, "__dict__", ())


async def declared_hooks(adapter: Adapter) -> None:
    """Check that the running link and its driver have exactly the hooks that their plug-in declares."""
    plugin = driver_plugin(adapter.link()["driver"])
    async with running_site(adapter) as site:
        errors = [
            *declaration_errors(plugin, site.compiled_link, CompiledLink),
            *declaration_errors(plugin, site.driver, LinkDriver),
        ]
        require(not errors, "\n".join(errors))
