"""The forms of a Sparkplug node: upgrade its QoS, withdraw that, probe it, and choose its profile."""

import functools
import json
from typing import Final

from gateway.common.messages import for_form
from gateway.manage.operations import nodes, probe_runs, profiles
from gateway.web.callers import HttpError
from gateway.web.forms.fields import CHOICE, Field
from gateway.web.forms.form import Content, Form, Job, Note, link
from gateway.web.render import Values

_FOR_GOOD: Final = "now, and again whenever the device has forgotten it. You can withdraw this on the node's page."


def _node(job: Job) -> Values:
    return {"node": job.name}


async def _back(job: Job, _: object) -> Content:
    return Content(links=[link("Show the node", "/node", id=job.name)])


async def _command(job: Job) -> Content:
    planned = await job.run(nodes.upgrade, node=job.name, dry_run=True)
    command, likely = planned["command"], planned.get("likely_metrics", [])
    # On this page, the button "Choose its product" takes the place of the command.
    advice = f"{job.name}: {planned['why']}. {for_form(planned.get('step', ''))}".strip()
    if command is None and not likely:
        raise HttpError(409, advice)
    if command is None:
        notes = [
            Note(advice, link=link("Choose its product", "/node/profile", name=job.name)),
            Note(f"If one of these metrics sets the QoS, choose it. The gateway writes 1 to it: {_FOR_GOOD}"),
        ]
        return Content(notes, options={"metric": (("", "Choose a metric"), *((name, name) for name in likely))})
    text = f"The gateway writes {json.dumps(command['value'])} to the node's metric {command['metric']}: {_FOR_GOOD}"
    return Content([Note(text)], options={"metric": (("", command["metric"]),)})


async def _require_command(job: Job) -> None:
    if (await job.run(nodes.upgrade, dry_run=True, **_node_and_metric(job)))["command"] is None:
        raise HttpError(422, "Choose the metric that sets the node's QoS.")


def _node_and_metric(job: Job) -> Values:
    return _node(job) | {"metric": job.given.get("metric") or ""}


async def _announcement(job: Job) -> Content:
    return Content([Note((await job.run(probe_runs.start, node=job.name, dry_run=True))["announcement"], bad=True)])


async def _products(job: Job) -> Content:
    (row,) = await job.run(nodes.ladder, node=job.name)
    listed = [profile for profile in await job.run(profiles.list_) if not profile["probed"]]
    options = sorted(
        ((profile["name"], f"{profile['title']} ({profile['evidence']})") for profile in listed),
        key=lambda option: option[1].lower(),
    )
    chosen = row["suggested_profile"] or row["profile"]
    return Content(values={"profile": chosen}, options={"profile": (("", "Recognize it by its birth"), *options)})


_of_node: Final = functools.partial(Form, listed_on="/sparkplug", result=_back)
FORMS: Final = (
    _of_node(
        path="/node/upgrade",
        title="Upgrade {name} to QoS 1?",
        lead="At QoS 1, the device can repeat a message that was lost on its way. Only some devices also keep their "
        "data while they are offline, so test the node afterwards.",
        operation=nodes.upgrade,
        load=_command,
        fields=(Field("metric", "Metric for the QoS", CHOICE),),
        check=_require_command,
        arguments=_node_and_metric,
        button="Upgrade the node",
        done="The command was sent to {name}. The node's page shows whether its data arrives at QoS 1.",
    ),
    _of_node(
        path="/node/withdraw",
        title="Accept QoS 0 from {name}?",
        lead="The gateway then writes nothing more to the device, which keeps its present setting.",
        operation=nodes.withdraw,
        arguments=_node,
        button="Accept QoS 0",
        done="The gateway no longer keeps {name} at QoS 1.",
    ),
    _of_node(
        path="/node/probe",
        title="Test what {name} loses?",
        lead="A probe interrupts the node's connection on purpose, and counts the values that never arrive.",
        operation=probe_runs.start,
        load=_announcement,
        arguments=_node,
        destroys=True,
        button="Start the probe",
        done="The probe of {name} has started. The node's page shows its progress and its result.",
    ),
    _of_node(
        path="/node/probe/stop",
        title="Stop the probe of {name}?",
        lead="The node can then connect again at once.",
        operation=probe_runs.stop,
        arguments=_node,
        button="Stop the probe",
        done="The probe of {name} is stopped.",
    ),
    _of_node(
        path="/node/profile",
        title="Which product is {name}?",
        lead="The node's page then shows that product's advice, such as how to turn on its own store and forward.",
        operation=profiles.use,
        load=_products,
        fields=(Field("profile", "Product", CHOICE),),
        arguments=lambda job: _node(job) | {"profile": job.given["profile"] or ""},
        button="Use this profile",
        done="The profile of {name} is saved.",
    ),
)
