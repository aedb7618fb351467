"""Check that each collector's session survives an outage and is resumed afterwards.

``client.asked`` maps each filter that a client has requested to its SUBACK code. ``product.word`` gives a setting's
name in the collector's own software.
"""

import shlex
from collections.abc import Iterator
from typing import Final

from gateway.common.base.acl import covers, overlaps_denial
from gateway.common.base.destinations import describe, output_name, uplink_name
from gateway.common.base.limits import WINDOW_MAX
from gateway.common.base.stamp import LINE_VALUES
from gateway.common.base.topics import check_filter, matches, split_share, without_share
from gateway.common.base.wording import first_few
from gateway.common.problems import catalogue
from gateway.common.problems.findings import COLLECTOR, GATEWAY, PUBLISHER
from gateway.common.problems.problem import Found, argument
from gateway.common.settings.groups.collector import CollectorRule, covers_sparkplug, is_sparkplug, set_command
from gateway.common.status.diagnostics import Client, Session
from gateway.common.util.units import figure, in_one_unit
from gateway.manage.doctor import checks
from gateway.manage.doctor.products import CLEAN, CLIENT_ID, EXPIRY, KEEP_ALIVE, QOS, TOPICS, WINDOW
from gateway.manage.doctor.snapshot_index import REFUSED, Case, replayed, setting_span
from gateway.mqtt.reasons import QUOTA_EXCEEDED

TAKEOVERS: Final = 3  # of a session between two clients, from which their id counts as a duplicate
TIMEOUTS: Final = 3  # of the keep alive, from which they are reported
BATCH_MS: Final = 150  # a delay of acknowledgements that matters once a backlog has built up
WINDOWS_BEHIND: Final = 20  # a queue of more inflight windows than this is a backlog
UNLIMITED_S: Final = 0xFFFFFFFF


@checks.cheap
def check(case: Case) -> Iterator[Found]:
    """Check each collector's session and connection."""
    for session in case.collectors:
        if session.kind == "group":
            yield from _group(case, session)
        else:
            yield from _session(case, session, case.clients.get(session.client_id))
    for client in case.clients.values():
        yield from _duplicate_id(case, client)
        yield from _timeouts(case, client)
    for client_id, user in case.snapshot.revoked.items():
        if client_id in case.snapshot.ignored:
            continue
        yield catalogue.SESSION_USER_REMOVED.found(client_id, user=user).at(collector=client_id)


def _session(case: Case, session: Session, client: Client | None) -> Iterator[Found]:
    yield from _subscriptions(case, session, client)
    yield from _sparkplug_values(case, session)
    yield from _exact_times(case, session)
    if not session.persistent and case.speaks_sparkplug(session.client_id):
        return
    plain = [name for name in session.subscriptions if not split_share(name)[0]]
    if not plain and session.subscriptions:
        return  # a member of groups: their queue is the group's
    if not session.persistent:
        if client is not None and plain:
            yield _ends(case, session, client)
    else:
        yield from _persistent(case, session, client)
    yield from _qos0(case, session, plain)
    if not output_name(session.client_id):  # an output says itself why it stalls
        yield from _acknowledgements(case, session)
    if session.persistent:
        yield from _catching_up(case, session)


def _exact_times(case: Case, session: Session) -> Iterator[Found]:
    """Offer exact times to an output or Telegraf that lacks them."""
    rule = case.rule(session.client_id)
    if rule is None or rule.exact_times:
        return
    if output := output_name(rule.client_id):
        command = f"forebay output set {output} --exact-times"
    elif rule.form().place == LINE_VALUES:
        command = set_command(rule.name, ["exact_times"])
    else:
        return
    yield case.of_collector(catalogue.TIMES_NOT_EXACT, session.client_id, fix=command)


def _sparkplug_values(case: Case, session: Session) -> Iterator[Found]:
    """Offer Sparkplug values to a collector of values that gets Sparkplug as binary data."""
    rule = case.rule(session.client_id)
    if rule is None or rule.values is None or rule.form().sparkplug or not session.persistent:
        return
    is_host = rule.traits.is_sparkplug_host or case.is_direct_host(session.client_id)
    if not is_host and any(map(covers_sparkplug, rule.topics)):
        command = set_command(rule.name, ["sparkplug_values"])
        yield case.of_collector(catalogue.SPARKPLUG_NOT_VALUES, session.client_id, fix=command)


