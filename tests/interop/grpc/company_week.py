"""The integrator of the chaos scenario `company-week`, who follows `docs/how-to/grpc.md` with plain grpcio.

Usage: LEDGER=SOCKET ANTIPHON_TOKEN=API_KEY python company_week.py TARGET ACCOUNT

It chats for one customer after another on one channel, with the settings and the stream of `sdk/grpc/chat.py`.
`chaos/src/week/parties/program.rs` defines the calls to the ledger.
"""

import base64
import itertools
import json
import os
import queue
import socket
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
import uuid
from pathlib import Path

import grpc

ROOT = Path(__file__).resolve().parents[3]
MESSAGES_PER_CUSTOMER = 4
PAUSE_S = 3
# The guide's limit for retries.
RETRY_S = 120

stubs = tempfile.TemporaryDirectory()
schemas = [str(path) for path in (ROOT / "proto/public").rglob("*.proto")]
flags = [f"-I{ROOT}/proto/public", f"--python_out={stubs.name}", f"--grpc_python_out={stubs.name}"]
subprocess.run([sys.executable, "-m", "grpc_tools.protoc", *flags, *schemas], check=True)
sys.path += [stubs.name, str(ROOT / "sdk/grpc")]

from antiphon.api.v1 import conversation_pb2 as pb  # noqa: E402
from antiphon.api.v1.common_pb2 import ConversationChange  # noqa: E402
from antiphon.api.v1.conversation_pb2_grpc import ConversationServiceStub  # noqa: E402
from antiphon.attachments.v1.attachments_pb2 import GetDownloadRequest  # noqa: E402
from antiphon.attachments.v1.attachments_pb2_grpc import AttachmentServiceStub  # noqa: E402
from chat import METADATA, OPTIONS, TEMPORARY, follow  # noqa: E402

failures = []


def ledger(call, **fields):
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(os.environ["LEDGER"])
        connection.sendall(json.dumps({"call": call, **fields}).encode() + b"\n")
        return json.load(connection.makefile())


def log(text):
    print(time.strftime("%T"), text, flush=True)


def is_temporary(error):
    return error.code() in TEMPORARY or error.code() == grpc.StatusCode.DEADLINE_EXCEEDED


def has_ended(error):
    return dict(error.trailing_metadata()).get("antiphon-reason") == "CONVERSATION_CLOSED"


def call(method, request):
    """Repeats a call, with the same request ID, after the channel's own retries have run out."""
    if hasattr(request, "request_id"):
        request.request_id = str(uuid.uuid4())
    started = time.monotonic()
    while True:
        try:
            response = method(request, metadata=METADATA)
        except grpc.RpcError as error:
            log(f"{type(request).__name__}: {error.code().name}: {error.details()}")
            if not is_temporary(error) or time.monotonic() - started > RETRY_S:
                raise
            time.sleep(1)
        else:
            log(f"{type(request).__name__} took {time.monotonic() - started:.1f} s")
            return response


def write(method, request, customer):
    """Sends a customer's message, and enters it and its outcome in the ledger."""
    marker = ledger("request", customer=customer)
    request.text = f"Where is my order? {marker}"
    try:
        response = call(method, request)
    except grpc.RpcError as error:
        if not is_temporary(error):
            ledger("settled", marker=marker, outcome="refused")
        raise
    ledger("settled", marker=marker, outcome="acknowledged")
    return response


def download(channel, conversation_id, attachment):
    """Returns a file in Base64. Its path is served over HTTP, at any address of the public name."""
    request = GetDownloadRequest(conversation_id=conversation_id, attachment_id=attachment.id)
    path = call(AttachmentServiceStub(channel).GetDownload, request).path
    url = sys.argv[1].replace("dns:///", "http://") + path
    started = time.monotonic()
    while True:
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=5) as response:
                return base64.b64encode(response.read()).decode()
        except OSError as error:
            log(f"download: {error}")
            if 400 <= getattr(error, "code", 0) < 500 or time.monotonic() - started > RETRY_S:
                raise
            time.sleep(1)


def read(channel, conversation_id, customer, replies):
    """Puts True into `replies` for each reply, and False when there will be no more."""
    try:
        for item in follow(ConversationServiceStub(channel), conversation_id):
            if item.HasField("message"):
                try:
                    files = [download(channel, conversation_id, file) for file in item.message.attachments]
                except (grpc.RpcError, OSError) as error:
                    # The text has arrived, so only the file counts as lost.
                    failures.append(f"a file in {conversation_id}: {error}")
                    files = []
                shown = {"copy": str(item.sequence), "text": item.message.text, "files": files}
                if ledger("customer_saw", customer=customer, **shown):
                    replies.put(True)
            elif item.change.kind == ConversationChange.KIND_CLOSED:
                return
    except Exception as error:
        failures.append(f"the stream of {conversation_id}: {error}")
    finally:
        replies.put(False)


def chat(channel, account, address):
    stub = ConversationServiceStub(channel)
    customer = ledger("customer", addresses=[address])
    conversation_id = write(stub.Open, pb.OpenRequest(account=account, customer=address), customer).conversation_id
    replies = queue.SimpleQueue()
    threading.Thread(target=read, args=(channel, conversation_id, customer, replies), daemon=True).start()
    for sent in itertools.count(1):
        if not replies.get():
            return
        time.sleep(PAUSE_S)
        if sent == MESSAGES_PER_CUSTOMER or ledger("orders")["isStopping"]:
            break
        write(stub.Send, pb.SendRequest(conversation_id=conversation_id), customer)
    call(stub.Close, pb.CloseRequest(conversation_id=conversation_id))


def main(target, account):
    with grpc.insecure_channel(target, OPTIONS) as channel:
        for number in itertools.count():
            try:
                chat(channel, account, f"integrator-{number}")
            except grpc.RpcError as error:
                # An agent may end the chat while the customer writes.
                if not has_ended(error):
                    failures.append(f"customer {number}: {error.code().name}: {error.details()}")
            if ledger("orders")["isStopping"]:
                sys.exit("\n".join(failures) or 0)
            time.sleep(PAUSE_S)


main(*sys.argv[1:])
