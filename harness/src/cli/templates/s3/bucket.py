#!/usr/bin/env python3
"""A small S3 client. As a program, it creates the bucket and checks that the server's conditional PUTs are atomic."""

from __future__ import annotations

import hashlib
import hmac
import os
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.client import HTTPConnection
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote, urlsplit

WRITERS, KEYS = 2, 8  # SeaweedFS takes about a second for each writer that has to wait


class Reply(NamedTuple):
    status: int
    body: bytes
    etag: str


class NotAtomic(Exception):
    pass


def signed(method: str, host: str, path: str, body: bytes) -> dict[str, str]:
    """The headers of Signature Version 4."""
    now, digest = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()), hashlib.sha256(body).hexdigest()
    headers = {"host": host, "x-amz-content-sha256": digest, "x-amz-date": now}
    names, scope = ";".join(headers), f"{now[:8]}/{os.environ.get('AWS_REGION', 'us-east-1')}/s3/aws4_request"
    request = "\n".join([method, path, "", *(f"{name}:{value}" for name, value in headers.items()), "", names, digest])
    key = f"AWS4{os.environ['AWS_SECRET_ACCESS_KEY']}".encode()
    for text in [*scope.split("/"), f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}"]:
        key = hmac.digest(key, text.encode(), "sha256")
    credential = f"{os.environ['AWS_ACCESS_KEY_ID']}/{scope}"
    return {**headers, "authorization": f"AWS4-HMAC-SHA256 Credential={credential}, SignedHeaders={names}, Signature={key.hex()}"}


def call(method: str, key: str, body: bytes = b"", headers: dict[str, str] | None = None,
         before_body: Callable[[], object] = lambda: None) -> Reply:
    """Makes one request for an object, or without a key for the bucket. It never retries."""
    host, path = urlsplit(os.environ["AWS_ENDPOINT_URL"]).netloc, quote(f"/{os.environ['S3_BUCKET']}/{key}".rstrip("/"))
    connection = HTTPConnection(host, timeout=5)
    try:
        connection.request(method, path, headers={**signed(method, host, path, body), "content-length": str(len(body)), **(headers or {})})
        before_body()
        connection.send(body)
        response = connection.getresponse()
        if response.length is None and not response.chunked:  # http.client would take this for an empty object
            raise ConnectionError("the response headers were truncated")
        return Reply(response.status, response.read(), response.getheader("ETag", ""))
    finally:
        connection.close()


def race(key: str, header: str, value: str) -> str:
    """Sends several PUTs with one condition, of which exactly one must win. Returns the new ETag."""
    # A server that checks the condition first and writes later has checked them all before any body comes.
    gate = threading.Barrier(WRITERS, lambda: time.sleep(0.01), timeout=5)
    bodies = [os.urandom(16) for _ in range(WRITERS)]
    with ThreadPoolExecutor(WRITERS) as pool:
        statuses = list(pool.map(lambda body: call("PUT", key, body, {header: value}, gate.wait).status, bodies))
    if statuses.count(200) > 1:
        raise NotAtomic(f"{statuses.count(200)} of {WRITERS} PUTs with the same {header} succeeded")
    stored = call("GET", key)
    if 200 not in statuses or stored.status != 200:
        sys.exit(f"PUTs with {header} got the statuses {statuses}, and a GET {stored.status}")
    if stored.body != bodies[statuses.index(200)]:
        raise NotAtomic(f"the loser of a race with {header} replaced the object")
    return stored.etag


def create_and_replace(key: str) -> None:
    try:
        race(key, "If-Match", race(key, "If-None-Match", "*"))
    finally:
        with suppress(OSError):
            call("DELETE", key)


def set_up() -> None:
    if (made := call("PUT", "")).status not in (200, 409):
        sys.exit(f"failed to create the bucket: {made.status} {made.body!r}")
    if (first := call("PUT", "first", b"1")).status != 200:  # a server may listen before it can store anything
        sys.exit(f"failed to write to the bucket: {first.status} {first.body!r}")
    call("DELETE", "first")
    with ThreadPoolExecutor(KEYS) as pool:
        races = [pool.submit(create_and_replace, f"race-{os.urandom(8).hex()}") for _ in range(KEYS)]
    for done in sorted(races, key=lambda done: not isinstance(done.exception(), NotAtomic)):  # report NotAtomic first
        done.result()
    print(f"each of {2 * KEYS} races of conditional PUTs had one winner")


def main() -> None:
    # Setup steps are retried until they succeed, so remember a failure in case a later attempt gets lucky.
    proof = Path("not-atomic.txt")
    try:
        if not proof.exists():
            return set_up()
    except NotAtomic as error:
        proof.write_text(str(error))
    except OSError as error:
        sys.exit(f"the S3 server does not answer: {error}")
    sys.exit(f"this server's conditional PUTs are not atomic: {proof.read_text()}; use another server or version")


if __name__ == "__main__":
    main()