def _qos0(case: Case, session: Session, filters: list[str]) -> Iterator[Found]:
    low = [name for name in filters if session.subscriptions[name] == 0 and case.is_for_data(session, name)]
    if low and not case.queues_qos0(session.client_id, 0) and not (case.gateway.store_qos0 and session.persistent):
        fix, where = case.product(session.client_id).word(QOS), COLLECTOR
        if uplink_name(session.client_id):
            fix, where = "qos = 1 in the rule of that destination", GATEWAY
        yield case.of_collector(catalogue.SUBSCRIPTION_QOS0, session.client_id, where=where, topics=_some(low), fix=fix)


def _catching_up(case: Case, session: Session) -> Iterator[Found]:
    """Check the drain rate: too high for a product that buffers in memory, or too low for the traffic."""
    name, product = session.client_id, case.product(session.client_id)
    row = "max_rate of that destination" if uplink_name(name) else f"drain_rate in the [[client_type]] row of {name}"
    if product.acknowledges_early and any(session.subscriptions.values()):
        rule = case.rule(name)
        is_slowed = bool(session.drain_rate) or (rule is not None and rule.name in case.snapshot.paced)
        extent = "" if is_slowed else "; while it catches up, that can be most of its queue"
        found = case.found(catalogue.COLLECTOR_ACKNOWLEDGES_EARLY, name, product=product.title, extent=extent, row=row)
        yield found.at(collector=name).lowered_if(is_slowed)
    if product.memory_limit and any(session.subscriptions.values()):
        rule = case.rule(name)
        destination = argument(name if rule is None else rule.name)
        yield case.of_collector(
            catalogue.COLLECTOR_BUFFERS_IN_MEMORY,
            name,
            product=product.title,
            setting=product.memory_limit,
            destination=destination,
        )
    if session.drain_rate and session.rate is not None and session.rate >= session.drain_rate:
        yield case.of_collector(
            catalogue.DRAIN_SLOW,
            name,
            rate=session.rate,
            per_s=figure(session.rate),
            drain_rate=session.drain_rate,
            setting=row,
        )


def _ends(case: Case, session: Session, client: Client) -> Found:
    """Report a session that ends on disconnect."""
    name, product, outage_s = session.client_id, case.product(session.client_id), case.ask.outage_s
    if client.is_v5 and not client.clean:
        return case.of_collector(catalogue.COLLECTOR_NO_EXPIRY, name, setting=product.word(EXPIRY), outage_s=outage_s)
    fix = product.word(CLEAN)
    if client.is_v5 and CLEAN not in product.words:
        fix = f"clean start = 0, with session expiry interval = {outage_s} (s) or more"
    flag = "clean start" if client.is_v5 else "clean session"
    return case.of_collector(catalogue.COLLECTOR_CLEAN_SESSION, name, flag=flag, fix=fix)


def _persistent(case: Case, session: Session, client: Client | None) -> Iterator[Found]:
    """Check a persistent session's expiry and whether its client can resume it."""
    machine, product = case.machine(session.client_id), case.product(session.client_id)
    if _is_orphan(case, session):
        found = catalogue.ORPHAN_SESSION.found(session.client_id, queued=session.queued)
        yield found.at(machine, collector=session.client_id)
        return
    if session.keeps_queue:
        return  # neither a clean start, another client id nor its expiry interval ends the session
    if client is not None and client.clean and client.is_v5:
        yield case.of_collector(catalogue.COLLECTOR_CLEAN_START, session.client_id)
        return
    if case.is_random(session.client_id):
        found = catalogue.COLLECTOR_RANDOM_ID.found(session.client_id, fix=product.word(CLIENT_ID))
        yield found.at(machine, collector=session.client_id)
    if session.expiry_s is not None and session.expiry_s < case.ask.outage_s:
        yield _expires(case, session, client, session.expiry_s)


def _expires(case: Case, session: Session, client: Client | None, expiry_s: int) -> Found:
    name, outage_s = session.client_id, case.ask.outage_s
    asked = client.expiry_s if client is not None else None
    capped = case.gateway.max_session_expiry_s
    times = {"lasts": in_one_unit(expiry_s), "outage": in_one_unit(outage_s), "wanted": setting_span(outage_s)}
    if client is not None and not client.is_v5:
        return case.of_collector(catalogue.SESSION_EXPIRY, name, **times)
    if asked is not None and asked > expiry_s and capped is not None and capped <= expiry_s:
        return case.of_collector(catalogue.SESSION_EXPIRY_CAPPED, name, requested=_asked(asked), **times)
    return case.of_collector(
        catalogue.COLLECTOR_EXPIRY, name, setting=case.product(name).word(EXPIRY), outage_s=outage_s, **times
    )


def _is_orphan(case: Case, session: Session) -> bool:
    """Check whether an offline session was replaced by an active one with the same filters."""
    if session.connected or not session.subscriptions or case.rule(session.client_id) is not None:
        return False
    if uplink_name(session.client_id):
        return False
    return case.has_successor(session)


