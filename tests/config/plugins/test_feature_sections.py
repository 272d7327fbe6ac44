"""Configuration sections of features, including third-party, missing and failing ones."""

import json
import subprocess
from contextlib import contextmanager

import pytest

from gateway.config.load import ConfigErrors, check, load
from gateway.config.plugins import features as finder
from gateway.config.plugins.features import features
from gateway.config.plugins.packages import PluginError
from gateway.config.schema import schema
from gateway.config.secrets.inline_secrets import find_secrets
from gateway.config.secrets.inventory import read_inventory
from gateway.pipeline.plan.advice.dead_ends import dead_ends
from gateway.pipeline.plan.compiled import compile_site, is_unchanged_on_disk
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.plan.tables.signal_list import HEADINGS, signal_list
from tests.config.kinds import kinds as few_kinds
from tests.config.loading import HEAD, errors, written
from tests.kit.simulate.simulator import COMMAND
from tests.support.feature_packages import on_path, write_package

MODELS = """
    from typing import Annotated

    from gateway.config.model import Model
    from gateway.config.secret_marks import Secret
    from gateway.config.values import FileRef
    from gateway.pipeline.plan.planners import Planner

    class HttpSection(Model):  # the gateway has a model of this name
        text: str = "hello"
        phrase: Annotated[str, Secret()] = ""
        seal: Annotated[str, FileRef(secret=True)] | None = None

    def fail(*arguments):
        raise KeyError("lost")

    def read_all(reading):
        return tuple(entry.text for _, _, entry in reading.entries(HttpSection))

    PLANNER = Planner(plan=lambda compiled: [compiled.site.section(HttpSection).text])
    REFUSING = Planner(errors=lambda site: ["no greeting today"])
    BAD_REPORTS = Planner(warnings=fail, columns=fail)
    BAD_PLAN, BAD_ERRORS = Planner(plan=fail), Planner(errors=fail)
"""
PLANT = """\
uplinks: {cloud: {kind: mqtt, url: "mqtt://127.0.0.1:1"}}
devices:
  oven:
    host: 127.0.0.1:2
    unit: 1
    tags:
      heat: {at: "hr:0", type: int16, write: {}%s}
"""


@contextmanager
def load_greeting_feature(folder, section="'config:HttpSection'", parts="", feature=None):
    declared = f"FEATURE = Feature(contract=1, sections={{'greeting': Section({section})}}, {parts})"
    text = f"from gateway.core.feature import Feature, Section\n{feature or declared}\n"
    write_package(folder / "packages", "greeting", {"feature.py": text, "config.py": MODELS})
    with on_path(folder / "packages"):
        yield


@pytest.fixture
def without(monkeypatch):
    """Make a shipped feature unusable. `tests/features/test_missing_feature.py` removes its folder."""

    def remove(name):
        load_shipped = finder._load_shipped

        def load_others(package):
            if package.endswith(name):
                raise PluginError(f"feature {name} is not installed")
            return load_shipped(package)

        monkeypatch.setattr(finder, "_load_shipped", load_others)
        features.cache_clear()

    yield remove
    features.cache_clear()


def secrets_in(text):
    return [secret.value for secret in find_secrets(text, few_kinds())]


def test_a_section_is_validated_compiled_and_watched(tmp_path):
    written(tmp_path, "first", "seal.txt").chmod(0o600)
    text = f"{HEAD}greeting: {{text: hi, phrase: sesame, seal: seal.txt}}\n"
    written(tmp_path, text)
    with load_greeting_feature(tmp_path, parts="compile='config:PLANNER'"):
        compiled = compile_site(load(tmp_path, few_kinds()))
        assert compiled.site.specs["greeting"].seal == str(tmp_path / "seal.txt")
        assert compiled.plan(list) == ["hi"]
        assert is_unchanged_on_disk(compiled)
        written(tmp_path, "second", "seal.txt")
        assert not is_unchanged_on_disk(compiled)
        assert secrets_in(text) == ["sesame"]
        [named] = read_inventory(tmp_path, few_kinds()).named
        assert (named.key, named.is_secret) == ("greeting.seal", True)


def test_a_site_without_the_section_does_not_load_its_code(tmp_path):
    written(tmp_path, HEAD)
    with load_greeting_feature(tmp_path, "'nowhere:Model'", "compile='nowhere:PLANNER'"):
        site = compile_site(load(tmp_path, few_kinds())).site
    assert (site.specs, site.left_out) == ({}, ())


def test_errors_have_their_position_and_the_section_is_a_known_key(tmp_path):
    written(tmp_path, f"{HEAD}greeting:\n  text: 5\ngreting: {{}}\n")
    with load_greeting_feature(tmp_path):
        wrong_type, unknown = errors(tmp_path, check(tmp_path, few_kinds()))
    assert wrong_type.startswith("gateway.yaml:4:9: found the number 5, expected text")
    assert unknown.startswith("gateway.yaml:5:1: found unknown section 'greting'")
    assert "greeting" in unknown


def test_planner_can_reject_a_site(tmp_path):
    written(tmp_path, f"{HEAD}greeting:\n")
    with (
        load_greeting_feature(tmp_path, parts="compile='config:REFUSING'"),
        pytest.raises(ConfigErrors, match="no greeting"),
    ):
        compile_site(load(tmp_path, few_kinds()))


def test_included_files_extend_a_list(tmp_path):
    written(tmp_path, f"{HEAD}greeting: [{{text: a}}]\ninclude: more.yaml\n")
    written(tmp_path, "greeting: [{text: b}]\n", "more.yaml")
    with load_greeting_feature(
        tmp_path, "'config:HttpSection', read='config:read_all', list_of='Greetings.'"
    ):
        assert load(tmp_path, few_kinds()).section(tuple) == ("a", "b")


