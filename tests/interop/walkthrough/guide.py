"""Extracts the code blocks of a page, and runs them on machines that are simulated by directories.

The first line of a block is `# On MACHINES` for commands, or `# FILE on MACHINES` for a file. A `dns`
block defines the host names. Any other block is an error, so that none goes untested.
"""

import grp
import os
import pty
import pwd
import re
import select
import shlex
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

T = TypeVar("T")
HERE = Path(__file__).resolve().parent
REPOSITORY = HERE.parents[2]
NETWORKS = {"fra": "10.1.", "sha": "10.2.", "iad": "10.3."}
PORTS = {"7400": "32500", "7401": "32501", "7402": "32502", "443": "32543"}
PROMETHEUS, S3_HOST, S3_PORT = "127.40.0.1:32590", "127.40.0.2", 32553
MACHINE_NAMES = {"your workstation": "workstation", "the monitoring machine": "monitoring"}
PASSWORD = "a password for the walkthrough"
UNITS = {
    "antiphon": (REPOSITORY / "deploy/systemd/antiphon.service").read_text().replace("/usr/bin/", ""),
    "haproxy": "Type=notify\nExecStart=haproxy -Ws -f /etc/haproxy/haproxy.cfg",
    "prometheus": "Type=simple\nExecStart=prometheus --config.file /etc/prometheus/prometheus.yml"
    f" --storage.tsdb.path /var/lib/prometheus --web.listen-address {PROMETHEUS}",
}
# Each block runs in a new shell, which inherits the exported variables of the machine's previous one.
PRELUDE = """set -euo pipefail
sudo() {{
    while [[ $1 == -* ]]; do if [[ $1 == -u ]]; then shift 2; else shift; fi; done
    "$@"
}}
systemctl() {{ {python} {systemctl} {root} "$@"; }}
. {root}/run/exports
trap 'export -p >{root}/run/exports' EXIT
"""


def wait_for(what: str, probe: Callable[[], T], timeout_s: int = 90) -> T:
    """Returns the first true result of `probe`."""
    deadline = time.monotonic() + timeout_s
    while not (result := probe()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.1)
    return result


