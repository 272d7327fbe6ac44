"""moto's shadow of AWS IoT: updates come as lines of JSON, the whole shadow goes back after each."""

import json
import sys

from moto.iotdata.models import FakeShadow

shadow = None
for line in sys.stdin:
    shadow = FakeShadow.create_from_previous_version(shadow, {"state": json.loads(line)})
    print(json.dumps(shadow.to_dict()["state"]), flush=True)
