#!/usr/bin/env python3
"""Moves money for a while. The service may be down."""

import http.client
import random
from contextlib import suppress
from urllib.request import urlopen

for _ in range(20):
    with suppress(OSError, http.client.HTTPException):
        urlopen(f"http://n1:8080/{random.choice([-1, 1]) * random.randint(1, 200)}", b"", timeout=2).read()
