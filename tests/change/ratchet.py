"""A feature whose change plan blocks a lower `level`, and which fails at the levels 97 to 99."""

from pathlib import Path

from tests.support.feature_packages import write_package

FEATURE = """
from gateway.core.feature import Feature, Section, ServiceEntry
FEATURE = Feature(
    contract=1,
    sections={"ratchet": Section("service:Ratchet")},
    services=(ServiceEntry(name="ratchet", section="ratchet", leftovers=("ratchet.json",)),),
    change_facts="service:facts",
    change_plan="service:plan",
    removal_warnings="service:warnings",
)
"""
SERVICE = """
import asyncio, msgspec
from gateway.config.model import Model
from gateway.core.changes.change_plan import Consequence, Impact
from gateway.core.service import Service

class Ratchet(Model):
    level: int

class Level(msgspec.Struct):
    level: int

class Idle(Service):
    async def start(self, section): pass
    async def reload(self, section): return True
    async def stop(self): pass

def create(ports):
    return Idle()

def facts(compiled):
    level = compiled.site.section(Ratchet).level
    assert level != 98
    return Level(level)

async def plan(ports, change):
    old, new = change.old(Level), change.new(Level)
    if new == Level(97):
        await asyncio.Event().wait()
    if new == Level(99):
        return ["text"]
    if not (old and new and new.level < old.level):
        return []
    return [Consequence(subject="levels", impact=Impact.BLOCKED, summary="The level falls.",
                        items=(f"{old.level} -> {new.level}",), remedy="Raise it.")]

async def warnings(ports, removal):
    return ["Gone: " + " ".join(sorted(removal.devices | removal.tags))]
"""


def write_ratchet(folder: Path) -> None:
    write_package(folder, "ratchet", {"feature.py": FEATURE, "service.py": SERVICE})
