"""Plays the admin and the customer. `run.sh` and the browser test name the step to run."""

import email
import email.policy
import email.utils
import json
import os
import smtplib
import sys
import time
import urllib.error
import urllib.request
import uuid
from email.message import EmailMessage
from pathlib import Path

DIRECTORY, PORT = Path(os.environ["MAIL_DIRECTORY"]), int(os.environ["MAIL_PORT"])
MAILBOX, CUSTOMER = "help@x.test", "Ann Berg <ann@x.test>"


def until(description, find):
    """Returns the first truthy result. A server that is still starting counts as none."""
    deadline = time.monotonic() + 90
    problem = ""
    while time.monotonic() < deadline:
        try:
            if found := find():
                return found
        except urllib.error.HTTPError as response:
            problem = response.read().decode()
        except OSError as error:
            problem = error
        time.sleep(0.2)
    sys.exit(f"timed out waiting for {description} {problem}")


def call(method, **request):
    headers = {"content-type": "application/json", "authorization": f"Bearer {os.environ['ANTIPHON_TOKEN']}"}
    url = f"{os.environ['ANTIPHON_ADDR']}/antiphon.{method}"
    message = urllib.request.Request(url, json.dumps(request).encode(), headers)
    return until(method, lambda: [json.load(urllib.request.urlopen(message, timeout=30))])[0]


def write(method, **request):
    return call(method, requestId=str(uuid.uuid4()), **request)


def send(text, headers):
    mail = EmailMessage(email.policy.SMTP)
    for name, value in {"From": CUSTOMER, "Message-ID": email.utils.make_msgid(domain="x.test"), **headers}.items():
        mail[name] = value
    mail.set_content(text)
    with until("Postfix", lambda: smtplib.SMTP("127.0.0.1", PORT + 3, local_hostname="client.test")) as smtp:
        smtp.send_message(mail)


def friday():
    """Sets up the agent and the mailbox. The customer writes, and no agent is signed in."""
    agent = {"name": "grace", "displayName": "Grace Miller", "agent": "grace", "role": "ROLE_AGENT"}
    write("auth.v1.UserService/AddUser", password="correct horse battery staple", **agent)
    # Without an admin, the console would ask for the setup token.
    write("auth.v1.UserService/AddUser", name="root", password="correct horse battery staple", role="ROLE_ADMIN")
    options = {
        "address": MAILBOX,
        "password": "secret",
        "imap_host": "127.0.0.1",
        "imap_port": str(PORT + 1),
        "smtp_host": "127.0.0.1",
        "smtp_port": str(PORT + 3),
        "ca_file": str(DIRECTORY / "ca.pem"),
    }
    settings = {"adapter": "email", "options": options, "allowPrivateHost": True}
    write("channels.v1.ChannelService/SetChannel", account="help", settings=settings)
    send("My invoice lists four nights, but I stayed three.", {"To": MAILBOX, "Subject": "Extra night on my invoice"})
    until("the ticket", lambda: call("tickets.v1.TicketService/ListTickets")["tickets"])


def monday():
    """Confirms the date. Until then, a single node closes and deletes nothing, which would prove nothing."""
    until("the hold", lambda: int(call("api.v1.ClusterService/GetStatus")["nodes"][0]["unconfirmedWallMs"]))
    now_ms = int(call("api.v1.ClusterService/ConfirmClock")["wallMs"])
    [ticket] = until("the ticket", lambda: call("tickets.v1.TicketService/ListTickets")["tickets"])
    assert now_ms - int(ticket["createdWallMs"]) > 62 * 3_600_000, "the weekend has not passed"


def answer():
    """Waits for the agent's mail, answers it as a mail program would, and prints the customer's mail as JSON."""
    files = until("the agent's mail", lambda: list((DIRECTORY / "mail" / "ann@x.test" / "new").glob("*")))
    mails = [email.message_from_bytes(file.read_bytes(), policy=email.policy.default) for file in files]
    mail = mails[0]
    headers = {
        "To": mail["Reply-To"] or mail["From"],
        "Subject": mail["Subject"],
        "In-Reply-To": mail["Message-ID"],
        "References": f"{mail['References']} {mail['Message-ID']}",
    }
    send("Thank you. Could you send me a new invoice too?", headers)
    described = [
        {
            "subject": mail["Subject"],
            "date": mail["Date"],
            "received": mail["Received"],
            "text": mail.get_body(("plain",)).get_content(),
            "html": mail.get_body(("html",)).get_content(),
        }
        for mail in mails
    ]
    print(json.dumps(described))


{"friday": friday, "monday": monday, "answer": answer}[sys.argv[1]]()
