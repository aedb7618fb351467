"""Apply the parts of the card that changed since it was last applied.

Each item is compared with a record of its last applied value, which holds no secrets. Editing one line therefore
leaves everything else as it is, including changes made later through the CLI or the web UI.
"""

import contextlib
import dataclasses
import hashlib
import json
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import Any, Final, final

from gateway.appliance.provisioning import card_files, card_users, effects, pair_section
from gateway.appliance.provisioning.card import SECRET, Card, Preset, User
from gateway.appliance.provisioning.card_files import CardFile
from gateway.appliance.provisioning.card_secrets import erased, is_secret, restored
from gateway.appliance.provisioning.effects import Places
from gateway.appliance.provisioning.network import NO_PASSWORD, CardError
from gateway.appliance.provisioning.topology import as_tables
from gateway.common.auth.passwords import AuthError, Passwords
from gateway.common.auth.policy import AccessError
from gateway.common.messages import message
from gateway.common.settings.groups.output import LOGIN_SECRETS
from gateway.common.settings.groups.output import SECRETS as OUTPUT_SECRETS
from gateway.common.system.impersonate import as_owner_of

type Record = dict[str, dict[str, str]]
"""item -> key -> digest of its value"""
type Step = Callable[[str, Callable[[], None]], bool]
"""Runs a named step, reports its error, and returns whether it succeeded."""
HOST_ITEMS: Final = ("hostname", "network", "wifi", "pair")  # of the box; the other items are of the gateway
_SETTINGS: Final = "settings"
_WITH: Final = {"tls.crl": "tls.client_ca"}  # without its list, a CA would admit revoked clients
_RETYPE: Final = message(
    NO_PASSWORD, "its password is empty and this gateway has none stored: type the password in the setup file"
)


def label(section: str, name: object = "") -> str:
    return f"{section} {name}" if name else section


def record_of(card: Card) -> Record:
    return {item: _digests_without_secrets(values) for item, values in _items(card)}


def _items(card: Card) -> Iterator[tuple[str, Mapping[str, Any]]]:
    if card.hostname:
        yield "hostname", {"hostname": card.hostname}
    if card.networks:
        tables = as_tables(card.networks)
        yield "network", tables if isinstance(tables, dict) else {"entries": tables}
    if card.wifi is not None:
        yield "wifi", dataclasses.asdict(card.wifi)
    if card.pair is not None:
        yield "pair", dataclasses.asdict(card.pair)
    yield from ((label(_SETTINGS, key), {key: value}) for key, value in card.settings.items())
    yield from ((label("uplink", row["name"]), row) for row in card.uplinks)
    yield from ((label("output", row["name"]), row) for row in card.outputs)
    for preset in card.collectors:  # without unset options, so that a new option does not make a card count as edited
        values = dataclasses.asdict(preset)
        del values["options"]
        yield label("collector", preset.name), {**values, **preset.options}
    yield from ((label("user", user.name), dataclasses.asdict(user)) for user in card.users)


def _digests(values: Mapping[str, Any]) -> dict[str, str]:
    texts = {key: json.dumps(value, sort_keys=True, default=str) for key, value in values.items() if not is_secret(key)}
    return {key: hashlib.sha256(text.encode()).hexdigest()[:16] for key, text in texts.items()}


def _digests_without_secrets(values: Mapping[str, Any]) -> dict[str, str]:
    """They stay the same when the card is wiped."""
    return _digests({key: erased(key, value) for key, value in values.items()})


def _with_secrets(values: Mapping[str, Any], stored: Mapping[str, Any]) -> dict[str, Any]:
    try:
        return {key: restored(key, value, stored.get(key)) for key, value in values.items()}
    except LookupError as error:
        raise CardError(f"the secret of {error} is erased and this gateway has none stored: type it again") from None