@pytest.mark.integration
def test_schema_includes_the_section_despite_a_model_name_clash(tmp_path):
    before = schema(few_kinds())
    with load_greeting_feature(tmp_path):
        after = schema(few_kinds())
    assert after["properties"].pop("greeting") == {"$ref": "#/$defs/greeting.HttpSection"}
    assert list(after["$defs"].pop("greeting.HttpSection")["properties"]) == ["text", "phrase", "seal"]
    assert json.dumps(after) == json.dumps(before)


@pytest.mark.parametrize(
    ("declared", "reason"),
    [
        ({"feature": "import nowhere"}, "failed to load: ModuleNotFoundError"),
        ({"section": "'nowhere:Model'"}, "feature greeting failed to load: ModuleNotFoundError"),
        ({"section": "'config:MISSING'"}, "feature greeting failed to load: AttributeError"),
        ({"section": "'config:fail'"}, "as the model of 'greeting', expected a Model"),
        (
            {"section": "'config:HttpSection', read='config:fail'"},
            "feature greeting failed: KeyError: 'lost'",
        ),
        ({"parts": "compile='config:fail'"}, "has function as its planner, expected a Planner"),
        ({"parts": "compile='config:BAD_PLAN'"}, "feature greeting failed: KeyError: 'lost'"),
        ({"parts": "compile='config:BAD_ERRORS'"}, "feature greeting failed: KeyError: 'lost'"),
    ],
)
def test_section_of_a_failing_feature_is_skipped(tmp_path, caplog, declared, reason):
    text = f"{HEAD}greeting: {{phrase: sesame}}\n"
    written(tmp_path, text)
    with load_greeting_feature(tmp_path, **declared):
        report = check(tmp_path, few_kinds())
        compiled = compile_site(load(tmp_path, few_kinds()))
        warnings = [*report.warnings, *report.site.located(dead_ends(compiled))]
        assert secrets_in(text) == ["sesame"]
    [line] = compiled.site.left_out
    assert "gateway.yaml:3:" in line
    assert "found section 'greeting', which cannot be used: feature greeting" in line
    assert reason in line
    assert warnings == [line] == [record.reason for record in caplog.records]
    assert (compiled.site.specs, compiled.plans, "greeting" in compiled.site.sections) == ({}, {}, False)


def test_a_feature_whose_reports_fail_is_named_and_still_runs(tmp_path, caplog):
    written(tmp_path, f"{HEAD}greeting:\n")
    with load_greeting_feature(tmp_path, parts="compile='config:BAD_REPORTS'"):
        compiled = compile_site(load(tmp_path, few_kinds()))
        [warning] = compiled.site.located(dead_ends(compiled))
        assert signal_list(compiled.site).heads == HEADINGS
    assert "feature greeting failed: KeyError: 'lost'" in warning
    assert "feature greeting failed: KeyError: 'lost'" in caplog.text
    assert "greeting" in compiled.site.specs


def test_alarms_of_tags_are_named_when_their_feature_is_missing(tmp_path, without):
    without("alarms")
    written(tmp_path, HEAD + PLANT % ", alarm: {high: 90}")
    [line] = compile_site(load(tmp_path, kinds())).site.left_out
    assert "gateway.yaml:9:" in line
    assert "found 'alarm' in 1 place, which cannot be used: feature alarms is not installed" in line


def test_secrets_of_a_missing_feature_stay_hidden(without):
    without("alarms")
    text = "notify: {to: {chat: {webhook: 'https://chat.example/T0/sesame', headers: {x-key: open}}}}\n"
    assert secrets_in(text) == ["https://chat.example/T0/sesame", "open"]


def test_leader_only_commands_are_skipped_with_the_cluster_section(tmp_path, without):
    without("forecasts")
    rules = """\
cluster: {name: hall, member: 1, members: {1: "127.0.0.1:7400"}}
commands:
  - {uplink: cloud, match: oven/*, topic: "led/{device}/{tag}", when: leading}
  - {uplink: cloud, match: oven/*, topic: "any/{device}/{tag}"}
"""
    written(tmp_path, HEAD + PLANT % "" + rules)
    site = compile_site(load(tmp_path, kinds())).site
    assert [rule.index for rule in site.commands] == [1]
    section, rule = site.left_out
    assert "feature cluster needs forecasts, but feature forecasts is not installed" in section
    assert "this rule is skipped" in rule


def test_documents_uplink_compiles_without_its_feature(tmp_path, without):
    without("documents")
    written(tmp_path, f"{HEAD}uplinks: {{records: {{kind: documents}}}}\ndocuments: {{}}\n")
    assert list(compile_site(load(tmp_path, kinds())).uplinks) == ["records"]


@pytest.mark.integration
def test_schema_accepts_the_section_of_an_unusable_feature_and_gives_the_reason(tmp_path):
    with load_greeting_feature(tmp_path, section="'config:Missing'"):
        section = schema(few_kinds())["properties"]["greeting"]
    assert list(section) == ["description"]
    assert section["description"].startswith("This section is skipped: ")
    assert "Missing" in section["description"]


@pytest.mark.integration
def test_a_command_reports_a_skipped_section_on_standard_error(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "packages"), prepend=":")
    (tmp_path / "gateway.yaml").write_text(HEAD + "greeting: {}\n")
    with load_greeting_feature(tmp_path, section="'config:Missing'"):
        done = subprocess.run([*COMMAND, "iec104", tmp_path], capture_output=True, text=True, check=False)
    assert done.stderr.startswith("part of the configuration is skipped: ")
    assert "Missing" in done.stderr
    assert not done.stdout
