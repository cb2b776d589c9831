"""What an operator finds on the internet: DNS, a certificate authority, a mail provider and S3."""

import json
import re
import signal
from pathlib import Path

from network import Machine, run, wait_for

HERE = Path(__file__).resolve().parent
# The providers need addresses that the address guard takes for public ones. No packet leaves the namespaces.
PROVIDERS_ADDRESS, OFFICE_ADDRESS = "11.0.0.1", "11.0.0.2"
ACME_DIRECTORY = "https://acme.example.net:14000/dir"
CA_BUNDLE = Path("/etc/ssl/certs/ca-certificates.crt")
MAIL_PORT = 2500


class Internet:
    """Runs the providers on one machine. The machines that are created afterward trust their certificates."""

    def __init__(self, machine: Machine, work: Path) -> None:
        self.machine, self.work = machine, work
        self.mail_directory = work / "mail"
        self.records = {name: [PROVIDERS_ADDRESS] for name in ("acme.example.net", "s3.example.com")}
        # The browser test serves the company's website, and plays Twilio.
        self.records |= {name: [OFFICE_ADDRESS] for name in ("www.example.com", "api.twilio.com")}
        self.authorities: list[Path] = []
        self.issue("ca")
        self._trust(work / "ca.crt")
        self._start_dns()

    def issue(self, name: str, *hosts: str) -> None:
        """Writes NAME.crt and NAME.key for the hosts. Without hosts, it creates the authority."""
        path = self.work / name
        command = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", f"/CN={name}"]
        command += ["-keyout", f"{path}.key", "-out", f"{path}.crt"]
        if hosts:
            names = ",".join(f"DNS:{host}" for host in hosts)
            command += ["-CA", self.work / "ca.crt", "-CAkey", self.work / "ca.key"]
            command += [f"-addext=subjectAltName={names}", "-addext=basicConstraints=CA:FALSE"]
        run(*command)

    def _trust(self, certificate: Path) -> None:
        self.authorities.append(certificate)
        with CA_BUNDLE.open("a") as bundle:
            bundle.write(certificate.read_text())

    def _start_dns(self) -> None:
        self._write_zone()
        self.dns = self.machine.start(
            "dnsmasq",
            *"dnsmasq --no-daemon --conf-file=/dev/null --no-resolv --no-hosts --local=/#/ --local-ttl=30".split(),
            f"--addn-hosts={self.work}/zone",
        )
        self._wait_for_zone()

    def _write_zone(self) -> None:
        lines = [f"{address} {name}\n" for name, addresses in self.records.items() for address in addresses]
        (self.work / "zone").write_text("".join(lines))

    def _wait_for_zone(self) -> None:
        def resolve(name: str) -> set[str]:
            return set(run("sh", "-c", f"getent ahostsv4 {name} | cut -d' ' -f1").split())

        for name, addresses in self.records.items():
            wait_for(f"the DNS records of {name}", lambda: resolve(name) == set(addresses))  # noqa: B023

    def publish(self, zone: str) -> None:
        """Replaces the records of each name that a zone file has."""
        records: dict[str, list[str]] = {}
        for name, address in re.findall(r"^(\S+)\. +(?:\d+ +)?IN A (\S+)", zone, re.MULTILINE):
            records.setdefault(name, []).append(address)
        assert records, f"no records in {zone}"
        self.records |= records
        self._write_zone()
        self.dns.send_signal(signal.SIGHUP)
        self._wait_for_zone()

    def start_pebble(self) -> None:
        """Starts the test authority of Let's Encrypt, which validates names on port 443."""
        self.issue("pebble", "acme.example.net")
        settings = {
            "listenAddress": ":14000",
            "managementListenAddress": ":15000",
            "certificate": str(self.work / "pebble.crt"),
            "privateKey": str(self.work / "pebble.key"),
            "httpPort": 80,
            "tlsPort": 443,
        }
        self.machine.write("pebble.json", json.dumps({"pebble": settings}))
        # Each order must pass a validation of its own.
        variables = ["PEBBLE_VA_NOSLEEP=1", "PEBBLE_AUTHZREUSE=0"]
        self.pebble = self.machine.start("pebble", "env", *variables, "pebble", "-config", "pebble.json", "-dnsserver", "127.0.0.1:53")
        root = self.work / "pebble-root.crt"
        retry = ["--retry", 30, "--retry-delay", 1, "--retry-all-errors"]
        run("curl", "--fail", *retry, "--output", root, "https://acme.example.net:15000/roots/0")
        self._trust(root)

    def start_mail(self) -> None:
        """Starts Postfix and Dovecot for the domain `x.test`."""
        script = f". {HERE}/../email/servers.sh && start_mail_servers {self.mail_directory} {MAIL_PORT} $0"
        self.machine.run("bash", "-ec", script, PROVIDERS_ADDRESS)
        self._trust(self.mail_directory / "ca.pem")

    def start_s3(self) -> None:
        """Starts SeaweedFS with the bucket `acme-backups`, at https://s3.example.com."""
        self.issue("s3", "s3.example.com")
        credentials = [{"accessKey": "test", "secretKey": "testsecret"}]
        identity = {"name": "test", "actions": ["Admin", "Read", "Write", "List"], "credentials": credentials}
        self.machine.write("s3.json", json.dumps({"identities": [identity]}))
        flags = (
            f"-dir=. -ip={PROVIDERS_ADDRESS} -master.volumeSizeLimitMB=64 -volume.max=50 -s3 -s3.config=s3.json"
            f" -s3.port.iceberg=0 -s3.port.https=443 -s3.cert.file={self.work}/s3.crt -s3.key.file={self.work}/s3.key"
        )
        self.s3 = self.machine.start("weed", "weed", "server", *flags.split())
        create = "curl --fail --aws-sigv4 aws:amz:us-east-1:s3 --user test:testsecret --request PUT"
        retry = "--retry 90 --retry-delay 1 --retry-all-errors"
        run(*create.split(), *retry.split(), "https://s3.example.com/acme-backups")
