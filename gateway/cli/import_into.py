"""`gateway import --into DIR`: merges an import into a site, shows the difference, and writes the files."""

from __future__ import annotations

import sys
from collections.abc import Callable, Collection, Mapping
from pathlib import Path
from typing import Final

import click
import msgspec

from gateway.cli.config_edit import ConfigFiles
from gateway.cli.import_answers import confirmed_moves
from gateway.config.editing.answers import uid_operations
from gateway.config.editing.document import EditError
from gateway.config.editing.operations import apply_operations
from gateway.config.editing.workspace import Workspace
from gateway.config.files import MAIN_FILE
from gateway.config.imports.addresses import Addresses
from gateway.config.imports.items import Items
from gateway.config.imports.merge import Merge
from gateway.config.imports.outputs import check_outputs, placed_tags
from gateway.config.imports.record import Origin, choose_name, read_records, record_file, record_text
from gateway.config.imports.review import Review
from gateway.config.load import ConfigErrors, load
from gateway.config.mapfiles.maps import SITE_MAPS_DIRECTORY
from gateway.config.parsing.bounded_read import read_bounded
from gateway.config.parsing.denials import checked_glob
from gateway.config.site import Site
from gateway.config.values import is_name
from gateway.core.errors import ConfigError, GatewayError
from gateway.core.formatting import format_count
from gateway.disk.state_directory import default_state_dir
from gateway.pipeline.plan.advice.served_numbers import require_scales
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.terminal.text import echo

_EMPTY_SITE: Final = b"version: 1\ngateway: {name: imported}\nalarms: {own: true}\n"


class IntoOptions(msgspec.Struct, frozen=True, kw_only=True):
    """`--into` and the options that belong to it."""

    directory: Path
    name: str | None = None
    keep: tuple[str, ...] = ()
    accept: tuple[str, ...] = ()
    confirm_outputs: tuple[str, ...] = ()
    is_dry_run: bool = False
    is_confirmed: bool = False
    state: Path | None = None


def require_decisions(review: Review, *, compare_with: str = "the device") -> None:
    """Raise `ConfigError` if a conflict is undecided, or a change of an output is unconfirmed."""
    if review.conflicts:
        raise ConfigError(
            f"{format_count(len(review.conflicts), 'conflict')} (?), so nothing was written: choose the "
            "site's side with --keep PATTERN, or the import's with --accept PATTERN"
        )
    if review.outputs:
        tags = {line.split()[1].partition(":")[0] for line in review.outputs}
        raise ConfigError(
            f"the import affects {format_count(len(tags), 'writable tag')} (!), so nothing was "
            f"written: compare with {compare_with}, then add --confirm-outputs PATTERN"
        )


def confirm_and_save(files: Collection[str], options: IntoOptions, save: Callable[[], None]) -> int:
    """List the files that change, and save them if the user agrees. Return the exit code."""
    if not files:
        echo("The site is up to date.")
        return 0
    echo(f"Files to write: {', '.join(files)}")
    if options.is_dry_run:
        echo("Nothing was written.")
        return 0
    if not (options.is_confirmed or (sys.stdin.isatty() and click.confirm("Write them?"))):
        echo("Nothing was written. Add --yes to write the files.")
        return 1
    save()
    echo("Written. Review the effect with `gateway check --against-running`, then run `gateway reload`.")
    return 0


