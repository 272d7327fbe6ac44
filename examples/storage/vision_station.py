"""Example: a vision station stores each picture with its result, and finds pictures by their labels.

gateway app add vision --may "read,write pictures/*"
export GATEWAYS="127.0.0.1:7410" SECRET=…
python vision_station.py keep picture.png --line 3 --result failed
python vision_station.py find --line 3 --result failed --day yesterday
"""

import argparse
import os
from datetime import date, datetime, time, timedelta
from pathlib import Path

from edge_gateway import Client, label


def keep(client: Client, picture: Path, line: int, result: str) -> None:
    """Store a picture for 90 days, labelled with the file's modification time."""
    taken_at = datetime.fromtimestamp(picture.stat().st_mtime).astimezone()
    labels = {"line": line, "result": result, "taken": taken_at}
    key = f"pictures/line-{line}/{taken_at:%Y-%m-%d/%H-%M-%S}-{picture.name}"
    client.upload(key, picture, content_type="image/png", labels=labels, keep_for=timedelta(days=90))
    print("kept", key)


def find(client: Client, line: int, result: str, day: date) -> None:
    """Download the matching pictures into the current directory."""
    start, end = (
        datetime.combine(boundary, time()).astimezone() for boundary in (day, day + timedelta(days=1))
    )
    condition = (label("line") == line) & (label("result") == result)
    condition &= (label("taken") >= start) & (label("taken") < end)
    for picture in client.query("pictures/", condition, sort="taken"):
        file = picture.key.rpartition("/")[2]
        client.download(picture.key, file)
        print(picture.labels["taken"].astimezone(), file)


def day_of(text: str) -> date:
    """Parse `today`, `yesterday` or an ISO date such as 2026-03-01."""
    today = datetime.now().astimezone().date()
    days = {"today": today, "yesterday": today - timedelta(days=1)}
    return days.get(text) or date.fromisoformat(text)


parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
parser.add_argument("do", choices=("keep", "find"))
parser.add_argument("picture", type=Path, nargs="?")
parser.add_argument("--line", type=int, required=True)
parser.add_argument("--result", required=True)
parser.add_argument("--day", type=day_of, default="today")
options = parser.parse_args()
with Client(*os.environ["GATEWAYS"].split(), application="vision", secret=os.environ["SECRET"]) as client:
    if options.do == "keep":
        keep(client, options.picture, options.line, options.result)
    else:
        find(client, options.line, options.result, options.day)
