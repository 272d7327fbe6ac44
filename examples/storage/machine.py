"""Example: a machine loads the recipes released for it, first the existing ones and then each new one.

gateway app add press --may "read recipes/press/*"
export GATEWAYS="127.0.0.1:7410" SECRET=…
python machine.py press
"""

import os
import sys

from edge_gateway import Client, Entry

machine = sys.argv[1]
loaded: dict[str, int] = {}


def load(recipe: Entry) -> None:
    """Load a recipe into the machine if it is new. This example only prints it."""
    if recipe.revision > loaded.get(recipe.key, 0):
        loaded[recipe.key] = recipe.revision
        print(f"{recipe.key}, revision {recipe.revision}: {recipe.text}", flush=True)


with (
    Client(*os.environ["GATEWAYS"].split(), application=machine, secret=os.environ["SECRET"]) as client,
    client.watch(f"recipes/{machine}/") as changes,  # watch before listing, so that no change is missed
):
    for entry in client.list(f"recipes/{machine}/"):
        load(entry)
    for change in changes:
        if change.entry is not None:
            load(change.entry)
