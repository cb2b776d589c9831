"""Follows the guides as an operator would, while a customer and an agent chat."""

import json
import os
import re
import ssl
import subprocess
import threading
import time
import unittest
from collections.abc import Callable
from pathlib import Path

import httpx
from antiphon import Client, Options
from guide import PASSWORD, PROMETHEUS, S3_HOST, S3_PORT, Machines, Page, wait_for

SITES = ["fra", "sha", "iad"]


class Chat:
    """A customer who keeps sending numbers, and the agent `grace`, who echoes them."""

    def __init__(self, machines: Machines, urls: list[str]) -> None:
        # The clients must not bypass the load balancers.
        options = Options(ca_file=str(machines.ca), learn_endpoints=False)
        self.customer = Client(urls, options=options)
        self.desk = Client(urls, options=options)
        self.desk.token = self.desk.auth.sign_in(name="grace", password=PASSWORD).token
        self.session = self.desk.log_in("grace")
        self.chat = self.customer.as_visitor("website").open_chat(text="0")
        self.echoes: list[str] = []
        self.longest_s = 0.0
        self.errors: list[Exception] = []
        self.stopping = False
        self.threads = [threading.Thread(target=self._run, args=[it], daemon=True) for it in (self._answer, self._ask)]
        for thread in self.threads:
            thread.start()
        self.continues("the start")

    def _run(self, side: Callable[[], None]) -> None:
        try:
            side()
        except Exception as error:
            self.errors.append(error)

    def _answer(self) -> None:
        for event in self.session:
            if event.offer:
                self.session.accept(event.offer)
            elif event.item and (message := event.item.item.message) and message.author.kind == "KIND_CUSTOMER":
                if message.text == "bye":
                    return self.session.close_conversation(self.chat.conversation_id)
                self.session.reply(self.chat.conversation_id, message.text)

    def _ask(self) -> None:
        sent = time.monotonic()
        for message in self.chat.messages():
            if message.author.kind == "KIND_AGENT":
                self.longest_s = max(self.longest_s, time.monotonic() - sent)
                self.echoes.append(message.text)
                time.sleep(0.7)  # Stays below the customer rate limit.
                sent = time.monotonic()
                self.chat.send("bye" if self.stopping else str(len(self.echoes)))

    def continues(self, after: str) -> float:
        """Waits for three more echoes. Returns the longest wait for one since the previous call."""
        count = len(self.echoes) + 3
        wait_for(f"the chat after {after}", lambda: self.errors or len(self.echoes) >= count)
        assert not self.errors, self.errors
        longest_s, self.longest_s = self.longest_s, 0.0
        print(f"\n== The chat continues after {after}. The slowest echo took {longest_s:.1f} s.", flush=True)
        return longest_s

    def finish(self) -> None:
        """Ends the chat, and checks that each message arrived once and in order."""
        self.stopping = True
        wait_for("the end of the chat", lambda: self.errors or not any(it.is_alive() for it in self.threads))
        assert not self.errors, self.errors
        assert self.echoes == [str(number) for number in range(len(self.echoes))], self.echoes
        self.session.log_out()
        self.customer.close()
        self.desk.close()


