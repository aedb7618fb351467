"""Each kind of row has the same verbs, and ``set`` does what ``add`` does."""

import json
import shlex
import tomllib

import pytest

from gateway.cli.tree import load

ADD = {
    "uplink": "uplink add x mqtt://127.0.0.1:1 --out a",
    "collector": "collector add other x -t spBv1.0/#",
    "mapping": "mapping add x -t a/+ --group G --node N",
}


@pytest.fixture
def run(forebay, tmp_path):
    def run(line, site="one"):
        path = tmp_path / f"{site}.toml"
        if not path.exists():
            path.write_text(f'data_dir = "{tmp_path / site}"\n')
        done = forebay(*shlex.split(line), "-c", str(path))
        assert done.code == 0, done
        return done

    return run


@pytest.mark.parametrize("kind", ["input", "output", "collector", "uplink", "mapping"])
def test_set_has_every_option_of_add(kind):
    verbs = load(kind).commands

    def flags(verb):
        return {flag for one in verbs[verb].params for flag in (*one.opts, *one.secondary_opts) if flag[0] == "-"}

    assert verbs.keys() >= {"add", "list", "show", "set", "remove"}
    assert flags("add") - flags("set") == set()


@pytest.mark.parametrize(
    ("kind", "options"),
    [
        ("uplink", "--both b --local-prefix site/ --qos 1 --timestamp-field at"),
        ("uplink", "--sparkplug --primary-host scada --decimal-comma --qos 1"),
        ("collector", "--host-id scada --stand-in --outage 30d"),
        ("collector", "--decoded --port 1884"),
        ("mapping", "--device {2} --type t=Double --max-nodes 5 --decimal-comma"),
    ],
)
def test_set_saves_what_add_would_have_saved(run, tmp_path, kind, options):
    run(f"{ADD[kind]} {options}", "added")
    run(ADD[kind], "changed")
    run(f"{kind} set x {options}", "changed")
    added, changed = (tomllib.loads((tmp_path / f"{site}.toml").read_text()) for site in ("added", "changed"))
    assert changed | {"data_dir": ""} == added | {"data_dir": ""}


def test_set_turns_off_again(run):
    run(ADD["uplink"] + " --sparkplug --primary-host scada --timestamp --both b")
    run("uplink set x --primary-host ''")
    run("uplink set x --no-sparkplug --no-timestamp --both ''")
    settings = json.loads(run("uplink show x --json").out)["settings"]
    assert not settings.keys() & {"sparkplug", "timestamp"}
    assert [rule["filter"] for rule in settings["rules"]] == ["a"]


@pytest.mark.parametrize("kind", ADD)
def test_show_gives_the_state_but_not_in_a_collectors_configuration(run, kind):
    run(ADD[kind])
    shown = run(f"{kind} show x")
    assert ("running" in shown.out, "running" in shown.err) == (kind != "collector", kind == "collector")
