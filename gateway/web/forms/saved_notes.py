"""What a form says after it has saved settings that are not simply active."""

from collections.abc import Sequence

from gateway.manage.editing.settings_edit import Saved
from gateway.web.everyday_settings import label_of
from gateway.web.forms.form import Link, Note


def notes_of(saved: Saved) -> list[Note]:
    notes = []
    if within_s := saved.get("confirm_within_s"):
        step = f"Open it at its new address and log in within {within_s} s; otherwise the change reverts."
        notes.append(Note(f"This site restarts with the new listener settings. {step}"))
    if fault := saved["fault"] if saved.get("running", True) else "it is not running":
        notes.append(Note(f"The broker could not apply the change: {fault}", bad=True))
    return notes + restart_notes(saved.get("later", []))


def restart_notes(settings: Sequence[str]) -> list[Note]:
    if not settings:
        return []
    text = f"A restart is needed for {', '.join(map(label_of, settings))}. The previous values apply until then."
    return [Note(text, link=Link("Restart the gateway", "/system#restart"))]
