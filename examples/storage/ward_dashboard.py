"""Example: a ward dashboard shows the entries that it may read, until its access expires.

gateway app add dashboard --may "read wards/7/*" --until 2027-03-31
export GATEWAYS="127.0.0.1:7410" SECRET=…
python ward_dashboard.py
"""

import os

from edge_gateway import Client, Denied

with Client(*os.environ["GATEWAYS"].split(), application="dashboard", secret=os.environ["SECRET"]) as client:
    try:
        with client.watch() as changes:
            shown = {entry.key: entry.text for entry in client.list()}
            while True:
                print(*[f"{key}: {text}" for key, text in sorted(shown.items())], "", sep="\n", flush=True)
                change = next(changes)
                if change.entry is None:
                    shown.pop(change.key, None)
                else:
                    shown[change.key] = change.entry.text
    except Denied:
        print("access has expired")
