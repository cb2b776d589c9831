"""Opens a chat with plain grpcio, and prints its messages. It continues when a site fails.

Usage: ANTIPHON_TOKEN=API_KEY python chat.py TARGET

The key needs the scope `conversations:write`. TARGET has the addresses of several sites, such as
`ipv4:127.0.0.1:7400,127.0.0.1:7410,127.0.0.1:7420` or `dns:///support.example.com:443`.
"""

import os
import queue
import sys
import time
import uuid
from pathlib import Path

import grpc
from antiphon.api.v1 import conversation_pb2 as pb
from antiphon.api.v1.conversation_pb2_grpc import ConversationServiceStub

OPTIONS = [
    ("grpc.service_config", Path(__file__).with_name("service-config.json").read_text()),
    ("grpc.keepalive_time_ms", 2000),
    ("grpc.keepalive_timeout_ms", 2000),
    ("grpc.http2.ping_timeout_ms", 2000),
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.max_reconnect_backoff_ms", 5000),
]
METADATA = [("authorization", f"Bearer {os.environ['ANTIPHON_TOKEN']}")]
Code = grpc.StatusCode
TEMPORARY = {Code.UNAVAILABLE, Code.UNKNOWN, Code.RESOURCE_EXHAUSTED, Code.INTERNAL}


def follow(stub, conversation_id):
    """Yields each item of the transcript once, and opens a new stream whenever one ends."""
    cursor = 0
    while True:
        start = pb.ConversationStreamStart(conversation_id=conversation_id, cursor=cursor)
        # The stream lasts only as long as its requests have not ended.
        requests = queue.SimpleQueue()
        requests.put(pb.StreamConversationRequest(start=start))
        try:
            for response in stub.StreamConversation(iter(requests.get, None), metadata=METADATA):
                if response.HasField("item"):  # A heartbeat has no field.
                    cursor = response.item.sequence
                    yield response.item
        except grpc.RpcError as error:
            if error.code() not in TEMPORARY:
                raise
        finally:
            requests.put(None)
        time.sleep(0.2)


def main(target):
    if target.startswith("ipv4:"):
        # grpcio would send the whole list as the host name. With TLS, give the certificate's name here.
        OPTIONS.append(("grpc.default_authority", "localhost"))
    # With TLS, call `grpc.secure_channel(target, grpc.ssl_channel_credentials(), OPTIONS)`.
    with grpc.insecure_channel(target, OPTIONS) as channel:
        conversations = ConversationServiceStub(channel)
        # The channel repeats a failed call with the same request ID, so it takes effect once.
        request = pb.OpenRequest(
            request_id=str(uuid.uuid4()),
            account="web-us",
            customer="ann",
            text="Where is my order?",
        )
        conversation_id = conversations.Open(request, metadata=METADATA).conversation_id
        print(conversation_id, flush=True)
        for item in follow(conversations, conversation_id):
            if item.HasField("message"):
                print(item.message.text, flush=True)


if __name__ == "__main__":
    main(sys.argv[1])
