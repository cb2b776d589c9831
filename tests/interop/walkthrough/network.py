"""Machines in network and mount namespaces, and the WAN between them.

Every machine has its own /etc, /usr and /var on top of the host's, so commands run exactly as a guide shows them.
This process must be root, in network, mount and PID namespaces of its own.
"""

import fcntl
import heapq
import itertools
import os
import select
import signal
import socket
import struct
import subprocess
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

T = TypeVar("T")
# The distances of `antiphon dev --wan`.
ROUND_TRIPS_MS = {("fra", "iad"): 90, ("fra", "sha"): 220, ("iad", "sha"): 220}
LOCAL_ROUND_TRIP_MS = 2
# Large packets spare the switch most of its work.
MTU = 16000
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000


def wait_for(what: str, probe: Callable[[], T], timeout_s: int = 90) -> T:
    """Returns the first true result of `probe`."""
    deadline = time.monotonic() + timeout_s
    while not (result := probe()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.1)
    return result


def run(*command: object, stdin: str = "") -> str:
    result = subprocess.run(list(map(str, command)), input=stdin, text=True, capture_output=True, check=False)
    assert result.returncode == 0, f"{command} failed: {result.stdout}{result.stderr}"
    return result.stdout


class Wan:
    """Forwards IP packets between TUN devices, after the delay between their places."""

    def __init__(self) -> None:
        self.devices: dict[bytes, int] = {}
        self.places: dict[int, str] = {}
        self.readable = select.epoll()
        threading.Thread(target=self._forward, daemon=True).start()

    def connect(self, address: str, place: str, pid: int) -> None:
        """Gives the network namespace of a process an address."""
        name = f"wan{len(self.places)}"
        device = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN | IFF_NO_PI))
        run("ip", "link", "set", name, "netns", pid)
        setup = [
            "link set lo up",
            f"link set {name} mtu {MTU} up",
            f"address add {address}/32 dev {name}",
            f"route add default dev {name}",
        ]
        run("nsenter", "--target", pid, "--net", "ip", "-batch", "-", stdin="\n".join(setup))
        self.places[device] = place
        self.devices[socket.inet_aton(address)] = device
        self.readable.register(device, select.EPOLLIN)

    def disconnect(self, address: str) -> None:
        """Silently drops every packet from or to an address, as when a data center loses power."""
        self.readable.unregister(self.devices.pop(socket.inet_aton(address)))

    def _forward(self) -> None:
        in_flight: list[tuple[float, int, int, bytes]] = []
        order = itertools.count()
        while True:
            timeout_s = max(0, in_flight[0][0] - time.monotonic()) if in_flight else -1
            for source, _ in self.readable.poll(timeout_s):
                packet = os.read(source, MTU)
                is_ipv4 = packet[0] >> 4 == 4
                if is_ipv4 and (target := self.devices.get(packet[16:20])):
                    places = tuple(sorted([self.places[source], self.places[target]]))
                    delay_s = ROUND_TRIPS_MS.get(places, LOCAL_ROUND_TRIP_MS) / 2000
                    heapq.heappush(in_flight, (time.monotonic() + delay_s, next(order), target, packet))
            while in_flight and in_flight[0][0] <= time.monotonic():
                _, _, target, packet = heapq.heappop(in_flight)
                os.write(target, packet)


class Machine:
    """A machine with one address."""

    def __init__(self, wan: Wan, directory: Path, name: str, address: str, place: str) -> None:
        self.wan, self.name, self.address = wan, name, address
        self.home = directory / "home"
        self.home.mkdir(parents=True)
        holder = subprocess.Popen(
            ["unshare", "--net", "--mount", "--uts", "sh", "-c", "echo; exec sleep infinity"], stdout=subprocess.PIPE
        )
        holder.stdout.readline()
        self.holder = holder
        self.inside = ["nsenter", "--target", str(holder.pid), "--net", "--mount", "--uts", f"--wdns={self.home}"]
        for top in "etc", "usr", "var":
            upper, work = directory / top, directory / f".{top}"
            upper.mkdir()
            work.mkdir()
            options = f"lowerdir=/{top},upperdir={upper},workdir={work}"
            self.run("mount", "-t", "overlay", "-o", options, "overlay", f"/{top}")
        self.run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", "/run")
        self.run("hostname", name)
        self.write("/etc/hosts", f"127.0.0.1 localhost\n127.0.1.1 {name}\n")
        wan.connect(address, place, holder.pid)

    def run(self, *command: object, stdin: str = "") -> str:
        return run(*self.inside, *command, stdin=stdin)

    def write(self, path: str, text: str, mode: int = 0o644) -> None:
        """Writes a file. A relative path is in the operator's home directory."""
        self.run("install", "-D", "-m", f"{mode:o}", "/dev/stdin", path, stdin=text)

    def start(self, name: str, *command: object) -> subprocess.Popen:
        """Starts a program that logs to /var/log/NAME.log."""
        script = f'exec "$@" >>/var/log/{name}.log 2>&1'
        return subprocess.Popen([*self.inside, "sh", "-c", script, "sh", *map(str, command)])

    def _programs(self) -> list[int]:
        network = os.readlink(f"/proc/{self.holder.pid}/ns/net")
        found = []
        for link in Path("/proc").glob("[0-9]*/ns/net"):
            try:
                if os.readlink(link) == network:
                    found.append(int(link.parts[2]))
            except OSError:
                continue  # The process has exited.
        return [pid for pid in found if pid != self.holder.pid]

    def destroy(self) -> None:
        """Takes the machine away without a last packet."""
        self.wan.disconnect(self.address)
        for pid in self._programs():
            try:
                os.kill(pid, signal.SIGKILL)
            except ProcessLookupError:
                continue
        wait_for(f"the programs of {self.name} to exit", lambda: not self._programs())
        self.holder.kill()
        self.holder.communicate()
