"""Extracts the code blocks of a page, and carries them out on machines as an operator would.

The first line of a block is `# On MACHINES` for commands, or `# FILE on MACHINES` for a file. A `dns`
block is published. Any other block is an error, so that none goes untested.
"""

import os
import pty
import re
import select
import signal
import subprocess
import time
from pathlib import Path

from internet import ACME_DIRECTORY, CA_BUNDLE, OFFICE_ADDRESS, PROVIDERS_ADDRESS, Internet
from network import Machine, Wan, run

HERE = Path(__file__).resolve().parent
REPOSITORY = HERE.parents[2]
NETWORKS = {"fra": "10.1.", "sha": "10.2.", "iad": "10.3."}
MONITORING_ADDRESS = "10.1.0.20"
# A machine that is not listed here is at the address of its DNS name.
ADDRESSES = {"workstation": "11.0.0.3", "monitoring": MONITORING_ADDRESS, "fra": "192.0.2.10"}
MACHINE_NAMES = {"your workstation": "workstation", "the monitoring machine": "monitoring"}
PASSWORD = "a password for the walkthrough"
UNITS = {
    "antiphon": (REPOSITORY / "deploy/systemd/antiphon.service").read_text(),
    "haproxy": "Type=notify\nExecStart=haproxy -Ws -f /etc/haproxy/haproxy.cfg",
    "prometheus": "Type=simple\nExecStart=prometheus --config.file /etc/prometheus/prometheus.yml"
    " --storage.tsdb.path /var/lib/prometheus",
}
# Each block runs in a new shell, which inherits the exported variables of the machine's previous one.
PRELUDE = """set -euo pipefail
. /run/exports
trap 'export -p >/run/exports' EXIT
"""
COMMAND_TIMEOUT_S = 360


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
        """Removes and returns the blocks of a section."""
        taken = [block for block in self.blocks if block[0] == heading]
        assert taken, f"no code blocks under {heading}"
        self.blocks = [block for block in self.blocks if block[0] != heading]
        return taken


