"""Faults from a script (`Cluster`), and the library for adapters (`adapter`, `clients`, `transactions`)."""

import importlib
import sys

from . import adapter
from .control import CallFault, Cluster, ControlError, Node, Operation

__all__ = ["CallFault", "Cluster", "ControlError", "Node", "Operation", "adapter"]


def _import_parts() -> None:
    """These files also work as copies in one folder, so they import `adapter` by that name."""
    own = sys.modules.pop("adapter", None)
    sys.modules["adapter"] = adapter
    try:
        for name in ("clients", "transactions"):
            importlib.import_module(f"{__name__}.{name}")
    finally:
        del sys.modules["adapter"]
        if own is not None:
            sys.modules["adapter"] = own


_import_parts()
