"""Shares a counter and a value between two nodes: MILLPOND_TOKEN=… python3 shared_state.py URL URL"""

import json
import os
import sys
import urllib.error
import urllib.request


def call(node, method, path, body=None, headers=None):
    login = {"Authorization": f"Bearer {os.environ['MILLPOND_TOKEN']}", "Content-Type": "application/json"}
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(f"{node}/v1/state/{path}", data, login | (headers or {}), method=method)
    with urllib.request.urlopen(request) as response:
        return json.load(response)["value"], response.headers["ETag"]


north, south = sys.argv[1:]
# An addition with an id counts once, so a client may resend it to any node.
for node in (north, south):
    scrap, _ = call(node, "POST", "line-1/scrap", {"add": 3, "id": "order-17"})
    print("scrap:", scrap)

# Two clients have the same version of a value. The node refuses the second change.
speed, version = call(north, "PUT", "line-1/speed", 100)
for node, step in ((south, 20), (north, 5)):
    try:
        print("speed:", call(node, "PUT", "line-1/speed", speed + step, {"If-Match": version})[0])
    except urllib.error.HTTPError as error:
        print("refused:", error.code)