def is_running(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


class Page:
    """The code blocks of a page that have not run yet, each with its heading."""

    def __init__(self, name: str) -> None:
        self.blocks: list[tuple[str, str, str]] = []
        heading = ""
        text = (REPOSITORY / "docs/how-to" / name).read_text()
        pattern = r"^##+ ([^\n]*)$|^( *)```(\w*)\n(.*?)^\2```$"
        for title, _, language, code in re.findall(pattern, text, re.MULTILINE | re.DOTALL):
            heading = title or heading
            if code and language != "mermaid":
                self.blocks.append((heading, language, code))

    def take(self, last_heading: str) -> list[tuple[str, str, str]]:
        """Removes and returns the blocks up to the end of a section."""
        headings = [heading for heading, _, _ in self.blocks]
        end = len(headings) - headings[::-1].index(last_heading)
        taken, self.blocks = self.blocks[:end], self.blocks[end:]
        return taken

    def section(self, heading: str) -> list[tuple[str, str, str]]:
        blocks = [block for block in self.blocks if block[0] == heading]
        assert blocks, f"no code blocks under {heading}"
        return blocks


class Machines:
    """The machines of a guide, and what their operator has noted down."""

    def __init__(self, work: Path, binary: str) -> None:
        self.work = work
        self.hosts: dict[str, str] = {}
        self.notes = {"ACCESS_KEY_ID": "test"}
        self.join_tokens: dict[str, str] = {}
        self.recovery_key = ""
        self.ca = work / "ca.crt"
        for directory in "bin", "backups":
            (work / directory).mkdir(parents=True)
        (work / "bin/antiphon").symlink_to(binary)
        self._issue("ca", "basicConstraints=critical,CA:TRUE")

    def _issue(self, name: str, *extensions: str) -> None:
        command = f"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN={name} -keyout {name}.key -out {name}.crt"
        arguments = command.split() + ([] if name == "ca" else ["-CA", "ca.crt", "-CAkey", "ca.key"])
        arguments += [f"-addext={extension}" for extension in extensions]
        subprocess.run(arguments, cwd=self.work, check=True, capture_output=True)

    def localize(self, text: str, root: Path | None = None) -> str:
        """Replaces the names, addresses and paths of the guide with local ones."""
        text = text.replace("https://s3.example.com", f"http://{S3_HOST}:{S3_PORT}")
        # The guide's S3 service is public, but the local one is on loopback.
        text = text.replace("backup configure --to s3:", "backup configure --allow-private-host --to s3:")
        for name, address in self.hosts.items():
            text = re.sub(rf"https://{re.escape(name)}(?!:)", f"https://{name}:443", text)
            text = text.replace(name, address)
        text = re.sub(r"\b10\.(\d)\.0\.", r"127.40.\1.", text)
        text = re.sub(rf"(?:(?<=:)|(?<=port ))({'|'.join(PORTS)})\b", lambda it: PORTS[it[0]], text)
        user, group = pwd.getpwuid(os.getuid()).pw_name, grp.getgrgid(os.getgid()).gr_name
        text = re.sub(r"(-o|user) (antiphon|haproxy)\b", rf"\1 {user}", text)
        text = re.sub(r"(-g|group) (antiphon|haproxy)\b", rf"\1 {group}", text)
        shared = {"/etc/ssl/certs/ca-certificates.crt": self.ca, "/var/backups/antiphon": self.work / "backups"}
        return re.sub(r"/(etc|var)/[\w./-]+", lambda it: str(shared.get(it[0], f"{root}{it[0]}")), text)

    def root(self, machine: str) -> Path:
        """Returns a machine's directory. A new one has what the guide lists as prerequisites."""
        root = self.work / machine
        if root.exists():
            return root
        for directory in "run home etc/antiphon etc/default etc/haproxy etc/prometheus var/lib/antiphon".split():
            (root / directory).mkdir(parents=True)
        (root / "run/exports").touch()
        (root / "home/s3-secret").write_text("testsecret\n")
        shutil.copy(REPOSITORY / "deploy/debian/default", root / "etc/default/antiphon")
        shutil.copy(REPOSITORY / "deploy/alerts.yml", root / "etc/prometheus")
        for service, unit in UNITS.items():
            (root / f"run/{service}.service").write_text(self.localize(unit, root))
        if (site := machine[:3]) in NETWORKS:
            hosts = [self.localize(name) for name in self.hosts if name.startswith(site)]
            # HAProxy compares `verifyhost` with DNS names only.
            names = ",".join(f"IP:{host},DNS:{host}" for host in hosts)
            self._issue(site, f"subjectAltName={names}", "basicConstraints=CA:FALSE")
            for extension in "crt", "key":
                shutil.copy(self.work / f"{site}.{extension}", root / "home")
        return root

    def follow(self, blocks: list[tuple[str, str, str]]) -> str:
        """Carries out each block on its machines, and returns the output."""
        output = ""
        for heading, language, code in blocks:
            if language == "dns":
                self.hosts |= dict(re.findall(r"^(\S+)\. +IN A (\S+)$", code, re.MULTILINE))
                continue
            header = re.match(r"# (?:On|(\S+) on) (.*)\n", code)
            assert header and bool(header[1]) != (language == "sh"), f"a block under {heading} has no valid first line"
            machines = [MACHINE_NAMES.get(name, name) for name in re.split(", | and ", header[2])]
            for machine in machines:
                text, shown, site = code, machines[0][:3], machine[:3]
                if site != shown:
                    text = re.sub(rf"\b{shown}\b", site, text).replace(NETWORKS[shown], NETWORKS[site])
                print(f"\n== {heading} ({machine})", flush=True)
                root = self.root(machine)
                if header[1]:
                    (root / "home" / self.localize(header[1], root)).write_text(self.localize(text, root))
                else:
                    output += self.shell(machine, text)
        return output

    def shell(self, machine: str, commands: str) -> str:
        """Runs commands in a terminal. Fills in placeholders, and notes the secrets that are printed."""
        root = self.root(machine)
        notes = self.notes | {"JOIN_TOKEN": self.join_tokens.get(machine[:3], "")}
        script = re.sub(rf"\b({'|'.join(notes)})\b", lambda it: notes[it[0]], self.localize(commands, root))
        paths = {"python": sys.executable, "systemctl": HERE / "systemctl.py", "root": root}
        prelude = PRELUDE.format(**{key: shlex.quote(str(path)) for key, path in paths.items()})
        env = {
            "PATH": f"{self.work}/bin:{os.environ['PATH']}",
            "HOME": str(root / "home"),
            "NO_COLOR": "1",
            "ANTIPHON_CA_FILE": str(self.ca),
            "CURL_CA_BUNDLE": str(self.ca),
        }
        output = self._in_terminal(prelude + script, env)
        if found := re.search(r"--setup-token (\S+)", output):
            self.notes["SETUP_TOKEN"] = found[1]
        if found := re.search(r"^recovery key: (\S+)", output, re.MULTILINE):
            self.recovery_key = found[1]
        if sites := re.findall(r"token join --site (\w+)", commands):
            self.join_tokens = dict(zip(sites, re.findall(r"^\S{40,}$", output, re.MULTILINE), strict=True))
        return output

    def _in_terminal(self, script: str, env: dict[str, str]) -> str:
        answers = {
            r"(password[^\n]*|repeat it): $": PASSWORD,
            r"recovery key[^\n]*: $": self.recovery_key,
            r"\[y/n\]:? $": "y",
        }
        terminal, child = pty.openpty()
        process = subprocess.Popen(
            ["setsid", "--ctty", "bash", "-c", script], stdin=child, stdout=child, stderr=child, env=env, cwd=env["HOME"]
        )
        os.close(child)
        output, answered, deadline = "", 0, time.monotonic() + 240
        try:
            while time.monotonic() < deadline:
                # A program may discard early input, so a prompt is answered only once the output has paused.
                if select.select([terminal], [], [], 0.3)[0]:
                    text = os.read(terminal, 65536).decode(errors="replace").replace("\r", "")
                    print(text, end="", flush=True)
                    output += text
                    continue
                for prompt, answer in answers.items():
                    if re.search(prompt, output[answered:], re.IGNORECASE):
                        answered = len(output)
                        os.write(terminal, f"{answer}\n".encode())
            os.killpg(process.pid, signal.SIGKILL)
        except OSError:
            pass  # The shell has closed the terminal.
        status = process.wait()
        os.close(terminal)
        assert status == 0, f"the commands above exited with {status}"
        return output

    def kill(self, pattern: str) -> None:
        """Kills the services of the machines whose names match a glob pattern."""
        for pid_file in self.work.glob(f"{pattern}/run/*.pid"):
            pid = int(pid_file.read_text())
            pid_file.unlink()
            if is_running(pid):
                os.killpg(pid, signal.SIGKILL)
                wait_for(f"process {pid} to exit", lambda pid=pid: not is_running(pid))

    def destroy(self, machine: str) -> None:
        self.kill(machine)
        shutil.rmtree(self.work / machine)

    def print_logs(self) -> None:
        for log in sorted(self.work.glob("*/run/*.log")):
            print(f"\n-- {log}", *log.read_text().splitlines()[-15:], sep="\n")
