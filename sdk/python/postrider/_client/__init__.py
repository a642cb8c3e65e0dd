"""The clients for programs outside the node."""

from .client import *  # noqa: F403 (type notes and pickles name these classes by this folder; see _base/aliases.py)
