"""A queue with room for five messages of each burst: `bursts.py SIZE WORDS`. It logs the words for the other messages."""

import itertools
import sys
import time

size, when_full = int(sys.argv[1]), sys.argv[2]
began = time.monotonic()
for burst in itertools.count(1):
    for number in range(size):
        message = f"{burst}-{number}"
        print("sent", message, flush=True)
        print("confirmed" if number < 5 else when_full, message, flush=True)
        if number < 5:
            print("got", message, flush=True)
    # By the clock, so that a busy host does not lower the rate.
    time.sleep(max(0, began + 0.2 * burst - time.monotonic()))
