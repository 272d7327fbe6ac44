"""Configuration keys of a CAN link: accepted notations and error messages."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.config.load import check, load
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds

SITE = """\
version: 1
gateway: {{name: g}}
links: {{bus: {{driver: can, {link}}}}}
devices: {{d: {{link: bus, tags: {{t: {{at: "0x1:0|8@1+", {tag}}}}}}}}}
"""
DATABASE = 'BU_: A\nBO_ 1 A: 8 A\n SG_ S : 0|8@1+ (1,0) [0|0] "" Vector__XXX\n'


def written(folder: Path, link: str, tag: str = "scan: normal") -> Path:
    (folder / "a.dbc").write_text(DATABASE)
    file = folder / "gateway.yaml"
    file.write_text(SITE.format(link=link, tag=tag))
    return file


@pytest.mark.parametrize(
    ("link", "bitrate"),
    [
        ("channel: can0, bitrate: 250000", 250_000),
        ("channel: can0, bitrate: 250k", 250_000),
        ("channel: can0, bitrate: 500 kbit/s", 500_000),
        ("channel: can0, bitrate: 1M", 1_000_000),
        ("channel: can0, bitrate: 83.333k", 83_333),
        ("channel: 0, interface: kvaser", None),
        ("channel: can0, database: a.dbc", None),
        ("channel: can0, database: [a.dbc]", None),
    ],
)
def test_common_notations_are_accepted(tmp_path: Path, link: str, bitrate: int | None) -> None:
    model = load(written(tmp_path, link), kinds()).links["bus"].model
    assert getattr(model, "bitrate") == bitrate  # noqa: B009 - the model is typed as a generic link
    assert model.files() == ((str(tmp_path / "a.dbc"),) if "dbc" in link else ())


@pytest.mark.parametrize(
    ("link", "expected"),
    [
        ("channel: can0, bitrate: 250", "found the number 250, expected a bit rate in bit/s, such as 250000"),
        ("channel: can0, bitrate: fast", "found 'fast', expected a bit rate in bit/s"),
        ("channel: can0, interface: slcna", "did you mean 'slcan'?"),
        ("channel: can0, data_bitrate: 2M", "found data_bitrate without CAN FD, expected fd: true as well"),
        ("channel: can0, options: {a: 1}", "found options for a network interface"),
        ("channel: can0, database: b.dbc", "found 'b.dbc', which cannot be read"),
        ("interface: slcan", "found no 'channel'"),
    ],
)
def test_invalid_key_is_reported(tmp_path: Path, link: str, expected: str) -> None:
    (line,) = check(written(tmp_path, link), kinds()).errors
    assert "gateway.yaml:3:" in line
    assert expected in line


@pytest.mark.parametrize(
    ("link", "tag", "expected"),
    [
        ("channel: can0, listen_only: true", "write: {}", "a writable tag on a bus with listen_only"),
        ("channel: can0", "write: {verify: readback, answer: s}", "found the tag 's', expected t"),
    ],
)
def test_impossible_write_is_reported(tmp_path: Path, link: str, tag: str, expected: str) -> None:
    with pytest.raises(Exception, match=expected):
        compile_site(load(written(tmp_path, link, tag), kinds()))
