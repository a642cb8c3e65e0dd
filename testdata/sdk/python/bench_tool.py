"""The tool of bench.py, as a program."""

import json
import sys

print(json.load(sys.stdin)["n"] + 1)
