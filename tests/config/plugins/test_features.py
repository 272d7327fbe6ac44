"""Feature discovery: load order, and the reason why a feature cannot be used."""

import pytest

from gateway.config.load import check
from gateway.config.plugins.features import features
from gateway.pipeline.plan.kinds import kinds
from gateway.shipped_features import SHIPPED_FEATURES
from tests.support.feature_packages import ROOT, on_path, write_metadata, write_package


def declaring(arguments):
    return {"feature.py": f"from gateway.core.feature import *\nFEATURE = Feature({arguments})\n"}


def test_the_list_has_every_shipped_feature_with_its_sections():
    modules = [*ROOT.glob("gateway/*/feature.py"), *ROOT.glob("gateway/features/*/feature.py")]
    packages = {".".join(path.parent.relative_to(ROOT).parts) for path in modules} - {
        "gateway.core",
        "gateway.kit",
    }
    assert packages == set(SHIPPED_FEATURES)
    assert not features().unusable
    assert {feature.package: set(feature.declared.sections) for feature in features().usable} == {
        package: set(sections) for package, sections in SHIPPED_FEATURES.items()
    }


def test_a_feature_comes_after_those_that_it_requires(tmp_path):
    write_package(tmp_path, "a", declaring("contract=1, requires=('z', 'alarms')"))
    write_package(tmp_path, "z", declaring("contract=1"))
    with on_path(tmp_path):
        assert [feature.name for feature in features().usable][-2:] == ["z", "a"]


@pytest.mark.parametrize(
    ("files", "reason"),
    [
        ({"feature.py": "import no_such_library"}, "failed to load: ModuleNotFoundError: No module named"),
        ({"feature.py": "FEATURE = 3"}, "has int as its plugin, expected a Feature"),
        (declaring("contract=2"), "is for version 2 of the feature contract, expected 1"),
        (declaring("contract=1, requires=('other',)"), "needs other, but feature other is not installed"),
        (declaring("contract=1, requires=('odd',)"), "needs odd, which requires itself"),
        (declaring("contract=1, sections={'notify': Section('a:X')}"), "'notify', which belongs to alarms"),
        (
            declaring("contract=1, sections={'links': Section('a:X')}"),
            "'links', which belongs to the gateway",
        ),
        (declaring("contract=1, sections={'odd': 'a:X'}"), "got `str` - at `$.sections[...]`"),
        (declaring("contract=1, sections=('odd',)"), "got `array` - at `$.sections`"),
        (declaring("contract=1, services=(ServiceEntry(name='odd'))"), "got `object` - at `$.services`"),
        (declaring("contract=1, routes=('api:routes',)"), "at `$.routes`"),
        (declaring("contract=1, files=Files(secrets=('token',))"), "at `$.files.secrets`"),
        (declaring("contract=1, compile=print"), "has an invalid declaration"),
        (
            declaring("contract=1, services=(ServiceEntry(name='odd', section='od'),)"),
            "for the section 'od', which is not one of its sections",
        ),
        ({"feature.py": "import sys; sys.exit('needs libfoo')"}, "SystemExit: needs libfoo"),
        (declaring("contract=1, sections={'odd': Section('a:X', list_of='Odd.')}"), "'odd' without `read`"),
    ],
)
def test_unusable_feature_has_a_reason_and_does_not_affect_others(tmp_path, files, reason):
    write_package(tmp_path, "odd", files)
    with on_path(tmp_path):
        assert len(features().usable) == len(SHIPPED_FEATURES)
        assert features().unusable["odd"].startswith("feature odd ")
        assert reason in features().unusable["odd"]
        assert features().unusable_sections.keys() <= {"odd"}


def test_a_package_cannot_replace_a_shipped_feature(tmp_path):
    write_metadata(tmp_path, "other", {"alarms": "other.feature:FEATURE"})
    with on_path(tmp_path):
        assert [feature.package for feature in features().usable if feature.name == "alarms"] == [
            "gateway.features.alarms"
        ]
        assert list(features().unusable.values()) == [
            "feature alarms of package other 1.0 has the same name as another feature"
        ]


def test_unknown_section_error_names_the_features_that_failed_to_load(tmp_path):
    write_package(tmp_path / "packages", "acme", {"feature.py": "import no_such_library"})
    (tmp_path / "gateway.yaml").write_text("version: 1\ngateway: {name: gw}\nmeter: {}\n")
    with on_path(tmp_path / "packages"):
        (error,) = check(tmp_path / "gateway.yaml", kinds()).errors
    assert "unknown section 'meter'" in error
    assert "feature acme of package outside_acme 1.0 failed to load: ModuleNotFoundError" in error
