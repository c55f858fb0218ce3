"""Runs a script, given with its arguments, without the SDK's address look-up.

The SDK finds its own address by connecting a UDP socket to a public one.
"""

import runpy
import sys

from rocketmq.v5.util import Misc

Misc._Misc__LOCAL_IP = "127.0.0.1"  # type: ignore[attr-defined]
del sys.argv[0]
runpy.run_path(sys.argv[0], run_name="__main__")
