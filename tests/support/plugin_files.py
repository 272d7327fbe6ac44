"""A plug-in directory for a test."""

import textwrap

import pytest

HEADER = "import os, time\nfrom gateway.kit.functions import *\n"


class PluginDirectory:
    def __init__(self, path):
        self.path = path

    def write(self, name, source):
        """Write a file. Its first line is line 3, because the header has two."""
        file = self.path / f"{name}.py"
        file.write_text(HEADER + textwrap.dedent(source).lstrip("\n"))
        return file


@pytest.fixture
def plugins(tmp_path_factory, monkeypatch):
    path = tmp_path_factory.mktemp("plugins")
    monkeypatch.setenv("GATEWAY_PLUGINS", str(path))
    return PluginDirectory(path)
