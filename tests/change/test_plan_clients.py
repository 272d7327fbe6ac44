"""`gateway check` and the fleet's check get the plan over the control socket."""

import asyncio
import json

import pytest
from click.testing import CliRunner

from gateway.cli.main import cli
from gateway.config.load import load
from gateway.fleet.errors import UpdateRejectedError
from gateway.fleet.installer.check import CheckRequest, run_check
from gateway.fleet.installer.configuration_update import _check_plan
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime.runtime import Gateway
from tests.change.ratchet import write_ratchet
from tests.support.feature_packages import on_path

SITE = 'version: 1\ngateway: {name: gw}\nhttp: {listen: "127.0.0.1:0"}\nratchet: {level: %d}\n'
BLOCKED = """
x levels (blocked)
    The level falls.
      2 -> 1
    Raise it.

Plan: 1 blocked, 0 warnings, 0 notes. A reload would be rejected.
"""


def test_clients_get_the_plan_for_a_configuration_in_another_directory(tmp_path):
    running, copy, state = tmp_path / "running", tmp_path / "copy", tmp_path / "state"
    for folder, level in ((running, 2), (copy, 1)):
        folder.mkdir()
        (folder / "gateway.yaml").write_text(SITE % level)

    def check(folder, *options):
        return CliRunner().invoke(
            cli, ["check", str(folder), "--against-running", "--state", str(state), *options]
        )

    def use_clients():
        same, text, record = check(running), check(copy), check(copy, "--json")
        assert (same.exit_code, text.exit_code, record.exit_code) == (0, 78, 78)
        assert same.stdout.endswith("Plan: no tag and no stored state is affected.\n")
        assert text.stdout.endswith(BLOCKED)
        assert json.loads(record.stdout)["ok"] is False
        assert json.loads(record.stdout)["plan"][0]["items"] == ["2 -> 1"]
        checked = run_check(CheckRequest(configuration=str(copy), state=str(state), needs_plan=True))
        with pytest.raises(UpdateRejectedError, match=r"2 -> 1\. Raise it"):
            _check_plan(checked)

    async def main():
        started = asyncio.Event()
        gateway = Gateway(running, state=state, loaded=started.set)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(gateway.run(load(running, kinds())))
            await started.wait()
            await asyncio.to_thread(use_clients)
            gateway.stop()

    write_ratchet(tmp_path / "packages")
    with on_path(tmp_path / "packages"):
        asyncio.run(main())
        stopped = check(copy)
    assert stopped.exit_code != 0
    assert "no gateway is responding" in str(stopped.exception)