@final
class Changes:
    """Applies a card's changes once. It updates ``record``, and lists the items that took effect in ``applied``.

    Call ``edited``, then ``apply_host``, then ``apply_gateway``. An item is one unit of the card, named by ``label``:
    "hostname", "settings KEY", "uplink NAME" and so on. An unchanged item counts as applied.
    """

    def __init__(
        self, places: Places, card: Card, files: Mapping[str, CardFile], record: Record, step: Step, stamp: str
    ) -> None:
        self.record = record
        self.applied: set[str] = set()
        self.secret_files: set[str] = set()  # copied, and needed by nothing that failed
        self._places, self._card, self._files, self._step, self._stamp = places, card, files, step, stamp
        self._values = dict(_items(card))
        self._needed_files: set[str] = set()  # named by an item that failed, so they stay on the card

    def edited(self) -> list[str]:
        """List the items that differ from what was last applied. Call this before applying them."""
        items = [item for item in self._values if self._changed_keys(item)]
        return [*items, "network"] if self._has_lost_network() else items

    def _has_lost_network(self) -> bool:
        """Tell whether a network that was applied has been removed from the card, which means a return to DHCP."""
        return not self._card.networks and "network" in self._card.may_omit and "network" in self.record

    def apply_host(self) -> None:
        places, card = self._places, self._card
        if card.hostname:
            self._apply("hostname", partial(effects.name_machine, places, card.hostname))
        if card.networks:
            self._apply("network", self._network)
        elif self._has_lost_network():
            if self._step("network", partial(effects.use_dhcp, places)):
                del self.record["network"]
                self.applied.add("network")
        if card.wifi is not None:
            self._apply("wifi", partial(effects.apply_network, places, (), card.wifi))
        if card.pair is not None:
            self._apply("pair", partial(effects.apply_pair, places, card.pair))

    def _network(self) -> None:
        if paired := pair_section.stored(self._places.own):
            pair_section.require_compatible(self._card.pair or paired, self._card.networks)
        effects.apply_network(self._places, self._card.networks, None)

    def apply_gateway(self) -> None:
        with as_owner_of(self._places.data):
            hashes: dict[str, str] = {}
            names = [*(user.name for user in self._card.users), *(preset.name for preset in self._card.collectors)]
            with contextlib.suppress(AuthError, AccessError):  # the card may be replacing a damaged file
                hashes = card_users.hashes_of(self._places, names)
            self._apply_settings()
            self._step("users", partial(card_users.carry_over, self._places, hashes))
            for row in self._card.uplinks:
                self._apply(label("uplink", row["name"]), partial(self._uplink, row))
            for row in self._card.outputs:
                self._apply(label("output", row["name"]), partial(self._output, row))
            for preset in self._card.collectors:
                self._apply(label("collector", preset.name), partial(self._collector, preset))
            for user in self._card.users:
                self._apply(label("user", user.name), partial(self._user, user))
        self.secret_files -= self._needed_files
        if not self._card.errors:  # an item that is removed and later added again is new
            for item in self.record.keys() - self._values.keys() - {"network"}:
                del self.record[item]

    def _changed_keys(self, item: str) -> set[str]:
        """Return the keys that were added, removed or edited, and those with a password or a new file."""
        values, before = self._values[item], self.record.get(item, {})
        now = _digests_without_secrets(values)
        changed = {key for key in now.keys() | before.keys() if now.get(key) != before.get(key)}
        changed |= {key for key, value in values.items() if erased(key, value) != value}
        # An old record has the digest of a list or an address with its secrets.
        changed -= {key for key, digest in _digests(values).items() if digest == before.get(key) != now[key]}
        return changed | {key for key, name in card_files.named_in(values).items() if self._is_new_file(name)}

    def _is_new_file(self, name: str) -> bool:
        file = self._files[name]
        try:
            return file.data is not None and file.data != file.stored(self._places.data).read_bytes()
        except OSError:
            return True

    def _apply(self, item: str, do: Callable[[], None]) -> None:
        self._note(item, not self._changed_keys(item) or self._step(item, do))

    def _note(self, item: str, succeeded: bool) -> None:
        names = card_files.named_in(self._values[item])
        if succeeded:
            self.applied.add(item)
            self.record[item] = _digests_without_secrets(self._values[item])
            self.secret_files |= {name for key, name in names.items() if self._files[name].is_secret(key)}
        else:
            self._needed_files |= set(names.values())

    def _apply_settings(self) -> None:
        """Try the changed keys together, since some are valid only with others; then find the invalid ones."""
        groups: dict[str, dict[str, object]] = {}
        for key, value in self._card.settings.items():
            paired = key.endswith(("cert", "key"))  # a certificate must never be installed without its key
            name = key.removesuffix("cert").removesuffix("key") if paired else key
            groups.setdefault(_WITH.get(key, name), {})[key] = value
        pending = [group for group in groups.values() if any(self._changed_keys(label(_SETTINGS, k)) for k in group)]
        for batch in (list(pending), *([group] for group in pending)):
            if all(group in pending for group in batch) and self._try_settings(batch):
                pending = [group for group in pending if group not in batch]
        for group in groups.values():
            done = group not in pending or self._step(label(_SETTINGS, ", ".join(group)), partial(self._set, group))
            for key in group:
                self._note(label(_SETTINGS, key), done)

    def _try_settings(self, groups: list[dict[str, object]]) -> bool:
        try:
            self._set({key: value for group in groups for key, value in group.items()})
        except Exception:  # reported when the group is tried for the last time
            return False
        return True

    def _set(self, values: Mapping[str, object]) -> None:
        values = _with_secrets(values, effects.stored_settings(self._places))
        effects.set_keys(self._places, card_files.store(values, self._files, self._places.data), self._stamp)

    def _merged(self, item: str, row: Mapping[str, Any], stored: dict[str, Any] | None) -> dict[str, Any]:
        """Return a stored row with the keys that were edited on the card."""
        changed = self._changed_keys(item)
        addresses = _with_secrets({key: row[key] for key in ("addresses", "proxy") if key in row}, stored or {})
        wanted = card_files.store({**row, **addresses}, self._files, self._places.data)
        if stored is None or item not in self.record:
            return wanted
        unedited = {key: value for key, value in stored.items() if key not in changed}
        return unedited | {key: value for key, value in wanted.items() if key in changed}

    def _output(self, row: Mapping[str, Any]) -> None:
        """An empty secret was wiped from the card, and stands for the stored one."""
        stored = effects.stored_row(self._places, "output", row["name"])
        merged = self._merged(label("output", row["name"]), row, stored)
        for key in OUTPUT_SECRETS:
            if row.get(key) == "":
                merged[key] = (stored or {}).get(key, "")
        if any(row.get(key) == "" for key in LOGIN_SECRETS) and not any(map(merged.get, LOGIN_SECRETS)):
            raise CardError(_RETYPE)
        if merged.get("user"):  # a token and a user replace each other
            unused = "" if row.get("token") else "token"
        else:
            unused = SECRET if merged.get("token") else ""
        effects.add_output(self._places, {key: value for key, value in merged.items() if key != unused}, self._stamp)

    def _uplink(self, row: Mapping[str, Any]) -> None:
        """A new password or password file replaces the stored one. Otherwise a user keeps its stored password."""
        item, stored = label("uplink", row["name"]), effects.stored_row(self._places, "uplink", row["name"])
        if stored is None and row.get(SECRET) == "" and not row.get("password_file"):
            raise CardError(_RETYPE)
        merged = self._merged(item, row, stored)
        if row.get(SECRET) and not row.get("password_file"):
            merged.pop("password_file", None)
        elif merged.get("password_file") or not merged.get("user"):  # the stored password has no use any more
            merged = {key: value for key, value in merged.items() if key != SECRET or row.get(SECRET)}
        elif stored is not None and SECRET in stored and not row.get(SECRET):
            merged[SECRET] = stored[SECRET]
        effects.add_uplink(self._places, merged, self._stamp)

    def _collector(self, preset: Preset) -> None:
        item, exists = label("collector", preset.name), preset.name in Passwords(self._places.users).names()
        if exists and preset.password and self._changed_keys(item) == {SECRET}:
            Passwords(self._places.users).add(preset.name, preset.password.encode())
            return
        effects.add_collector(self._places, preset, self._stamp)
        if preset.password == "" and not exists:
            raise CardError(_RETYPE)

    def _user(self, user: User) -> None:
        item, exists = label("user", user.name), user.name in Passwords(self._places.users).names()
        if not exists and not user.password:
            raise CardError(_RETYPE)
        role = user.role if "role" in self._changed_keys(item) else ""
        effects.add_user(self._places, user.name, user.password, role if exists else user.role)
