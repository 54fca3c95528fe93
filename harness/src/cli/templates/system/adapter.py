#!/usr/bin/env python3
"""The adapter for %NAME%: turns temblor's requests into calls to the daemon on this machine.

This example assumes an HTTP store with GET /KEY and PUT /KEY. Adapt `call` and its callers to your system.
"""

import json
import sys
from http.client import HTTPResponse
from urllib.parse import urljoin, urlsplit

from adapter import Refused, http, partly_done, serve, served_by

ADDRESS, PORT = sys.argv[1], %PORT%  # this machine's address, not localhost


def call(method, key, value=None):
    """Makes one request and never retries, because it could take effect twice."""
    response = send(method, f"http://{ADDRESS}:{PORT}/{key}", value)
    if response.status == 404 and method == "GET":
        return None  # no such key
    if response.status == 409:
        # Raise Refused only if the request had no effect and never will have one. If it takes effect later anyway, temblor
        # reports a false violation.
        raise Refused("this node takes no writes")
    if response.status not in (200, 201, 204):  # 202 means accepted, not done
        # Any other exception means that the outcome is unknown, as after a timeout. This is always safe for a write.
        raise RuntimeError(f"status {response.status}: {response.read()}")
    return json.loads(response.read()) if method == "GET" and response.status != 204 else None


def send(method: str, url: str, value: object, redirects: int = 4) -> HTTPResponse:
    """Sends a request. A write follows only 307 and 308: servers also send the other redirects after they have written."""
    to = urlsplit(url)
    # If no connection can be opened, nothing has happened: `http` raises Refused. Its timeout is 2 seconds. Keep timeouts below
    # 4 seconds, since temblor gives up after 5. For another protocol, `Connection` does the same.
    # For hundreds of requests per second, keep connections open with `Pool`: see harness/docs/adapters.md.
    response = http(to.hostname, to.port or 80, method, f"{to.path}?{to.query}" if to.query else to.path, value)
    location = response.getheader("Location")
    follows = response.status in (307, 308) or (method == "GET" and response.status in (301, 302, 303))
    if not (follows and location and redirects):
        return response
    url = urljoin(url, location)
    served_by(urlsplit(url).hostname or ADDRESS)  # for `temblor explain`
    with partly_done():
        return send(method, url, value, redirects - 1)


def read(key):
    # Use the consistency level that you promise. Many systems allow stale reads by default.
    return {"value": call("GET", key)}  # None if there is no such key


def write(key, value):
    call("PUT", key, value)


def is_ready(nodes):
    # Ready means that a write was acknowledged: a daemon listens long before the cluster has a leader.
    try:
        write("ready", len(nodes))
    except (Refused, RuntimeError):
        if call("GET", "ready") is None:  # a follower is ready once it sees the write of another node
            raise
    return True


# Each key is a request type and its fields. Others: "cas key from to"; "delete key"; "add element" or "add delta" with "read";
# "send key msg"; "acquire key lease_ms"; "txn txn"; "transfer from to amount" with "balances"; "enqueue value" with "dequeue".
# harness/docs/workloads.md in temblor's repository lists them all. Your own workload can use any request names.
# Requests without a handler are refused. Requests run concurrently, each in its own thread.
#
# Don't report `broadcast` events: the adapter can't know the order in which the daemon takes messages.
serve(is_ready, {
    "read key": read,
    "write key value": write,
})
