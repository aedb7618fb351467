"""The control commands that list, rename and retire sources, and assign their topics. They raise CommandError."""

from collections.abc import Callable, Mapping
from typing import Any, Final

from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.features.line_port import LinePort
from gateway.broker.features.outcome_port import OutcomePort
from gateway.broker.features.source_port import SourcePort
from gateway.broker.machines.known_sources import SOURCE_PREFIX
from gateway.broker.machines.records import owned_topics
from gateway.broker.machines.sources import node_of
from gateway.broker.net.control import CommandError
from gateway.broker.services.base import Context, Request
from gateway.broker.services.machine_watch import moves
from gateway.broker.services.machine_watch.added_sources import AddedSources
from gateway.broker.services.machine_watch.known_topics import SAVE_MS
from gateway.common.control import commands
from gateway.common.status.alarms import AlarmRow
from gateway.common.status.sources import TO_BOTH, TO_SENDER, Removals
from gateway.common.util.filter_index import index_of

LIVE_MS: Final = 10_000  # a queue that is younger holds only live traffic


def answer(
    name: str, request: Request, context: Context, added: AddedSources, alarms: Callable[[], list[AlarmRow]]
) -> Any:
    for _ in added.listen():
        pass
    if name == commands.source_facts:
        return _facts(context, added, alarms())
    if name == commands.source_topics:
        return owned_topics(added.present_records(), texts(request, "filters"))
    if name == commands.source_visits:
        return added.owners.visits(context.utc())
    if context.turn.router.port(OutcomePort).store_fails():
        raise CommandError("the disk cannot be written: forebay status shows why")
    login = _text(request, "user")
    if name == commands.source_ignore:
        return added.ignore(login, _text(request, "name") if "name" in request else "")
    if name == commands.source_rename:
        added.rename(login, _text(request, "name"))
        return context.recorder and context.recorder.commit()
    if name == commands.source_assign:
        _assign(context, added, login, texts(request, "topics"), _text(request, "to"))
        return context.recorder and context.recorder.commit()
    return _retire(context, added, login, request)


def _assign(context: Context, added: AddedSources, login: str, topics: list[str], to: str) -> None:
    port = context.turn.router.port(SourcePort)
    if to == TO_SENDER and not port.is_added(login):
        raise CommandError(f"{login}: only a login with the role device can have a topic")
    for topic in topics if to == TO_SENDER else ():
        if claimant := port.claimant(login, topic):
            raise CommandError(
                f"{topic} belongs to {claimant} by its settings or its name: replace that device instead"
            )
    for topic in topics:
        if to == TO_SENDER:
            added.owners.move(login, topic, context.utc())
        elif to == TO_BOTH:
            added.owners.share(login, topic)
        else:
            added.owners.end_visit(login, topic)
    added.save(context.turn.now() + SAVE_MS)


def _facts(context: Context, added: AddedSources, alarms: list[AlarmRow]) -> dict[str, object]:
    """Return ``SourceFacts``. Its long lists are iterators, which are consumed over many event-loop iterations."""
    router, now = context.turn.router, context.turn.now
    port, known = router.port(SourcePort), dict(added.known)
    topics = [topic for source in known.values() for topic in source.topics]
    moved = {topic for source in known.values() for topic in moves.confirmed(source)}
    nodes = [node for node in router.port(BridgePort).nodes() if node.is_in_use() or node.last_heard_utc]
    return {
        "known": ((SOURCE_PREFIX + login, source.pack()) for login, source in known.items()),
        "clients": filter(None, (port.client(session, now()) for session in router.all_sessions())),
        "refusals": port.recent_refusals(now()),
        "certificates": {user: presented.not_after for user, presented in port.publishers.certificates.items()},
        "uncollected": (topic for topic in topics if topic in moved or not added.takers.takes(topic)),
        "of_lines": filter(added.takers.takes, router.port(LinePort).sources()),
        "nodes": {node.key: node.is_online() for node in nodes},
        "alarms": iter(alarms),
        "cut_off": (absence.source for absence in (context.recorder.presences.absences() if context.recorder else ())),
        "heard": iter(context.recorder.presences.heard() if context.recorder else ()),
        "inputs": {row["name"]: row["state"] for row in context.broker_status()["inputs"]},
    }


def _retire(context: Context, added: AddedSources, login: str, request: Request) -> Removals:
    """The request has the ``topics`` and ``clients`` that its login does not tell, and the topics that are ``shared``
    with other sources, which stay.
    """
    router, now, is_dry_run = context.turn.router, context.turn.now(), bool(request.get("dry_run"))
    port, name, client_ids = router.port(SourcePort), _text(request, "name"), set(texts(request, "clients"))
    learnt = list(added.known[login].topics) if login and login in added.known else []
    given, shared = texts(request, "topics"), index_of(texts(request, "shared"))
    # A learnt filter stands for too many topics to list, and may include those of other machines.
    own = [*given, *(topic for topic in learnt if node_of(topic) or not topic.endswith("#"))]
    nodes = sorted({node_of(topic) for topic in own if not shared.overlaps(topic)} - {""})
    retained = {topic for filter in own for topic in port.retained_topics(filter) if not shared.overlaps(topic)}
    sessions = [
        session
        for session in router.all_sessions()
        if (session.client_id in client_ids or (login and session.user == login)) and not port.is_declared(session)
    ]
    removals: Removals = {
        "sessions": len(sessions),
        "queued": sum(session.backlog_length() for session in sessions),
        "retained": len(retained),
        "nodes": nodes,
        "waiting": sorted(
            {queue for node in nodes for queue in port.queues_needing(node, LIVE_MS if is_dry_run else 0, now)}
        ),
    }
    if is_dry_run or removals["waiting"]:
        return removals
    for session in sessions:
        router.remove_session(session.client_id, now)
        port.forget_client(session.client_id)
    for topic in retained:
        port.forget_retained(topic, now)
    removals["nodes"] = [node for node in nodes if port.forget_node(node, now)]
    added.retire(login, name, [*given, *learnt], client_ids)
    context.end_series(list(dict.fromkeys(own)), texts(request, "shared"))
    if context.recorder is not None:
        context.recorder.presences.retire(index_of(topic for topic in own if not shared.overlaps(topic)).overlaps)
        context.recorder.commit()
    return removals


def _text(request: Mapping[str, object], key: str) -> str:
    if not isinstance(text := request.get(key), str):
        raise CommandError(f"{request['cmd']} needs {key} as text")
    return text


def texts(request: Mapping[str, object], key: str) -> list[str]:
    texts = request.get(key)
    if not isinstance(texts, list) or not all(isinstance(text, str) and text for text in texts):
        raise CommandError(f"{request['cmd']} needs {key} as a list of texts")
    return texts