def _subscriptions(case: Case, session: Session, client: Client | None) -> Iterator[Found]:
    """Compare the requested subscriptions with the actual ones."""
    if client is None:
        return
    machine = case.machine(session.client_id)
    refused = [name for name, code in client.asked.items() if code >= REFUSED]
    if session.keeps_queue:  # the gateway restores its subscriptions once they are allowed again
        refused = [name for name in refused if name not in session.subscriptions]
    if refused:
        code = client.asked[refused[0]]
        setting, where = _fix_for_refusal(case, client, refused[0])
        yield case.of_collector(
            catalogue.SUBSCRIPTION_REFUSED,
            session.client_id,
            where=where,
            topics=_some(refused),
            code=code,
            fix=setting,
        )
    stale = [name for name in session.subscriptions if name not in client.asked]
    # a client that requests few filters while holding many is adding to a resumed session
    resubscribes = len(client.asked) >= len(stale) and not client.asked_more
    if stale and resubscribes and session.persistent and client.connected:
        remove = f"forebay sessions remove {argument(session.client_id)} while it is stopped"
        fix = "let it unsubscribe from them" if session.queued else remove
        found = case.found(catalogue.SUBSCRIPTION_STALE, session.client_id, topics=_some(stale), fix=fix)
        yield found.at(machine, collector=session.client_id)


def _fix_for_refusal(case: Case, client: Client, name: str) -> tuple[str, str]:
    """Return the fix for a refused filter and where to apply it."""
    try:
        share, plain = split_share(name)
    except ValueError:
        share = plain = ""
    if not check_filter(plain, 0):
        return case.product(client.client_id).word(TOPICS), COLLECTOR
    if client.asked[name] == QUOTA_EXCEEDED:
        return "mqtt.max_subscriptions", GATEWAY
    for denied in case.snapshot.unreadable.get(client.client_id, ()):  # no allow rule would override it
        if covers(denied, plain) or (share and overlaps_denial([denied], plain)):
            return f"remove the rule that denies {shlex.quote(denied)}: forebay acl list shows it", GATEWAY
    who = f"--user {shlex.quote(client.user)} " if client.user else ""
    return f"forebay acl allow {who}read {argument(plain)}", GATEWAY


def _acknowledgements(case: Case, session: Session) -> Iterator[Found]:
    """Check that the collector acknowledges promptly."""
    product = case.product(session.client_id)
    if session.unacked_ms > case.ask.unacked_s * 1000:
        oldest = f"; the oldest is at position {session.stuck_position} on {session.stuck_topic}"
        yield case.of_collector(
            catalogue.COLLECTOR_STUCK,
            session.client_id,
            duration=in_one_unit(session.unacked_ms / 1000),
            inflight=session.inflight,
            oldest=oldest if session.stuck_position else "",
            setting=product.word(WINDOW),
        )
    elif (
        session.window
        and session.inflight >= session.window >= case.gateway.max_inflight
        and session.queued > session.window
        and session.unacked_ms >= (BATCH_MS if session.queued > WINDOWS_BEHIND * session.window else 1000)
    ):
        fix, where = _wider_window(case, session)
        yield case.of_collector(
            catalogue.WINDOW_SMALL,
            session.client_id,
            where=where,
            window=session.window,
            queued=session.queued,
            fix=fix,
        )


def _wider_window(case: Case, session: Session) -> tuple[str, str]:
    """Return the fix for a full window, and where to apply it."""
    name, rule = session.client_id, case.rule(session.client_id)
    wider = min(max(1000, 4 * session.window), WINDOW_MAX)
    if wider <= session.window or (rule is not None and session.window >= (rule.traits.widest_window or wider)):
        return "its log, and a smaller batch size or flush interval", COLLECTOR
    if rule is not None:
        fix = f"{set_command(rule.name, [f'max_inflight={wider}'])}, then reconnect it"
    elif uplink_name(name):
        fix = f"max_inflight = {wider} in its [[uplink]] row"
    elif session.application:
        fix = f"max_inflight = {wider} in the [[client_type]] row of {name}"
    else:
        fix = f"mqtt.max_inflight = {wider}"
    return fix, GATEWAY


def _group(case: Case, session: Session) -> Iterator[Found]:
    if not session.persistent:
        members = ", ".join(session.members)
        found = catalogue.GROUP_NOT_PERSISTENT.found(session.client_id, members=members)
        yield found.at(members, collector=session.client_id)
        return
    # The queue ends with the last session, so one member that resumes is enough.
    keepers = [
        member for name in session.members if (member := case.sessions.get(name)) is not None and member.persistent
    ]
    faults = [
        [found for found in _persistent(case, keeper, case.clients.get(keeper.client_id)) if found.raises_alarm]
        for keeper in keepers
    ]
    if faults and all(faults):
        yield from (found.at(found.place.machine, collector=session.client_id) for found in faults[0])


