"""Plays customers and an agent on the email channel. `run.sh` starts the servers."""

import email
import email.policy
import email.utils
import http.server
import imaplib
import json
import os
import re
import smtplib
import struct
import sys
import threading
import time
import urllib.error
import urllib.request
import uuid
from email.message import EmailMessage
from pathlib import Path

URL, DIRECTORY, PORT = sys.argv[1], Path(sys.argv[2]), int(sys.argv[3])
ACCOUNT, ADDRESS, AGENT = "mail-de", "help@x.test", "anna-becker"
CHANNELS, SUPERVISOR = "channels.v1.ChannelService", "api.v1.SupervisorService"
agent = {"agent": AGENT}


def post(method, body, content_type):
    headers = {"content-type": content_type, "authorization": "Bearer dev"}
    return urllib.request.urlopen(urllib.request.Request(f"{URL}/antiphon.{method}", body, headers), timeout=60)


def call(method, **request):
    for _ in range(100):
        try:
            return json.load(post(method, json.dumps(request).encode(), "application/json"))
        except urllib.error.HTTPError as response:
            error = json.load(response)
        if "retryAfterMs" not in error:
            break
        time.sleep(max(int(error["retryAfterMs"]), 100) / 1000)
    raise AssertionError(f"{method}: {error}")


def write(method, **request):
    return call(method, requestId=str(uuid.uuid4()), **request)


def until(description, find, seconds=60):
    deadline = time.monotonic() + seconds
    while not (found := find()):
        assert time.monotonic() < deadline, f"timed out waiting for {description}"
        time.sleep(0.2)
    return found


def start(function):
    threading.Thread(target=function, daemon=True).start()


def accept_offers():
    """Reconnects when the stream ends with an error, as it does until the agent's cell has a leader."""
    while error := run_session():
        print("the agent's stream ended:", error["message"], file=sys.stderr)
        time.sleep(0.5)


def run_session():
    hello = {"agent": AGENT, "requestId": "login", "deviceId": "test", "status": {"ready": True}}
    hello = json.dumps({"hello": hello}).encode()
    frame = struct.pack(">BI", 0, len(hello)) + hello
    stream = post("api.v1.AgentService/AgentSession", frame, "application/connect+json")
    while header := stream.read(5):
        event = json.loads(stream.read(struct.unpack(">BI", header)[1]))
        if "error" in event:
            return event["error"]
        if "welcome" in event:
            agent["session"] = event["welcome"]["session"]
        if offer := event.get("offer"):
            write("api.v1.AgentService/AcceptOffer", **agent, offerId=offer["offerId"], ownerEpoch=offer["ownerEpoch"])


def send_heartbeats():
    while True:
        call("api.v1.AgentService/Heartbeat", **agent)
        time.sleep(2)


def connect_channel(**credentials):
    options = {
        "address": ADDRESS,
        "imap_host": "127.0.0.1",
        "imap_port": str(PORT + 1),
        "smtp_host": "127.0.0.1",
        "smtp_port": str(PORT + 3),
        "ca_file": str(DIRECTORY / "ca.pem"),
    }
    revision = call(f"{CHANNELS}/GetChannel", account=ACCOUNT)["revision"]
    settings = {"adapter": "email", "options": options | credentials}
    write(f"{CHANNELS}/SetChannel", account=ACCOUNT, settings=settings, revision=revision)
    until("a successful probe", lambda: probe_errors() == {""})


def probe_errors():
    return {probe["error"] for probe in write(f"{CHANNELS}/TestChannel", account=ACCOUNT)["probes"]}


def submit(raw, sender):
    with smtplib.SMTP("127.0.0.1", PORT + 3, local_hostname="client.test") as smtp:
        smtp.sendmail(sender, [ADDRESS], re.sub(rb"\r?\n", b"\r\n", raw))


def send(sender, subject, text, headers=None, charset="utf-8", file=None):
    mail = EmailMessage(email.policy.SMTP.clone(max_line_length=998))
    mail["From"], mail["To"], mail["Subject"] = sender, ADDRESS, subject
    mail["Message-ID"] = email.utils.make_msgid(domain="x.test")
    for name, value in (headers or {}).items():
        mail[name] = value
    mail.set_content(text, charset=charset, cte="base64")
    if file:
        mail.add_attachment(file, maintype="application", subtype="pdf", filename="Rechnung.pdf")
    submit(mail.as_bytes(), sender)
    return mail["Message-ID"]


