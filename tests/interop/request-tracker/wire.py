"""The generator's HTTP client and mail server. They share the cores with the products, so they do very little."""

import asyncio
import contextlib
import re
import time

HOST = "127.0.0.1"


class Http:
    """One persistent HTTP/1.1 connection."""

    def __init__(self, port, headers=""):
        self.port = port
        self.headers = headers
        self.response_head = b""
        self.streams = None

    def close(self):
        """Closes the connection. The next request opens another."""
        if self.streams:
            self.streams[1].close()
        self.streams = None

    async def request(self, path, body="", content_type="application/json"):
        """Sends a POST with an ASCII body, or else a GET. Returns the body of a successful response."""
        self.streams = self.streams or await asyncio.open_connection(HOST, self.port)
        reader, writer = self.streams
        head = f"{'POST' if body else 'GET'} {path} HTTP/1.1\r\nHost: {HOST}:{self.port}\r\n{self.headers}"
        if body:
            head += f"Content-Type: {content_type}\r\nContent-Length: {len(body)}\r\n"
        writer.write(f"{head}\r\n{body}".encode())
        self.response_head = await reader.readuntil(b"\r\n\r\n")
        if length := re.search(rb"\ncontent-length: (\d+)", self.response_head.lower()):
            answer = await reader.readexactly(int(length[1]))
        else:
            answer = b""
            while size := int(await reader.readline(), 16):
                answer += (await reader.readexactly(size + 2))[:-2]
            await reader.readline()
        assert self.response_head.startswith(b"HTTP/1.1 2"), (path, self.response_head, answer)
        return answer


class MailServer:
    """Offers mail over as much IMAP as Antiphon uses, and takes both products' replies over SMTP."""

    def __init__(self, smtp_port):
        self.smtp_port = smtp_port
        self.imap_port = smtp_port + 1
        self.listeners = []
        self.inbox = []
        self.imap_writers = set()
        # The recipient of each reply that has not arrived yet, by the reply's number.
        self.expected = {}
        self.unexpected = []
        self.arrival_times = []

    async def __aenter__(self):
        await self.listen(self.smtp_port, self.serve_smtp)
        await self.listen(self.imap_port, self.serve_imap)
        return self

    async def __aexit__(self, *_):
        for listener in self.listeners:
            listener.close()

    async def listen(self, port, serve):
        async def session(reader, writer):
            with contextlib.suppress(ConnectionError, asyncio.CancelledError):
                await serve(reader, writer)
            self.imap_writers.discard(writer)
            writer.close()

        self.listeners.append(await asyncio.start_server(session, HOST, port))

    def deliver(self, mail):
        self.inbox.append(mail)
        for writer in self.imap_writers:
            writer.write(b"* %d EXISTS\r\n" % len(self.inbox))

    def uids(self, sequence_set):
        for part in sequence_set.replace("*", str(len(self.inbox))).split(","):
            bounds = part.split(":")
            yield from range(int(bounds[0]), min(int(bounds[-1]), len(self.inbox)) + 1)

    async def serve_imap(self, reader, writer):
        writer.write(b"* OK ready\r\n")
        async for line in reader:
            tag, *command = line.decode().split()
            lines = []
            match command:
                case ["CAPABILITY"]:
                    lines = ["* CAPABILITY IMAP4rev1 IDLE"]
                case ["SELECT", _]:
                    self.imap_writers.add(writer)
                    lines = ["* OK [UIDVALIDITY 1] ok", f"* OK [UIDNEXT {len(self.inbox) + 1}] ok"]
                case ["IDLE"]:
                    writer.write(b"+ idling\r\n")
                    await reader.readline()
                case ["UID", "SEARCH", "UID", sequence_set, *_]:
                    lines = ["* SEARCH" + "".join(f" {uid}" for uid in self.uids(sequence_set))]
                case ["UID", "FETCH", sequence_set, *_]:
                    for uid in self.uids(sequence_set):
                        mail = self.inbox[uid - 1]
                        lines.append(f"* {uid} FETCH (UID {uid} BODY[]<0> {{{len(mail)}}}\r\n{mail})")
            writer.write("\r\n".join([*lines, f"{tag} OK done\r\n"]).encode())

    async def serve_smtp(self, reader, writer):
        writer.write(b"220 ready\r\n")
        recipients = []
        async for line in reader:
            if line.startswith(b"EHLO"):
                writer.write(b"250-hello\r\n250 PIPELINING\r\n")
                continue
            if line.startswith(b"RCPT"):
                recipients += re.findall("<(.*)>", line.decode())
            elif line.startswith(b"DATA"):
                writer.write(b"354 continue\r\n")
                self.receive(recipients, await reader.readuntil(b"\r\n.\r\n"))
                recipients = []
            writer.write(b"221 bye\r\n" if line.startswith(b"QUIT") else b"250 done\r\n")

    def receive(self, recipients, mail):
        reply = re.search(rb"Reply (\d+)\.", mail)
        if reply and recipients == [self.expected.pop(int(reply[1]), None)]:
            self.arrival_times.append(time.monotonic())
        else:
            self.unexpected.append((recipients, mail))
