"""Writes tags of a running gateway over HTTP."""

import http.client
import json

from tests.support.timeouts import scaled_timeout

TOKEN = "3f1c" * 8
ALLOWED = {"commands": {"hmi": {"token_file": "hmi.token"}}}


def write(gateway, value, tag="setpoint", device="boiler", within_s=20):
    """Write a tag, and return the command's outcome and reason."""
    connection = http.client.HTTPConnection(*gateway.http, timeout=scaled_timeout(within_s))
    headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"}
    connection.request("POST", f"/v1/commands/{device}/{tag}", json.dumps(value), headers)
    response = json.loads(connection.getresponse().read())
    connection.close()
    return response.get("outcome") or response.get("status"), response.get("reason", "")