def inbox(user):
    files = (DIRECTORY / "mail" / user / "new").glob("*")
    return [email.message_from_bytes(file.read_bytes(), policy=email.policy.default) for file in files]


def received(user, text):
    def find():
        return next((mail for mail in inbox(user) if text in mail.get_body().get_content()), None)

    return until(f"a mail with {text!r}", find, seconds=120)


def all_mail_is_stored():
    """The adapter marks a mail as seen after its event has been stored."""
    if any(file.is_file() for name in ("incoming", "active") for file in (DIRECTORY / "queue" / name).rglob("*")):
        return False
    with imaplib.IMAP4("127.0.0.1", PORT) as imap:
        imap.login(ADDRESS, "secret")
        imap.select(readonly=True)
        return not imap.search(None, "UNSEEN")[1][0]


def accepted(text):
    """Waits until the agent has a conversation with this text, and returns it with the message."""

    def find():
        for conversation in call(f"{SUPERVISOR}/ListConversations", agent=AGENT)["conversations"]:
            transcript = call(f"{SUPERVISOR}/GetTranscript", conversationId=conversation["conversationId"])
            for item in transcript["items"]:
                is_active = transcript["conversation"]["state"] == "CONVERSATION_STATE_ACTIVE"
                if is_active and text in (item.get("message") or {}).get("text", ""):
                    return transcript["conversation"], item["message"]

    return until(f"a conversation with {text!r}", find)


def act(action, conversation, **request):
    target = {name: conversation[name] for name in ("conversationId", "ownerEpoch")}
    return write(f"api.v1.AgentService/{action}", **agent, **target, **request)


def reply_is_threaded_even_after_closing():
    question = send("ann@x.test", "Mein Paket", "Wo ist es?")
    first, message = accepted("Wo ist es?")
    assert "Mein Paket" in message["text"], message
    act("Reply", first, text="Es kommt morgen.")
    answer = received("ann@x.test", "Es kommt morgen.")
    assert answer["Subject"] == "Re: Mein Paket", answer
    assert answer["In-Reply-To"] == question and "Auto-Submitted" not in answer, answer

    act("CloseConversation", first)
    text = "Es kam nicht.\n\nAm 05.01.2026 um 10:00 schrieb help@x.test:\n> Es kommt morgen.\n"
    follow_up = send("ann@x.test", answer["Subject"], text, {"In-Reply-To": answer["Message-ID"].strip()})
    second, message = accepted("Es kam nicht.")
    assert second["previousConversationId"] == first["conversationId"], second
    assert message["text"].startswith("Es kam nicht.\n> Am 05.01.2026"), message
    act("Reply", second, text="Wir suchen es.")
    assert received("ann@x.test", "Wir suchen es.")["In-Reply-To"] == follow_up


def bounce_marks_the_reply_as_failed():
    send("ghost@x.test", "Hallo", "Diese Adresse gibt es nicht.")
    conversation, _ = accepted("Diese Adresse")
    sequence = act("Reply", conversation, text="Hallo?")["sequence"]

    def find():
        delivery = call("channels.v1.DeliveryService/GetDelivery", conversationId=conversation["conversationId"])
        return next((status for status in delivery["statuses"] if status["sequence"] == sequence), None)

    status = until("the bounce", find)
    assert status["state"] == "DELIVERY_STATE_FAILED" and "550" in status["reason"], status


def automatic_reply_is_not_answered_but_a_chinese_mail_is():
    send("bob@x.test", "Abwesend", "Ich bin im Urlaub.", {"Auto-Submitted": "auto-replied"})
    until("the automatic reply", all_mail_is_stored)
    send("li@x.test", "订单", "我的订单在哪里？", charset="gbk", file=b"%PDF-1.4\n%%EOF\n")
    conversation, message = accepted("我的订单在哪里？")
    files = [(file["name"], file["contentType"]) for file in message["attachments"]]
    assert files == [("Rechnung.pdf", "application/pdf")], message
    act("Reply", conversation, text="明天送达。")
    received("li@x.test", "明天送达。")
    assert not inbox("bob@x.test")


