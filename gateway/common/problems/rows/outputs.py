"""The databases that the gateway writes to."""

import functools
from typing import Final

from gateway.common.base import destinations
from gateway.common.problems.findings import WARNING
from gateway.common.problems.problem import OFFLINE_AFTER, Link, Problem
from gateway.common.problems.rows.parts import NOTHING_LOST, SETTLE_S, at_collector, note, to_destination
from gateway.common.status.health import OK

_of_output: Final = functools.partial(Problem, about=destinations.OUTPUT)
OUTPUT_FAILING: Final = _of_output(
    name="output_failing",
    summary="the database {subject} cannot store values, so they wait on the gateway",
    delay_s=OFFLINE_AFTER,
    only_delays=True,
    message="the database {subject} cannot store values, so they wait on the gateway " + NOTHING_LOST + ": {reason}",
    step="{fix}{command}; `forebay output test {arg}` tries it again",
    ends="when the database accepts its values",
    begins="an [output](outputs.md) cannot reach its database, or the database refuses its login or all its values",
    recovery="the database {subject} stores values again",
    link=to_destination("{fix}. Forebay then catches up by itself."),
    diagnosis=at_collector("the values wait with their original times", severity=WARNING, touches_flows=False),
    general_step="check the database, its network and the login; `forebay output test NAME` tries it again",
    destination_state="failing",
    destination_fault="cannot store values",
    guide="fix/troubleshoot.md#the-database-cannot-store-values",
)
OUTPUT_PAUSED: Final = _of_output(
    name="output_paused",
    summary="the database {subject} is paused, so its values wait on the gateway",
    delay_s=OFFLINE_AFTER,
    only_delays=True,
    message="the database {subject} is paused, so its values wait on the gateway " + NOTHING_LOST,
    step="when the database is ready: `forebay output resume {arg}`",
    begins="an output is paused, so its messages are queued",
    ends="when it is resumed",
    recovery="the database {subject} is no longer paused",
    link=Link("Resume", "/outputs/resume?name={subject}", "Resume it when the database is ready.", True),
    destination_state="paused",
    destination_fault="is paused",
    guide="what-happens.md#the-database-loses-rows",
)
OUTPUT_TWIN: Final = _of_output(
    name="output_twin",
    message="another gateway with this one's name wants to write to the database {subject}, and holds its values",
    step="go to the other gateway, and give it a name of its own{command}",
    general_step="rename the other gateway",
    ends="when that is renamed or off",
    begins="another gateway holds its values, because it has this one's name",
    recovery="no other gateway wants to write to the database {subject} under this one's name",
    link=to_destination("Give the other gateway a name of its own, as its overview says."),
    guide="fix/replace-gateway.md#two-gateways-with-one-name",
)
OUTPUT_UPKEEP: Final = _of_output(
    name="output_upkeep",
    delay_s=6 * 3600,  # a dump holds its locks for long
    message="the database {subject} stores values, but {reason}",
    step="end long transactions in the database, and let its administrator grant the rights that "
    "`forebay output show {arg} --sql` prints",
    ends="when that succeeds",
    begins="an output cannot store the machines and gaps, create a partition or apply its retention; the health waits "
    "for the alarm",
    recovery="the database {subject} maintains its partitions again",
    link=to_destination("End long transactions in the database, and let its administrator run the SQL from its page."),
)
OUTPUT_UNVERIFIED: Final = _of_output(
    name="output_unverified",
    delay_s=SETTLE_S,
    message="the database {subject} stores values, but {reason}",
    step="let its login also read the database; or, to do without that check: `forebay output set {arg} "
    "--no-auto-resend`",
    general_step="let its login also read the database; or, to do without that check, turn its `auto_resend` off",
    ends="when the progress mark can be read, or `auto_resend` is off",
    begins="an output cannot check for [lost rows](outputs.md#lost-rows); the health waits for the alarm",
    recovery="the check for lost rows of the database {subject} is no longer a problem",
    link=to_destination(
        "Let its login also read the database. To do without that check, turn its automatic resend off."
    ),
)
OUTPUT_REPAIRED: Final = _of_output(
    name="output_repaired",
    level=OK,
    message="the database {subject} had lost rows, and the gateway has resent {resent}",
    step="if nobody has restored the database or switched its server, find out why it lost them",
    ends="after a minute",
    begins="an output has [repaired its database](outputs.md#lost-rows)",
    recovery="the database {subject} has lost no further rows",
    link=Link("Show the report", "/report", "Find out why the database lost them."),
    guide="what-happens.md#the-database-loses-rows",
)

# Only doctor shows these

OUTPUT_SINGLE_TABLE: Final = note(
    name="output_single_table",
    touches_flows=False,
    message="the database {subject} uses a single table, whose rows are nearly three times as large and never expire",
    why="partitioned is off; forebay output show {subject} --move-sql prints SQL to move them",
    step="forebay output set {subject} --partitioned",
    meaning="A [PostgreSQL output](outputs.md#tables) has `partitioned` off.",
)
