"""Poll an Allen-Bradley controller by the names of its tags, over EtherNet/IP. Only read requests are sent.

Start with ``reader``. ``connection`` sends requests through pylogix, ``cip`` builds them and splits their replies,
``plan`` groups the tags into few requests, ``decoding`` turns bytes into values, and ``browsing`` lists the tags.
The formats are those of Rockwell's manual "Logix 5000 Controllers Data Access" (1756-PM020).

pylogix's ``Read`` is not used. It remembers each tag's type, and so misreads a tag after a new program has changed it.
"""