class SiteImport:
    """One import into a site. Methods raise `GatewayError`, or `ConfigError` for a rejected result."""

    def __init__(self, options: IntoOptions, origin: Origin, driver: str) -> None:
        if options.name is not None and not is_name(options.name):
            raise GatewayError(f"--as: found {options.name!r}, expected a name of letters, digits and . _ -")
        self._options: Final = options
        self._origin: Final = origin
        self._directory: Final = options.directory
        self._state: Final = options.state or default_state_dir(self._directory)
        self._files: Final = ConfigFiles(self._directory, self._state)
        self._addresses: Final = Addresses(driver, kinds().drivers[driver])
        self._review: Final = Review(
            keep=options.keep, accept=options.accept, confirm_outputs=options.confirm_outputs
        )
        self._others: Final = read_records(self._directory)
        self._name: Final = options.name or choose_name(self._others, origin)
        self._record: Final = self._others.pop(self._name, None)
        self._seed: Final = {} if (self._directory / MAIN_FILE).exists() else {MAIN_FILE: _EMPTY_SITE}
        self._before: Final[dict[str, bytes]] = {}  # the files as they were read

    def run(self, generated: Mapping[str, str]) -> int:
        """Merge the importer's files into the site. Return the exit code: 1 if the user did not confirm."""
        echo(f"{'Adding' if self._record is None else 'Updating'} the import {self._name}.")
        if self._record is None and self._others:
            echo(f"To update an earlier one instead, use --as with its name: {', '.join(self._others)}.")
        review = self._review
        try:
            files = self._propose(generated)
        except EditError as error:
            raise GatewayError(f"{self._directory / error.file}:{error.line or 1}: {error}") from error
        except OSError as error:
            raise GatewayError(f"{error.filename or self._directory}: {error.strerror or error}") from error
        finally:
            for line in (*review.lines, *review.conflicts, *review.outputs):
                echo(line)
        return confirm_and_save(files, self._options, lambda: self._files.save(files, self._before))

    def _propose(self, generated: Mapping[str, str]) -> dict[str, bytes]:
        """Return the validated content of the files that change."""
        mine, site, review = self._read(), self._load_site(), self._review
        merge = Merge(
            site=site,
            mine=mine,
            new=Items.generated(generated),
            record=self._record,
            others=list(self._others.values()),
            addresses=self._addresses,
            review=review,
        )
        merge.run()
        require_decisions(review)
        texts = {name: file.text() for name, file in mine.files.items()}
        # The record is last: if the command is interrupted, repeating it completes the import.
        texts[record_file(self._name)] = record_text(self._origin, generated, merge.identities, kinds())
        current = self._before | self._seed
        files = {name: text.encode() for name, text in texts.items() if text.encode() != current.get(name)}
        for name in files:
            if reason := self._files.read_only(name):
                raise GatewayError(f"{self._directory / name} cannot be changed: {reason}")
        result = self._load(files)
        require_scales(site, result)
        used = {spec.template for spec in site.devices.values()}
        unused = {item.file.document.name: item for item in mine.maps if item.name not in used}
        check_outputs(
            placed_tags(site, unused.values(), self._addresses),
            placed_tags(result, Items({}, {name: texts[name] for name in unused}).maps, self._addresses),
            merge.moved,
            review,
        )
        require_decisions(review)
        return self._with_answer(files, confirmed_moves(site, result, review.confirmed))

    def _with_answer(self, files: dict[str, bytes], uids: Mapping[str, str]) -> dict[str, bytes]:
        """Return the files with the `uid` keys that say that addresses have moved, and names have not."""
        if not uids:
            return files
        site_kinds = kinds(state=self._state, instead=self._instead(files))
        workspace = Workspace(
            self._directory / MAIN_FILE, self._seed | files, site_kinds, self._files.read_only
        )
        answered = apply_operations(workspace, uid_operations(workspace, uids)).files
        files = answered | files | answered  # the record stays last
        self._load(files)
        for name in uids:
            self._review.report("+", f"{name}:uid", "keeps its history and state at the new address")
        return files

    def _read(self) -> Items:
        directory = self._directory
        contents = Workspace(directory / MAIN_FILE, self._seed, kinds(state=self._state)).contents
        paths = checked_glob(directory / SITE_MAPS_DIRECTORY, "[!.]*.yaml", GatewayError)
        maps = {str(path.relative_to(directory)): read_bounded(path) for path in paths}
        self._before.update(
            {name: data for name, data in (contents | maps).items() if name not in self._seed}
        )
        if self._record is not None:
            self._before[record_file(self._name)] = (directory / record_file(self._name)).read_bytes()
        return Items(_decode(contents), _decode({name: maps[name] for name in maps if name not in contents}))

    def _instead(self, files: Mapping[str, bytes]) -> dict[Path, bytes]:
        return {self._directory / name: data for name, data in {**self._seed, **files}.items()}

    def _load_site(self) -> Site:
        """Load the site as it is. Its rules may refer to tags that only the import brings."""
        try:
            return self._load({})
        except ConfigErrors:
            return self._load({}, awaits_devices=True)

    def _load(self, files: Mapping[str, bytes], *, awaits_devices: bool = False) -> Site:
        site_kinds = kinds(state=self._state, instead=self._instead(files))
        try:
            site = load(self._directory / MAIN_FILE, site_kinds, awaits_devices=awaits_devices)
            if files:
                compile_site(site)
        except ConfigErrors as error:
            problem = "the result would be invalid" if files else "correct the site first"
            raise ConfigErrors([*error.errors, f"nothing was written: {problem}"]) from error
        return site


def _decode(files: Mapping[str, bytes]) -> dict[str, str]:
    texts = {}
    for name, data in files.items():
        try:
            texts[name] = data.decode()
        except UnicodeDecodeError:
            raise EditError("the file is not UTF-8: save it as UTF-8", file=name) from None
    return texts
