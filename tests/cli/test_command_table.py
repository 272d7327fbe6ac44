"""The commands of features: in the help, in other groups, and when a feature is broken or missing."""

import re
import subprocess
import sys

import pytest
from click.testing import CliRunner

from gateway.cli.command_table import BUILTIN_COMMANDS
from gateway.cli.main import cli
from gateway.config.plugins.features import features
from gateway.config.plugins.packages import PluginError
from gateway.disk.state_directory import RESTORE_INTENT, RESTORE_REQUEST
from gateway.shipped_features import SHIPPED_COMMANDS
from tests.support.feature_packages import ROOT, on_path, project_without, write_package

SITE = ROOT / "configs" / "demo"
HELLO = """
    import click
    from gateway.terminal.hooks import CommandHooks

    @click.command()
    def hello():
        '''Greet the operator with a sentence that is longer than click would allow in a list of commands.'''
        click.echo("good morning")

    class Hooks(CommandHooks):
        def counts(self, site):
            yield 2, "greeting"

        def remarks(self, site):
            yield "half of an answer"
            raise ValueError("no remark")
"""


def install(folder, commands, source=HELLO, more=""):
    entries = ", ".join(f"{name!r}: CliCommand('cli:hello', 'inspect')" for name in commands)
    declaration = f"""
        from gateway.core.feature import CliCommand, Feature
        FEATURE = Feature(contract=1, commands={{{entries}}}, {more})
    """
    write_package(folder, "greeter", {"feature.py": declaration, "cli.py": source})
    return on_path(folder)


def invoke(*arguments):
    return CliRunner().invoke(cli, list(map(str, arguments)))


def help_sections():
    """Return the text under each heading of `gateway --help`, as one line."""
    result = invoke("--help")
    assert result.exit_code == 0, result.output
    parts = re.split(r"^(\w[\w ]*):\n", result.output.rpartition("\n\n")[0], flags=re.MULTILINE)
    return {heading: " ".join(text.split()) for heading, text in zip(parts[1::2], parts[2::2], strict=True)}


def test_help_lists_every_command_under_a_heading_with_its_full_summary():
    sections = help_sections()
    headings = ["Set up", "Run", "Inspect", "Operate", "Commission", "Hospital", "Several gateways"]
    assert list(sections) == ["Start here", "Options", *headings]
    assert not any("..." in text for text in sections.values())
    assert set(re.findall(r"^  (\w[\w-]*)  ", invoke("--help").output, re.MULTILINE)) == set(cli.commands)
    assert "dicom Fetch studies" in sections["Hospital"]
    assert "can Monitor, record and replay CAN traffic" in sections["Commission"]


def test_the_list_has_the_commands_of_every_shipped_feature():
    declared = {feature.name: feature.declared for feature in features().usable}
    assert {name: tuple(feature.commands) for name, feature in declared.items()} == SHIPPED_COMMANDS
    assert tuple(declared["backup"].before_start) == (RESTORE_INTENT, RESTORE_REQUEST)


def test_third_party_command_is_listed_and_runs(tmp_path, monkeypatch):
    uplinks = cli.commands["uplinks"]
    monkeypatch.setattr(uplinks, "commands", dict(uplinks.commands))
    with install(tmp_path, ["hello", "uplinks hello"]):
        sections = help_sections()
        assert "hello Greet the operator" in sections["Inspect"]
        assert "would allow in a list of commands." in sections["Inspect"]
        assert "Not available" not in sections
        assert invoke("hello").output == "good morning\n"
        assert "Greet the operator" in invoke("uplinks", "hello", "--help").output


def test_conflicting_command_name_stays_with_its_owner(tmp_path):
    with install(tmp_path, ["check", "alarms", "can", "journal dump", "check more", "hello"]):
        errors = help_sections()["Not available"]
        owners = {"check": "the gateway", "alarms": "feature alarms", "can": "driver can"}
        for name, owner in {**owners, "journal dump": "the group 'journal'"}.items():
            assert f"feature greeter declares the command '{name}', which belongs to {owner}" in errors
            assert "Greet" not in invoke(*name.split(), "--help").output
        assert (
            "feature greeter declares the command 'check more', but 'check' is not a command group" in errors
        )
        assert invoke("hello").output == "good morning\n"


@pytest.mark.parametrize(
    ("source", "reason"),
    [
        ("import no_such_library", "failed to load: ModuleNotFoundError: No module named 'no_such_library'"),
        ("hello = 3", "is of type int, expected a click command"),
    ],
)
def test_command_that_fails_to_load_names_its_feature(tmp_path, source, reason):
    message = f"the command 'hello' of feature greeter {reason}"
    with install(tmp_path, ["hello"], source):
        assert help_sections()["Not available"] == f"hello {message}"
        error = invoke("hello", "--any", "thing").exception
        assert (type(error), str(error)) == (PluginError, message)


def test_a_hook_adds_to_a_command_and_one_that_raises_is_reported(tmp_path):
    with install(tmp_path, [], more="command_hooks='cli:Hooks'"):
        result = invoke("check", SITE)
    assert result.exit_code == 0
    assert ", 2 greetings (version" in result.stdout
    assert result.stderr == "warning: feature greeter failed: ValueError: no remark\n"


@pytest.mark.integration
@pytest.mark.parametrize("words", [["documents", "list"], ["journal", "replay", "x"], ["patients"]])
def test_command_of_a_missing_feature_reports_it(tmp_path, words):
    project = project_without(tmp_path / "project", "gateway/features/documents")
    command = [sys.executable, "-B", "-m", "gateway.cli.main", *words]
    done = subprocess.run(command, cwd=project, capture_output=True, text=True, check=False)
    message = "gateway: feature documents is not installed: gateway/features/documents is missing\n"
    assert (done.returncode, done.stderr) == (1, message)


def imported_by(code):
    program = f"import sys; from gateway.cli.main import cli; {code}; print(*sys.modules, file=sys.stderr)"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    return set(done.stderr.split())


def test_run_imports_no_other_command():
    modules = imported_by("cli.commands['run']")
    others = {f"gateway.cli.{command.reference.partition(':')[0]}" for command in BUILTIN_COMMANDS.values()}
    assert modules & others == {"gateway.cli.run"}
    assert not [name for name in modules if name.startswith(("gateway.features", "gateway.cluster"))]


def test_the_help_imports_no_command():
    modules = imported_by("cli(['--help'], standalone_mode=False)")
    commands = {command.callback.__module__ for command in cli.commands.values() if command.callback}
    assert {"gateway.fleet.cli.group", "drivers.can.tools.commands", "gateway.cli.run"} <= commands
    assert not modules & {*commands, "asyncio", "pydantic", "rich"}


def test_declared_summaries_are_those_of_the_commands():
    text = " ".join(help_sections().values())
    for name, command in cli.commands.items():
        assert f"{name} {command.get_short_help_str(limit=200)}" in text


def test_subcommands_of_shipped_features_are_in_their_groups():
    for feature in features().usable:
        for name, declared in feature.declared.commands.items():
            group, _, subcommand = name.partition(" ")
            if subcommand:
                assert cli.commands[group].get_command(None, subcommand) is feature.load(declared.reference)


def test_the_help_names_the_first_steps_and_the_manual():
    assert "gateway init site" in help_sections()["Start here"]
    assert invoke("--help").output.endswith(f"Manual: {ROOT / 'docs/README.md'}\n")
