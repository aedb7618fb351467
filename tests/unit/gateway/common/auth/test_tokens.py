"""API tokens: creation, storage as hashes, and revocation."""

import stat
from pathlib import Path

import pytest

from gateway.common.auth.tokens import OPERATOR, READ_ONLY, Holder, TokenError, Tokens


@pytest.fixture
def tokens(tmp_path: Path) -> Tokens:
    return Tokens(tmp_path / "data" / "tokens")


def test_tokens_are_created_looked_up_and_revoked(tokens: Tokens) -> None:
    first, second = tokens.make("ann", OPERATOR), tokens.make("monitor", READ_ONLY)
    assert first != second
    assert len(first) > 40
    assert tokens.holders() == [Holder("ann", OPERATOR), Holder("monitor", READ_ONLY)]
    for fresh in (tokens, Tokens(tokens.path)):
        assert fresh.holder(first) == Holder("ann", "operator")
        assert fresh.holder(second) == Holder("monitor", "read-only")
        for wrong in ("", "x", first[:-1], first + "x", first.swapcase(), "\udcff"):
            assert fresh.holder(wrong) is None
    tokens.revoke("ann")
    assert tokens.holder(first) is None
    assert tokens.holder(second) is not None


def test_only_token_hashes_are_stored_in_a_file_readable_only_by_its_owner(tokens: Tokens) -> None:
    token = tokens.make("ann", OPERATOR)
    kept = tokens.path.read_text()
    assert token not in kept
    assert token.removeprefix("forebay-") not in kept
    assert tokens.holder(kept.strip().rpartition(":")[2]) is None, "a hash is no token"
    assert stat.S_IMODE(tokens.path.stat().st_mode) == 0o600


def test_refresh_picks_up_changes_by_another_process(tokens: Tokens) -> None:
    other = Tokens(tokens.path)
    token = other.make("ann", READ_ONLY)
    assert tokens.holder(token) is None
    tokens.refresh()
    assert tokens.holder(token) is not None
    other.revoke("ann")
    tokens.refresh()
    assert tokens.holder(token) is None
    token = other.make("ann", READ_ONLY)
    tokens.refresh()
    tokens.path.unlink()
    tokens.path.mkdir()
    tokens.refresh()
    assert tokens.holder(token) is None, "what cannot be read lets nobody in"


@pytest.mark.parametrize(("name", "role"), [("", OPERATOR), ("a:b", OPERATOR), ("#a", OPERATOR), ("a\n", OPERATOR)])
def test_invalid_token_names_are_refused(tokens: Tokens, name: str, role: str) -> None:
    with pytest.raises(TokenError, match="expected a name"):
        tokens.make(name, role)


def test_invalid_operations_are_refused(tokens: Tokens) -> None:
    with pytest.raises(TokenError, match="expected one of read-only, operator"):
        tokens.make("ann", "root")
    tokens.make("ann", OPERATOR)
    with pytest.raises(TokenError, match=r'token "ann" already exists'):
        tokens.make("ann", READ_ONLY)
    with pytest.raises(TokenError, match=r'no token "bob"'):
        tokens.revoke("bob")
    tokens.path.unlink()
    tokens.path.mkdir()
    with pytest.raises(TokenError, match="cannot be read"):
        Tokens(tokens.path)


def test_token_that_is_given_instead_of_its_name_is_not_echoed(tokens: Tokens) -> None:
    secret = tokens.make("pasted", OPERATOR)
    with pytest.raises(TokenError, match="expected a token's name") as refusal:
        tokens.revoke(secret)
    assert secret not in str(refusal.value)


