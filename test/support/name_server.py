"""DNS for the tests of discovery by SRV records."""

import socket
import struct
import threading


class NameServer:
    """A name server for the domain "test". Its SRV records name the members m0, m1, …, which are all on this machine."""

    ADDRESS = "127.53.0.1"

    def __init__(self, service, ports):
        self.service, self.ports = service, ports
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.socket.bind((self.ADDRESS, 53))
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self):
        while True:
            try:
                question, client = self.socket.recvfrom(512)
                self.socket.sendto(self.resolve(question), client)
            except OSError:  # the socket was closed
                return

    def resolve(self, question):
        end = question.index(0, 12)
        name = question[12:end]
        (kind,) = struct.unpack(">H", question[end + 1 : end + 3])
        records = []
        if kind == 33 and name == self.encode(f"{self.service}._tcp.test"):
            records = [struct.pack(">HHH", 0, 0, port) + self.encode(f"m{i}.test") + b"\0" for i, port in enumerate(self.ports)]
        elif kind == 1:
            records = [bytes([127, 0, 0, 1])]
        responses = [b"\xc0\x0c" + struct.pack(">HHIH", kind, 1, 60, len(data)) + data for data in records]
        head = question[:2] + struct.pack(">HHHHH", 0x8580, 1, len(responses), 0, 0)
        return head + question[12 : end + 5] + b"".join(responses)

    @staticmethod
    def encode(name):
        return b"".join(bytes([len(part)]) + part.encode() for part in name.split("."))
