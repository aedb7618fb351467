"""Put people's names for their machines in the place of the client ids in doctor's findings and flows."""

from collections.abc import Iterable
from typing import final

from gateway.common.base.topics import matches
from gateway.common.problems.findings import NETWORK, PUBLISHER
from gateway.common.status.sources import ADDED, NODE, SourceSummary, title_of
from gateway.common.util.filter_index import FilterIndex
from gateway.manage.doctor.finding import Finding, Flow


@final
class MachineNames:
    """``flows`` help to find the machine of a client that has left."""

    def __init__(self, sources: Iterable[SourceSummary], flows: Iterable[Flow] = ()) -> None:
        self._by_client: dict[str, str] = {}
        self._by_topic = FilterIndex[tuple[str, str]]()  # the filter and the name
        for source in sources:
            client_ids = source.get("own_clients", [client["client_id"] for client in source["clients"]])
            if source["kind"] in (*ADDED, NODE) or source.get("label"):
                self._by_client |= dict.fromkeys(client_ids, title_of(source))
                for filter in source["topics"]:
                    self._by_topic.add(filter, (filter, title_of(source)))
        titles: dict[str, set[str]] = {}
        for flow in flows:
            is_whole = flow.topic_count == len(flow.topics)
            titles.setdefault(flow.publisher, set()).update(map(self._of_topic, flow.topics), () if is_whole else [""])
        for client_id, own in titles.items():
            if len(own) == 1 and "" not in own:
                self._by_client.setdefault(client_id, own.pop())

    def of_client(self, client_id: str) -> str:
        return self._by_client.get(client_id, client_id)

    def _of_topic(self, topic: str) -> str:
        """Return "" unless exactly one machine has the topic."""
        titles = {title for filter, title in self._by_topic.overlapping(topic) if matches(filter, topic)}
        return titles.pop() if len(titles) == 1 else ""

    def subject_of(self, finding: Finding) -> str:
        """Return the machine that a finding is about, or else its topic, or ""."""
        if finding.publisher:
            return self.of_client(finding.publisher)
        return finding.topic and (self._of_topic(finding.topic) or finding.topic)

    def what(self, finding: Finding) -> str:
        return self.of_client(finding.publisher).join(finding.what_parts) or finding.what

    def because(self, flow: Flow) -> str:
        return "; ".join(map(self.of_client(flow.publisher).join, flow.faults)) or flow.because

    def machine(self, finding: Finding) -> str:
        """Return the machine to change. Its client id and its address are details."""
        title = self.of_client(finding.publisher)
        is_the_client = finding.where in (PUBLISHER, NETWORK)
        return f"{title} ({finding.machine})" if is_the_client and title != finding.publisher else finding.machine
