"""A Modbus TCP meter in a thread of the test, whose count the test sets."""

import contextlib
import socketserver
import struct
import threading

_REQUEST = struct.Struct(">HHHBBHH")


class _Connection(socketserver.StreamRequestHandler):
    def handle(self):
        with contextlib.suppress(OSError):
            while len(request := self.rfile.read(_REQUEST.size)) == _REQUEST.size:
                transaction, _, _, unit, function, _, registers = _REQUEST.unpack(request)
                data = bytes([function, 2 * registers]) + self.server.count.to_bytes(2 * registers)
                self.wfile.write(struct.pack(">HHHB", transaction, 0, len(data) + 1, unit) + data)


class ModbusMeter(socketserver.ThreadingTCPServer):
    """It answers each read of registers with its ``count``, the high word first."""

    daemon_threads = True

    def __init__(self, count):
        super().__init__(("127.0.0.1", 0), _Connection)
        self.count, self.address = count, f"modbus://127.0.0.1:{self.server_address[1]}"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()
