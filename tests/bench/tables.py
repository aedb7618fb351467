"""The results of a comparison as tables, for the terminal and for the manual."""

from collections.abc import Sequence

from tests.bench.comparison import OWN, PEER, RELEASE, Result


def number(value: float | None) -> str:
    if value is None:
        return ""
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}" if value >= 1 else f"{value:.2g}"


def goal_of(result: Result, release: str) -> str:
    figure = result.figure
    if figure.goal is None:
        return ""
    other = {None: "", PEER: " of the peer", RELEASE: f" of {release}"}[figure.goal_over]
    verdict = {None: "not measured", True: "met", False: "missed"}[result.meets_goal()]
    return f"{'at least' if figure.is_rate else 'at most'} {number(figure.goal)}{other}: {verdict}"


def for_terminal(results: Sequence[Result], release: str) -> str:
    """Return the table of one benchmark."""
    benchmark = results[0].benchmark
    lines = [f"{benchmark.name:<52}{OWN:>10}{release:>10}{'ratio':>7}{benchmark.peer:>25}{'ratio':>7}  goal"]
    for result in results:
        own = f"  {result.figure.text:<50}{number(result.median(OWN)):>10}"
        earlier = f"{number(result.median(RELEASE)):>10}{number(result.over(RELEASE)):>7}"
        peer = f"{number(result.median(PEER)):>25}{number(result.over(PEER)):>7}"
        lines.append(f"{own}{earlier}{peer}  {goal_of(result, release)}".rstrip())
    return "\n".join(lines)


def for_manual(results: Sequence[Result]) -> str:
    """Return one table of several benchmarks. The manual describes today's product, so it has no earlier release."""
    has_peer = any(result.benchmark.peer for result in results)
    lines = ["| Name | Figure | Forebay |", "|---|---|--:|"]
    if has_peer:
        lines = [lines[0] + " Peer | Ratio |", lines[1] + "--:|--:|"]
    for result in results:
        is_first = result.figure is result.benchmark.figures[0]
        cells = [f"`{result.benchmark.name}`" if is_first else "", result.figure.text, number(result.median(OWN))]
        if has_peer:
            cells += [number(result.median(PEER)), number(result.over(PEER))]
        lines.append(f"| {' | '.join(cells)} |")
    return "\n".join(lines) + "\n"


def with_block(page: str, name: str, text: str) -> str:
    """Replace the lines between the page's markers of that name."""
    marker = f"<!-- bench {name} -->\n"
    start = page.index(marker) + len(marker)
    return page[:start] + text + page[page.index("<!-- /bench -->", start) :]
