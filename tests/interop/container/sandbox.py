"""Runs the image's binary as local processes, for the tests of the Compose file and the Helm chart.

Each process has the image as its read-only root directory, an unprivileged user, and its own network
namespace and address. Names resolve only through DNS. The caller must be root, in new network, mount
and PID namespaces, so that everything disappears when it exits.
"""

import itertools
import socket
import subprocess
import sys
import threading
import time
import urllib.request
from pathlib import Path

GATEWAY = "10.39.0.1"
http = urllib.request.build_opener(urllib.request.ProxyHandler({}))
# The latest log file of each process, by name. A failure prints their last lines.
logs = {}


def run(*command, **options):
    """Runs a command and returns its output. Ends the test if it fails."""
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True, **options)
    check(done.returncode == 0, f"{done.args} exited with {done.returncode}:\n{done.stdout}{done.stderr}")
    return done.stdout


def check(condition, message):
    if not condition:
        for name, log in logs.items():
            print(f"-- {name}", *log.read_text().splitlines()[-10:], sep="\n", file=sys.stderr)
        sys.exit(f"FAILED: {message}")


def wait_for(what, probe, seconds=120):
    """Returns the first true result of `probe`."""
    deadline = time.monotonic() + seconds
    while not (result := probe()):
        check(time.monotonic() < deadline, f"timed out waiting for {what}")
        time.sleep(0.3)
    return result


def get(url):
    """Returns the body of a successful response, or None."""
    try:
        return http.open(url, timeout=5).read().decode() or " "
    except OSError:
        return None


class Sandbox:
    """A bridge and a DNS server, which answers from `names`."""

    def __init__(self, work):
        self.work = Path(work)
        self.names = {}
        self.numbers = itertools.count(2)
        Path("/run/netns").mkdir(exist_ok=True)
        run("mount", "-t", "tmpfs", "tmpfs", "/run/netns")
        run("ip", "link", "set", "lo", "up")
        run("ip", "link", "add", "name", "br0", "up", "type", "bridge")
        run("ip", "address", "add", f"{GATEWAY}/24", "dev", "br0")
        self.resolv_conf = self.work / "resolv.conf"
        self.resolv_conf.write_text(f"nameserver {GATEWAY}\n")
        self.resolv_conf.chmod(0o644)
        run("mount", "--bind", self.resolv_conf, "/etc/resolv.conf")
        server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        server.bind((GATEWAY, 53))
        threading.Thread(target=self.serve_dns, args=(server,), daemon=True).start()

    def serve_dns(self, server):
        while True:
            query, client = server.recvfrom(512)
            labels, at = [], 12
            while length := query[at]:
                labels.append(query[at + 1 : at + 1 + length].decode())
                at += 1 + length
            address = self.names.get(".".join(labels))
            answer = b""
            if address and query[at + 1 : at + 3] == b"\0\1":
                # The question's name, type A, class IN, a TTL of 0 and four bytes of data.
                answer = bytes.fromhex("c00c 0001 0001 00000000 0004") + socket.inet_aton(address)
            header = bytes([0x81, 0x80 if address else 0x83, 0, 1, 0, bool(answer), 0, 0, 0, 0])
            server.sendto(query[:2] + header + query[12 : at + 5] + answer, client)


class Container:
    """A root directory and a new address. `mounts` lists (source, target, is_read_only)."""

    def __init__(self, sandbox, name, image, user, mounts, groups=""):
        number = next(sandbox.numbers)
        self.name, self.address, self.process = name, f"10.39.0.{number}", None
        self.log = sandbox.work / f"{name}-{number}.log"
        self.log.touch()
        logs[name] = self.log

        netns = f"ns{number}"
        self.in_network = ["/usr/bin/nsenter", f"--net=/run/netns/{netns}"]
        run("ip", "netns", "add", netns)
        run("ip", "link", "add", f"veth{number}", "type", "veth", "peer", "name", "eth0", "netns", netns)
        run("ip", "link", "set", f"veth{number}", "master", "br0", "up")
        setup = f"link set lo up\nlink set eth0 up\naddress add {self.address}/24 dev eth0\n"
        run(*self.in_network, "ip", "-batch", "-", input=setup)

        root = sandbox.work / f"root{number}"
        root.mkdir()
        run("mount", "--bind", image, root)
        system = [("/proc", "/proc", False), ("/dev", "/dev", False), (sandbox.resolv_conf, "/etc/resolv.conf", True)]
        for source, target, is_read_only in system + mounts:
            target = root / target.lstrip("/")
            run("mkdir", "-p", target if Path(source).is_dir() else target.parent, umask=0o022)
            if not target.exists():
                target.touch()
            run("mount", "--bind", "-o", "ro" if is_read_only else "rw", source, target)
        run("mount", "-o", "remount,bind,ro", root)
        chroot = ["/usr/sbin/chroot", f"--userspec={user}", f"--groups={groups}", str(root)]
        self.inside = [*self.in_network, "/usr/bin/setpriv", "--no-new-privs", *chroot]

    def start(self, command, env):
        self.env = env
        with self.log.open("a") as log:
            self.process = subprocess.Popen(self.inside + command, env=env, stdout=log, stderr=log)

    def exec(self, *command):
        return run(*self.inside, *command, env=self.env)

    def answers(self, port, path):
        check(self.process.poll() is None, f"{self.name} exited with {self.process.returncode}")
        return get(f"http://{self.address}:{port}{path}")

    def stop(self, grace_seconds):
        self.process.terminate()
        check(self.process.wait(grace_seconds) == 0, f"{self.name} exited with {self.process.returncode}")
        check("the node has shut down" in self.log.read_text(), f"{self.name} exited without draining")
