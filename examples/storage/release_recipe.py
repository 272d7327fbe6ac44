"""An MES releases a recipe for a machine.

gateway app add mes --may "read,write recipes/*"
export GATEWAYS="127.0.0.1:7410" SECRET=…
python release_recipe.py press bolt-m8.json
"""

import os
import sys
from pathlib import Path

from edge_gateway import Changed, Client, NotFound

machine, file = sys.argv[1], Path(sys.argv[2])
key = f"recipes/{machine}/{file.stem}"
with Client(*os.environ["GATEWAYS"].split(), application="mes", secret=os.environ["SECRET"]) as client:
    try:
        before = client.read(key).revision
    except NotFound:
        before = 0
    try:
        revision = client.write(
            key,
            file.read_bytes(),
            content_type="application/json",
            labels={"state": "released"},
            if_revision=before,
        )
    except Changed:
        sys.exit(f"{key} was released concurrently by another client: review it first")
    print(f"released {key}, revision {revision}")