class Operator:
    """The machines of a guide, and what their operator has noted down. This process is in an office in Frankfurt."""

    def __init__(self, work: Path, binary: str) -> None:
        self.work, self.binary = work, binary
        self.machines: dict[str, Machine] = {}
        self.created = 0
        self.notes = {"ACCESS_KEY_ID": "test"}
        self.join_tokens: dict[str, str] = {}
        self.recovery_key = ""
        self.wan = Wan()
        self.wan.connect(OFFICE_ADDRESS, "fra", os.getpid())
        (work / "resolv.conf").write_text(f"nameserver {PROVIDERS_ADDRESS}\n")
        (work / "bundle.crt").touch()
        run("mount", "--bind", work / "resolv.conf", "/etc/resolv.conf")
        run("mount", "--bind", work / "bundle.crt", CA_BUNDLE)
        self.internet = Internet(Machine(self.wan, work / "providers", "providers", PROVIDERS_ADDRESS, "fra"), work)

    def machine(self, name: str) -> Machine:
        """Returns a machine. A new one has what the guide lists as prerequisites."""
        if name in self.machines:
            return self.machines[name]
        site = name[:3] if name[:3] in NETWORKS else "fra"
        address = ADDRESSES.get(name) or self.internet.records[f"{name.removesuffix('-lb')}.example.com"][0]
        self.created += 1
        machine = self.machines[name] = Machine(self.wan, self.work / f"{self.created}-{name}", name, address, site)
        for path in "/etc/resolv.conf", str(CA_BUNDLE):
            machine.write(path, Path(path).read_text())
        self._install_package(machine)
        machine.write("/run/exports", "")
        machine.write("s3-secret", "testsecret\n")
        machine.write("/etc/prometheus/alerts.yml", (REPOSITORY / "deploy/alerts.yml").read_text())
        if "-" in name:
            if not (self.work / f"{site}.crt").exists():
                self.internet.issue(site, *(f"{host}.example.com" for host in ("support", site, f"{site}-n1")))
            run("cp", self.work / f"{site}.crt", self.work / f"{site}.key", machine.home)
        return machine

    def _install_package(self, machine: Machine) -> None:
        machine.write("/usr/bin/antiphon", "")
        machine.run("mount", "--bind", self.binary, "/usr/bin/antiphon")
        defaults = (REPOSITORY / "deploy/debian/default").read_text()
        machine.write("/etc/default/antiphon", f"{defaults}ANTIPHON_TLS_ACME_DIRECTORY={ACME_DIRECTORY}\n")
        for service, unit in UNITS.items():
            machine.write(f"/lib/systemd/system/{service}.service", unit)
        machine.run("env", "DPKG_MAINTSCRIPT_PACKAGE=antiphon", "sh", REPOSITORY / "deploy/debian/postinst", "configure")
        machine.write("/usr/bin/systemctl", (HERE / "systemctl.py").read_text(), mode=0o755)
        machine.run("mkdir", "-p", "/run/systemd/system")
        machine.run("install", "-d", "-o", "antiphon", "/var/backups/antiphon")

    def destroy(self, name: str) -> None:
        self.machines.pop(name).destroy()

    def follow(self, blocks: list[tuple[str, str, str]]) -> str:
        """Carries out each block on its machines, and returns the output."""
        output = ""
        for heading, language, code in blocks:
            if language == "dns":
                self.internet.publish(code)
                continue
            header = re.match(r"# (?:On|(\S+) on) (.*)\n", code)
            assert header and bool(header[1]) != (language == "sh"), f"a block under {heading} has no valid first line"
            names = [MACHINE_NAMES.get(name, name) for name in re.split(", | and ", header[2])]
            for name in names:
                text, shown, site = code, names[0][:3], name[:3]
                if site != shown:
                    text = re.sub(rf"\b{shown}\b", site, text).replace(NETWORKS[shown], NETWORKS[site])
                print(f"\n== {heading} ({name})", flush=True)
                if header[1]:
                    self.machine(name).write(header[1], text)
                else:
                    output += self.shell(name, text)
        return output

    def shell(self, name: str, commands: str) -> str:
        """Runs commands in a terminal. Fills in placeholders, and notes the secrets that are printed."""
        notes = self.notes | {"JOIN_TOKEN": self.join_tokens.get(name[:3], "")}
        script = re.sub(rf"\b({'|'.join(notes)})\b", lambda it: notes[it[0]], commands)
        output = self._in_terminal(self.machine(name), PRELUDE + script)
        if found := re.search(r"--setup-token (\S+)", output):
            self.notes["SETUP_TOKEN"] = found[1]
        if found := re.search(r"^recovery key: (\S+)", output, re.MULTILINE):
            self.recovery_key = found[1]
        if sites := re.findall(r"(?:token join --site|site add) (\w+)", commands):
            tokens = re.findall(r"(?:^|--join )(\S{40,})$", output, re.MULTILINE)
            self.join_tokens = dict(zip(sites, tokens, strict=True))
        return output

    def _in_terminal(self, machine: Machine, script: str) -> str:
        answers = {
            r"(password[^\n]*|repeat it): $": PASSWORD,
            r"recovery key[^\n]*: $": self.recovery_key,
            r"\[y/n\]:? $": "y",
        }
        terminal, child = pty.openpty()
        env = {"PATH": "/usr/sbin:/usr/bin", "HOME": str(machine.home), "NO_COLOR": "1"}
        command = [*machine.inside, "setsid", "--ctty", "bash", "-c", script]
        process = subprocess.Popen(command, stdin=child, stdout=child, stderr=child, env=env)
        os.close(child)
        output, answered, deadline = "", 0, time.monotonic() + COMMAND_TIMEOUT_S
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

    def print_logs(self) -> None:
        for log in sorted(self.work.glob("*/var/log/*.log")):
            print(f"\n-- {log}", *log.read_text().splitlines()[-30:], sep="\n")
