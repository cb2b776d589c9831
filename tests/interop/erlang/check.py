"""Compares `antiphon forecast staffing` with pyworkforce over a grid of loads and assumptions."""

import itertools
import json
import subprocess
import sys

from pyworkforce.queuing import ErlangC

CASES = list(
    itertools.product(
        [7, 200, 1_330, 9_010],  # conversations per hour
        [95, 180, 610],  # handle time in seconds
        [(80, 20), (95, 10)],  # target in percent, and its threshold in seconds
        [0, 25],  # shrinkage in percent
        [100, 85],  # maximum occupancy in percent
    )
)

for per_hour, handle_s, (target, within_s), shrinkage, occupancy in CASES:
    flags = (
        f"--per-hour {per_hour} --handle-time {handle_s} --target {target} --within {within_s} "
        f"--shrinkage {shrinkage} --max-occupancy {occupancy} --output json"
    )
    ours = json.loads(subprocess.check_output([sys.argv[1], "forecast", "staffing", *flags.split()]))
    queue = ErlangC(per_hour, aht=handle_s / 60, asa=within_s / 60, interval=60, shrinkage=shrinkage / 100)
    theirs = queue.required_positions(target / 100, max_occupancy=occupancy / 100)
    same_level = abs(ours["service_level"] - theirs["service_level"]) < 1e-9
    if ours["agents"] != theirs["positions"] or not same_level:
        sys.exit(f"{flags}: antiphon gives {ours}, pyworkforce gives {theirs}")

print(f"{len(CASES)} cases agree with pyworkforce")
