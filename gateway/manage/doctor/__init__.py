"""``forebay doctor``: find what would lose data in an outage, from a snapshot of the broker.

Start with ``checks``, the list of the checks in the other modules. Each yields rows of
``gateway.common.problems.catalogue``. ``report`` makes doctor's report of them, and ``examination`` the health.

Most checks take a ``snapshot_index.Case``: the indexed snapshot, with ``ask``, the outage to plan for and the
thresholds. A collector is a subscriber that stores or forwards data. It is declared if it has a ``rule`` in the
settings. A route is one publisher's topic with its subscribers, and a flow groups similar routes from one publisher to
one collector. A finding's ``loses`` names the events in which it costs data. ``Found`` is an occurrence of a catalogue
row; doctor's own are "surveyed", and the broker's "watched".
"""
