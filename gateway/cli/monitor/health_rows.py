"""The problems of the health, as ``status`` and ``doctor`` print them."""

from collections.abc import Iterable, Sequence

from gateway.cli.common.command import Invocation
from gateway.cli.common.target import for_target
from gateway.common.problems.lines import Line
from gateway.common.status.health import VERDICTS, Reason
from gateway.common.status.sources import SourceSummary
from gateway.manage.errors import failure_of
lazy from gateway.manage.machines import sources


def listed_sources(cli: Invocation) -> list[SourceSummary] | None:
    """Return None if a damaged file hides them. The health must still show."""
    try:
        return cli.call(sources.overview)["sources"]
    except Exception as error:
        if failure_of(error) is None:
            raise
        return None


def rows_of_line(line: Line) -> list[str]:
    """Return the line, its cause if it has one, and its next step."""
    return [line.with_context(), *filter(None, [line.explanation]), f"next: {for_target(line.next_step)}"]


def rows_of_reason(reason: Reason) -> list[str]:
    return [reason["text"], f"next: {for_target(reason['next_step'])}"]


def every_reason(reasons: Sequence[Reason], sources: Iterable[SourceSummary]) -> list[Reason]:
    """Add the problems of the machines that the health only counts."""
    told = {(reason["code"], reason["subject"]) for reason in reasons}
    counted = {reason["code"] for reason in reasons if "more" in reason}
    further = {
        (reason["code"], reason["subject"]): reason
        for source in sources
        for reason in source["reasons"]
        if reason["code"] in counted and (reason["code"], reason["subject"]) not in told
    }
    return sorted([*reasons, *further.values()], key=lambda reason: VERDICTS.index(reason["level"]))