def _duplicate_id(case: Case, client: Client) -> Iterator[Found]:
    if client.quarrels >= TAKEOVERS:
        rule = case.rule(client.client_id)
        is_pair = rule is not None and bool(rule.failover_client_id)
        fix = "run the main and the failover program one at a time" if is_pair else "a unique client id for each"
        found = catalogue.DUPLICATE_CLIENT_ID.found(
            client.client_id, rival=client.rival, peer=client.peer, count=client.quarrels, fix=fix
        )
        yield found.at_client(f"{client.rival} or {client.peer}", _role(case, client), where=_role(case, client))


def _timeouts(case: Case, client: Client) -> Iterator[Found]:
    if client.silences >= TIMEOUTS:
        found = case.found(
            catalogue.CONNECTION_SILENT,
            client.client_id,
            silences=client.silences,
            fix=case.product(client.client_id).word(KEEP_ALIVE),
        )
        yield found.at_client(case.machine(client.client_id), _role(case, client))


def _role(case: Case, client: Client) -> str:
    return COLLECTOR if client.client_id in case.names else PUBLISHER


@checks.cheap
def check_declared(case: Case) -> Iterator[Found]:
    """Check the collectors declared in the settings."""
    if case.is_of_bystanders:
        return
    for rule in case.gateway.collectors:
        mine = [session for session in case.collectors if case.rule(session.client_id) is rule]
        queued = rule.name in case.direct_hosts and replayed(rule)  # even before the host's first connection
        if not mine and not queued and not any(case.rule(name) is rule for name in case.clients):
            label = describe(rule.name).label
            found = catalogue.COLLECTOR_MISSING.found(rule.name, label=label, client_id=rule.client_id)
            yield found.at(label, collector=rule.name)
        for session in mine:
            client = case.clients.get(session.client_id)
            # A clean session, which a Sparkplug host must have, queues nothing under any user.
            only_clean = not session.persistent and client is not None and client.user == rule.name
            unapplied = rule.queue_qos0 and session.queues_qos0 is False and not only_clean
            if unapplied and session.client_id == rule.client_id:
                found = catalogue.COLLECTOR_WRONG_USER.found(session.client_id, user=rule.name)
                yield found.at(case.machine(session.client_id), collector=session.client_id)
            missing = _missing_topics(case, rule, session, mine)
            refused = client is not None and any(code >= REFUSED for code in client.asked.values())
            wanted = _some(missing or list(rule.topics))
            fix = f"{case.product(session.client_id).word(TOPICS)}: add {wanted}"
            if session.keeps_queue:
                if session.unsubscribed:
                    found = catalogue.MESSAGES_WAITING.found(
                        rule.name, count=session.unsubscribed, topics=wanted, fix=fix
                    )
                    yield found.at(case.machine(session.client_id), collector=session.client_id)
            elif missing and (session.subscriptions or not (refused or case.is_direct_host(session.client_id))):
                yield case.of_collector(catalogue.SUBSCRIPTION_MISSING, session.client_id, topics=wanted, fix=fix)


def _missing_topics(case: Case, rule: CollectorRule, session: Session, sessions: list[Session]) -> list[str]:
    """A primary host takes its Sparkplug topics from the replay, and the others on a connection of their own."""
    topics = list(rule.topics)
    if case.direct_hosts and (rule.name in case.direct_hosts or rule.traits.is_sparkplug_host):
        is_host = case.is_direct_host(session.client_id)
        has_other_session = any(not case.is_direct_host(other.client_id) for other in sessions)
        if not is_host:
            topics = [topic for topic in topics if not is_sparkplug(topic)]
        elif has_other_session:
            topics = list(filter(is_sparkplug, topics))
    held = [without_share(name) for name in session.subscriptions]
    return [topic for topic in topics if not _covered(without_share(topic), held)]


def _covered(wanted: str, held: list[str]) -> bool:
    """Tell whether one of the filters matches every topic that the wanted filter matches."""
    sample = wanted.replace("+", "\ufffd").removesuffix("#") + ("\ufffd/\ufffd" if wanted.endswith("#") else "")
    return any(name == wanted or matches(name, sample) for name in held)


def _asked(seconds: int) -> str:
    return '"never"' if seconds >= UNLIMITED_S else in_one_unit(seconds)


def _some(names: list[str]) -> str:
    return first_few(names, 3)
