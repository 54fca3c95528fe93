#!/usr/bin/env python3
"""When the faults are over, the service answers, and has all the money."""

import json
import sys
from urllib.request import urlopen

balances = json.load(urlopen("http://n1:8080/", timeout=5))
print(balances)
sys.exit(sum(balances) != 100)
