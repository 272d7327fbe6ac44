"""What is held back because a start has applied a change that a reload would have rejected."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final

import msgspec
from msgspec.structs import replace

from gateway.change.packed import appended_to, unpack
from gateway.core.changes.change_plan import Change
from gateway.core.changes.outline import Succession
from gateway.pipeline.plan.changes.bridge_changes import StoppedBridge, bridges_to_stop
from gateway.pipeline.plan.changes.ratio_changes import held_ratios
from gateway.pipeline.plan.changes.reused_names import Origins, origins_after

_ROLLBACK_STEPS: Final = 8
_DETACHED_MAX: Final = 2000


class Holds(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The reused names, stopped bridges and kept CT ratios of one configuration. This is a stored format."""

    site_version: str = ""
    origins: Origins = msgspec.field(default_factory=Origins)
    bridges: dict[str, StoppedBridge] = {}  # by target
    ratios: dict[str, bool] = {}  # whether the CT ratio keeps multiplying a tag, in spite of the files
    earlier: tuple[Holds, ...] = ()  # of the configurations to which a rollback can return, newest first
    restored: bytes = b""  # the outline file of a restored backup, until the next start
    is_restored: bool = False  # likewise; a backup may lack the outline
    detached: tuple[str, ...] = ()  # the identities that have lost their device or tag, oldest first

    def after(self, change: Change, substituted: Collection[str]) -> Holds:
        """Return what a change would hold back. `substituted` is as for `origins_after`."""
        return Holds(
            origins=origins_after(self.origins, change, substituted),
            bridges=bridges_to_stop(self.bridges, change),
            ratios=held_ratios(self.ratios, change),
            detached=tuple(dict.fromkeys((*self.detached, *_detached(change.succession))))[-_DETACHED_MAX:],
        )

    def with_stopped_bridges_of(self, restored: bytes, description: bytes) -> Holds:
        """Add the bridges that a backup's outline file holds back, unless `description` corrects them."""
        change = Change(unpack(restored), unpack(description), is_start=True)
        return replace(self, bridges=self.bridges | bridges_to_stop(read_holds(restored).bridges, change))

    def followed_by(self, new: Holds, version: str, *, is_trial: bool, may_be_rollback: bool) -> Holds:
        """Return `new` for the configuration `version`. A rollback gets the holds that it had before."""
        known = next((item for item in self.earlier if item.site_version == version), None)
        if known is not None and may_be_rollback:
            origins = replace(known.origins, addresses=new.origins.addresses | known.origins.addresses)
            new = replace(known, origins=origins, detached=new.detached)
        reused = self.origins.reused
        addresses = {name: address for name, address in self.origins.addresses.items() if name in reused}
        origins = replace(self.origins, addresses=addresses)
        earlier = (replace(self, origins=origins, earlier=(), detached=()), *self.earlier)
        return replace(new, site_version=version, earlier=earlier[:_ROLLBACK_STEPS] if is_trial else ())


def _detached(succession: Succession) -> Iterator[str]:
    for name, device in succession.old.devices.items():
        now = succession.devices.get(name)
        if now is None or not succession.keeps_identity(name, now):
            yield succession.old.identity(name)
        elif device.tags != succession.new.devices[now].tags:
            for tag in (f"{name}/{tag}" for tag in device.tags):
                if not succession.keeps_identity(tag, succession.tags.get(tag)):
                    yield succession.old.identity(tag)


def read_holds(outline_file: bytes) -> Holds:
    """Return the holds that follow the description. Raises `ValueError` or `msgspec.MsgspecError`."""
    rest = appended_to(outline_file)
    return msgspec.msgpack.decode(rest, type=Holds) if rest else Holds()