class Guides(unittest.TestCase):
    def setUp(self) -> None:
        self.machines = Machines(Path(os.environ["WORK"], self._testMethodName), os.environ["BINARY"])
        self.addCleanup(self.machines.kill, "*")
        self.http = self.enterContext(httpx.Client(verify=ssl.create_default_context(cafile=self.machines.ca)))
        self.passed = False

    def tearDown(self) -> None:
        if not self.passed:
            self.machines.print_logs()

    def cli(self, arguments: str) -> str:
        return self.machines.shell("workstation", f"antiphon {arguments}")

    def status_code(self, url: str) -> int | None:
        try:
            return self.http.get(url).status_code
        except httpx.TransportError:
            return None

    def start_s3(self) -> None:
        root = self.machines.root("s3")
        credentials = [{"accessKey": "test", "secretKey": "testsecret"}]
        identity = {"name": "test", "actions": ["Admin", "Read", "Write", "List"], "credentials": credentials}
        (root / "s3.json").write_text(json.dumps({"identities": [identity]}))
        ports = {"master": S3_PORT - 3, "volume": S3_PORT - 2, "filer": S3_PORT - 1, "s3": S3_PORT}
        flags = " ".join(f"-{name}.port={port} -{name}.port.grpc={port + 10}" for name, port in ports.items())
        (root / "run/weed.service").write_text(
            f"Type=simple\nExecStart=weed server -dir={root}/home -ip={S3_HOST} -ip.bind={S3_HOST} {flags} -s3"
            f" -s3.port.iceberg=0 -s3.config={root}/s3.json -master.volumeSizeLimitMB=64 -volume.max=50"
        )
        self.machines.shell("s3", "systemctl start weed")
        create = "curl --silent --fail --aws-sigv4 aws:amz:us-east-1:s3 --user test:testsecret --request PUT"
        bucket = f"http://{S3_HOST}:{S3_PORT}/acme-backups"
        wait_for("SeaweedFS", lambda: subprocess.run([*create.split(), bucket], check=False).returncode == 0)

    def query(self, expression: str) -> list[str]:
        if self.status_code(f"http://{PROMETHEUS}/-/ready") != 200:
            return []
        response = self.http.get(f"http://{PROMETHEUS}/api/v1/query", params={"query": expression})
        return [series["value"][1] for series in response.json()["data"]["result"]]

    def test_three_sites(self) -> None:
        machines, page = self.machines, Page("deploy.md")
        # These commands would format a disk.
        self.assertEqual([language for _, language, _ in page.take("Encrypted disks")], ["text"])
        self.start_s3()
        prerequisites = page.section("2. Configure the nodes")
        joining = page.section("Join the other sites")
        self.assertEqual(machines.follow(page.take("7. Publish the web console")).count(" is ready\n"), 3)
        urls = [machines.localize(f"https://{site}.example.com") for site in SITES]
        self.assertIn("<html", self.http.get(urls[1], follow_redirects=True).text)
        self.assertRegex(machines.follow(page.take("Start a chat")), "|".join(map(re.escape, urls)))

        chat = Chat(machines, urls)
        # The clients connect from 127.0.0.1, and the load balancers from their own addresses.
        self.assertRegex(self.cli("audit list --principal user:grace --output json"), r"\b127\.0\.0\.1\b")
        machines.follow(page.take("9. Set up monitoring"))
        chat.continues("the backup")
        wait_for("three scraped nodes", lambda: self.query("up{job='antiphon'}") == ["1"] * 3)
        wait_for("the backup's metric", lambda: self.query("antiphon_backup_last_success_timestamp_seconds > 0"))
        machines.follow(page.take("10. Run a failover drill"))
        chat.continues("the drill")
        self.assertEqual(page.blocks, [])
        chat.finish()

        # New clients start at Frankfurt again.
        chat = Chat(machines, urls)
        self.assertEqual([chat.customer.url, chat.desk.url], [urls[0]] * 2)
        machines.kill("fra-n1")
        wait_for("Frankfurt's health check to fail", lambda: self.status_code(f"{urls[0]}/site-health") == 503)
        machines.kill("fra-lb")
        chat.continues("the loss of Frankfurt")
        chat.finish()
        self.cli("backup create")

        for site in SITES:
            machines.destroy(f"{site}-n1")
        restore, *checks = Page("disaster-recovery.md").section("Restore from a backup")
        machines.follow([*prerequisites, restore, *joining, *checks])
        transcript = self.cli(f"conversation show {chat.chat.conversation_id} --output json")
        self.assertEqual(re.findall(r'"text": "(\d+)"', transcript), [it for it in chat.echoes for _ in range(2)])
        Chat(machines, urls).finish()
        self.passed = True

    def test_single_node(self) -> None:
        machines, page = self.machines, Page("single-node.md")
        # The suite `acme` tests `antiphon start`, which needs a certificate authority.
        page.take("Keep it running")
        machines.follow(page.take("3. Back it up"))
        self.assertIn("no redundancy", self.cli("status"))
        # The other two addresses start to answer when their nodes have joined.
        chat = Chat(machines, [machines.localize(f"https://10.{number}.0.1:7400") for number in (1, 2, 3)])
        machines.kill("fra-n1")
        machines.shell("fra-n1", "sudo systemctl start antiphon")
        chat.continues("a crash")

        machines.follow(page.take("Grow to three sites"))
        self.assertEqual(page.blocks, [])
        # An election with the `global` profile would take longer.
        self.assertLess(chat.continues("two sites joined"), 3)
        machines.kill("fra-n1")
        chat.continues("the loss of the first node")
        chat.finish()
        self.passed = True


if __name__ == "__main__":
    unittest.main()