def test_damaged_lines_are_ignored_and_the_other_tokens_still_work(tokens: Tokens) -> None:
    token = tokens.make("ann", OPERATOR)
    line = tokens.path.read_text()
    hashed = line.strip().rpartition(":")[2]
    bad = ["bob", "bob:root:" + hashed, "bob:operator:short", "bob:operator:" + "g" * 64]
    tokens.path.write_text("# ours\n\n" + line + line + "".join(text + "\n" for text in bad))
    fresh = Tokens(tokens.path)
    assert fresh.holders() == [Holder("ann", OPERATOR)]
    assert fresh.holder(token) is not None
    assert [text.partition("line ")[2].partition(":")[0] for text in fresh.damage] == ["4", "5", "6", "7", "8"]
    assert hashed not in str(fresh.damage)


def test_login_tokens_are_bounded_and_revoked_by_a_password_change(tmp_path: Path) -> None:
    tokens = Tokens(tmp_path / "tokens")
    other = tokens.make_login("bob", "b")[1]
    made = [tokens.make_login("ann", "a")[1] for _ in range(21)]
    assert [tokens.holder(token) is not None for token in made] == [False] + [True] * 20
    tokens.make_login("ann", "changed")
    assert [(holder.user, holder.mark) for holder in Tokens(tokens.path).holders()] == [
        ("bob", "b"),
        ("ann", "changed"),
    ]
    assert tokens.holder(other).role == "login"


def test_logins_do_not_count_against_the_limit_of_tokens(tokens, monkeypatch):
    monkeypatch.setattr("gateway.common.auth.tokens.TOKENS_MAX", 1)
    tokens.make_login("ann", "a")
    tokens.make("first", OPERATOR)
    with pytest.raises(TokenError, match="revoke one first"):
        tokens.make("second", OPERATOR)


def test_revoking_finds_a_token_of_another_process_and_spares_similar_names(tokens):
    for name in ("ann", "anna"):
        Tokens(tokens.path).make(name, OPERATOR)
    tokens.revoke("ann")
    assert tokens.holders() == [Holder("anna", OPERATOR)]


@pytest.mark.parametrize(
    "line", ["a:login:{}", "a:login:{}:mark", "a:login:{}::ann", "a:operator:{}:mark:ann", ":operator:{}"]
)
def test_line_with_missing_or_extra_fields_is_reported_until_it_is_repaired(tokens, line):
    token = tokens.make("a", OPERATOR)
    right = tokens.path.read_text()
    tokens.path.write_text(line.format(right.strip().rpartition(":")[2]))
    tokens.reload()
    assert (tokens.holder(token), len(tokens.damage)) == (None, 1)
    tokens.path.write_text(right)
    tokens.reload()
    assert (tokens.holder(token), tokens.damage) == (Holder("a", OPERATOR), [])


def test_changes_keep_the_comments_and_damaged_lines(tmp_path):
    path, text = tmp_path / "tokens", b"# K\xf6ln\nbroken\n"
    path.write_bytes(text)
    Tokens(path).make("a" * 100, OPERATOR)
    Tokens(path).revoke("a" * 100)
    assert path.read_bytes() == text


def test_maker_is_a_comment_that_goes_with_its_token(tmp_path: Path) -> None:
    """A release that does not know makers takes a token's line only if it has three fields."""
    tokens = Tokens(tmp_path / "tokens")
    made = {name: tokens.make(name, OPERATOR, maker) for name, maker in (("a", "ann"), ("b", "bob"), ("c", ""))}
    assert [line.count(":") for line in tokens.path.read_text().splitlines() if line[0] != "#"] == [2, 2, 2]
    assert (tokens.revoke_all_of("ann"), tokens.revoke_all_of(""), tokens.damage) == (["a"], [], [])
    assert [(holder.name, holder.maker) for holder in tokens.holders()] == [("b", "bob"), ("c", "")]
    assert tokens.holder(made["a"]) is None
    tokens.revoke("b")
    assert "#" not in tokens.path.read_text()


def test_logins_go_with_their_user(tmp_path: Path) -> None:
    tokens = Tokens(tmp_path / "tokens")
    for user in ("ann", "bob"):
        tokens.make_login(user, "mark")
    assert tokens.revoke_all_of("ann") == []
    assert [holder.user for holder in tokens.holders()] == ["bob"]
