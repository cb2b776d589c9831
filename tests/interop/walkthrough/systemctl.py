#!/usr/bin/python3
"""Stands in for `systemctl enable`, `start` and `restart` on a machine of the walkthrough.

It runs /lib/systemd/system/SERVICE.service with the unit's user, capabilities and variables. The service logs to
/var/log/SERVICE.log.
"""

import os
import re
import select
import shlex
import signal
import socket
import subprocess
import sys
from pathlib import Path

TIMEOUT_S = 90


def settings(path: Path) -> dict[str, str]:
    return dict(re.findall(r"^(\w+)=(.*)$", path.read_text(), re.MULTILINE))


def stop(pid_file: Path) -> None:
    try:
        process = os.pidfd_open(int(pid_file.read_text()))
        signal.pidfd_send_signal(process, signal.SIGTERM)
    except (FileNotFoundError, ProcessLookupError):
        return
    if not select.select([process], [], [], TIMEOUT_S)[0]:
        sys.exit(f"{pid_file.stem} did not stop")


def command_of(unit: dict[str, str]) -> list[str]:
    command = shlex.split(unit["ExecStart"])
    if "User" not in unit:
        return command
    names = unit.get("AmbientCapabilities", "").lower().replace("cap_", "+").split()
    capabilities = ",".join(["-all", *names])
    identity = [f"--reuid={unit['User']}", f"--regid={unit['Group']}", "--clear-groups"]
    return ["setpriv", *identity, f"--inh-caps={capabilities}", f"--ambient-caps={capabilities}", *command]


def start(service: str, pid_file: Path) -> None:
    unit = settings(Path(f"/lib/systemd/system/{service}.service"))
    notifications = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    notify_path = f"/run/notify-{os.getpid()}"
    notifications.bind(notify_path)
    os.chmod(notify_path, 0o777)
    env = {"PATH": "/usr/sbin:/usr/bin", "NOTIFY_SOCKET": notify_path, "INVOCATION_ID": str(os.getpid())}
    if "EnvironmentFile" in unit:
        env |= settings(Path(unit["EnvironmentFile"].lstrip("-")))
    with open(f"/var/log/{service}.log", "a") as log:
        process = subprocess.Popen(
            command_of(unit),
            cwd=unit.get("WorkingDirectory", "/"),
            env=env,
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
        )
    pid_file.write_text(str(process.pid))
    exited = os.pidfd_open(process.pid)
    while unit["Type"] == "notify":
        if notifications not in select.select([notifications, exited], [], [], TIMEOUT_S)[0]:
            sys.exit(f"{service} did not become ready")
        if b"READY=1" in notifications.recv(4096):
            break


def main(action: str, service: str) -> None:
    if action not in ("enable", "start", "restart"):
        sys.exit(f"systemctl {action} is not supported")
    pid_file = Path(f"/run/{service}.pid")
    if action == "restart":
        stop(pid_file)
    if action != "enable":
        start(service, pid_file)


main(*sys.argv[1:])
