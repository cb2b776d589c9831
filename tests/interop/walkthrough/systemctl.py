"""Starts a service of one simulated machine, in place of `systemctl start` and `systemctl restart`.

Usage: systemctl.py MACHINE_ROOT start|restart SERVICE

It reads MACHINE_ROOT/run/SERVICE.service, and writes SERVICE.pid and SERVICE.log next to it.
"""

import os
import re
import select
import shlex
import socket
import subprocess
import sys
from pathlib import Path

root, action, service = sys.argv[1:]
run = Path(root, "run")
pid_file = run / f"{service}.pid"
if action not in ("start", "restart") or pid_file.exists():
    sys.exit(f"cannot {action} {service}: only starting a stopped service is supported")


def settings(path: Path) -> dict[str, str]:
    return dict(re.findall(r"^(\w+)=(.*)$", path.read_text(), re.MULTILINE))


unit = settings(run / f"{service}.service")
notifications = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
notify_path = f"{run}/{os.getpid()}"
notifications.bind(notify_path)
env = {"PATH": os.environ["PATH"], "NOTIFY_SOCKET": notify_path}
if "EnvironmentFile" in unit:
    env |= settings(Path(unit["EnvironmentFile"].lstrip("-")))
with open(run / f"{service}.log", "a") as log:
    process = subprocess.Popen(
        shlex.split(unit["ExecStart"]),
        env=env,
        stdin=subprocess.DEVNULL,
        stdout=log,
        stderr=log,
        start_new_session=True,
    )
pid_file.write_text(str(process.pid))

exited = os.pidfd_open(process.pid)
while unit["Type"] == "notify":
    if notifications not in select.select([notifications, exited], [], [], 90)[0]:
        sys.exit(f"{service} did not become ready")
    if b"READY=1" in notifications.recv(4096):
        break
