"""Makes stdout line-buffered, and then steps aside for any other module of this name. temblor puts it on PYTHONPATH."""

import os
import sys

# Python 3.6 and older can't do this.
if hasattr(sys.stdout, "reconfigure"):
    sys.stdout.reconfigure(line_buffering=True)

sys.path[:] = [folder for folder in sys.path if folder != os.path.dirname(__file__)]
this_module = sys.modules.pop(__name__)
try:
    __import__(__name__)
except ImportError:
    sys.modules[__name__] = this_module
