"""A queue with room for five messages of each burst. `bursts.txt` has their size, and what to log for the others."""

import itertools
import time
from pathlib import Path

size, when_full = Path(__file__).with_suffix(".txt").read_text().split(maxsplit=1)
began = time.monotonic()
for burst in itertools.count(1):
    for number in range(int(size)):
        message = f"{burst}-{number}"
        print("sent", message, flush=True)
        print("confirmed" if number < 5 else when_full, message, flush=True)
        if number < 5:
            print("got", message, flush=True)
    # By the clock, so that a busy host does not lower the rate.
    time.sleep(max(0, began + 0.2 * burst - time.monotonic()))
