"""Poll Modbus devices over TCP or a serial line. Only the four function codes that read are used.

Start with ``reader``. Each ``unit`` learns which requests its device answers, ``link`` pairs an answer with its
request, ``tcp_frames`` and ``rtu_frames`` find the answers among the bytes that ``channel`` moves, and ``decoding``
turns registers into values.

A unit is one device behind the address, selected by its unit id. It has four tables: two of bits and two of 16-bit
registers. A ``RegisterSpan`` is a range of entries in one table of one unit. RTU is the framing of serial lines, which
has no transaction id; it can also be carried over TCP.
"""
