"""moto's AWS IoT shadow. It reads updates as JSON lines and prints the whole shadow after each."""

import json
import sys

from moto.iotdata.models import FakeShadow

shadow = None
for line in sys.stdin:
    shadow = FakeShadow.create_from_previous_version(shadow, {"state": json.loads(line)})
    print(json.dumps(shadow.to_dict()["state"]), flush=True)