def oversized_mail_is_kept_for_the_admin():
    submit(b"From: big@x.test\n\n" + (b"x" * 998 + b"\n") * 50_000, "big@x.test")

    def find():
        rejected = call(f"{CHANNELS}/ListRejectedMessages", account=ACCOUNT)["messages"]
        return next((entry for entry in rejected if entry["sender"] == "big@x.test"), None)

    entry = until("the rejected mail", find)
    assert int(entry["sizeBytes"]) >= 50_000_000 and "larger than" in entry["reason"], entry


def reply_waits_while_the_password_is_expired():
    conversation, _ = accepted("Es kam nicht.")
    users = DIRECTORY / "users"
    valid = users.read_text()
    users.write_text(valid.replace("secret", "another secret", 1))
    until("a failed probe", lambda: any("refused the credentials" in error for error in probe_errors()))
    act("Reply", conversation, text="Wir haben es gefunden.")

    def is_unhealthy():
        return call(f"{CHANNELS}/GetChannel", account=ACCOUNT)["channel"]["health"] != "CHANNEL_HEALTH_UP"

    until("the channel's health to change", is_unhealthy)
    users.write_text(valid)
    received("ann@x.test", "Wir haben es gefunden.")


class TokenEndpoint(http.server.BaseHTTPRequestHandler):
    """Issues an access token to Antiphon, and confirms it to Dovecot."""

    def do_POST(self):
        self.rfile.read(int(self.headers["content-length"]))
        self.respond(200, {"access_token": "granted", "expires_in": 3600})

    def do_GET(self):
        self.respond(200 if self.path.endswith("=granted") else 401, {"email": ADDRESS})

    def respond(self, status, body):
        body = json.dumps(body).encode()
        self.send_response(status)
        self.send_header("content-type", "application/json")
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


def oauth2_replaces_the_password():
    start(http.server.ThreadingHTTPServer(("127.0.0.1", PORT + 5), TokenEndpoint).serve_forever)
    url = f"http://127.0.0.1:{PORT + 5}/token"
    connect_channel(password="", oauth_token_url=url, oauth_client_id="antiphon", oauth_client_secret="secret")
    send("li@x.test", "订单", "谢谢！")
    conversation, _ = accepted("谢谢！")
    act("Reply", conversation, text="不客气。")
    received("li@x.test", "不客气。")
    assert "method=XOAUTH2" in (DIRECTORY / "dovecot.log").read_text()


def every_sample_is_stored_and_bounces_are_not_answered():
    if not (data := os.environ.get("ANTIPHON_TEST_DATA")):
        return
    files = sorted(file for file in Path(data, "mail").rglob("*") if file.is_file())
    assert files, f"{data}/mail has no files"
    robots = []
    for file in files:
        raw = file.read_bytes()
        head = re.split(rb"\r?\n\r?\n", raw, maxsplit=1)[0]
        if file.parent.name in ("bsd", "err"):
            robots.append(email.utils.parseaddr(str(email.message_from_bytes(head)["From"]))[1].lower())
        submit(raw, "" if re.search(rb"(?im)^return-path: *<>", head) else "sample@example.org")
    until("all samples", all_mail_is_stored, seconds=600)
    # Postfix refuses and logs every mail to another domain.
    log = (DIRECTORY / "postfix.log").read_text(errors="replace").lower()
    answered = set(re.findall(r"reject: rcpt .* from=<help@x.test> to=<(.*?)>", log)) & set(robots)
    assert len(answered) <= 0.03 * len(robots), answered
    print(f"{len(files)} samples stored; {len(answered)} senders of {len(robots)} automatic mails answered")


connect_channel(password="secret")
start(accept_offers)
until("the agent's session", lambda: "session" in agent)
start(send_heartbeats)
for check in (
    reply_is_threaded_even_after_closing,
    bounce_marks_the_reply_as_failed,
    automatic_reply_is_not_answered_but_a_chinese_mail_is,
    oversized_mail_is_kept_for_the_admin,
    reply_waits_while_the_password_is_expired,
    oauth2_replaces_the_password,
    every_sample_is_stored_and_bounces_are_not_answered,
):
    print(check.__name__, flush=True)
    check()
