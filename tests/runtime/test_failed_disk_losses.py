"""The list of losses during a run on a failed disk, and after the repair."""

import asyncio
import errno

import pytest

from gateway.core.health.accounting import DropReason
from tests.runtime.failing_site import FailingDiskSite
from tests.support.virtual_time import run

pytestmark = pytest.mark.integration


@pytest.mark.parametrize("is_writable_at_the_stop", [False, True])
def test_a_loss_is_listed_at_once_and_outlasts_the_run_unless_no_byte_can_be_written(
    tmp_path, is_writable_at_the_stop
):
    def files(site):
        return {path: path.read_bytes() for path in site.state.rglob("*") if path.is_file()}

    def reasons(gateway):
        return {loss.reason for loss in gateway._losses.current()}

    async def main():
        site = FailingDiskSite(tmp_path)
        file = site.config / "gateway.yaml"
        history = "commit: 20ms, history: {keep: 1d, max: 20MB}"
        file.write_text(file.read_text().replace("commit: 20ms", history))
        async with site.running():
            await asyncio.sleep(3)
        before, site.disk.code = files(site), errno.EROFS
        async with site.running(exit_code=1) as gateway:
            await asyncio.sleep(8)
            assert reasons(gateway) == {DropReason.UNSTORED}
            if is_writable_at_the_stop:
                site.disk.code = 0
        site.disk.code = 0
        if is_writable_at_the_stop:
            async with site.after_start() as gateway:
                assert reasons(gateway) == {DropReason.UNSTORED}
        else:
            assert files(site) == before

    run(main())
