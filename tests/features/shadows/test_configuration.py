"""The configuration shadow: the cloud sees the files and requests changes, and an operator applies them."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

import pytest
from click.testing import CliRunner

from gateway.api.request import ApiError
from gateway.api.route import Fallback
from gateway.cli.main import cli
from gateway.core.crdt.conflict_resolution import BothChanged
from gateway.core.crdt.replica import State
from gateway.disk.file_set import PENDING_CONFIRMATION, FileSet
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.state_directory import configuration_change
from gateway.features.shadows.configuration import SharedConfiguration, staged_files
from gateway.features.shadows.configuration_api import READ_ONLY
from gateway.features.shadows.messages import DesiredChange
from gateway.features.shadows.other_side import PeerSync, SavedSide
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.plan.trial.config_dry_run import dry_run_config
from tests.api.fake_source import FakeSource
from tests.api.v1_rig import http_server
from tests.support.virtual_time import run

SITE = "version: 1\ngateway: {name: gw}\ninclude: more/*.yaml\n"
MORE = "scan: {fast: 1s}\n"


class Rig:
    """A configuration with the state directory inside it, as in a development setup."""

    def __init__(self, home: Path, rule: BothChanged = "newest") -> None:
        self.config_dir = home
        (home / "more").mkdir(parents=True)
        (home / "gateway.yaml").write_text(SITE)
        (home / "more" / "scan.yaml").write_text(MORE)
        self.side = PeerSync(SavedSide(State(site="gw/1")), new_site=str)
        self.now_ms = 1_000
        self.shared = SharedConfiguration(
            home,
            home / "state" / "shared" / "configuration",
            self.side,
            rule,
            check=self._check,
            kinds=kinds(),
            filesystem=RealFileSystem(),
            run_in_thread=self._run,
            now_ms=self._now_ms,
        )

    def _now_ms(self) -> int:
        self.now_ms += 1
        return self.now_ms

    async def _check(self, files: Mapping[str, str]) -> Sequence[str]:
        instead = {self.config_dir / name: text.encode() for name, text in files.items()}
        return (
            dry_run_config(self.config_dir, instead, state=self.config_dir / "state")
            .relative_to(self.config_dir)
            .errors
        )

    async def _run(self, work: Callable[[], object]) -> object:
        return work()

    async def set_desired(self, at_ms: int | None = None, **files: str) -> dict[str, str]:
        """Set the desired contents of files, and return the delta."""
        values = {f"desired/{name}": text for name, text in files.items()}
        self.shared.receive(DesiredChange(values=values, at_ms=at_ms))
        await self.shared.poll()
        return self.published("delta")

    def published(self, part: str) -> dict[str, str]:
        replica = self.side.replica
        last = {path: replica.changes(path)[-1] for path in replica if path.startswith(f"{part}/")}
        return {
            path.removeprefix(f"{part}/"): change.value
            for path, change in last.items()
            if not change.is_removed
        }


def test_desired_configuration_is_validated_and_applied_by_an_operator(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def main() -> None:
        rig = Rig(tmp_path)
        await rig.shared.poll()
        assert rig.published("reported") == {"gateway.yaml": SITE, "more/scan.yaml": MORE}
        delta = await rig.set_desired(**{"more/scan.yaml": "scan: {fast: 1 second}\n"})
        assert delta["more/scan.yaml"].startswith(
            "more/scan.yaml:1:14: found '1 second', expected a duration"
        )
        delta = await rig.set_desired(**{"../elsewhere.yaml": "x"})
        assert "not a valid name" in delta["../elsewhere.yaml"]
        rig.shared.discard()
        delta = await rig.set_desired(**{"more/scan.yaml": "scan: {fast: 2s}\n"})
        assert delta == {"more/scan.yaml": "no errors: apply it with `gateway shadow confirm configuration`"}
        assert (tmp_path / "more" / "scan.yaml").read_text() == MORE

        monkeypatch.chdir(tmp_path)
        done = CliRunner().invoke(cli, ["shadow", "confirm", "configuration"])
        assert done.exit_code == 0, done.output
        assert (tmp_path / "more" / "scan.yaml").read_text() == "scan: {fast: 2s}\n"
        rig.now_ms += 10_000
        await rig.shared.poll()
        assert rig.published("delta") == {}
        assert rig.published("reported")["more/scan.yaml"] == "scan: {fast: 2s}\n"
        assert "there is no valid desired configuration" in str(
            CliRunner().invoke(cli, ["shadow", "confirm", "configuration"]).exception
        )

    run(main())


@pytest.mark.parametrize(
    ("rule", "counts"), [("newest", "here"), ("gateway", "here"), ("cloud", "there"), ("ask", "neither")]
)
def test_conflict_rule_decides_when_both_sides_change_a_file(
    tmp_path: Path, rule: BothChanged, counts: str
) -> None:
    async def main() -> None:
        rig = Rig(tmp_path, rule)
        await rig.shared.poll()
        before_ms = rig.now_ms
        (tmp_path / "more" / "scan.yaml").write_text("scan: {fast: 3s}\n")
        rig.now_ms += 10_000
        await rig.shared.poll()
        delta = await rig.set_desired(before_ms, **{"more/scan.yaml": "scan: {fast: 2s}\n"})
        staged = tmp_path / "state" / "shared" / "configuration" / "more" / "scan.yaml"
        assert staged.exists() is (counts == "there")
        assert bool(delta) is (counts != "here")
        if counts == "neither":
            assert "configuration/more/scan.yaml=cloud" in delta["more/scan.yaml"]
            versions = staged.parents[2] / "configuration.undecided" / "more"
            assert sorted(path.name for path in versions.iterdir()) == [
                "scan.cloud.yaml",
                "scan.gw.yaml",
            ]
            assert "expected" in rig.shared.choose("more/scan.yaml", "me")
            assert rig.shared.choose("more/scan.yaml", "cloud") == ""
            await rig.shared.poll()
            assert staged.read_text() == "scan: {fast: 2s}\n"
            assert rig.published("delta")["more/scan.yaml"].startswith("no errors")
        assert (tmp_path / "more" / "scan.yaml").read_text() == "scan: {fast: 3s}\n"

    run(main())


def test_secrets_stay_on_the_gateway_and_survive_a_change_by_the_cloud(tmp_path: Path) -> None:
    async def main() -> None:
        rig = Rig(tmp_path)
        text = SITE + "notify: {to: {chat: {webhook: 'https://chat.example/s3cret'}}}\n"
        (tmp_path / "gateway.yaml").write_text(text)
        await rig.shared.poll()
        reported = rig.published("reported")["gateway.yaml"]
        assert "s3cret" not in str(rig.side.to_saved())
        for same in (reported, text):
            assert await rig.set_desired(**{"gateway.yaml": same}) == {}
        moved = await rig.set_desired(**{"gateway.yaml": reported.replace("webhook", "ca")})
        assert "where its secret would be visible" in moved["gateway.yaml"]
        delta = await rig.set_desired(**{"gateway.yaml": reported + "# new\n"})
        assert delta["gateway.yaml"].startswith("no errors")
        assert (rig.shared.directory / "gateway.yaml").read_text() == text + "# new\n"

    run(main())


def test_confirming_a_desired_file_keeps_the_version_that_arrived_meanwhile(tmp_path: Path) -> None:
    async def main() -> None:
        rig, name = Rig(tmp_path), "more/scan.yaml"
        first, second = "scan: {fast: 2s}\n", "scan: {fast: 3s}\n"
        await rig.set_desired(**{name: first})
        change = FileSet(RealFileSystem(), configuration_change(tmp_path / "state"))
        change.replace(tmp_path, {name: first.encode()}, {PENDING_CONFIRMATION: "yes"})
        await rig.set_desired(**{name: second})
        change.confirm()
        rig.now_ms += 10_000
        await rig.shared.poll()
        assert rig.published("reported")[name] == first
        assert staged_files(tmp_path / "state") == {name: second.encode()}

    run(main())


def test_command_writes_the_files_if_the_gateway_cannot(tmp_path, monkeypatch):
    async def main():
        await Rig(tmp_path).set_desired(**{"more/scan.yaml": "scan: {fast: 2s}\n"})
        rejection = Fallback("/v1/configuration", lambda _: ApiError(READ_ONLY, "read-only"))
        server = http_server(FakeSource(), [rejection], control=tmp_path / "state" / "control")
        await server.start()
        try:
            return await asyncio.to_thread(CliRunner().invoke, cli, ["shadow", "confirm", "configuration"])
        finally:
            await server.close()

    monkeypatch.chdir(tmp_path)
    assert "or roll it back: read-only\nreload to apply it" in asyncio.run(main()).output
    assert (tmp_path / "more" / "scan.yaml").read_text() == "scan: {fast: 2s}\n"
