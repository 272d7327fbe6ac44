"""The parts of the records feature. See `gateway.core.feature`."""

from __future__ import annotations

from typing import Final

from gateway.core.feature import Collection, Feature, Section, ServiceEntry

TRIGGERS: Final = "triggers"  # a file in the state directory

FEATURE: Final = Feature(
    contract=1,
    sections={
        "records": Section(
            "config:Record",
            read="reading:read_records",
            devices="reading:supply_devices",
            list_of="Sets of tags that are read and published together when a trigger fires.",
            references=dict.fromkeys(
                ("*.trigger", "*.latest", "*.acknowledge", "*.failure", "*.rename"), ("device/tag",)
            ),
        )
    },
    compile="plan:PLANNER",
    services=(
        ServiceEntry(name="records", section="records", settings="plan:plan_records", leftovers=(TRIGGERS,)),
    ),
    collections=(
        Collection(
            kind="record",
            path=("records",),
            title="Triggered records",
            noun="triggered record",
            about="A triggered record reads a set of tags when a trigger fires. A publish rule that matches "
            "its name sends them as one message or row.",
            layout="list",
            order=25,
            summary=("name", "trigger", "match", "acknowledge"),
        ),
    ),
)
