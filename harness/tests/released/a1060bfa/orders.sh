#!/bin/sh
# The description names only this file, so the system's hash doesn't depend on the host's Python.
exec python3 -S "$(dirname "$0")/orders.py" "$@"
