"""Plays the customer's mail program for the browser test: `send SUBJECT TEXT`, or `read`."""

import email
import email.policy
import email.utils
import json
import os
import smtplib
import sys
from email.message import EmailMessage
from pathlib import Path

DIRECTORY, PORT = Path(os.environ["MAIL_DIRECTORY"]), int(os.environ["MAIL_PORT"])
ADDRESS = os.environ.get("MAIL_ADDRESS", "127.0.0.1")


def send(subject, text):
    mail = EmailMessage(email.policy.SMTP)
    mail["From"] = "Ann Berg <ann@x.test>"
    mail["To"] = "help@x.test"
    mail["Subject"] = subject
    mail["Message-ID"] = email.utils.make_msgid(domain="x.test")
    mail.set_content(text)
    with smtplib.SMTP(ADDRESS, PORT + 3, local_hostname="client.test") as smtp:
        smtp.send_message(mail)


def read():
    """Prints the mail that Dovecot has delivered as JSON, oldest first."""
    files = sorted((DIRECTORY / "mail" / "ann@x.test" / "new").glob("*"), key=lambda file: file.stat().st_mtime_ns)
    mails = [email.message_from_bytes(file.read_bytes(), policy=email.policy.default) for file in files]
    described = [
        {"from": mail["From"], "subject": mail["Subject"], "text": mail.get_body(("plain",)).get_content()}
        for mail in mails
    ]
    print(json.dumps(described))


{"send": send, "read": read}[sys.argv[1]](*sys.argv[2:])
