"""Follows the guides as an operator would, while customers and agents work. Each test needs namespaces of its own."""

import json
import os
import re
import socket
import subprocess
import threading
import time
import unittest
from collections.abc import Callable
from pathlib import Path

import httpx
from antiphon import Client, Options
from guide import MONITORING_ADDRESS, PASSWORD, REPOSITORY, Operator, Page
from internet import CA_BUNDLE, MAIL_PORT, OFFICE_ADDRESS, PROVIDERS_ADDRESS
from network import run, wait_for

SITES = ["fra", "sha", "iad"]
GROWTH_STEPS_MAX = 12


class Chat:
    """A customer who keeps sending numbers, and the agent `grace`, who echoes them."""

    def __init__(self, urls: list[str]) -> None:
        # The clients must not bypass the load balancers.
        options = Options(ca_file=str(CA_BUNDLE), learn_endpoints=False)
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


def count_steps(blocks: list[tuple[str, str, str]]) -> int:
    """Counts each command on each machine, and each change of DNS."""
    steps = 0
    for _, language, code in blocks:
        header, *commands = code.splitlines()
        steps += 1 if language == "dns" else len(commands) * len(re.split(", | and ", header))
    return steps


class Guides(unittest.TestCase):
    def setUp(self) -> None:
        self.work = Path(os.environ["WORK"])
        self.operator = Operator(self.work, os.environ["BINARY"])
        self.page = Page("deploy.md")
        # These commands would format a disk.
        self.assertEqual([language for _, language, _ in self.page.take("Encrypted disks")], ["text"])
        self.passed = False

    def tearDown(self) -> None:
        if not self.passed:
            self.operator.print_logs()

    def cli(self, arguments: str) -> str:
        return self.operator.shell("workstation", f"antiphon {arguments}")

    def query(self, expression: str) -> list[str]:
        try:
            response = httpx.get(f"http://{MONITORING_ADDRESS}:9090/api/v1/query", params={"query": expression})
            return [series["value"][1] for series in response.raise_for_status().json()["data"]["result"]]
        except httpx.HTTPError:
            return []

    def tell_story(self, actions: dict[str, Callable]) -> None:
        """Runs the browser test, and carries out the operator's actions that it asks for, one per connection."""
        internet = self.operator.internet
        internet.issue("office", "www.example.com", "api.twilio.com")
        trusted = self.work / ".pki/nssdb"
        trusted.mkdir(parents=True)
        run("certutil", "-d", f"sql:{trusted}", "-N", "--empty-password")
        for authority in internet.authorities:
            run("certutil", "-d", f"sql:{trusted}", "-A", "-t", "C,,", "-n", authority, "-i", authority)
        server = self.enterContext(socket.create_server(str(self.work / "operator"), family=socket.AF_UNIX))
        server.settimeout(0.5)
        env = os.environ | {
            "HOME": str(self.work),
            "NODE_EXTRA_CA_CERTS": str(CA_BUNDLE),
            "OPERATOR_PASSWORD": PASSWORD,
            "MAIL_DIRECTORY": str(internet.mail_directory),
            "MAIL_ADDRESS": PROVIDERS_ADDRESS,
            "MAIL_PORT": str(MAIL_PORT),
        }
        command = ["node_modules/.bin/playwright", "test", "--config", "interop/playwright.config.js", "three-sites"]
        story = subprocess.Popen(command, cwd=REPOSITORY / "tests/console", env=env)
        while story.poll() is None:
            try:
                connection, _ = server.accept()
            except TimeoutError:
                continue
            with connection, connection.makefile() as request:
                name, *arguments = json.loads(request.readline())
                connection.sendall(json.dumps(actions[name](*arguments)).encode())
        self.assertEqual(story.returncode, 0)

    def test_one_server_to_three_sites(self) -> None:
        operator, page, single_node = self.operator, self.page, Page("single-node.md")
        operator.internet.start_pebble()
        operator.internet.start_mail()
        operator.internet.start_s3()
        backups = page.section("Schedule backups")
        page.blocks = page.take("If the site will not return")
        growth = [block for block in page.blocks if block[0][0].isdigit()]
        self.assertLessEqual(count_steps(growth), GROWTH_STEPS_MAX)
        ((_, _, start),) = single_node.section("Start with one command")
        self.assertIn(start, page.blocks[1][2])
        self.tell_story(
            {
                "follow": lambda last_heading: operator.follow(page.take(last_heading)),
                "back up to a directory": lambda: operator.follow(single_node.section("Back it up")),
                "back up to a bucket": lambda: operator.follow(backups),
                "shell": operator.shell,
                "publish": operator.internet.publish,
                "destroy": operator.destroy,
            }
        )
        self.assertEqual(page.blocks + single_node.blocks, [])
        self.passed = True

    def test_own_certificates_and_load_balancers(self) -> None:
        operator, page = self.operator, self.page
        page.take("If the site will not return")
        private_network = Page("private-network.md")
        (restore,) = private_network.section("Restore the first node")
        page.blocks = private_network.blocks + page.blocks
        operator.internet.start_s3()
        prerequisites = [block for block in page.blocks if block[0] == "Configure the nodes"]
        joining = [block for block in page.blocks if block[0] == "Join the other sites"]
        operator.follow(page.take("Set up the load balancers"))
        urls = [f"https://{site}.example.com" for site in SITES]

        chat = Chat(urls)
        # The log has the client's address, and not that of the load balancer.
        self.assertIn(OFFICE_ADDRESS, self.cli("audit list --principal user:grace --output json"))
        operator.follow(page.take("Set up monitoring"))
        chat.continues("the backup")
        wait_for("three scraped nodes", lambda: self.query("up{job='antiphon'}") == ["1"] * 3)
        wait_for("the backup's metric", lambda: self.query("antiphon_backup_last_success_timestamp_seconds > 0"))
        operator.follow(page.take("Run a failover drill"))
        chat.continues("the drill")
        self.assertEqual(page.blocks, [])
        chat.finish()

        # New clients start at Frankfurt again.
        chat = Chat(urls)
        self.assertEqual([chat.customer.url, chat.desk.url], [urls[0]] * 2)
        operator.destroy("fra-n1")
        chat.continues("the loss of Frankfurt")
        self.assertEqual([httpx.get(f"{url}/readyz").status_code for url in urls], [503, 200, 200])
        chat.finish()
        self.cli("backup create")

        operator.destroy("sha-n1")
        operator.destroy("iad-n1")
        restoring = Page("restore.md")
        checks = restoring.section("3. Check the cluster") + restoring.section("4. Resume")
        operator.follow([*prerequisites, restore, *joining, *checks])
        transcript = self.cli(f"conversation show {chat.chat.conversation_id} --output json")
        self.assertEqual(re.findall(r'"text": "(\d+)"', transcript), [it for it in chat.echoes for _ in range(2)])
        Chat(urls).finish()
        self.passed = True


if __name__ == "__main__":
    unittest.main()
