#!/usr/bin/env python3
"""A candidate in kazoo's election: `kazoo_election.py HOST NAME [until-lost]`.

A leader hands over after a while, so that faults also meet elections.
"""

import sys
import threading

from kazoo.client import KazooClient  # type: ignore[import-not-found]
from kazoo.exceptions import KazooException  # type: ignore[import-not-found]
from kazoo.handlers.threading import KazooTimeoutError  # type: ignore[import-not-found]
from kazoo.protocol.states import KazooState  # type: ignore[import-not-found]

# kazoo gives a connection up after two thirds of this time, before the server can end the session.
SESSION_S = 2.0
TENURE_S = 20.0
RETRY = {"max_tries": -1, "max_delay": 0.5}


def stand_once(host: str, name: str, deposing_states: list[str]) -> None:
    """Takes part in one election, with a session of its own. The end of that session releases the lock in any case."""
    client = KazooClient(host, timeout=SESSION_S, connection_retry=RETRY)
    election = client.Election("/election", name)
    is_deposed = threading.Event()

    def follow_state(state: str) -> None:
        if state in deposing_states:
            is_deposed.set()
            election.cancel()

    def lead() -> None:
        if not is_deposed.is_set():
            print("leading", flush=True)
            is_deposed.wait(TENURE_S)
            print("stepping down", flush=True)

    client.add_listener(follow_state)
    try:
        client.start(SESSION_S)
        election.run(lead)
    except (KazooException, KazooTimeoutError) as error:
        print(f"the election failed: {error!r}", flush=True)
    finally:
        client.stop()
        client.close()


def main() -> None:
    host, name, *options = sys.argv[1:]
    deposing_states = [KazooState.LOST] if "until-lost" in options else [KazooState.SUSPENDED, KazooState.LOST]
    while True:
        stand_once(host, name, deposing_states)


if __name__ == "__main__":
    main()
