"""What a visitor does on the page of the settings."""

from tests.support.process.web_user import Seen
from tests.unit.gateway.web.rig import Rig


async def send(rig: Rig, path: str, fields: dict[str, str | None]) -> Seen:
    said = await rig.post(path, form={name: text for name, text in fields.items() if text is not None})
    return Seen(said.status, said.text)


async def review(rig: Rig, typed: dict[str, str]) -> Seen:
    return await send(rig, "/settings/review", typed)


async def confirm(rig: Rig, question: Seen) -> Seen:
    """Return the page on which the browser ends."""
    answer = await send(rig, "/settings/save", question.fields | {"confirmed": question.confirmation})
    return Seen(200, (await rig.get("/settings")).text) if answer.status == 303 else answer
