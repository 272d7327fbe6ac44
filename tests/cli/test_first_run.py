"""`gateway init`, `console code` and `console expose` without a running gateway."""

import re
import socket

import pytest
from click.testing import CliRunner

from gateway.api.users.setup_code import SetupCode
from gateway.api.users.store import Role, UserStore
from gateway.cli.main import cli
from gateway.config.files import STARTER
from gateway.config.load import load
from gateway.core.errors import ConfigError, GatewayError
from gateway.disk.state_directory import configuration_change
from gateway.features.demo.ports import free_port
from gateway.pipeline.plan.kinds import kinds
from tests.support.dead_port import dead_port

BY_HAND = "# ours\nversion: 1\ngateway: {name: hall}   # do not rename\n"


@pytest.fixture(autouse=True)
def _in_empty_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("STATE_DIRECTORY", raising=False)


def gateway(*words):
    result = CliRunner().invoke(cli, words, catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return result.output


def expose(listen):
    return gateway("console", "expose", listen, "--state", "state")


def test_init_writes_the_starter_and_prints_one_address_with_a_valid_code(tmp_path):
    output = gateway("init", "my site")
    assert (tmp_path / "my site/gateway.yaml").read_bytes() == STARTER.read_bytes()
    history = load(tmp_path / "my site", kinds()).journal.history
    assert history.max_bytes <= 2 << 30
    [(url, code)] = re.findall(r"(https?://\S+?)(?:#code=(\S+))?\s", output)
    assert url == "http://127.0.0.1:8081/login"
    assert SetupCode(tmp_path / "state").verify(code)
    assert " run 'my site' --console\n" in output
    assert " console expose --config 'my site'\n" in output


def test_every_printed_command_names_the_program_and_the_state(tmp_path, monkeypatch):
    (tmp_path / "gateway").touch()
    monkeypatch.setattr("sys.argv", [f"{tmp_path}/gateway"])
    output = gateway("init", "--state", "my state")
    for command in ("run .", "console code", "console expose"):
        assert f" {tmp_path}/gateway {command} --state 'my state'" in output


def test_init_keeps_an_existing_configuration(tmp_path):
    (tmp_path / "gateway.yaml").write_text(BY_HAND + "console: {listen: '127.0.0.1:9000'}\n")
    output = gateway("init", "--listen", "127.0.0.1:9001")
    assert "--listen has no effect" in output
    assert "http://127.0.0.1:9000/login#code=" in output
    assert (tmp_path / "gateway.yaml").read_text() == BY_HAND + "console: {listen: '127.0.0.1:9000'}\n"


def test_init_keeps_an_invalid_configuration_and_a_dangling_link(tmp_path):
    (tmp_path / "gateway.yaml").write_text("version: 7\n")
    with pytest.raises(ConfigError, match=r"gateway\.yaml:1"):
        gateway("init")
    assert (tmp_path / "gateway.yaml").read_text() == "version: 7\n"
    (tmp_path / "gateway.yaml").unlink()
    (tmp_path / "gateway.yaml").symlink_to("elsewhere.yaml")
    with pytest.raises(ConfigError):
        gateway("init")
    assert not (tmp_path / "elsewhere.yaml").exists()


def test_init_issues_no_code_if_there_is_an_administrator(tmp_path):
    UserStore(tmp_path / "state").add("anna", Role.ADMINISTRATOR, "a long enough secret")
    assert "    http://127.0.0.1:8081\n" in gateway("init")
    assert not (tmp_path / "state/first-code.json").exists()


def test_init_for_the_network_prints_an_https_address():
    assert f"https://{socket.gethostname()}:8443/login#code=" in gateway("init", "--listen", "0.0.0.0:8443")


@pytest.mark.parametrize("listen", ["8443", "host", "127.0.0.1:0", "127.0.0.1:70000", 'a"\n:1', "x" * 9000])
def test_an_invalid_address_writes_nothing(tmp_path, listen):
    with pytest.raises(GatewayError, match="expected an address and a port"):
        gateway("init", "--listen", listen)
    assert not list(tmp_path.iterdir())


def test_console_code_replaces_the_code_of_init(tmp_path):
    first = re.search(r"#code=(\S+)", gateway("init"))[1]
    second = gateway("console", "code", "--state", "state").split()[0]
    codes = SetupCode(tmp_path / "state")
    assert (codes.verify(first), codes.verify(second)) == (False, True)


@pytest.fixture
def file(tmp_path):
    (tmp_path / "state").mkdir()
    (tmp_path / "gateway.yaml").write_text(BY_HAND)
    return tmp_path / "gateway.yaml"


def test_expose_changes_only_the_address_in_the_file_that_has_it(file, tmp_path):
    main, included = BY_HAND + "include: [web.yaml]\n", tmp_path / "web.yaml"
    file.write_text(main)
    included.write_text('console:\n  listen: "127.0.0.1:8081"  # see the wiki\n  lock: 5m\n')
    included.chmod(0o640)
    port = free_port()
    assert f"http://127.0.0.1:{port}/login#code=" in expose(f"127.0.0.1:{port}")
    assert included.read_text() == f'console:\n  listen: "127.0.0.1:{port}"  # see the wiki\n  lock: 5m\n'
    assert included.stat().st_mode & 0o777 == 0o640
    assert file.read_text() == main
    assert "already has this address" in expose(f"127.0.0.1:{port}")


def test_expose_refuses_a_port_that_is_taken(file):
    with pytest.raises(GatewayError, match="Address already in use"):
        expose(f"127.0.0.1:{dead_port()}")
    assert file.read_text() == BY_HAND


def test_expose_refuses_while_a_change_is_pending(file, tmp_path):
    record = configuration_change(tmp_path / "state")
    record.parent.mkdir()
    record.touch()
    with pytest.raises(GatewayError, match="change is pending"):
        expose(f"127.0.0.1:{free_port()}")
    assert file.read_text() == BY_HAND


def test_expose_does_not_replace_a_symbolic_link(file, tmp_path):
    file.symlink_to(file.rename(tmp_path / "managed.yaml"))
    with pytest.raises(GatewayError, match="symbolic link"):
        expose(f"127.0.0.1:{free_port()}")
    assert file.is_symlink()
    assert file.read_text() == BY_HAND


def test_init_on_an_sd_card_reduces_writes_and_says_what_that_costs(tmp_path, monkeypatch):
    monkeypatch.setattr("gateway.disk.memory_card.is_on_memory_card", lambda _state: True)
    assert "a power cut loses the polled values of the last 5s" in gateway("init", "--listen", "0.0.0.0:8443")
    site = load(tmp_path, kinds())
    assert (site.journal.commit_ns, site.scans["normal"].every_ns) == (5 * 10**9, 10 * 10**9)
    assert site.journal.history is not None
    assert site.console.listen.port == 8443
    (tmp_path / "gateway.yaml").write_text(BY_HAND)
    assert "power cut" not in gateway("init")
    assert (tmp_path / "gateway.yaml").read_text() == BY_HAND


def test_init_can_write_only_the_configuration(tmp_path):
    assert gateway("init", "--write-only", "--state", "state") == "Wrote gateway.yaml.\n"
    assert [path.name for path in tmp_path.iterdir()] == ["gateway.yaml"]
