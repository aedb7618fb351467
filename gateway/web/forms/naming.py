"""The form for the gateway's name, which the first steps ask for."""

from typing import Final

from gateway.manage.operations import config
from gateway.manage.toml_text import from_toml
from gateway.web.forms.fields import Field
from gateway.web.forms.form import Content, Form, Job


async def _load(job: Job) -> Content:
    shown = await job.run(config.running)
    return Content(values={"name": from_toml(shown["name"])})


FORMS: Final = (
    Form(
        path="/name",
        title="Name this gateway",
        lead="The name tells this gateway's rows from those of other gateways. Databases and brokers that you add "
        "from now on use it. Those that exist keep the name that they have.",
        operation=config.change,
        edits=True,
        load=_load,
        fields=(Field("name", "Name", hint="Such as lyon/line-4. Give each gateway another name."),),
        arguments=lambda job: {"set": job.changed},
        button="Save",
        done="The name is saved.",
    ),
)
