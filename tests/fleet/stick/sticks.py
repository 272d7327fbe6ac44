"""A gateway that has joined a fleet by USB stick, with a minimal installer that processes its inbox."""

import shutil

import msgspec

from gateway.fleet.content.store import FileStore
from gateway.fleet.content.unpacking import unpack
from gateway.fleet.identity import Identity
from gateway.fleet.joining import join
from gateway.fleet.locations import Locations
from gateway.fleet.report import Installed, Report
from gateway.fleet.source import FolderSource
from gateway.fleet.trust.verify import verify
from gateway.fleet.updates.install_request import InstallerStatus
from tests.fleet.content.trees import files_in


class OfflineGateway:
    def __init__(self, state, repository, name="pump-1", group="plants"):
        state.mkdir()
        self.locations = Locations.from_state_dir(state)
        self.repository = repository
        self.member = join(self.locations, Identity(gateway=name, group=group), root=repository.root)
        self.installed = {}
        self.serial = 0

    def verified_offers(self):
        """Return the verified offers in the inbox."""
        return verify(
            FolderSource(self.locations.inbox),
            self.locations.trust,
            group=self.member.group,
            machine="x86_64",
            python="3.11",
            now_ms=self.repository.now_ms,
        ).offers

    def install(self):
        """Install every offer in the inbox, and return the files of each by name."""
        store, files_by_name = FileStore(self.locations.store), {}
        for offer in self.verified_offers():
            rollout = offer.rollout
            tree = unpack(offer.manifest.content, store, FolderSource(self.locations.inbox))
            folder = self.locations.programs / rollout.name
            shutil.rmtree(folder, ignore_errors=True)
            store.link(tree, folder)
            files_by_name[rollout.name] = files_in(folder)
            self.installed[rollout.name] = Installed(
                kind=rollout.kind,
                name=rollout.name,
                version=rollout.version,
                rollout=rollout.number,
                tree=tree.digest,
            )
        status = InstallerStatus(installed=tuple(self.installed.values()))
        self.locations.installer_status.write_bytes(msgspec.json.encode(status))
        shutil.rmtree(self.locations.inbox / "pieces", ignore_errors=True)
        return files_by_name

    def report(self):
        self.serial += 1
        return Report(
            gateway=self.member.gateway,
            group=self.member.group,
            serial=self.serial,
            machine="x86_64",
            python="3.11",
            installed=tuple(self.installed.values()),
        )
