"""Runs inside the machine and sends requests to the console, trusting only /srv/authority.pem.

The argument is a token, and the input a JSON list of [method, path, body].
It prints a JSON list of [status, body].
"""

import json
import ssl
import sys
import urllib.error
import urllib.request

context = ssl.create_default_context(cafile="/srv/authority.pem")
headers = {"Authorization": f"Bearer {sys.argv[1]}"} if sys.argv[1] else {}
responses = []
for method, path, body in json.load(sys.stdin):
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(f"https://127.0.0.1:8443/api/v1{path}", data, headers, method=method)
    try:
        response = urllib.request.urlopen(request, context=context, timeout=60)
    except urllib.error.HTTPError as error:
        response = error
    except OSError as error:
        responses.append([0, str(error)])
        continue
    with response:
        text = response.read().decode()
        is_json = text and "json" in response.headers.get("Content-Type", "")
        responses.append([response.status, json.loads(text) if is_json else text])
print(json.dumps(responses))
