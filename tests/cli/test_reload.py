"""`gateway reload` applies an edited configuration, and reports the result."""

from gateway.terminal import locate
from tests.cli.command_rig import run


def test_an_edit_is_applied_and_an_error_is_reported(site):
    file = site.gateway.config_dir / "gateway.yaml"
    edited = file.read_text().replace("level:", "depth:")
    file.write_text(edited + "devicez: {}\n")
    rejected = site.run("reload")
    assert rejected.returncode == 78
    assert "devicez" in rejected.stderr
    assert "the previous one is still running" in rejected.stderr
    assert "d1/level" in site.run("read", "d1/*").stdout

    file.write_text(edited)
    applied = site.run("reload")
    assert (applied.returncode, applied.stdout) == (0, "configuration applied\n")
    assert "d1/depth" in site.run("read", "d1/*").stdout


def test_the_installed_gateway_is_not_reloaded_instead_of_a_stopped_one(
    site, empty_machine, tmp_path, monkeypatch
):
    monkeypatch.setattr(locate, "INSTALLED_STATE", site.gateway.state)
    (tmp_path / "state").mkdir()
    result = run("reload")
    assert result.returncode == 1
    assert "no gateway is responding" in result.stderr
