"""The steps of a release: the gate, which the commit itself must pass, the campaigns, and the parts of CI."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Final

PYTHON: Final = ".venv/bin/python"
RELEASED_CHECK: Final = Path("../shared/released/check")
BUILDS: Final = ("wheel", "package", "image")
# The estimated minutes and the folders of each step. A test belongs to the innermost folder that is listed.
LONG_TESTS: Final = {
    "long-pipeline": (10, "tests/pipeline tests/features tests/fleet tests/change"),
    "long-simulation": (15, "tests/simulation tests/matrix tests/torture"),
    "long-drivers": (20, "tests/drivers tests/firmware_bridge"),
    "long-cluster": (12, "tests/cluster"),
    "long-sites": (20, "tests/cluster/storage/sites"),
    "long-clients": (20, "tests/clients"),
    "long-system": (12, "tests/system tests/uplink"),
    "long-other": (15, "tests"),
}


@dataclass(frozen=True)
class Step:
    """Shell commands that must all pass. $OUTPUT is the directory of the built files."""

    minutes: int  # estimated, on two cores
    commands: list[str]
    build: str = ""  # the step whose files this one builds or tests


def ci_steps() -> dict[str, Step]:
    """Return the parts of `.ci/run` by name. A release runs them only on request."""
    return {
        **{
            part: Step(0, [f"script/test {part}"])
            for part in ("ruff", "format", "imports", "locks", "schema")
        },
        "mypy": Step(2, ["script/test mypy"]),
        "proto": Step(0, ["script/test integration proto"]),
        "first-tier": Step(6, ["script/test tests"]),
        "appliance-boot": Step(3, ["script/test integration appliance"]),
        "second-tier": Step(43, ["script/test integration tests"]),
    }


def gate_steps() -> dict[str, Step]:
    """Return the steps of the gate by name. Those that fail soonest come first."""
    steps = {
        "wheel": Step(1, ['script/package --wheel --output "$OUTPUT/wheel"'], "wheel"),
        "upgrade-wheel": _upgrade("wheel", minutes=2),
        "package": Step(4, ['script/package --output "$OUTPUT/package"'], "package"),
        "upgrade-package": _upgrade("package", minutes=5),
        "image": Step(6, [f'{PYTHON} -m script.container_image "$OUTPUT/image"'], "image"),
        "upgrade-image": _upgrade("image", minutes=7),
        "bench": Step(10, ["script/bench --gate"]),
        "released": Step(10, [str(RELEASED_CHECK)]),
    }
    if not RELEASED_CHECK.exists():
        del steps["released"]
    return steps


def campaign_steps(previous_release: str) -> dict[str, Step]:
    """Return the campaigns by name."""
    # Each release has new seeds. They stay the same between its commits, so a failure has to be fixed.
    seed = int(previous_release[:7], 16)
    seeds = f"--start {seed} --jobs 2 --seeds"
    clusters = [f"--algorithm {name} {seeds} 50" for name in ("raft", "paxos", "zab", "pbft")]
    clusters += [f"--sites {name} {seeds} 200" for name in ("changes", "agreement")]
    clusters.append(f"--objects {seeds} 200")
    torture = "--kills 100", "hospital --histories 100"
    rebuild = f"{PYTHON} -m tests.packages.rebuild"
    return {
        "toolchains": Step(20, ["LONG=yes script/setup --test"]),
        **{name: _long_tests(minutes, folders.split()) for name, (minutes, folders) in LONG_TESTS.items()},
        "properties": Step(10, ["script/test all properties"]),
        "oldest": Step(20, ["script/test all oldest"]),
        "lowest": Step(12, ["script/test all lowest"]),
        "appliance-life": _appliance(14, "appliance", "life renewal replacement first-run"),
        "appliance-releases": _appliance(12, "appliance", "released fleet-upgrade"),
        "appliance-updates": _appliance(25, "appliance", "updates"),
        "debian13": _appliance(18, "debian13", "life renewal replacement first-run basic-updates"),
        "rebuild-wheel": Step(1, [f'{rebuild} "$OUTPUT/wheel" --wheel'], build="wheel"),
        "rebuild-package": Step(4, [f'{rebuild} "$OUTPUT/package"'], build="package"),
        "seeds-gateway": Step(6, [f"script/simulate gateway {seeds} 500"]),
        "seeds-cluster": Step(4, [f"script/simulate {options}" for options in clusters]),
        "seeds-torture": Step(10, [f"script/torture {options} --seed {seed}" for options in torture]),
    }


def step_groups(previous_release: str) -> dict[str, list[str]]:
    """Return the names that stand for several steps."""
    campaigns = campaign_steps(previous_release)
    return {
        "gate": list(gate_steps()),
        "campaigns": list(campaigns),
        "tests": ["first-tier", "second-tier", *LONG_TESTS, "properties"],
        "appliance": [name for name in ci_steps() | campaigns if name.startswith("appliance-")],
    }


def _upgrade(build: str, *, minutes: int) -> Step:
    command = f'{PYTHON} -m tests.packages.upgrade {build} "$OUTPUT/{build}"'
    return Step(minutes, [command], build)


def _appliance(minutes: int, part: str, scenarios: str) -> Step:
    return Step(minutes, [f"SCENARIOS='{scenarios}' script/test all {part}"])


def _long_tests(minutes: int, folders: list[str]) -> Step:
    listed = [folder for _, names in LONG_TESTS.values() for folder in names.split()]
    ignored = [f"--ignore={inner}" for inner in listed for outer in folders if inner.startswith(f"{outer}/")]
    return Step(minutes, [" ".join(["script/test long tests --", *folders, *ignored])])
