"""Builds a configuration for its gateways, for `gateway fleet add`, `deploy` and `extend`."""

from __future__ import annotations

import os
from collections.abc import Collection, Sequence
from pathlib import Path

from gateway.core.formatting import first_few
from gateway.fleet.cli.repository_options import ConfigurationOptions, fetch_members, split_names
from gateway.fleet.errors import FleetError
from gateway.fleet.identity import Member
from gateway.fleet.local_socket import NotRunningError
from gateway.fleet.manifest import Manifest
from gateway.fleet.recipients import key_id
from gateway.fleet.repository.configuration_check import ConfigurationChecker
from gateway.fleet.repository.configurations import ConfigurationFolder, read_members
from gateway.fleet.repository.differences import Summariser, changed_paths
from gateway.fleet.repository.editor import Editor, Outcome
from gateway.fleet.repository.member_keys import check_keys
from gateway.fleet.repository.preview import by_gateways, difference_lines, preview_configuration
from gateway.fleet.repository.sent import SentConfiguration
from gateway.fleet.repository.versions import add_configuration, extend_configuration, unpack_newest_maps
from gateway.terminal.text import echo


class PreparedConfiguration:
    """A configuration that has been checked and encrypted but not yet written.

    Methods raise `GatewayError`.
    """

    def __init__(
        self,
        editor: Editor,
        manifest: Manifest,
        path: Path,
        work: Path,
        options: ConfigurationOptions,
        groups: Sequence[str],
    ) -> None:
        """Build the configuration.

        If it is encrypted and has no table, it is built for the members of `groups`.
        """
        self.manifest = manifest
        self._editor, self._groups = editor, groups
        self._accepted = split_names(options.accept_key)
        # This machine's CA certificates are irrelevant to a gateway, and loading them would take most of the
        # time of each check.
        os.environ["SSL_CERT_FILE"] = os.devnull
        checker = ConfigurationChecker(work, path, unpack_newest_maps(editor.state, work / "maps"))
        self._summariser = Summariser(checker.secret_files)
        folder = ConfigurationFolder(path, options.values, checker)
        if options.encrypt or options.members is not None:
            reason = "you requested it"
        elif manifest.configurations and self._sent().is_encrypted_for(next(iter(manifest.configurations))):
            reason = "it was encrypted for the other gateways"
        else:
            reason = folder.encryption_reason() or ("it uses the gateway names" if folder.needs_names else "")
        self._members = _members(options, reason) if reason else None
        if not options.no_check:
            echo("Checking the configuration of each gateway.", err=True)
        self._built = folder.build(self._members, groups, is_checked=not options.no_check)
        for warning in [*self._built.notes, *check_keys(editor.state, self._built.keys, self._accepted)]:
            echo(f"{warning} (warning)", err=True)

    def preview(self, groups: Sequence[str]) -> list[str]:
        """Return lines that describe what the configuration would change on each gateway of `groups`."""
        return list(
            preview_configuration(
                self._editor,
                self.manifest,
                groups,
                self._built.files,
                group_of={member.gateway: member.group for member in self._members or ()},
                summariser=self._summariser,
            )
        )

    def add(self) -> Outcome:
        """Add the configuration to the repository as a new version."""
        built = self._built
        self.manifest, outcome = add_configuration(self._editor, self.manifest, built.packed, built.keys)
        self._store_summaries(built.keys)
        echo(
            "It is encrypted for each gateway."
            if built.keys
            else "It is not encrypted: anyone with access to the repository can read it."
        )
        return outcome

    # Extending a version

    def new_gateways(self) -> list[str]:
        """Return the gateways that the version does not include yet, or includes only with an earlier key.

        Raises `FleetError` if the directory or the table would change the files of any other gateway.
        """
        manifest, sent = self.manifest, self._sent()
        if manifest.configuration is not None:
            return []
        if "" in self._built.packed:
            raise FleetError(f"{_title(manifest)} is specific to each gateway: pass its table with --values")
        served = {*self._built.files, *manifest.configurations}
        for member in self._members or ():
            if member.group in self._groups and member.gateway not in served:
                echo(
                    f"{member.gateway} is in {member.group}, but has no row in the table (warning)", err=True
                )
        newcomers, unknown = [], []
        for gateway, files in self._built.files.items():
            if gateway not in manifest.configurations or self._has_new_key(gateway, sent):
                newcomers.append(gateway)
            elif (summary := sent.summary_of(gateway)) is None:
                unknown.append(gateway)
            elif paths := changed_paths(summary, self._summariser.summarise(files)):
                raise FleetError(
                    f"{gateway}: found {first_few(paths, 3)} different from {_title(manifest)}, expected the "
                    "directory and the table of that version. To make a change, deploy a new version"
                )
        if unknown and newcomers:
            echo(
                f"{_title(manifest)} is encrypted and was not added on this machine, so the directory and "
                "the table cannot be checked against that version (warning)",
                err=True,
            )
        return newcomers

    def preview_extension(self, gateways: Sequence[str]) -> list[str]:
        """Return lines that compare the new files of `gateways` with those that the version has for them."""
        sent, summarise = self._sent(), self._summariser.summarise
        files = self._built.files
        return list(
            by_gateways(
                {name: difference_lines(sent.summary_of(name), summarise(files[name])) for name in gateways}
            )
        )

    def extend(self, gateways: Sequence[str]) -> Outcome:
        """Extend the version and its roll-outs to `gateways`."""
        packed = {name: self._built.packed[name] for name in gateways}
        keys = {name: self._built.keys[name] for name in gateways if name in self._built.keys}
        self.manifest, outcome = extend_configuration(self._editor, self.manifest, packed, keys)
        self._store_summaries(keys)
        return outcome

    def _has_new_key(self, gateway: str, sent: SentConfiguration) -> bool:
        key, recipient = self._built.keys.get(gateway), self.manifest.recipients.get(gateway)
        if key is None:
            return False
        if recipient is None:  # earlier releases did not record it
            return gateway in self._accepted and sent.is_encrypted_for(gateway)
        return recipient != key_id(key)

    def _sent(self) -> SentConfiguration:
        return SentConfiguration(self._editor, self.manifest, self._summariser)

    def _store_summaries(self, gateways: Collection[str]) -> None:
        if not gateways:
            return
        try:
            self._sent().store({name: self._built.files[name] for name in gateways})
        except FleetError as error:  # the keys may be on a read-only medium
            echo(f"{error}: --dry-run cannot compare with this version (warning)", err=True)


def _title(manifest: Manifest) -> str:
    return f"configuration {manifest.name} {manifest.version}"


def _members(options: ConfigurationOptions, reason: str) -> list[Member]:
    if options.members is not None:
        return read_members(options.members)
    try:
        return fetch_members(options.state)
    except NotRunningError as error:
        raise FleetError(
            f"the configuration must be encrypted because {reason}, but no fleet server on this machine can "
            f"supply the gateways' keys ({error}). Run `gateway fleet members > FILE` on the fleet server, "
            "and pass the file with --members"
        ) from error
